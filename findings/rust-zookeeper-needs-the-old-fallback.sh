#!/bin/sh
# zookeeper 0.8.0 (Rust): the latest release does not compile with Rust 1.100.
#
# Two methods for persistent watches discard a generic response without naming its type. Older
# compilers inferred `()`. Rust 1.100 infers `!`, even for this crate of the 2015 edition, and reports
# "the trait bound `!: proto::ReadFrom` is not satisfied" twice. Every program that depends on the
# crate is affected, even if it calls neither method.
#
# Workaround: Patch both calls in src/zookeeper.rs to `self.request::<_, ()>(...)`.
#
# Requires Rust 1.100. The script fails if the behaviour changes.
set -eu
dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cargo init --quiet --vcs none --name finding
cargo add --quiet zookeeper@=0.8.0
if cargo check --quiet --color never > log 2>&1; then
    echo "The crate compiles."
    exit 1
fi
grep '^error\[' log
[ "$(grep -c '^error\[E0277\].*`!: .*ReadFrom` is not satisfied' log)" = 2 ]
