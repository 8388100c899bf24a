#!/bin/sh
# imbl 7.0.2 (Rust): OrdSet and OrdMap may keep a removed or replaced key alive.
#
# The B+ tree copies the first key of a leaf into its ancestors, and `remove` deletes it only from
# the leaf. Of 1,000 keys that were removed and inserted again, OrdSet still held 123 after
# `remove`, and the standard BTreeSet held none. Values are not affected.
#
# Workaround: Store buffers, files and locks in values, not in keys.
#
# Requires cargo. The script fails if the behaviour changes.
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
mkdir src
cat > Cargo.toml <<'END'
[package]
name = "finding"
version = "0.0.0"
edition = "2021"
[dependencies]
imbl = "=7.0.2"
[workspace]
END
cat > src/main.rs <<'END'
use std::collections::BTreeSet;
use std::sync::Arc;

/// Counts the keys that are still referenced after `remove`.
fn kept(mut insert_and_remove: impl FnMut(Arc<u32>, bool)) -> usize {
    let keys: Vec<Arc<u32>> = (0..1000).map(Arc::new).collect();
    keys.iter().for_each(|key| insert_and_remove(key.clone(), true));
    let is_kept = |key: &&Arc<u32>| {
        insert_and_remove((*key).clone(), false);
        let is_kept = Arc::strong_count(key) > 1;
        insert_and_remove((*key).clone(), true);
        is_kept
    };
    keys.iter().filter(is_kept).count()
}

fn main() {
    let (mut theirs, mut std) = (imbl::OrdSet::new(), BTreeSet::new());
    let in_imbl = kept(|key, insert| {
        match insert {
            true => drop(theirs.insert(key)),
            false => assert!(theirs.remove(&key).is_some() && !theirs.contains(&key)),
        }
    });
    let in_std = kept(|key, insert| {
        match insert {
            true => drop(std.insert(key)),
            false => assert!(std.remove(&key) && !std.contains(&key)),
        }
    });
    println!("still held after remove: {in_imbl} of 1000 by imbl's OrdSet, {in_std} by std's BTreeSet");
    assert!(in_imbl > 0 && in_std == 0);
}
END
cargo run --quiet
