#!/bin/sh
# How long writes take where datagrams and TCP's packets between the servers are lost: this build beside ZooKeeper 3.9.5.
#   benches/lossy.sh [LOST_OF_A_THOUSAND] [OPTION...]
# Ten by default. The options are those of `cargo bench -p keepright --bench servers -- requests`. Clients lose nothing.
# Needs Linux, `ip` and `nft` (Debian's iproute2 and nftables), and the right to make a network namespace, which root has.
set -eu
cd "$(dirname "$0")/.."
lost="${1:-10}"
[ $# -eq 0 ] || shift
# What needs the network comes first: the namespace has none.
tests/zookeeper/classpath.sh 3.9 >/dev/null
cargo bench --quiet -p keepright --bench servers --no-run
export lost
exec unshare --net sh -euc '
    ip link set lo up
    nft add table ip lossy
    nft add chain ip lossy input "{ type filter hook input priority 0; }"
    # Only the servers speak with each other at this address.
    nft add rule ip lossy input ip daddr 127.0.0.2 numgen random mod 1000 "<" "$lost" drop
    exec cargo bench --offline --quiet -p keepright --bench servers -- requests --zookeeper --peers-at 127.0.0.2 "$@"
' sh "$@"
