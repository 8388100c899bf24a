#!/bin/sh
# Compares this build with ZooKeeper 3.9.5, ZooKeeper 3.8 and etcd. It prints the table of
# docs/src/operators/performance.md, draws a chart, and takes ten minutes.
#   benches/compare/run.sh [OPTION...]
# It takes the options of `cargo bench -p keepright --bench servers -- requests`, and installs Java,
# both ZooKeeper versions, etcd-server and linux-perf if they are missing. Requires root.
set -eu
cd "$(dirname "$0")/../.."
for need in etcd:etcd-server perf:linux-perf; do
    if ! command -v "${need%:*}" > /dev/null; then
        echo "installing Debian's package ${need#*:}" >&2
        apt-get install -y -qq --no-install-recommends "${need#*:}" > /dev/null
    fi
done
exec cargo bench --quiet -p keepright --bench servers -- requests --zookeeper=3.9,3.8 --etcd --bare --chart docs/src/operators/requests.svg "$@"
