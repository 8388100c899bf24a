#!/bin/sh
# Builds the release artifacts for this machine's architecture. It publishes nothing.
#   deploy/release.sh [DIR [BINARY]]     DIR is target/artifacts if none is given
# All packages contain the same static binary. deploy/static.sh builds it if none is given.
# Needs Linux, dpkg-deb, Python with venv, npm, and buildah or Docker.
set -eu
umask 022
here="$(cd "$(dirname "$0")" && pwd)"
out="${1:-$here/../target/artifacts}"
fail() {
    echo "$0: $1" >&2
    exit 1
}
for tool in dpkg-deb python3 npm; do
    command -v "$tool" >/dev/null || fail "$tool is missing; install it"
done
command -v buildah >/dev/null || command -v docker >/dev/null || fail "install buildah or Docker"
mkdir -p "$out"
out="$(cd "$out" && pwd)"
[ -z "$(ls -A "$out")" ] || fail "$out is not empty; remove it, or specify another directory"
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT

binary="$work/build/out/keepright"
if [ -n "${2:-}" ]; then
    install -D -m 755 "$2" "$binary"
else
    "$here/static.sh" "$work/build/out"
fi
if ldd "$binary" 2>/dev/null | grep -q '=>'; then
    fail "the binary needs shared libraries, which the image lacks; build it with deploy/static.sh"
fi
version="$("$binary" --version | cut -d ' ' -f 2)"
cp "$binary" "$out/keepright-$version-linux-$(uname -m)"

build_deb() {
    top="$work/deb"
    install -D -m 755 -t "$top/usr/bin" "$binary"
    install -D -m 644 -t "$top/etc/keepright" "$here/debian/zoo.cfg"
    install -D -m 644 -t "$top/lib/systemd/system" "$here/systemd/keepright.service"
    install -D -m 644 "$here/systemd/keepright.sysusers" "$top/usr/lib/sysusers.d/keepright.conf"
    install -D -m 644 -t "$top/usr/share/doc/keepright" "$here/../README.md"
    cat "$here"/../LICENSE-* >"$top/usr/share/doc/keepright/copyright"
    "$binary" man "$top/usr/share/man/man1" >/dev/null
    gzip -9n "$top"/usr/share/man/man1/*
    install -D -m 644 -t "$top/DEBIAN" "$here/debian/control" "$here/debian/conffiles"
    install -m 755 -t "$top/DEBIAN" "$here/debian/postinst" "$here/debian/prerm"
    printf 'Version: %s-1\nArchitecture: %s\n' "$version" "$(dpkg --print-architecture)" \
        >>"$top/DEBIAN/control"
    dpkg-deb --root-owner-group -Zgzip -z6 --build "$top" "$out"
}

build_npm() (
    install -D -m 755 -t "$work/npm/bin" "$binary"
    cp "$here/npm/package.json" "$here"/../LICENSE-* "$work/npm"
    cd "$work/npm"
    npm pkg set "version=$version" "cpu[0]=$(node --print process.arch)"
    npm pack --silent --pack-destination "$out"
)

# Runs buildah with a temporary store, so that no image remains on this machine.
images() {
    buildah --storage-driver vfs --root "$work/images" --runroot "$work/run" "$@"
}

# The archive has Docker's format, because the OCI format cannot store a health check.
build_image() {
    mkdir "$work/build/empty" "$work/context"
    # Older builders run the replaced stage too, so they get only the last one.
    sed -n '/^FROM scratch/,$ p' "$here/Dockerfile" >"$work/context/Dockerfile"
    tag="keepright:$version" archive="$out/keepright-$version-image.tar"
    set -- --quiet --build-context "build=$work/build" --tag "$tag" "$work/context"
    if command -v buildah >/dev/null; then
        export BUILDAH_ISOLATION=chroot
        images build --format docker "$@"
        images push --quiet "$tag" "docker-archive:$archive:$tag"
    else
        docker build "$@"
        docker save --output "$archive" "$tag"
    fi
}

build_deb
"$here/python/build.sh" "$out" "$binary"
build_npm
build_image
cd "$out"
sha256sum keepright* | tee SHA256SUMS
