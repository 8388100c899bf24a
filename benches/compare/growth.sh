#!/bin/sh
# Compares this build with ZooKeeper 3.9.5 with more servers, connections and bytes, with packet
# loss, and with small socket buffers.
#   benches/compare/growth.sh [OPTION...]
# It takes the options of `cargo bench -p keepright --bench servers -- requests`. Requires root and
# the tools of benches/lossy.sh. The last run temporarily lowers net.core.rmem_max on this machine.
set -eu
cd "$(dirname "$0")/../.."
requests() {
    cargo bench --quiet -p keepright --bench servers -- requests --zookeeper "$@"
    echo
}
usual=set:16x100,get:16x100
# shellcheck disable=SC3045 # dash and bash have it.
ulimit -n "$(ulimit -Hn)"
requests --voters 1 --loads "$usual" "$@"
requests --voters 5 --loads "$usual" "$@"
requests --observers 2 --loads "$usual" "$@"
requests --loads set:16x100:1,set:16x10:10000,set:3x8:1000000,get:3x8:1000000,set:1000x1,get:1000x1,set:10000x1,get:10000x1 "$@"
for lost in 1 10; do
    echo "Lost of a thousand: $lost"
    benches/lossy.sh "$lost" --loads set:16x1,set:16x100 "$@"
done
limit=/proc/sys/net/core/rmem_max
before="$(cat "$limit")"
trap 'echo "$before" > "$limit"' EXIT
trap 'exit 130' INT TERM
echo 212992 > "$limit"
echo "net.core.rmem_max: 212992"
requests --loads set:16x100:1000 "$@"
