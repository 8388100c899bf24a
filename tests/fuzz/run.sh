#!/bin/sh
# Runs libFuzzer on all targets, or on the named ones. Needs stable Rust and a C++ compiler.
#   [SECONDS_EACH=600] [JOBS=2] [OPT_LEVEL=2] tests/fuzz/run.sh [TARGET...]
# The limit is CPU time, so the load of the machine does not affect the result. A failing input is
# written to tests/fuzz/artifacts, and the exit status is then 1.
set -eu
cd "$(dirname "$0")"
seconds="${SECONDS_EACH:-600}"
host="$(rustc -vV | sed -n 's/^host: //p')"
program="target/$host/release/fuzz"

if [ "${1:-}" = --one ]; then
    name="$2"
    log="target/$name.log"
    mkdir -p "target/corpus/$name" artifacts
    FUZZ_TARGET="$name" "$program" "target/corpus/$name" -artifact_prefix="artifacts/$name-" -rss_limit_mb=2048 -timeout=300 -print_final_stats=1 \
        > "$log" 2>&1 &
    fuzzer=$!
    # SIGUSR1 stops libFuzzer cleanly.
    while used="$(ps -o times= -p $fuzzer)"; do
        [ "$used" -lt "$seconds" ] || kill -USR1 $fuzzer 2> /dev/null || true
        sleep 2
    done
    if ! wait $fuzzer; then
        tail -n 30 "$log"
        echo "FAILED: $name. To reproduce, run in tests/fuzz: FUZZ_TARGET=$name $program artifacts/$name-*"
        exit 1
    fi
    executions="$(sed -n 's/^stat::number_of_executed_units: *//p' "$log")"
    edges="$(sed -n 's/.* cov: \([0-9]*\).*/\1/p' "$log" | tail -n 1)"
    echo "$name: $executions executions in $seconds s reach $edges edges"
    exit
fi

# An explicit --target keeps these flags away from build scripts and procedural macros.
coverage="-Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 -Cllvm-args=-sanitizer-coverage-inline-8bit-counters"
coverage="$coverage -Cllvm-args=-sanitizer-coverage-pc-table -Cllvm-args=-sanitizer-coverage-trace-compares"
RUSTFLAGS="--cfg fuzzing -Cdebug-assertions -Copt-level=${OPT_LEVEL:-2} $coverage" \
    cargo build --locked --release --target "$host" --target-dir target --bin fuzz
names="${*:-$(sed -n 's/^    name: "\(.*\)",$/\1/p' src/*.rs)}"
echo "$names" | xargs -n 1 -P "${JOBS:-2}" sh ./run.sh --one || exit 1
echo "PASSED: no target failed"
