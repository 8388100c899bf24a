#!/bin/sh
# Opens a server's status page in a browser, while all servers run and after one has stopped.
#   tests/explorer/status.sh [BINARY [FOLDER]]    the release build of keepright if none is given; pictures to FOLDER
# Needs chromium; installs Debian's package if it may. Everything stays on this machine.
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
"$BINARY" cluster --dir "$work/data" --admin-port "$PORT" --client-port $((PORT + 10)) --peer-port $((PORT + 20)) >"$work/cluster.txt" 2>&1 &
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

look() {
    browse --dump-dom "http://localhost:$PORT/" >"$work/page.html"
    [ -z "$PICTURES" ] || {
        SIZE=1280,1000 browse --screenshot="$PICTURES/$1.png" "http://localhost:$PORT/" >/dev/null
        SIZE=390,1700 browse --screenshot="$PICTURES/$1-phone.png" "http://localhost:$PORT/" >/dev/null
    }
}

wait_for '"health": "healthy"'
wait_for '"read_rate": 0'
look well
expect '<span id="live" class="">, live</span>' "that its script runs and is answered"
expect 'is the leader, and all 3 servers are healthy</h1>' "the state in a sentence"
expect 'data-is="leader">leader</td>' "who leads"
expect 'keepright 0' "the versions"
expect 'points="1' "the rates as lines"

kill -9 "$(sed -n 's/.*server 3: process \([0-9]*\),.*/\1/p' "$work/cluster.txt")"
wait_for '"health": "degraded"'
look degraded
expect 'data-is="no answer">no answer</td>' "who has gone"
expect 'connection refused, and server 1 has no contact with it</td>' "what is known of it"

echo "$passed passed, $failed failed"
[ "$failed" = 0 ]
