#!/usr/bin/env bash
# Runs all checks of the protocol and the server at full size, which takes a night on two cores.
# .ci/run runs a subset.
#   tests/all.sh [PART...]      all parts if none is named; --list names them
# A failing part does not stop the others. Each part writes its output to target/all/PART.log.
# Requires Python 3.11 with venv, a C++ compiler and 12 GB of memory. Installs cargo-mutants below
# target/ if it is missing.
set -uo pipefail
cd "$(dirname "$0")/.."

check() { cargo run --quiet --locked --release --bin check -- "$@"; }
simulate() { cargo run --quiet --locked --release -p keepright-simulation -- "$@"; }
# The report of the README's first command must fit on one screen.
quick() { check > target/all/quick.txt && test "$(wc -l < target/all/quick.txt)" -le 60; }
mutate() {
    cargo mutants --version || cargo install --locked --root target/tools cargo-mutants || return
    cargo run --locked --manifest-path tests/mutation/Cargo.toml -- --unlisted "$@"
}
export PATH="$PATH:$PWD/target/tools/bin"

# The parts and their descriptions, fastest first.
parts=(
    "tests: cargo test --locked"
    "quick: quick"
    "models: check --all"
    "slow-tests: cargo test --locked -- --ignored --skip playground"
    "coverage: cargo run --locked --manifest-path tests/coverage/Cargo.toml"
    "bugs: check bugs"
    "mutants: check mutants"
    "liveness: check live"
    "walks: check simulate"
    "power-loss: simulate --seed 3 --power-loss"
    "single-faults: simulate --seed 1 --single-faults && simulate --seed 1 --single-faults --tree 1000"
    "regressions: python3 tests/regressions/run.py"
    "seeds: simulate --runs 10000"
    "kills: tests/kill/kill9.sh 200"
    "migration: tests/migration/run.sh"
    "fuzzing: tests/fuzz/run.sh"
    "mutation-zab: mutate"
    "mutation-verification: mutate --crate verification"
    "mutation-service: mutate --crate service"
    "mutation-storage: mutate --crate storage"
    "mutation-transport: mutate --crate transport"
    "mutation-port: mutate --crate port"
)

if [ "${1:-}" = --list ]; then
    printf '%s\n' "${parts[@]}"
    exit
fi
for name in "$@"; do
    if [[ " ${parts[*]%%:*} " != *" $name "* ]]; then
        echo "error: unknown part $name; expected one of: ${parts[*]%%:*}" >&2
        exit 2
    fi
done

mkdir -p target/all
failed=()
for part in "${parts[@]}"; do
    name="${part%%:*}"
    [[ $# -eq 0 || " $* " == *" $name "* ]] || continue
    printf '%-22s' "$name"
    SECONDS=0
    if eval "${part#*: }" > "target/all/$name.log" 2>&1; then
        echo "passed in $SECONDS s"
    else
        echo "FAILED after $SECONDS s: see target/all/$name.log"
        failed+=("$name")
    fi
done
if [ ${#failed[@]} -gt 0 ]; then
    echo "FAILED: ${failed[*]}"
    exit 1
fi
echo PASSED
