#!/bin/sh
# Runs the test suite of kazoo 2.11 against keepright servers, which the suite starts and stops.
#   tests/kazoo/run.sh [BINARY [ARGUMENT OF PYTEST...]]     the release build if none is given
#   tests/kazoo/run.sh target/release/keepright -k 'watch or lock'
# It installs kazoo and its test dependencies into the user's cache directory, and stores the output
# of pytest and the servers there. It takes several minutes.
set -eu
BINARY="${1:-}"
shift $(($# < 1 ? $# : 1))
. "$(dirname "$0")/setup.sh"
here="$(cd "$(dirname "$0")" && pwd)"
KEEPRIGHT="$(realpath "$BINARY")"
suite="${XDG_CACHE_HOME:-$HOME/.cache}/keepright/kazoo-suite"
if ! "$suite/venv/bin/python" -c 'import jks, OpenSSL, gevent, eventlet, objgraph, pytest_timeout' 2> /dev/null; then
    echo "installing kazoo 2.11.0 and what its suite needs into $suite/venv"
    python3 -m venv "$suite/venv"
    "$suite/venv/bin/python" -m pip install --quiet --disable-pip-version-check kazoo==2.11.0 'pytest<9' pytest-timeout \
        objgraph gevent eventlet pyjks 'pyOpenSSL<24' 'pure_sasl>=0.5.1'
fi
# The suite starts servers with `java`, which suite_java.py replaces.
mkdir -p "$suite/bin"
printf '#!/bin/sh\nexec "%s" "%s" "$@"\n' "$suite/venv/bin/python" "$here/suite_java.py" > "$suite/bin/java"
chmod +x "$suite/bin/java"
PATH="$suite/bin:$PATH"
# The ZooKeeper version selects the tests. The class path is not used.
ZOOKEEPER_VERSION="${ZOOKEEPER_VERSION:-3.8.0}"
ZOOKEEPER_CLASSPATH=none
SUITE_LOGS="$suite/servers"
export PATH KEEPRIGHT ZOOKEEPER_VERSION ZOOKEEPER_CLASSPATH SUITE_LOGS
rm -rf "$SUITE_LOGS"
mkdir -p "$SUITE_LOGS"
tests="$("$suite/venv/bin/python" -c 'import kazoo.tests, os; print(os.path.dirname(kazoo.tests.__file__))')"
cd "$suite"
status=0
cp "$here/suite_deviations.py" .
"$suite/venv/bin/python" -m pytest -p no:cacheprovider -p suite_deviations -ra -q --timeout=180 \
    --timeout-method=thread "$@" "$tests" > "$suite/pytest.txt" 2>&1 || status=$?
grep -aE '^(FAILED|ERROR|SKIPPED|XFAIL)' "$suite/pytest.txt" | sed "s|[^ ]*/kazoo/tests/||" || true
grep -aE '^=* ?[0-9]+ (passed|failed|skipped|xfailed|deselected|error)' "$suite/pytest.txt" | tail -1 || tail -5 "$suite/pytest.txt"
echo "the output is in $suite/pytest.txt and $SUITE_LOGS"
exit $status
