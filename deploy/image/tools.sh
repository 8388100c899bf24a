#!/bin/sh
# Collects the programs that health checks and operators expect in a ZooKeeper image.
#   deploy/image/tools.sh DIR
# It copies them from this Debian system, which needs bash, busybox, curl and netcat-openbsd.
set -eu
out="$1"
programs="/bin/bash /bin/busybox /usr/bin/curl /bin/nc.openbsd"
for program in $programs; do
    [ -x "$program" ] || {
        echo "$program is missing; install the packages busybox, curl and netcat-openbsd" >&2
        exit 1
    }
done
umask 022
mkdir -p "$out/bin" "$out/etc" "$out/lib" "$out/lib64" "$out/usr" "$out/var/lib/dpkg/status.d"

libraries="$(ldd $programs 2>/dev/null | sed -n 's|^\t[^/]*\(/[^ ]*\) (.*|\1|p' | sort -u)"
cp -L $programs "$out/bin"
cp -L --parents $libraries "$out"
install -m 755 "$(dirname "$0")/zkServer.sh" "$(dirname "$0")/zkCli.sh" "$out/bin"
ln -sfn ../bin "$out/usr/bin"
ln -sf bash "$out/bin/sh"
ln -sf nc.openbsd "$out/bin/nc"
for name in $(/bin/busybox --list); do
    [ -e "$out/bin/$name" ] || ln -s busybox "$out/bin/$name"
done
printf '%s\n' root:x:0:0::/:/bin/sh zookeeper:x:1000:1000::/tmp:/bin/sh >"$out/etc/passwd"
printf '%s\n' root:x:0: zookeeper:x:1000: >"$out/etc/group"

# Record the licenses and versions of the packages, where scanners for vulnerabilities expect them.
# A package may list its files with or without /usr.
files="$(realpath $programs $libraries | sed 'p; s|^/usr||')"
packages="$(dpkg-query --search $files 2>/dev/null | sed '/^diversion/d; s/: .*//' | sort -u)"
for package in $packages; do
    dpkg-query --status "$package" >"$out/var/lib/dpkg/status.d/${package%:*}"
    cp -L --parents "/usr/share/doc/${package%:*}/copyright" "$out"
done
cp -RL --parents /usr/share/common-licenses "$out"
cp -L /etc/os-release "$out/etc"
