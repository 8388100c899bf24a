#!/bin/sh
# Opens a counterexample of each kind of model in the explorer, and checks the page in headless
# Chromium.
#   tests/explorer/session.sh [BINARY [FOLDER]]    builds the release version of check if BINARY is omitted;
#   saves screenshots in FOLDER
# Installs Debian's chromium package if it is missing. The pages are served and opened on localhost only.
set -eu
root="$(cd "$(dirname "$0")/../.." && pwd)"
BINARY="${1:-}"
PICTURES="${2:-}"
PORT="${PORT:-3917}"
. "$root/tests/explorer/browser.sh"
if [ -z "$BINARY" ]; then
    cargo build --release --quiet --manifest-path "$root/Cargo.toml" --bin check
    BINARY="${CARGO_TARGET_DIR:-$root/target}/release/check"
fi
work="$(mktemp -d)"
server=
close() {
    [ -z "$server" ] || kill "$server" 2>/dev/null || true
    wait "$server" 2>/dev/null || true
    server=
}
trap 'close; rm -rf "$work"' EXIT

# dump URL: saves the rendered page without its script, whose text would match many expectations.
dump() {
    browse --dump-dom "$1" | sed '/<script type="module">/,/<\/script>/d' >"$work/page.html"
}

# load MODEL COMMAND NAME: serves the model and opens the link that `check COMMAND NAME` prints.
load() {
    echo "$1, with $3:"
    close
    "$BINARY" explore "$1" --mutant "$3" --port "$PORT" >"$work/server.txt" 2>&1 &
    server=$!
    link="$("$BINARY" "$2" "$3" 2>/dev/null | sed -n 's|.*\(#/steps/.*\)|\1|p' | head -n 1)"
    url="http://localhost:$PORT/$link"
    dump "$url"
    [ -z "$PICTURES" ] || browse --screenshot="$PICTURES/explorer-$1.png" "$url" >/dev/null
}

load zab mutants keep_own_history
expect "zab (3,1,1,0), mutant keep_own_history</h1>" "the name of the model"
expect "step 17 of 17" "steps with the numbers that check gives them"
expect ">AckEpoch" "the name of a message at its arrow"
expect "server 1 is elected leader" "actions as sentences"
expect "FollowerInfo(accepted" "messages by their names"
expect "a client sends a write to leader 1" "the path to the counterexample"
expect 'class="strip" height' "the sequence diagram"
expect "server 3</span>" "the diagram's lane for each server"
expect "violates committed_survives" "the violated invariant"
expect "epochs 2/2; [-]" "the servers, one per line"
expect "- s2 FOLLOWING 3 in epoch 2; epochs 1/2; [1.1=w1]" "the changed line before the last step"
expect "+ s2 FOLLOWING 3 in epoch 2; epochs 1/2; [-]" "the changed line after it"
expect "has been delivered, but is on the disk of" "the explanation of the violation"
python3 "$root/tests/explorer/explorer.py" "$url"

dump "$url/0"
expect "Nothing differs." "a step that changes nothing"
expect "  s2 FOLLOWING 3 in epoch 2; epochs 1/2; [-]" "the state after it"

dump "$url@8"
expect 'role="status">a client sends a write to leader 1' "an earlier state of the path"
expect "server 2 receives Propose(epoch 1, 1.1=w1 after 0) from server 1" "the steps enabled in that state"

python3 -c 'import sys, urllib.request as web; web.urlopen(web.Request(sys.argv[1], method="POST"))' "http://localhost:$PORT/.search"
for _ in 1 2 3 4 5 6 7 8 9 10; do
    dump "$url"
    ! grep -q "states explored" "$work/page.html" || break
    sleep 1
done
expect ">counterexample</a>" "a link to the result of the search"

dump "http://localhost:$PORT/stateright#/steps/0/0"
expect "zab (3,1,1,0), mutant keep_own_history</span>" "the name of the model in stateright's own explorer"
expect 'class="path-list" start="0"' "steps with the same numbers there"

load ensemble bugs zk975
expect "server 3</span>" "the diagram's lane for each server"
expect "Notification(round 0.1, votes for 3 with 0/0)" "votes"
expect "LOOKING in round 0.1 for 3 with 3" "the state of the election"
expect "+ s1 FOLLOWING 2 in epoch 1, serving" "the line that the last step changed"
expect "violates leader_undisturbed" "the violated invariant"

load service mutants stale_connection_accepted
expect "client 1 sends delete /a to server 2" "actions as sentences"
expect "client 1</span>" "the diagram's lane for each client"
expect "c1 no connection" "the clients, one per line"
expect "proposed 2.3=delete /a" "the changed line before the last step"
expect "+ log ... 2.1=open session, 2.2=nothing, 2.3=delete /a" "the changed line after it"
expect "violates requests_in_order" "the violated invariant"

echo "$passed passed, $failed failed"
[ "$failed" = 0 ]
