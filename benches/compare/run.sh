#!/bin/sh
# This build beside ZooKeeper 3.9.5, ZooKeeper 3.8 and etcd: the table of docs/src/operators/performance.md, and a chart. Ten minutes.
#   benches/compare/run.sh [OPTION...]
# The options are those of `cargo bench -p keepright --bench servers -- requests`. Installs what is missing of Java, both ZooKeepers, and
# Debian's etcd-server and linux-perf. That takes root, and so does counting system calls.
set -eu
cd "$(dirname "$0")/../.."
for need in etcd:etcd-server perf:linux-perf; do
    if ! command -v "${need%:*}" > /dev/null; then
        echo "installing Debian's package ${need#*:}" >&2
        apt-get install -y -qq --no-install-recommends "${need#*:}" > /dev/null
    fi
done
exec cargo bench --quiet -p keepright --bench servers -- requests --zookeeper=3.9,3.8 --etcd --bare --chart docs/src/operators/requests.svg "$@"
