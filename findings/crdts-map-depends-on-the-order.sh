#!/bin/sh
# crdts 7.3.2 (Rust): the values in a Map of MVReg depend on the order in which replicas are merged.
#
# With three replicas and three sequential writes, one replica has only the new value, and another
# has both the old and the new one. `merge` removes the parts of a value's clock that concern other
# keys, so the new value no longer dominates the old one. Further merges repair the difference, but
# an application that resolves the conflict early may restore the old value.
#
# Workaround: Resolve a conflict only if it remains after the next round of merges.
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
crdts = "=7.3.2"
[workspace]
TOML
cat > "$dir/src/main.rs" <<'RUST'
use crdts::{CmRDT, CvRDT, MVReg, Map};

type Registers = Map<&'static str, MVReg<&'static str, u8>, u8>;

fn write(replica: &mut Registers, actor: u8, key: &'static str, value: &'static str) {
    let context = replica.read_ctx().derive_add_ctx(actor);
    replica.apply(replica.update(key, context, |register, context| register.write(value, context)));
}

/// Merges the replicas in this order and returns the values of the key "leader".
fn merged(replicas: [&Registers; 3]) -> Vec<&'static str> {
    let mut all = Registers::new();
    replicas.into_iter().for_each(|replica| all.merge(replica.clone()));
    let mut values = all.get(&"leader").val.expect("the key").read().val;
    values.sort();
    values
}

fn main() {
    let (mut a, mut b, mut c) = (Registers::new(), Registers::new(), Registers::new());
    write(&mut a, 1, "limit", "100");
    b.merge(a.clone());
    write(&mut b, 2, "leader", "old");
    c.merge(a.clone());
    c.merge(b.clone());
    write(&mut c, 3, "leader", "new");
    println!("merged in the order b, c, a: {:?}; a, c, b: {:?}", merged([&b, &c, &a]), merged([&a, &c, &b]));
}
RUST
found="$(cargo run --quiet --manifest-path "$dir/Cargo.toml")"
echo "$found"
[ "$found" = 'merged in the order b, c, a: ["new"]; a, c, b: ["new", "old"]' ]
