#!/bin/sh
# Builds the server as a static binary, which runs on any Linux of the same architecture and in an
# empty container.
#   deploy/static.sh [DIR]      makes DIR/keepright and DIR/keepright.sha256; target/static if none is given
# The build is reproducible: the same commit, compilers and profile give the same bytes in any folder.
# TARGET selects the target triple, such as x86_64-unknown-linux-musl, and defaults to the host.
# PGO_PROFILE names the file keepright.profdata from `cargo xtask pgo` or from a release. With
# PGO_TRAINING, the program is instead dynamic, and writes raw profiles to that directory.
# SOURCE_DATE_EPOCH sets the build date, and defaults to the date of the commit.
set -eu
out="${1:-target/static}"
mkdir -p "$out"
out="$(cd "$out" && pwd)"
options="-C target-feature=+crt-static"
if [ -n "${PGO_TRAINING:-}" ]; then
    # The counters keep unused functions alive, and some of those link only dynamically.
    options="-C profile-generate=$(realpath "$PGO_TRAINING")"
elif [ -n "${PGO_PROFILE:-}" ]; then
    options="$options -C profile-use=$(realpath "$PGO_PROFILE")"
fi
cd "$(dirname "$0")/.."
here="$(pwd -P)"
cargo_home="${CARGO_HOME:-$HOME/.cargo}"
target="${TARGET:-$(rustc -vV | sed -n 's/^host: //p')}"

date="${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || date +%s)}"
export SOURCE_DATE_EPOCH="$date"
# Keep local paths out of the binary.
export CFLAGS="${CFLAGS:-} -ffile-prefix-map=$here=/source -ffile-prefix-map=$cargo_home=/cargo"
flags="$options -C strip=symbols --remap-path-prefix=$here=/source --remap-path-prefix=$cargo_home=/cargo"
# Use the getrandom system call. A static program cannot look up the C function and would need
# /dev/urandom.
flags="$flags --cfg getrandom_backend=\"linux_getrandom\""
case "$target" in
    # The allocator calls a bit-counting function that only libgcc provides.
    *-musl) flags="$flags -C link-arg=-lgcc" ;;
esac
# With an explicit target, the flags do not apply to build scripts.
RUSTFLAGS="$flags" CARGO_INCREMENTAL=0 CARGO_PROFILE_RELEASE_DEBUG=false CARGO_PROFILE_RELEASE_LTO=fat \
    cargo build --release --locked --target "$target" -p keepright --features kerberos,opentelemetry
cp "${CARGO_TARGET_DIR:-target}/$target/release/keepright" "$out/keepright"
cd "$out"
sha256sum keepright > keepright.sha256
cat keepright.sha256
