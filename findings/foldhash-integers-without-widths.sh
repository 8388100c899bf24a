#!/bin/sh
# foldhash 0.2.0 (Rust): the hash does not depend on the number of bytes in the integers that were
# written.
#
# foldhash packs integers next to each other and pads them with zeros, whereas SipHash mixes in the
# length. (1u8,) and (1u8, 0u8) always have the same hash, and so do 7u8, 7u16, 7u32 and 7u64.
# Slices and strings are not affected, because their length is hashed first.
#
# Workaround: If keys of different shapes are compared by hash alone, hash a tag first.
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
foldhash = "=0.2.0"
[workspace]
TOML
cat > "$dir/src/main.rs" <<'RUST'
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

fn main() {
    let fold = foldhash::fast::FixedState::default();
    let quality = foldhash::quality::FixedState::default();
    let sip = BuildHasherDefault::<DefaultHasher>::default();
    macro_rules! same {
        ($a:expr, $b:expr) => {
            println!(
                "{} and {}: foldhash fast {}, quality {}, SipHash {}",
                stringify!($a),
                stringify!($b),
                fold.hash_one($a) == fold.hash_one($b),
                quality.hash_one($a) == quality.hash_one($b),
                sip.hash_one($a) == sip.hash_one($b)
            )
        };
    }
    same!((1u8,), (1u8, 0u8));
    same!(7u8, 7u64);
    same!((1u8, 258u32, 0u32), (1u8, 2u8, 1u32, 0u32));
    same!(&[1u8][..], &[1u8, 0][..]);
}
RUST
found="$(cargo run --quiet --manifest-path "$dir/Cargo.toml")"
echo "$found"
expected="(1u8,) and (1u8, 0u8): foldhash fast true, quality true, SipHash false
7u8 and 7u64: foldhash fast true, quality true, SipHash false
(1u8, 258u32, 0u32) and (1u8, 2u8, 1u32, 0u32): foldhash fast true, quality true, SipHash false
&[1u8][..] and &[1u8, 0][..]: foldhash fast false, quality false, SipHash false"
[ "$found" = "$expected" ]
