#!/bin/sh
# Runs the Java example of docs/src/testing/ensembles.md with Apache Curator 5.9.
#   tests/cluster/curator.sh BINARY
# Needs a JDK 17. Installs Curator if it is missing.
set -eu
[ $# = 1 ] || { echo "usage: $0 BINARY" >&2; exit 2; }
root="$(cd "$(dirname "$0")/../.." && pwd)"
classpath="$("$root/tests/zookeeper/classpath.sh" 3.9)"
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT
ln -s "$(realpath "$1")" "$work/keepright"
sed -n '/^```java/,/^```$/{/^```/!p;}' "$root/docs/src/testing/ensembles.md" > "$work/LostResponse.java"
PATH="$work:$PATH" java -cp "$classpath" "$work/LostResponse.java" | tee "$work/output"
grep -qx 'plain: 2, protected: 1' "$work/output"
echo passed
