#!/bin/sh
# imbl 7.0.2 (Rust): `swap` on a narrowed focus exchanges the wrong elements once the Vector has
# more than 64 elements.
#
# `swap`, `pair` and `triplet` check their indices against the narrowed range, but apply them from
# the start of the whole vector. The second half from `split_at` has the same problem. `index_mut`
# and `set` are correct.
#
# Workaround: Swap in the whole vector, and add the start of the range to the indices.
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
imbl = "=7.0.2"
[workspace]
TOML
cat > "$dir/src/main.rs" <<'RUST'
use imbl::Vector;

/// Applies `change` to the vector `0..len` and returns the indices whose elements changed.
fn changed(len: usize, change: impl Fn(&mut Vector<usize>)) -> Vec<usize> {
    let mut vector = (0..len).collect();
    change(&mut vector);
    (0..len).filter(|place| vector[*place] != *place).collect()
}

fn main() {
    for len in [64, 65] {
        let narrow = changed(len, |vector| vector.focus_mut().narrow(10..20).swap(0, 1));
        let split = changed(len, |vector| vector.focus_mut().split_at(10).1.swap(0, 1));
        println!("swap(0, 1) from 10 on, of {len}: {narrow:?} changed after narrow, {split:?} after split_at");
    }
}
RUST
found="$(cargo run --quiet --manifest-path "$dir/Cargo.toml")"
echo "$found"
expected="swap(0, 1) from 10 on, of 64: [10, 11] changed after narrow, [10, 11] after split_at
swap(0, 1) from 10 on, of 65: [0, 1] changed after narrow, [0, 1] after split_at"
[ "$found" = "$expected" ]
