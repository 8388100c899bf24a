#!/bin/sh
# Builds the last stage of deploy/Dockerfile from an existing binary, and starts a server in it
# twice, as the image's user and with a data volume. The earlier stages need Docker Hub and are
# skipped.
#   tests/deploy/image.sh [BINARY]       deploy/static.sh makes it if none is given
# Needs Linux and root; installs Debian's package buildah if possible.
set -eu
root="$(cd "$(dirname "$0")/../.." && pwd)"
command -v buildah >/dev/null || apt-get install -y -qq --no-install-recommends buildah >/dev/null
work="$(mktemp -d)"
running=""
# Stops the server, which is the last process in a chain. Its parents then exit.
end() {
    last="$running"
    while [ -n "$last" ] && next="$(pgrep -P "$last")"; do last="$next"; done
    [ -z "$last" ] || kill "$last" 2>/dev/null || true
    wait
    running=""
}
trap 'end; rm -rf "$work"' EXIT
mkdir -p "$work/context/out" "$work/context/data" "$work/config" "$work/volume"
if [ -n "${1:-}" ]; then
    cp "$1" "$work/context/out/keepright"
else
    "$root/deploy/static.sh" "$work/context/out"
fi
sed -n '/^FROM scratch/,$ s/--from=build \(.*\) \//\1 \//; /^FROM scratch/,$ p' "$root/deploy/Dockerfile" >"$work/context/Dockerfile"
# Store the images in the temporary folder, so that nothing remains on this machine.
images() {
    BUILDAH_ISOLATION=chroot buildah --storage-driver vfs --root "$work/images" --runroot "$work/run" "$@"
}
images bud --quiet --tag keepright "$work/context"
container="$(images from keepright)"
config="$(images inspect --format '{{.OCIv1.Config.User}} {{.OCIv1.Config.Entrypoint}} {{.OCIv1.Config.Cmd}}' "$container")"
[ "$config" = "10001:10001 [/keepright] [server --config /config/zoo.cfg]" ] || { echo "unexpected image configuration: $config"; exit 1; }
port=21$((100 + $$ % 900))
printf 'dataDir=/data\nclientPort=%s\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n' "$port" >"$work/config/zoo.cfg"
chown 10001:10001 "$work/volume"
for round in first second; do
    images run --volume "$work/config:/config:ro" --volume "$work/volume:/data" "$container" -- /keepright server --config /config/zoo.cfg \
        >"$work/$round.log" 2>&1 &
    running=$!
    tries=0
    until received="$("$work/context/out/keepright" shell "127.0.0.1:$port" ls / 2>/dev/null)"; do
        tries=$((tries + 1))
        [ "$tries" -lt 100 ] || { cat "$work/$round.log"; exit 1; }
        sleep 0.2
    done
    case "$round" in
        first) "$work/context/out/keepright" shell "127.0.0.1:$port" create /kept text ;;
        second) echo "$received" | grep -q kept ;;
    esac
    end
done
[ "$(stat -c %u "$work/volume/version-2")" = 10001 ]
echo "PASSED"
