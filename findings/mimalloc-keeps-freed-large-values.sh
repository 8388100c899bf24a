#!/bin/sh
# mimalloc 0.1.52 (Rust): freed values of 500,000 bytes stay resident while a neighbour lives,
# whereas slightly larger ones are returned to the system.
#
# Values of up to 512 KiB share pages of 4 MiB, and only an empty page is released. A store that
# keeps one in eight of its values therefore keeps nearly all of their memory, even after a forced
# collection. Output: "500000: kept", "540000: released".
#
# Workaround: Compile with CFLAGS=-DMI_ENABLE_LARGE_PAGES=0. Both sizes are then released.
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
edition = "2021"
[dependencies]
mimalloc = { version = "=0.1.52", default-features = false }
libmimalloc-sys = { version = "=0.1.49", features = ["extended"] }
[workspace]
TOML
cat > src/main.rs <<'RUST'
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn resident_pages() -> u64 {
    let text = std::fs::read_to_string("/proc/self/statm").unwrap();
    text.split(' ').nth(1).unwrap().parse().unwrap()
}

fn main() {
    let size: usize = std::env::args().nth(1).unwrap().parse().unwrap();
    let values: Vec<_> = (0..400).map(|_| vec![1u8; size]).collect();
    let before = resident_pages();
    let remaining: Vec<_> = values.into_iter().step_by(8).collect();
    unsafe { libmimalloc_sys::mi_collect(true) };
    let percent = 100 * resident_pages() / before;
    eprintln!("{} of 400 values have {percent} % of the memory", remaining.len());
    println!("{size}: {}", if percent > 50 { "kept" } else { "released" });
}
RUST
both() { cargo run --quiet 500000 && cargo run --quiet 540000; }
found="$(CFLAGS='' both && CFLAGS=-DMI_ENABLE_LARGE_PAGES=0 both)"
echo "$found"
[ "$found" = "500000: kept
540000: released
500000: released
540000: released" ]
