#!/bin/sh
# Runs the unit under a real systemd, in a container with a read-only view of this machine's files.
#   tests/deploy/systemd.sh [BINARY]     the release build of keepright if none is given
# Needs Linux with systemd, and root for the namespaces.
set -eu
root="$(cd "$(dirname "$0")/../.." && pwd)"
BINARY="$(realpath "${1:-$root/target/release/keepright}")"

if [ -z "${INSIDE:-}" ]; then
    work="$(mktemp -d)"
    trap 'rm -rf "$work"' EXIT
    # Killing this process removes the namespace and all processes in it.
    INSIDE="$work" timeout --kill-after=5 180 \
        unshare --mount --pid --fork --kill-child --cgroup --uts --ipc --net "$0" "$BINARY" >"$work/systemd.log" 2>&1 || true
    cat "$work/received" 2>/dev/null || { cat "$work/systemd.log"; exit 1; }
    expect() {
        grep -qF -- "$1" "$work/received" || { echo "MISSING: $1"; exit 1; }
    }
    expect 'after the installation: enabled'
    expect 'Status: "standalone"'
    expect 'Created /a'
    expect 'after a restart: text'
    expect 'require a restart log_level=info'
    expect 'after it has hung: text'
    expect 'Watchdog timeout'
    echo "the systemd unit works"
    exit
fi

work="$INSIDE"
mount --make-rprivate /
mkdir "$work/layers" "$work/root"
mount -t tmpfs tmpfs "$work/layers"
mkdir "$work/layers/upper" "$work/layers/work"
top="$work/root"
mount -t overlay overlay -o "lowerdir=/,upperdir=$work/layers/upper,workdir=$work/layers/work" "$top"
mount -t proc proc "$top/proc"
mount -t sysfs -o ro sysfs "$top/sys"
mount -t tmpfs tmpfs "$top/run"
mount -t tmpfs tmpfs "$top/tmp"
mount --rbind /dev "$top/dev"
mount -t tmpfs tmpfs "$top/sys/fs/cgroup"
if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
    mount -t cgroup2 cgroup2 "$top/sys/fs/cgroup"
else
    mkdir "$top/sys/fs/cgroup/systemd" "$top/sys/fs/cgroup/unified"
    mount -t cgroup -o none,name=systemd cgroup "$top/sys/fs/cgroup/systemd"
    mount -t cgroup2 cgroup2 "$top/sys/fs/cgroup/unified"
fi
ip link set lo up

# Run the installation steps of the book as they are written, on the files that they assume.
mkdir "$work/install"
cp "$BINARY" "$work/install/keepright"
cp "$root"/deploy/systemd/* "$work/install"
"$BINARY" keygen "$work/install/ensemble.key"
printf 'dataDir=/var/lib/keepright\nclientPort=2181\nensembleKeyFile=/etc/keepright/ensemble.key\n' >"$work/install/zoo.cfg"
awk '/^## / { section = $2 } /^```/ { inside = $0 == "```sh"; next } inside && section == "systemd"' \
    "$root/docs/src/operators/deployment.md" >"$work/install/steps.sh"
# Shorten the timeout for the test.
mkdir -p "$top/etc/systemd/system/keepright.service.d"
printf '[Service]\nWatchdogSec=5\n' >"$top/etc/systemd/system/keepright.service.d/override.conf"

mkdir "$top/received"
mount --bind "$work" "$top/received"
cat >"$top/received/try.sh" <<'TRY'
(cd /received/install && sh -e steps.sh) || exit
echo "after the installation: $(systemctl is-enabled keepright)"
systemctl status --no-pager keepright
systemd-analyze security --no-pager keepright | tail -n 1
keepright shell create /a text
systemctl restart keepright
echo "after a restart: $(keepright shell get /a)"
systemctl reload keepright
# Make the server hang, so that the systemd watchdog restarts it.
hung="$(systemctl show --property MainPID --value keepright)"
kill -STOP "$hung"
until [ "$(systemctl show --property NRestarts --value keepright)" = 1 ]; do sleep 1; done
systemctl start keepright
echo "after it has hung: $(keepright shell get /a)"
journalctl --no-pager --unit keepright
TRY
cat >"$top/etc/systemd/system/try.service" <<'UNIT'
[Unit]
SuccessAction=exit-force
FailureAction=exit-force
[Service]
Type=oneshot
ExecStart=/bin/sh /received/try.sh
StandardOutput=append:/received/received
StandardError=append:/received/received
UNIT
# Do not use chroot, because a process in a chroot cannot create a user namespace.
cd "$top"
mkdir former
pivot_root . former
umount --lazy /former
exec env -i container=namespace PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin /lib/systemd/systemd --system --unit=try.service
