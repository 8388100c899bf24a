#!/bin/sh
# Runs the static binary in a root that contains only the program, its configuration and its data,
# without /dev or /proc. Two of three servers find each other, one through /etc/hosts and one
# through DNS.
#   tests/deploy/static.sh [BINARY]      deploy/static.sh makes it if none is given
# Needs Python, iproute2, and the right to make namespaces (unshare).
set -eu
here="$(cd "$(dirname "$0")" && pwd)"
dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
if [ -z "${1:-}" ]; then
    "$here/../../deploy/static.sh" "$dir/built"
    set -- "$dir/built/keepright"
fi
mkdir -p "$dir/root/etc"
cp "$1" "$dir/root/keepright"
echo "127.0.0.1 byfile" > "$dir/root/etc/hosts"
echo "nameserver 127.0.0.1" > "$dir/root/etc/resolv.conf"
for id in 1 2; do
    mkdir -p "$dir/root/data/$id"
    cat > "$dir/root/$id.cfg" <<CONFIG
dataDir=/data/$id
admin.enableServer=false
server.1=byfile:2887:3887;2181
server.2=byname:2888:3888;2182
server.3=byname:2889:3889;2183
CONFIG
done
cat > "$dir/names.py" <<'PYTHON'
"""DNS: every name has the address 127.0.0.1."""
import socket

port = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
port.bind(("127.0.0.1", 53))
while True:
    asked, client = port.recvfrom(512)
    end = asked.index(b"\0", 12) + 5
    is_ipv4 = asked[end - 4 : end - 2] == b"\0\1"
    response = b"\xc0\x0c\0\1\0\1\0\0\0\x3c\0\4\x7f\0\0\1" if is_ipv4 else b""
    port.sendto(asked[:2] + b"\x81\x80\0\1\0" + bytes([is_ipv4]) + b"\0\0\0\0" + asked[12:end] + response, client)
PYTHON
cat > "$dir/inside.sh" <<'INSIDE'
set -eu
ip link set lo up
python3 "$1/names.py" &
running=$!
trap 'kill $running 2> /dev/null; wait' EXIT
for id in 1 2; do
    chroot "$1/root" /keepright server --config "/$id.cfg" "-Dmyid=$id" 2> "$1/log-$id" &
    running="$running $!"
done
tries=0
# Two of three servers are running, so the exit status is 1.
until code=0; chroot "$1/root" /keepright status byfile > "$1/status" || code=$?; [ "$code" = 1 ]; do
    tries=$((tries + 1))
    [ "$tries" -lt 100 ] || { cat "$1/status" "$1"/log-*; exit 1; }
    sleep 0.2
done
cat "$1/status"
chroot "$1/root" /keepright shell byname:2182 create /a text
[ "$(chroot "$1/root" /keepright shell byname:2182 get /a)" = text ]
INSIDE
unshare --map-root-user --net --mount sh "$dir/inside.sh" "$dir"
echo PASSED
