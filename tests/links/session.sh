#!/bin/sh
# Runs real servers in network namespaces, breaks links in one or both directions, and checks that
# there is a leader whenever possible. It first tests late and changing host names (names.py), and
# a small MTU and translated addresses (paths.py).
#   tests/links/session.sh [--all] [--limit=SECONDS] [BINARY]
# By default it tests twelve of the 64 graphs, allows one second without an acknowledged write, and
# uses the release build. Needs Linux, python3, iproute2 and root, and optionally nftables.
set -eu
here="$(cd "$(dirname "$0")" && pwd)"
options=""
while true; do
    case "${1:-}" in
        --*) options="$options $1" && shift ;;
        *) break ;;
    esac
done
BINARY="${1:-}"
if [ -z "$BINARY" ]; then
    cargo build --release --quiet --manifest-path "$here/../../Cargo.toml" \
        -p keepright --features kerberos,opentelemetry
    BINARY="${CARGO_TARGET_DIR:-$here/../../target}/release/keepright"
fi
unshare --net --mount --propagation private python3 "$here/names.py" "$BINARY"
unshare --net python3 "$here/paths.py" "$BINARY"
exec unshare --net --mount --propagation private python3 "$here/session.py" "$BINARY" $options
