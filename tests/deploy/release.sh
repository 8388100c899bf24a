#!/bin/sh
# Builds the release artifacts, installs each one, and starts a server from it. The image runs with
# buildah, both alone and as the three servers of deploy/compose.yaml.
#   tests/deploy/release.sh [BINARY]     deploy/static.sh makes it if none is given
# Needs Linux, root, iproute2, Docker Compose (but no engine), and the tools of deploy/release.sh.
# The packages are installed in private namespaces, so nothing remains on this machine.
set -eu
here="$(cd "$(dirname "$0")" && pwd)"
command -v buildah >/dev/null || apt-get install -y -qq --no-install-recommends buildah >/dev/null
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT
chmod 755 "$work"
"$here/../../deploy/release.sh" "$work/artifacts" "${1:-}"
# All servers end with the namespace.
unshare --mount --net --pid --fork --kill-child --mount-proc python3 "$here/release.py" "$work"
