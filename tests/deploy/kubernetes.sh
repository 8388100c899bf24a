#!/bin/sh
# Validates the Kubernetes manifest against the schemas of the supported versions. It needs python3
# with venv, and starts no cluster.
set -eu
root="$(cd "$(dirname "$0")/../.." && pwd)"
cache="${XDG_CACHE_HOME:-$HOME/.cache}/keepright/kubernetes-validate-1.37.0"
if ! [ -x "$cache/bin/kubernetes-validate" ]; then
    echo "installing kubernetes-validate 1.37.0 into $cache"
    python3 -m venv "$cache"
    "$cache/bin/python" -m pip install --quiet --disable-pip-version-check kubernetes-validate==1.37.0
fi
for version in 1.31 1.37; do
    "$cache/bin/kubernetes-validate" --strict --kubernetes-version "$version" "$root"/deploy/kubernetes/*.yaml
done
