#!/usr/bin/env bash
# Installs and starts Kubernetes or Docker, runs its tests, and stops it again.
#   run.sh kubernetes|docker KEEPRIGHT [PYTEST_OPTION...]
set -euo pipefail
case ${1:-}:${2:+given} in
    kubernetes:given) tests=(-n3 cluster/test_statefulset.py cluster/test_chart.py) ;;
    docker:given) tests=(cluster/test_compose.py) ;;
    *) sed -n '2,3 s/^# //p' "$0" >&2; exit 2 ;;
esac
KEEPRIGHT=$(realpath -e "$2")
export KEEPRIGHT
cd "$(dirname "$0")/../../.."
cluster=$PWD/tests/system/cluster/cluster.sh

# Nothing can be downloaded inside the cluster.
"$cluster" install
bin=$(python3 tests/system/harness/packages.py python system)
[ "$1" = docker ] || python3 tests/system/harness/packages.py zookeeper 3.9 >/dev/null

export CLUSTER=${XDG_CACHE_HOME:-$HOME/.cache}/keepright/cluster-$$
trap '"$cluster" down' EXIT
"$cluster" up "$1"
cd tests/system
"$cluster" run "$bin/pytest" --programs "$(dirname "$KEEPRIGHT")" "${tests[@]}" "${@:3}"
