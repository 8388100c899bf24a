#!/bin/sh
# Checks that `keepright status`, `keepright shell` and `keepright bench` work with an Apache
# ZooKeeper 3.8 ensemble that allows only `srvr`, which is its default.
#   tests/zookeeper/operators.sh [BINARY]     the release build of keepright if none is given
# Needs Java and ZooKeeper: Debian's packages are installed if they may be. Everything stays on this
# machine.
set -eu
root="$(cd "$(dirname "$0")/../.." && pwd)"
BINARY="${1:-$root/target/release/keepright}"
PORT="${PORT:-24281}"
classpath="$(sh "$root/tests/zookeeper/classpath.sh" 3.8)"
work="$(mktemp -d)"
pids=
trap 'kill -9 $pids 2>/dev/null || true; rm -rf "$work"' EXIT

for id in 1 2 3; do
    mkdir "$work/$id"
    echo "$id" >"$work/$id/myid"
    {
        printf 'tickTime=500\ninitLimit=10\nsyncLimit=5\nadmin.enableServer=false\ndataDir=%s\n' "$work/$id"
        for peer in 1 2 3; do
            port=$((PORT + peer - 1))
            echo "server.$peer=127.0.0.1:$((port + 100)):$((port + 200));127.0.0.1:$port"
        done
    } >"$work/$id.cfg"
    java -Dorg.slf4j.simpleLogger.defaultLogLevel=warn -cp "$classpath" \
        org.apache.zookeeper.server.quorum.QuorumPeerMain "$work/$id.cfg" >"$work/$id.log" 2>&1 &
    pids="$pids $!"
done

# wait_for CODE: waits until `status` exits with this code.
wait_for() {
    for _ in $(seq 60); do
        code=0
        "$BINARY" status "127.0.0.1:$PORT" >"$work/status" || code=$?
        [ "$code" != "$1" ] || return 0
        sleep 0.5
    done
    cat "$work/status"
    echo "the exit code is never $1"
    exit 1
}

# expect TEXT COMMAND...: checks the output of a shell command.
expect() {
    words="$1"
    shift
    output="$("$BINARY" shell "127.0.0.1:$PORT" "$@" 2>&1)" || true
    [ "$output" = "$words" ] || { echo "$*: $output"; exit 1; }
}

wait_for 0
[ "$(grep -c 'ZooKeeper 3.8' "$work/status")" = 3 ]
expect "Created /a" create /a text
expect "text" get /a
expect "Node already exists: /a" create /a
expect "" setquota -n 5 /a
expect "Output quota for /a count=5,bytes=-1
Output stat for /a count=1,bytes=4" listquota /a
expect "" delquota /a
expect "" deleteall /a
"$BINARY" bench "127.0.0.1:$PORT,127.0.0.1:$((PORT + 1))" --seconds 3 --reads 50
"$BINARY" bench "127.0.0.1:$PORT" --seconds 3 --rate 100
expect "[zookeeper]" ls /
# shellcheck disable=SC2086 # One word for each server.
set -- $pids
kill -9 "$3"
wait_for 1
kill -9 "$2"
wait_for 2
echo "status, shell and bench work with ZooKeeper"
