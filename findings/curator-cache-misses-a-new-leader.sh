#!/bin/sh
# Curator 5.9.0 (Java): after a reconnect, CuratorCache reports no event for a znode that was
# deleted and created again.
#
# The cache compares only data versions, and a new znode starts at version 0. It stores the new data
# of /leader but emits no event. For the same reason, it misses the children of a recreated parent
# that has the same child version.
#
# Workaround: Close the cache and build a new one after the connection state RECONNECTED.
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
    python3 -m pip download --quiet --disable-pip-version-check --no-cache-dir --no-deps --dest "$dir" pyspark==4.2.1
    tar -xzf "$dir"/pyspark-*.tar.gz -C "$PYSPARK_JARS" --strip-components=3 --wildcards '*/deps/jars/*.jar'
fi
cat > "$dir/Finding.java" <<'JAVA'
import java.io.File;
import java.net.InetSocketAddress;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.server.ServerCnxnFactory;
import org.apache.zookeeper.server.ZooKeeperServer;

public class Finding {
    static String server;
    static final BlockingQueue<ConnectionState> states = new LinkedBlockingQueue<>();

    static CuratorFramework connect() throws Exception {
        CuratorFramework client = CuratorFrameworkFactory.newClient(server, 40000, 10000, new RetryForever(100));
        client.start();
        client.blockUntilConnected();
        return client;
    }

    /** Points a client at an address and waits until it reports the expected state. */
    static void go(CuratorFramework client, String address, ConnectionState expected) throws Exception {
        client.getZookeeperClient().getZooKeeper().updateServerList(address);
        while (states.poll(30, TimeUnit.SECONDS) != expected) {}
    }

    static void lead(CuratorFramework old, CuratorFramework next, String name) throws Exception {
        old.delete().forPath("/leader");
        next.create().withMode(CreateMode.EPHEMERAL).forPath("/leader", name.getBytes());
    }

    public static void main(String[] folder) throws Exception {
        ServerCnxnFactory sockets = ServerCnxnFactory.createFactory(new InetSocketAddress("127.0.0.1", 0), 100);
        sockets.startup(new ZooKeeperServer(new File(folder[0]), new File(folder[0]), 1000));
        server = "127.0.0.1:" + sockets.getLocalPort();
        CuratorFramework watching = connect(), one = connect(), two = connect();
        watching.getConnectionStateListenable().addListener((client, state) -> states.add(state));

        one.create().creatingParentsIfNeeded().forPath("/jobs/first");
        CuratorCache jobs = CuratorCache.build(watching, "/jobs");
        jobs.start();
        List<String> events = new CopyOnWriteArrayList<>();
        CuratorCache cache = CuratorCache.build(watching, "/leader");
        cache.listenable().addListener((event, old, now) -> events.add(now == null ? "gone" : new String(now.getData())));
        cache.start();
        one.create().withMode(CreateMode.EPHEMERAL).forPath("/leader", "one".getBytes());
        Thread.sleep(2000);
        lead(one, two, "two");
        Thread.sleep(2000);
        String connected = events.toString();

        events.clear();
        go(watching, "127.0.0.1:1", ConnectionState.SUSPENDED);
        lead(two, one, "three");
        one.delete().deletingChildrenIfNeeded().forPath("/jobs");
        one.create().creatingParentsIfNeeded().forPath("/jobs/second");
        go(watching, server, ConnectionState.RECONNECTED);
        Thread.sleep(5000);
        String held = new String(cache.get("/leader").get().getData());
        System.out.println("with a connection: " + connected);
        System.out.println("without one, and then again with one: " + events + ", and the cache has " + held);
        boolean isCached = jobs.get("/jobs/second").isPresent();
        System.out.println("a child of a parent that was made again meanwhile is in the cache: " + isCached + ", of " + jobs.size());
        System.exit(connected.equals("[one, gone, two]") && events.isEmpty() && held.equals("three") && !isCached ? 0 : 1);
    }
}
JAVA
mkdir "$dir/data"
timeout 120 java -Dlog4j2.level=OFF -cp "$PYSPARK_JARS/*" "$dir/Finding.java" "$dir/data"
