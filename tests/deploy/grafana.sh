#!/bin/sh
# Renders the dashboard with Grafana's published libraries, and fails if a panel is empty. Grafana
# itself is not available as a package.
#   tests/deploy/grafana.sh [BINARY [PICTURE]]     the release build of keepright if none is given; the picture to dashboard.png
# Needs Node.js with npm, python3, Prometheus and chromium. It installs the last two from Debian if
# they are missing, and 400 npm packages into the user's cache directory.
set -eu
here="$(cd "$(dirname "$0")" && pwd)"
BINARY="${1:-}"
picture="$(realpath "${2:-dashboard.png}")"
. "$here/../kazoo/setup.sh"
. "$here/promtool.sh"
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT
. "$here/../explorer/browser.sh"
cache="${XDG_CACHE_HOME:-$HOME/.cache}/keepright/grafana-12.4.10"
if ! [ -e "$cache/complete" ]; then
    echo "installing @grafana/ui 12.4.10 into $cache"
    mkdir -p "$cache"
    cp "$here/grafana/package.json" "$cache"
    npm install --prefix "$cache" --no-audit --no-fund --legacy-peer-deps --loglevel=error
    touch "$cache/complete"
fi
cp "$here/grafana/page.jsx" "$cache"
(cd "$cache" && node_modules/.bin/esbuild page.jsx --bundle --minify --jsx=automatic --outfile="$work/page.js" --log-level=error \
    --loader:.svg=dataurl --loader:.woff2=dataurl --loader:.ttf=dataurl --define:process.env.NODE_ENV='"production"')
PYTHONPATH="$here/../kazoo:$here/../explorer" "$PYTHON" "$here/grafana.py" "$BINARY" "$work/page" "$picture"
