#!/bin/sh
# libFuzzer at each door, or at those that are named, for ten minutes of processor time each. It takes stable Rust and a C++ compiler.
#   [SECONDS_EACH=600] [JOBS=2] tests/fuzz/run.sh [DOOR...]
# The time is the processor's and not the clock's, so the run means the same on a busy machine. An input that fails is written to
# tests/fuzz/artifacts, and the script ends with 1.
set -eu
cd "$(dirname "$0")"
seconds="${SECONDS_EACH:-600}"
host="$(rustc -vV | sed -n 's/^host: //p')"
program="target/$host/release/doors"

if [ "${1:-}" = --one ]; then
    door="$2"
    log="target/$door.log"
    mkdir -p "target/corpus/$door" artifacts
    DOOR="$door" "$program" "target/corpus/$door" -artifact_prefix="artifacts/$door-" -rss_limit_mb=2048 -timeout=300 -print_final_stats=1 \
        > "$log" 2>&1 &
    fuzzer=$!
    # SIGUSR1 makes it end in order.
    while used="$(ps -o times= -p $fuzzer)"; do
        [ "$used" -lt "$seconds" ] || kill -USR1 $fuzzer 2> /dev/null || true
        sleep 2
    done
    if ! wait $fuzzer; then
        tail -n 30 "$log"
        echo "FAILED: $door. Once more, in tests/fuzz: DOOR=$door $program artifacts/$door-*"
        exit 1
    fi
    executions="$(sed -n 's/^stat::number_of_executed_units: *//p' "$log")"
    edges="$(sed -n 's/.* cov: \([0-9]*\).*/\1/p' "$log" | tail -n 1)"
    echo "$door: $executions executions in $seconds s reach $edges edges"
    exit
fi

# With a target that is named, build scripts and macros are built without these.
coverage="-Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 -Cllvm-args=-sanitizer-coverage-inline-8bit-counters"
coverage="$coverage -Cllvm-args=-sanitizer-coverage-pc-table -Cllvm-args=-sanitizer-coverage-trace-compares"
RUSTFLAGS="--cfg fuzzing -Cdebug-assertions -Copt-level=2 $coverage" \
    cargo build --locked --release --target "$host" --target-dir target --bin doors
doors="${*:-$(sed -n 's/^    name: "\(.*\)",$/\1/p' src/*.rs)}"
echo "$doors" | xargs -n 1 -P "${JOBS:-2}" sh ./run.sh --one || exit 1
echo "PASSED: no input ends a server"
