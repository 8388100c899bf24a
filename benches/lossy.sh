#!/bin/sh
# Compares the write latency of this build and ZooKeeper 3.9.5 when packets between servers are
# lost.
#   benches/lossy.sh [LOST_OF_A_THOUSAND] [OPTION...]
# The default loss is ten per thousand, and client connections lose nothing. It takes the options of
# `cargo bench -p keepright --bench servers -- requests`. Requires Linux, iproute2, nftables and
# root.
set -eu
cd "$(dirname "$0")/.."
lost="${1:-10}"
[ $# -eq 0 ] || shift
# Download and build first, because the namespace has no network access.
tests/zookeeper/classpath.sh 3.9 >/dev/null
cargo bench --quiet -p keepright --bench servers --no-run
export lost
exec unshare --net sh -euc '
    ip link set lo up
    nft add table ip lossy
    nft add chain ip lossy input "{ type filter hook input priority 0; }"
    # Only traffic between servers uses this address.
    nft add rule ip lossy input ip daddr 127.0.0.2 numgen random mod 1000 "<" "$lost" drop
    exec cargo bench --offline --quiet -p keepright --bench servers -- requests --zookeeper --peers-at 127.0.0.2 "$@"
' sh "$@"
