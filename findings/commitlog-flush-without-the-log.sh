#!/bin/sh
# commitlog 0.2.0 (Rust): `flush` syncs the index to disk, but not the log.
#
# `flush` calls `std::io::Write::flush` on the segment, which does nothing for a file. Only full
# pages of the memory-mapped index are synced. A power loss can therefore lose acknowledged entries,
# and tests that only kill the process cannot detect that.
#
# Workaround: Call `sync_all` on the newest `*.log` file after each `flush`.
#
# Requires cargo and strace. The script fails if the behaviour changes.
set -eu
dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
mkdir "$dir/src"
cat > "$dir/Cargo.toml" <<'TOML'
[package]
name = "flushes"
version = "0.0.0"
edition = "2021"
[dependencies]
commitlog = "=0.2.0"
[profile.dev]
debug = false
[workspace]
TOML
cat > "$dir/src/main.rs" <<'RUST'
use commitlog::{CommitLog, LogOptions};
use std::fs::File;

/// Appends entries to a log in a directory and flushes it. With a second argument, it also syncs
/// the segment file, as `flush` should.
fn main() {
    let mut arguments = std::env::args().skip(1);
    let folder = arguments.next().expect("a folder");
    let mut log = CommitLog::new(LogOptions::new(&folder)).expect("a log");
    for number in 0..1000 {
        log.append_msg(format!("entry {number}")).expect("room");
    }
    log.flush().expect("a flush");
    if arguments.next().is_some() {
        File::open(format!("{folder}/{:020}.log", 0)).and_then(|file| file.sync_all()).expect("the segment");
    }
}
RUST
cargo build --quiet --manifest-path "$dir/Cargo.toml" --target-dir "$dir/target"
# synced NAME ARGUMENTS...: counts the sync calls that the program makes.
synced() {
    name="$1"
    shift
    strace -f -o "$dir/calls" -e trace=fsync,fdatasync,sync_file_range,msync "$dir/target/debug/flushes" "$@"
    files="$(grep -c -E '(fsync|fdatasync|sync_file_range)\(' "$dir/calls" || true)"
    echo "$name: $files files, $(grep -c 'msync(' "$dir/calls" || true) mapped"
}
found="$(synced flush "$dir/one"; synced 'and sync_all' "$dir/two" too)"
echo "$found"
[ "$found" = "flush: 0 files, 1 mapped
and sync_all: 1 files, 1 mapped" ]
