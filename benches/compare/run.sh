#!/bin/sh
# Compares this build with ZooKeeper 3.9.5. It prints the main tables of
# docs/src/operators/performance.md, draws their chart, and takes half an hour.
#   benches/compare/run.sh [plain] [tls] [table] [scale]     all parts if none is given
# It installs Java, ZooKeeper and linux-perf if they are missing. Requires root.
set -eu
cd "$(dirname "$0")/../.."
if ! command -v perf > /dev/null; then
    echo "installing Debian's package linux-perf" >&2
    apt-get install -y -qq --no-install-recommends linux-perf > /dev/null
fi
measure() {
    cargo bench --quiet -p keepright --bench servers -- requests --zookeeper --rounds 5 --seconds 5 "$@"
}
[ $# -gt 0 ] || set -- plain tls table scale
for part; do
    case "$part" in
        plain)
            measure --bare --chart docs/src/operators/requests.svg \
                --loads set:1x1,set:16x1,set:16x100,mix:16x100,get:16x100,create:16x100
            ;;
        tls) measure --tls --loads set:16x100,mix:16x100 ;;
        table) measure --bare --idle 5 --open-loop --loads table:16x100 ;;
        scale)
            cargo bench --quiet -p keepright --bench servers -- scale \
                --znodes 20000000 --name 24 --parent 90 --bytes 47
            ;;
        *)
            echo "unknown part $part: expected plain, tls, table or scale" >&2
            exit 64
            ;;
    esac
done
