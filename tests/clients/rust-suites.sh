#!/bin/sh
# Runs the published test suites of four Rust crates against real servers, and kills one server:
# zookeeper 0.8.0, zookeeper-async 5.0.0, zookeeper-client 0.11.2 and tokio-zookeeper 0.4.0.
#   tests/clients/rust-suites.sh [BINARY]     the release build if none is given
# Needs cargo and Python; the crates and what they need come from the registry.
set -eu
BINARY="${1:-}"
. "$(dirname "$0")/setup.sh"
KEEPRIGHT="$BINARY"
# Old crates do not pass the lints of new compilers.
RUSTFLAGS="--cap-lints warn"
CARGO_TARGET_DIR="$CACHE/rust-suites"
export KEEPRIGHT RUSTFLAGS CARGO_TARGET_DIR

# source NAME VERSION: changes to a copy of the crate's source.
source() {
    copy="$CACHE/$1-$2"
    if ! [ -e "$copy/Cargo.toml" ]; then
        project="$(mktemp -d)"
        cargo init --quiet --vcs none --name any "$project"
        cargo add --quiet --manifest-path "$project/Cargo.toml" "$1@=$2"
        original="$(cargo metadata --format-version 1 --manifest-path "$project/Cargo.toml" | python3 -c "import json, sys
print(next(crate['manifest_path'] for crate in json.load(sys.stdin)['packages'] if crate['name'] == '$1'))")"
        rm -r "$project"
        cp -r "$(dirname "$original")" "$copy"
    fi
    cd "$copy"
    echo "$1 $2"
}

# Two suites start ZooKeeper with `java` and kill one of its servers. cluster.py replaces `java`.
mkdir -p "$CACHE/bin"
printf '#!/bin/sh\nexec python3 "%s" "$@"\n' "$HERE/cluster.py" > "$CACHE/bin/java"
chmod +x "$CACHE/bin/java"
for crate in "zookeeper 0.8.0" "zookeeper-async 5.0.0"; do
    # shellcheck disable=SC2086 # A name and a version.
    source $crate
    PATH="$CACHE/bin:$PATH" cargo test --quiet --tests
done
# The third suite starts containers through an unpublished crate, and our crate of the same name
# starts keepright instead. Two tests are skipped. One expects ZooKeeper 3.4, and one needs a server
# that requires SASL but has no users, which keepright rejects.
source zookeeper-client 0.11.2
grep -q testcontainers Cargo.toml || printf '\n[dev-dependencies.testcontainers]\npath = "%s"\n' "$HERE/containers" >> Cargo.toml
CARGO_PROFILE_DEV_LTO=off cargo test --quiet --test zookeeper --features tokio -- --skip old_server --skip test_auth_failed
# The fourth suite connects to a running server and prints verbose output.
source tokio-zookeeper 0.4.0
sed -i 's/"127.0.0.1:2181".parse()/std::env::var("HOST").unwrap().parse()/; s/Level::DEBUG/Level::WARN/' src/lib.rs
exec python3 "$HERE/suite.py" "$BINARY" cargo test --quiet
