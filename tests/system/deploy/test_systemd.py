"""Runs the unit under a real systemd, in a container with a private view of the host's files."""

import shutil
from pathlib import Path

import pytest

from harness import ROOT, namespaces
from harness.documents import code_blocks
from harness.process import run, sh

# The first process of the container. It does not use chroot, because a process in a chroot cannot
# create a user namespace.
BOOT = """\
cd root
mount -t proc proc proc
mount -t sysfs -o ro sysfs sys
mount -t tmpfs tmpfs tmp
mount -t tmpfs tmpfs sys/fs/cgroup
if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
    mount -t cgroup2 cgroup2 sys/fs/cgroup
else
    mkdir sys/fs/cgroup/systemd sys/fs/cgroup/unified
    mount -t cgroup -o none,name=systemd cgroup sys/fs/cgroup/systemd
    mount -t cgroup2 cgroup2 sys/fs/cgroup/unified
fi
mkdir former
pivot_root . former
umount --lazy /former
exec env -i container=namespace PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin \
    /lib/systemd/systemd --system --unit=try.service
"""
# The only unit that systemd starts by itself. The container ends with it.
UNIT = """\
[Unit]
SuccessAction=exit-force
FailureAction=exit-force
[Service]
Type=oneshot
ExecStart=/bin/sh /received/try.sh
StandardOutput=append:/received/received
StandardError=append:/received/received
"""
# The operator's commands, which that unit runs.
COMMANDS = """\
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
"""


@pytest.mark.root
@pytest.mark.namespaces
def test_installation_restart_reload_and_watchdog(keepright):
    # The book's installation steps run as they are written, on the files that they assume.
    install = shutil.copytree(ROOT / "deploy/systemd", Path("received/install"))
    shutil.copy(keepright, install / "keepright")
    run(keepright, "keygen", install / "ensemble.key")
    (install / "zoo.cfg").write_text(
        "dataDir=/var/lib/keepright\nclientPort=2181\nensembleKeyFile=/etc/keepright/ensemble.key\n"
    )
    sections = (ROOT / "docs/src/operators/deployment.md").read_text().split("\n## ")
    section = next(text for text in sections if text.startswith("systemd"))
    (install / "steps.sh").write_text("".join(code_blocks(section, "sh")))
    Path("received/try.sh").write_text(COMMANDS)

    namespaces.mount_overlay()
    sh("mkdir root/received; mount --bind received root/received")
    units = Path("root/etc/systemd/system")
    (units / "try.service").write_text(UNIT)
    (units / "keepright.service.d").mkdir(exist_ok=True)
    (units / "keepright.service.d/override.conf").write_text("[Service]\nWatchdogSec=5\n")
    unshare = "unshare --mount --pid --fork --kill-child --cgroup --uts --ipc".split()
    run(*unshare, "sh", "-ec", BOOT, check=False, timeout=180)

    report = Path("received/received").read_text()
    print(report)
    assert "after the installation: enabled" in report
    assert 'Status: "standalone"' in report
    assert "Created /a" in report
    assert "after a restart: text" in report
    assert "require a restart log_level=info" in report
    assert "after it has hung: text" in report
    assert "Watchdog timeout" in report
