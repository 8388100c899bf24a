#!/bin/sh
# Real servers in a network of their own, in which links are cut one way or both ways: is there a leader whenever there can be one?
# Before that, names that come late or move (names.py).
#   tests/links/session.sh [--all] [--limit=SECONDS] [BINARY]
# A dozen graphs, or all 64; at most a second without an acknowledged write; the release build if no binary is given.
# Needs Linux, python3, ip (Debian's iproute2) and the right to make network namespaces, which root has.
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
    cargo build --release --quiet --manifest-path "$here/../../Cargo.toml" --bin keepright
    BINARY="${CARGO_TARGET_DIR:-$here/../../target}/release/keepright"
fi
unshare --net --mount --propagation private python3 "$here/names.py" "$BINARY"
exec unshare --net --mount --propagation private python3 "$here/session.py" "$BINARY" $options
