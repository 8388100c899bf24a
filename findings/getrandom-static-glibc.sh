#!/bin/sh
# getrandom 0.3.4 (Rust): a program that is statically linked with glibc opens /dev/urandom, and
# fails if that file is missing.
#
# Version 0.2 always used the system call. Since 0.3, the crate looks up the C function with dlsym,
# which fails in a static program, and then falls back to the device. musl is not affected. The
# script prints the result of three builds without /dev.
#
# Workaround: Build with `--cfg getrandom_backend="linux_getrandom"` in RUSTFLAGS.
#
# Requires cargo and the right to create namespaces. The script fails if the behaviour changes.
set -eu
dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
mkdir "$dir/src"
cat > "$dir/Cargo.toml" <<'TOML'
[package]
name = "chance"
edition = "2021"
[dependencies]
getrandom = "=0.3.4"
[workspace]
TOML
cat > "$dir/src/main.rs" <<'RUST'
fn main() {
    println!("{:?}", getrandom::fill(&mut [0; 16]).map_err(|error| error.to_string()));
}
RUST
target="$(rustc -vV | sed -n 's/^host: //p')"
# without_dev NAME FLAGS: builds the program with these flags and runs it with an empty /dev.
without_dev() {
    RUSTFLAGS="$2" cargo build --quiet --target "$target" --target-dir "$dir/$1" --manifest-path "$dir/Cargo.toml"
    unshare --map-root-user --mount sh -c 'mount -t tmpfs none /dev && exec "$0"' "$dir/$1/$target/debug/chance"
}
dynamic="$(without_dev dynamic '')"
static="$(without_dev static '-C target-feature=+crt-static')"
told="$(without_dev told '-C target-feature=+crt-static --cfg getrandom_backend="linux_getrandom"')"
printf 'dynamic: %s\nstatic: %s\nstatic, told to use the system call: %s\n' "$dynamic" "$static" "$told"
test "$dynamic" = "Ok(())"
test "$told" = "Ok(())"
case "$static" in
    'Err("OS Error: 2")') ;;
    *) echo "getrandom behaves differently now"; exit 1 ;;
esac
