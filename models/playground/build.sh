#!/bin/sh
# Builds the playground as one web page that needs no server.
#   models/playground/build.sh [PAGE]    the default is target/playground.html
# Requires python3 and a Rust compiler for WebAssembly. A missing compiler is installed with rustup,
# or else from conda-forge with micromamba.
set -eu
cd "$(dirname "$0")"
root="$(cd ../.. && pwd)"
page="${1:-$root/target/playground.html}"
triple=wasm32-unknown-unknown

has_target() { [ -d "$(rustc --print sysroot)/lib/rustlib/$triple/lib" ]; }
if ! has_target && ! { command -v rustup && rustup target add "$triple"; } > /dev/null 2>&1; then
    tools="${XDG_CACHE_HOME:-$HOME/.cache}/keepright/rust-wasm"
    if ! [ -x "$tools/bin/rustc" ]; then
        command -v micromamba > /dev/null || {
            echo "no compiler for $triple; run: rustup target add $triple"
            exit 1
        }
        echo "installing a compiler for $triple into $tools"
        micromamba create --quiet --yes --prefix "$tools" --channel conda-forge rust=1.96 rust-std-$triple=1.96 > /dev/null
    fi
    PATH="$tools/bin:$PATH"
fi

# A dependency links getrandom, which has no default backend here. The playground never calls it.
export RUSTFLAGS='--cfg getrandom_backend="unsupported"'
target="${CARGO_TARGET_DIR:-$root/target}/wasm"
cargo build --release --locked --target "$triple" --manifest-path wasm/Cargo.toml --target-dir "$target"
mkdir -p "$(dirname "$page")"
python3 assemble.py "$target/$triple/release/keepright_playground.wasm" "$page"
