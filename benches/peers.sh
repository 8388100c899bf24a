#!/bin/sh
# Compares the transport between the servers of this build and of another build: small and large
# writes, 1 % packet loss, and the time for an empty follower to load a tree of 1 GB.
#   benches/peers.sh OTHER_BUILD [OPTION...]
# It takes the options of `cargo bench -p keepright --bench servers -- requests`. The servers use an
# address outside 127.0.0.0/8, so their datagrams are as small as on Ethernet. Requires Linux,
# iproute2, nftables, root and 12 GB of memory.
set -eu
other="$(realpath "$1")"
shift
cd "$(dirname "$0")/.."
# Build first, because the namespace has no network access.
cargo bench --quiet -p keepright --bench servers --no-run
export other
exec unshare --net sh -euc '
    bench() { cargo bench --offline --quiet -p keepright --bench servers -- "$@" "$other" --peers-at 10.77.0.1; }
    ip link set lo up
    ip address add 10.77.0.1/32 dev lo
    bench requests --warm-up 3 --loads set:1x1,set:16x100,set:3x8:1000000 "$@"
    bench rejoin --znodes 100000 --bytes 10000
    echo "With 1 % packet loss:"
    # Split batches of packets, so that the rule below sees each packet.
    ip link set lo gso_max_segs 1
    nft add table ip lossy
    nft add chain ip lossy input "{ type filter hook input priority 0; }"
    # Only traffic between servers uses UDP.
    nft add rule ip lossy input meta l4proto udp numgen random mod 100 "<" 1 drop
    bench requests --warm-up 3 --loads set:1x1,set:16x100,set:3x8:1000000 "$@"
' sh "$@"
