#!/bin/sh
# Validates the Helm chart and the other manifests against the schemas of the supported versions.
# With a binary, it also scales the chart with local processes (chart.py), which needs Linux, root
# and iproute2. It needs helm and python3 with venv, and starts no cluster.
#   tests/deploy/kubernetes.sh [BINARY]
set -eu
root="$(cd "$(dirname "$0")/../.." && pwd)"
chart="$root/deploy/helm/keepright"
cache="${XDG_CACHE_HOME:-$HOME/.cache}/keepright/kubernetes-validate-1.37.0"
if ! "$cache/bin/python" -c 'import kazoo, kubernetes_validate' 2>/dev/null; then
    echo "installing kubernetes-validate 1.37.0 and kazoo 2.11.0 into $cache"
    python3 -m venv "$cache"
    "$cache/bin/python" -m pip install --quiet --disable-pip-version-check kubernetes-validate==1.37.0 kazoo==2.11.0
fi
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT
helm lint --strict "$chart"
helm template keepright "$chart" >"$work/default.yaml"
helm template other "$chart" --set replicas=1,spread.nodes=ScheduleAnyway,existingSecret=own \
    --set storage.className=fast,config.secureClientPort=2281 >"$work/other.yaml"
for version in 1.31 1.37; do
    "$cache/bin/kubernetes-validate" --strict --kubernetes-version "$version" "$work"/*.yaml "$root"/deploy/kubernetes/*.yaml
done
if [ -n "${1:-}" ]; then
    # All servers end with the namespace.
    unshare --mount --net --pid --fork --kill-child --mount-proc \
        "$cache/bin/python" "$root/tests/deploy/chart.py" "$(realpath "$1")" "$chart" "$work"
fi
