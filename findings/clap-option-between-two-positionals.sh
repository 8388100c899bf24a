#!/bin/sh
# clap 4.6.7 (Rust): with `allow_missing_positional`, an option between two positional arguments
# makes the command line invalid.
#
# For `backup [DIR] FILE`, clap decides that DIR is missing as soon as an option follows the first
# word. `backup a b --log-dir c` works, and `backup a --log-dir c b` reports that b is unexpected.
#
# Workaround: First parse with both arguments required, and use the setting only if that fails.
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
clap = { version = "=4.6.7", default-features = false, features = ["std"] }
[workspace]
TOML
cat > "$dir/src/main.rs" <<'RUST'
use clap::{Arg, Command};

fn main() {
    for line in ["backup a b --log-dir c", "backup --log-dir c a b", "backup a --log-dir c b"] {
        let parsed = Command::new("backup")
            .allow_missing_positional(true)
            .arg(Arg::new("dir"))
            .arg(Arg::new("file").required(true))
            .arg(Arg::new("log-dir").long("log-dir"))
            .try_get_matches_from(line.split(' '));
        println!("{line}: {:?}", parsed.map(drop).map_err(|error| error.kind()));
    }
}
RUST
found="$(cargo run --quiet --manifest-path "$dir/Cargo.toml")"
echo "$found"
[ "$found" = "backup a b --log-dir c: Ok(())
backup --log-dir c a b: Ok(())
backup a --log-dir c b: Err(UnknownArgument)" ]
