#!/bin/sh
# Runs the commands of docs/src/operators/tour.md: three servers with encryption, a killed server,
# an added server and a backup.
#   tests/deploy/tour.sh [BINARY]      the release build if none is given
# Needs openssl. It uses the page's fixed ports, in a new network namespace if possible (Linux, as
# root).
set -eu
BINARY="${1:-}"
. "$(dirname "$0")/../clients/setup.sh"
dir="$(mktemp -d)"
trap 'kill $(cat "$dir"/tour/*.pid 2> /dev/null) 2> /dev/null || true; rm -rf "$dir"' EXIT
ln -s "$BINARY" "$dir/keepright"
awk '/^```/ { inside = $0 == "```sh"; next } inside' "$HERE/../../docs/src/operators/tour.md" > "$dir/commands"
cd "$dir"
enter="exec timeout 300 sh -eu commands"
if unshare --net ip link set lo up 2> /dev/null; then
    set -- unshare --net sh -c "ip link set lo up && $enter"
else
    set -- sh -c "$enter"
fi
PATH="$dir:$PATH" "$@" > output 2>&1 || { cat output; exit 1; }
cat output
# Only the value that was restored from the backup prints this word on its own line.
[ "$(grep -cx again output)" = 1 ] && [ ! -e tour ] && echo PASSED
