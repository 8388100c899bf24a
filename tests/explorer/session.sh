#!/bin/sh
# Opens the explorer in a real browser, headless Chromium, on a counterexample of each kind of model, and looks
# at the pages.
#   tests/explorer/session.sh [BINARY [FOLDER]]    the release build of check if none is given; pictures to FOLDER
# Needs chromium; installs Debian's package if it may. The pages are served and opened on localhost only.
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

# look MODEL COMMAND NAME: the last state of the counterexample that check COMMAND NAME prints. The link that it
# prints leads there.
look() {
    echo "$1, with $3:"
    close
    "$BINARY" explore "$1" --mutant "$3" --port "$PORT" >"$work/server.txt" 2>&1 &
    server=$!
    link="$("$BINARY" "$2" "$3" 2>/dev/null | sed -n 's|.*\(#/steps/.*\)|\1|p' | head -n 1)"
    url="http://localhost:$PORT/$link"
    browse --dump-dom "$url" >"$work/page.html"
    [ -z "$PICTURES" ] || browse --screenshot="$PICTURES/$1.png" "$url" >/dev/null
}

# The first of the next choices.
go_on() {
    browse --dump-dom "$url/0" >"$work/page.html"
}

look zab mutants keep_own_history
expect "zab (3,1,1,0), mutant keep_own_history</h1>" "the name of the model"
expect "step 17 of 17" "steps with the numbers that check gives them"
expect ">AckEpoch" "the name of a message at its arrow"
expect "server 1 is elected leader" "actions as sentences"
expect "FollowerInfo(accepted" "messages by their names"
expect "a client sends a write to leader 1" "the path to the counterexample"
expect "<svg" "the sequence diagram"
expect "server 3</text>" "the diagram's line of each server"
expect "BROKEN: committed_survives" "the invariant that the state breaks"
expect "epochs 2/2; [-]" "the servers, a line each"
expect "- s2 FOLLOWING 3 in epoch 2; epochs 1/2; [1.1=w1]" "what the last step has changed, as it was"
expect "+ s2 FOLLOWING 3 in epoch 2; epochs 1/2; [-]" "and as it is"
expect "has been delivered, and is on the disk of" "why it is broken"
python3 "$root/tests/explorer/explorer.py" "$url"

go_on
expect "Nothing differs." "a step that changes nothing"
expect "  s2 FOLLOWING 3 in epoch 2; epochs 1/2; [-]" "the state after it"

browse --dump-dom "$url@8" >"$work/page.html"
expect "after step 8: a client sends a write to leader 1" "an earlier state of the path"
expect "server 2 receives Propose(epoch 1, 1.1=w1 after 0) from server 1" "what could have happened there"

python3 -c 'import sys, urllib.request as web; web.urlopen(web.Request(sys.argv[1], method="POST"))' "http://localhost:$PORT/.search"
for _ in 1 2 3 4 5 6 7 8 9 10; do
    browse --dump-dom "$url" >"$work/page.html"
    ! grep -q "states explored" "$work/page.html" || break
    sleep 1
done
expect ">counterexample</a>" "a link to what the search has found"

browse --dump-dom "http://localhost:$PORT/stateright#/steps/0/0" >"$work/page.html"
expect "zab (3,1,1,0), mutant keep_own_history</span>" "the name of the model in stateright's own explorer"
expect 'class="path-list" start="0"' "steps with the same numbers there"

look ensemble bugs zk975
expect "server 3</text>" "the diagram's line of each server"
expect "Notification(round 0.1, votes for 3 with 0/0)" "votes in words"
expect "LOOKING in round 0.1 for 2 with 2" "how the election stands"
expect "+ s1 FOLLOWING 3 in epoch 1, serving" "what the last step has changed"
expect "BROKEN: leader_undisturbed" "the invariant that the state breaks"

look service mutants stale_connection_accepted
expect "client 1 sends delete /a to server 2" "actions as sentences"
expect "client 1</text>" "the diagram's line of each client"
expect "c1 no connection" "the clients, a line each"
expect "proposed 2.3=delete /a" "what the last step has changed, as it was"
expect "+ log ... 2.1=open session, 2.2=nothing, 2.3=delete /a" "and as it is"
expect "BROKEN: requests_in_order" "the invariant that the state breaks"

echo "$passed passed, $failed failed"
[ "$failed" = 0 ]
