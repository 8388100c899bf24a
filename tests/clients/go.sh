#!/bin/sh
# Runs the test suite of Debian's github.com/samuel/go-zookeeper, the predecessor of
# go-zookeeper/zk. The suite starts and kills its own servers.
#   tests/clients/go.sh [BINARY]     the release build if none is given
# Needs Go and Debian's package golang-github-samuel-go-zookeeper-dev; installs what is missing with
# apt-get if possible.
set -eu
BINARY="${1:-}"
. "$(dirname "$0")/setup.sh"
command -v go > /dev/null || needs /usr/bin/go golang-go
source=/usr/share/gocode/src/github.com/samuel/go-zookeeper/zk
needs "$source" golang-github-samuel-go-zookeeper-dev
rm -rf "$CACHE/go"
mkdir -p "$CACHE/go/bin" "$CACHE/go/contrib/fatjar"
cp -r "$source" "$CACHE/go/zk"
# The suite starts each server as `java -jar JAR server CONFIG`, and looks for the JAR first.
touch "$CACHE/go/contrib/fatjar/zookeeper-0-fatjar.jar"
# The suite leaves some servers running.
printf '#!/bin/sh\necho $$ >> "%s"\nexec "%s" server --config "$4" -Dadmin.enableServer=false\n' "$CACHE/go/servers" "$BINARY" > "$CACHE/go/bin/java"
end_servers() {
    while read -r server; do
        case "$(ps -o args= -p "$server")" in "$BINARY"*) kill "$server" ;; esac
    done < "$CACHE/go/servers"
}
trap end_servers EXIT
chmod +x "$CACHE/go/bin/java"
cd "$CACHE/go/zk"
# The suite detects a running server by `srvr`, whose date and latency format changed in ZooKeeper
# 3.6.
sed -i 's|(.d.d/.d.d/.d.d.d.d |(\\d+-\\d+-\\d+ |; s|01/02/2006 15:04|2006-01-02 15:04|; s|/(.d+)/(.d+)`|/(\\d+)[.\\d]*/(\\d+)`|' flw.go
# Four tests are skipped. One expects the old `srvr` format, one reads an ACL without permission,
# which ZooKeeper no longer allows, and two compare errors of old Go versions.
sed -i -E 's/^func Test(FLWSrvr|Auth|(En|De)codeShortBuffer)\(/func leftOut\1(/' ./*_test.go
go mod init github.com/samuel/go-zookeeper/zk 2> /dev/null
ZOOKEEPER_PATH="$CACHE/go" PATH="$CACHE/go/bin:$PATH" CGO_ENABLED=0 go test -vet=off -count=1 .
echo "PASSED"
