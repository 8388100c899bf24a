#!/bin/sh
# Opens a server's status page in a browser, while all servers run and after one has stopped.
#   tests/explorer/status.sh [BINARY [FOLDER]]    builds the release version of keepright if BINARY is omitted;
#   saves screenshots in FOLDER
# Installs Debian's chromium package if it is missing. Everything stays on this machine.
set -eu
root="$(cd "$(dirname "$0")/../.." && pwd)"
BINARY="${1:-}"
PICTURES="${2:-}"
PORT="${PORT:-3920}"
. "$root/tests/explorer/browser.sh"
if [ -z "$BINARY" ]; then
    cargo build --release --quiet --manifest-path "$root/Cargo.toml" --bin keepright
    BINARY="${CARGO_TARGET_DIR:-$root/target}/release/keepright"
fi
work="$(mktemp -d)"
"$BINARY" cluster --dir "$work/data" --admin-port "$PORT" --client-port $((PORT + 10)) --peer-port $((PORT + 20)) --control-port $((PORT + 30)) >"$work/cluster.txt" 2>&1 &
cluster=$!
trap 'kill "$cluster" 2>/dev/null || true; wait "$cluster" || true; rm -rf "$work"' EXIT

# wait_for TEXT: waits until the first server's status contains the text.
wait_for() {
    for _ in $(seq 100); do
        curl -s "http://localhost:$PORT/status.json" | grep -qF -- "$1" && return
        sleep 0.2
    done
    echo "never seen: $1"
    exit 1
}

load() {
    browse --dump-dom "http://localhost:$PORT/" >"$work/page.html"
    [ -z "$PICTURES" ] || {
        SIZE=1280,1000 browse --screenshot="$PICTURES/$1.png" "http://localhost:$PORT/" >/dev/null
        SIZE=390,1700 browse --screenshot="$PICTURES/$1-phone.png" "http://localhost:$PORT/" >/dev/null
    }
}

wait_for '"health": "healthy"'
wait_for '"read_rate": 0'
load healthy
expect '<span id="live" class="">, live</span>' "live updates"
expect 'is the leader, and all 3 servers are healthy</h1>' "the summary"
expect 'data-is="leader">leader</td>' "the leader"
expect 'keepright 0' "the versions"
expect 'points="1' "the rates as lines"

curl -sf "http://127.0.0.1:$((PORT + 30))/kill" -d '{"server": 3}' >/dev/null
wait_for '"health": "degraded"'
load degraded
expect 'data-is="no answer">no answer</td>' "the stopped server"
expect 'connection refused, and server 1 has no contact with it</td>' "the reason why it is unreachable"

echo "$passed passed, $failed failed"
[ "$failed" = 0 ]
