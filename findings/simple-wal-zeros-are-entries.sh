#!/bin/sh
# simple_wal 0.3.0 (Rust): zeros at the end of the file are read as valid empty entries.
#
# An entry consists of a length, the data and a CRC-32. The CRC-32 of empty data is 0, so twelve
# zero bytes form a valid entry. A file system may leave such zeros after a power loss, and one page
# of them adds 341 entries. The script extends the file to simulate that.
#
# Workaround: Never write empty entries, and treat the first empty entry as the end of the log.
#
# Requires cargo. The script fails if the behaviour changes.
set -eu
dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
mkdir "$dir/src"
cat > "$dir/Cargo.toml" <<'TOML'
[package]
name = "finding"
version = "0.0.0"
edition = "2021"
[dependencies]
simple_wal = "=0.3.0"
[workspace]
TOML
cat > "$dir/src/main.rs" <<'RUST'
use simple_wal::LogFile;

fn main() {
    let path = std::env::args().nth(1).expect("a path");
    let mut log = LogFile::open(&path).expect("a new log");
    for entry in ["one", "two", "three"] {
        log.write(&mut entry.as_bytes().to_vec()).expect("written");
    }
    log.flush().expect("flushed");
    drop(log);
    let file = std::fs::OpenOptions::new().write(true).open(&path).expect("the file");
    file.set_len(file.metadata().expect("its length").len() + 4096).expect("longer");
    drop(file);
    let mut log = LogFile::open(&path).expect("the same log");
    let entries: Vec<_> = log.iter(..).expect("entries").collect::<Result<_, _>>().expect("checksums that are right");
    let empty = entries.iter().filter(|entry| entry.is_empty()).count();
    println!("3 entries were written; after 4096 zeros at the end there are {}, of which {empty} are empty", entries.len());
}
RUST
found="$(cargo run --quiet --manifest-path "$dir/Cargo.toml" -- "$dir/log")"
echo "$found"
[ "$found" = "3 entries were written; after 4096 zeros at the end there are 344, of which 341 are empty" ]
