#!/bin/sh
# mimalloc 3.7.3 (Rust): an idle process keeps its free memory long after the purge delay.
#
# By default, free memory is due for release after four seconds. No timer enforces that delay, and
# an occasional allocation does not check it. A process that frees 200 MB, and then handles ten small
# requests per second, therefore still has that memory after 15 s. Output: "idle: kept",
# "collecting: released".
#
# Workaround: Call `mimalloc::collect(false)` periodically.
#
# Requires Linux, cargo and a C compiler. The script fails if the behaviour changes.
set -eu
dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
mkdir "$dir/src"
cd "$dir"
cat > Cargo.toml <<'TOML'
[package]
name = "finding"
version = "0.0.0"
edition = "2024"
[dependencies]
mimalloc = { version = "=3.7.3", default-features = false }
libmimalloc-sys = { version = "=3.7.3", default-features = false }
[workspace]
TOML
cat > src/main.rs <<'RUST'
use std::hint::black_box;
use std::time::Duration;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn resident_pages() -> u64 {
    let text = std::fs::read_to_string("/proc/self/statm").unwrap();
    text.split(' ').nth(1).unwrap().parse().unwrap()
}

fn main() {
    let mode = std::env::args().nth(1).unwrap();
    let values: Vec<_> = (0..20_000).map(|_| vec![1u8; 10_000]).collect();
    let before = resident_pages();
    drop(black_box(values));
    for _ in 0..150 {
        black_box(vec![1u8; 100]);
        std::thread::sleep(Duration::from_millis(100));
        if mode == "collecting" {
            mimalloc::collect(false);
        }
    }
    let percent = 100 * resident_pages() / before;
    eprintln!("{percent} % of the memory is still resident");
    println!("{mode}: {}", if percent > 50 { "kept" } else { "released" });
}
RUST
found="$(cargo run --quiet idle && cargo run --quiet collecting)"
echo "$found"
[ "$found" = "idle: kept
collecting: released" ]
