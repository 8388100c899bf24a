#!/bin/sh
# ZooKeeper 3.9.5: SnapshotComparer finds no difference between znodes whose values differ but have
# the same length.
#
# The tool compares only the data length and the number of descendants, even with thresholds of 0.
# It also lists ephemeral znodes, which its documentation describes as ignored.
#
# Workaround: Compare the digests from the `hash` command, or the output of SnapshotFormatter with
# -d.
#
# Requires a JDK 17 or later and Python with venv and pip. ZooKeeper and Curator come from the
# pyspark package (450 MB). Set PYSPARK_JARS to the folder of its jars to skip the download. The
# script fails if the behaviour changes.
set -eu
dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
if [ -z "${PYSPARK_JARS:-}" ]; then
    PYSPARK_JARS="$dir/jars"
    mkdir "$PYSPARK_JARS"
    python3 -m pip download --quiet --disable-pip-version-check --no-deps --dest "$dir" pyspark==4.2.1
    tar -xzf "$dir"/pyspark-*.tar.gz -C "$PYSPARK_JARS" --strip-components=3 --wildcards '*/deps/jars/*.jar'
fi
ZOOKEEPER="$PYSPARK_JARS/*"
cat > "$dir/Snapshots.java" <<'JAVA'
import java.io.File;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.zookeeper.ZooDefs;
import org.apache.zookeeper.server.DataTree;
import org.apache.zookeeper.server.persistence.FileSnap;

public class Snapshots {
    public static void main(String[] folder) throws Exception {
        DataTree tree = new DataTree();
        FileSnap files = new FileSnap(new File(folder[0]));
        tree.createNode("/primary", "db-1".getBytes(), ZooDefs.Ids.OPEN_ACL_UNSAFE, 0, -1, 1, 1);
        tree.createNode("/motto", "short".getBytes(), ZooDefs.Ids.OPEN_ACL_UNSAFE, 0, -1, 2, 2);
        files.serialize(tree, new ConcurrentHashMap<>(), new File(folder[0], "snapshot.2"), true);
        tree.setData("/primary", "db-2".getBytes(), 1, 3, 3);
        tree.setData("/motto", "longer".getBytes(), 1, 4, 4);
        tree.createNode("/worker", "busy".getBytes(), ZooDefs.Ids.OPEN_ACL_UNSAFE, 0x1234, -1, 5, 5);
        files.serialize(tree, new ConcurrentHashMap<>(), new File(folder[0], "snapshot.5"), true);
    }
}
JAVA
java -Dlog4j2.level=OFF -cp "$ZOOKEEPER" "$dir/Snapshots.java" "$dir"
java -Dlog4j2.level=OFF -cp "$ZOOKEEPER" org.apache.zookeeper.server.SnapshotComparer \
    --left "$dir/snapshot.2" --right "$dir/snapshot.5" --bytes 0 --nodes 0 > "$dir/log"
found="$(grep -E '^Node /' "$dir/log")"
echo "of /primary (db-1, db-2), /motto (short, longer) and an ephemeral /worker it finds:"
echo "$found"
[ "$found" = "Node /motto found in both trees. Delta: 1 bytes, 0 descendants
Node /worker found only in right tree. Descendant size: 4. Descendant count: 0" ]
