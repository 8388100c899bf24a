#!/bin/sh
# Compiles those tests of Apache ZooKeeper 3.9.5 that use only the client port, and runs them
# against keepright with JUnit.
#   tests/zookeeper/apache.sh [BINARY [CLASS...]]
# By default it uses the release build and all tests listed below, which takes ten minutes. Needs a
# JDK, Debian's junit5 and libmockito-java, and ZooKeeper's source, from ZOOKEEPER_SOURCE or cloned
# from GitHub.
set -eu
BINARY="${1:-}"
shift $(($# < 1 ? $# : 1))
. "$(dirname "$0")/../clients/setup.sh"
# The other tests inspect the server's internals or need Java-only components.
[ $# -gt 0 ] || set -- GetAllChildrenNumberTest GetEphemeralsTest ZKUtilTest ZooKeeperTest test.ACLRootTest test.AsyncOpsTest test.AuthTest \
    test.CheckTest test.ChrootTest test.ClientTest test.CreateTest test.DigestAuthDisabledTest test.EnforceQuotaTest test.EnsembleAuthTest \
    test.FourLetterWordsTest test.FourLetterWordsWhiteListTest test.GetChildren2Test test.KeyAuthClientTest test.MultiAsyncTransactionTest \
    test.MultiOperationTest test.NullDataTest test.PersistentRecursiveWatcherTest test.PersistentWatcherACLTest test.PersistentWatcherTest \
    test.ServerCnxnTest test.SessionInvalidationTest test.SessionTimeoutTest test.StatTest test.SyncCallTest \
    test.WatcherFuncTest test.WatcherTest
needs /usr/share/java/junit-platform-console.jar junit5
needs /usr/share/java/mockito-core.jar libmockito-java
source="${ZOOKEEPER_SOURCE:-$CACHE/zookeeper-source}"
[ -e "$source" ] || git clone --quiet --depth 1 --branch release-3.9.5 https://github.com/apache/zookeeper "$source"
tests="$CACHE/apache-tests"
rm -rf "$tests"
mkdir -p "$tests/source" "$tests/classes"
git -C "$source" archive release-3.9.5 zookeeper-server/src/test/java | tar -x -C "$tests/source" --strip-components=4
jars="$("$HERE/classpath.sh" 3.9)"
for jar in junit-jupiter-api junit-jupiter-engine junit-jupiter-params junit-platform-commons junit-platform-console junit-platform-engine \
    junit-platform-launcher junit-platform-reporting apiguardian-api opentest4j opentest4j-reporting-events opentest4j-reporting-schema picocli \
    univocity-parsers mockito-core byte-buddy byte-buddy-agent objenesis hamcrest; do
    jars="$jars:/usr/share/java/$jar.jar"
done
cd "$tests"
files=""
classes=""
for class in "$@"; do
    files="$files source/org/apache/zookeeper/$(echo "$class" | tr . /).java"
    classes="$classes --select-class=org.apache.zookeeper.$class"
done
# Replace the class that reads the server's state through JMX.
cp "$HERE/apache/JMXEnv.java" source/org/apache/zookeeper/test/
# shellcheck disable=SC2086 # One word for each file and class.
javac -nowarn -proc:none -d classes -cp "$jars" -sourcepath source "$HERE/apache/Keepright.java" $files
export KEEPRIGHT="$BINARY" KEEPRIGHT_LOG="$tests/keepright.log"
# The digest is for super:test, as in Apache's build. results.py evaluates the failures.
# shellcheck disable=SC2086
java -Dzookeeper.serverCnxnFactory=Keepright -Dzookeeper.4lw.commands.whitelist='*' -Dbuild.test.dir="$tests" -Dtest.data.dir="$tests" \
    -Dzookeeper.DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU= -cp "classes:$jars" \
    org.junit.platform.console.ConsoleLauncher --disable-banner --disable-ansi-colors --details=tree --reports-dir=reports $classes || true
exec python3 "$HERE/apache/results.py" reports
