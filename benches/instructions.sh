#!/bin/sh
# Counts the instructions that three servers execute for 5,000 writes, and compares the count with
# benches/instructions.txt. This detects performance regressions without measuring time.
#   benches/instructions.sh [--record]
# The count is from the test build, so it shows only relative changes. It is recorded for each
# compiler and architecture, and nothing is compared if there is no record. Installs valgrind if it
# is missing.
set -eu
cd "$(dirname "$0")/.."
tolerance=5 # percent
record=benches/instructions.txt
if ! command -v valgrind > /dev/null; then
    echo "installing Debian's package valgrind" >&2
    apt-get install -y -qq --no-install-recommends valgrind > /dev/null
fi
export CARGO_INCREMENTAL=0
program="$(cargo test --locked --no-run --color never 2>&1 | sed -n 's|.*Executable unittests lib.rs (\(.*/simulation-[0-9a-f]*\))|\1|p')"
output="$(valgrind --tool=cachegrind --cache-sim=no --cachegrind-out-file=/dev/null "$program" the_io_cost_of_writes 2>&1)" || true
if ! echo "$output" | grep -q 'ok. 1 passed'; then
    echo "$output"
    exit 1
fi
count="$(echo "$output" | sed -n 's/.*I  *refs: *//p' | tr -d ,)"
key="$(rustc --version | cut -d ' ' -f 2)-$(uname -m)"
if [ "${1:-}" = --record ]; then
    echo "$key $count" | sort --stable --unique --key 1,1 --output "$record" - "$record"
fi
known="$(sed -n "s/^$key //p" "$record")"
echo "$count instructions; recorded for $key: ${known:-nothing}"
if [ -n "$known" ] && [ "$count" -gt $((known + known * tolerance / 100)) ]; then
    echo "that is more than $tolerance % more. If that is intended, run: $0 --record"
    exit 1
fi
