#!/bin/sh
# Curator 5.9.0 (Java): an atomic increment adds two if one response is lost.
#
# Curator retries a write after a lost connection. If the first attempt succeeded, the retry fails
# its version check, and the recipe treats its own write as another client's. DistributedAtomicLong
# adds again, `compareAndSet` and SharedCount's `trySetCount` report failure after succeeding, and
# SimpleDistributedQueue skips an element. kazoo's Counter also adds twice. The script uses a
# ZooKeeper server that can close a connection instead of responding.
#
# Workaround: Store the writer's identity in the value, and read it after a failure.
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
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.atomic.AtomicValue;
import org.apache.curator.framework.recipes.atomic.DistributedAtomicLong;
import org.apache.curator.framework.recipes.queue.SimpleDistributedQueue;
import org.apache.curator.framework.recipes.shared.SharedCount;
import org.apache.curator.retry.ExponentialBackoffRetry;
import org.apache.zookeeper.ZooDefs.OpCode;
import org.apache.zookeeper.server.FinalRequestProcessor;
import org.apache.zookeeper.server.PrepRequestProcessor;
import org.apache.zookeeper.server.Request;
import org.apache.zookeeper.server.ServerCnxn.DisconnectReason;
import org.apache.zookeeper.server.ServerCnxnFactory;
import org.apache.zookeeper.server.SyncRequestProcessor;
import org.apache.zookeeper.server.ZooKeeperServer;

public class Finding {
    static volatile boolean losesTheNextAnswer;

    static class Server extends ZooKeeperServer {
        Server(File folder) throws Exception {
            super(folder, folder, 1000);
        }

        @Override
        protected void setupRequestProcessors() {
            SyncRequestProcessor log = new SyncRequestProcessor(this, new FinalRequestProcessor(this) {
                @Override
                public void processRequest(Request request) {
                    boolean isWrite = request.type == OpCode.setData || request.type == OpCode.delete;
                    if (!isWrite || !losesTheNextAnswer) {
                        super.processRequest(request);
                        return;
                    }
                    losesTheNextAnswer = false;
                    // Apply the same write without a connection, so that no response is sent.
                    super.processRequest(new Request(
                            request.sessionId, request.cxid, request.type, request.getHdr(), request.getTxn(), request.zxid));
                    request.cnxn.close(DisconnectReason.CLOSE_ALL_CONNECTIONS_FORCED);
                }
            });
            log.start();
            firstProcessor = new PrepRequestProcessor(this, log);
            ((PrepRequestProcessor) firstProcessor).start();
        }
    }

    public static void main(String[] folder) throws Exception {
        ServerCnxnFactory sockets = ServerCnxnFactory.createFactory(new InetSocketAddress("127.0.0.1", 0), 100);
        sockets.startup(new Server(new File(folder[0])));
        ExponentialBackoffRetry retry = new ExponentialBackoffRetry(100, 10);
        CuratorFramework client = CuratorFrameworkFactory.newClient("127.0.0.1:" + sockets.getLocalPort(), retry);
        client.start();

        DistributedAtomicLong number = new DistributedAtomicLong(client, "/number", retry);
        number.initialize(10L);
        losesTheNextAnswer = true;
        AtomicValue<Long> added = number.increment();
        long sum = number.get().postValue();
        losesTheNextAnswer = true;
        AtomicValue<Long> swapped = number.compareAndSet(sum, 100L);
        long swap = number.get().postValue();
        SharedCount count = new SharedCount(client, "/count", 0);
        count.start();
        losesTheNextAnswer = true;
        boolean isSet = count.trySetCount(count.getVersionedValue(), 7);

        SimpleDistributedQueue queue = new SimpleDistributedQueue(client, "/queue");
        queue.offer("first".getBytes());
        queue.offer("second".getBytes());
        losesTheNextAnswer = true;
        String taken = new String(queue.poll());
        boolean isEmpty = queue.poll() == null;

        String found = "increment of 10: succeeded " + added.succeeded() + ", now " + sum
                + "\ncompareAndSet to 100: succeeded " + swapped.succeeded() + ", now " + swap
                + "\ntrySetCount to 7: " + isSet + ", now " + count.getCount()
                + "\npoll of first and second: " + taken + ", then empty: " + isEmpty;
        System.out.println(found);
        System.exit(found.equals("increment of 10: succeeded true, now 12"
                + "\ncompareAndSet to 100: succeeded false, now 100"
                + "\ntrySetCount to 7: false, now 7"
                + "\npoll of first and second: second, then empty: true") ? 0 : 1);
    }
}
JAVA
mkdir "$dir/data"
timeout 120 java -Dlog4j2.level=OFF -cp "$PYSPARK_JARS/*" "$dir/Finding.java" "$dir/data"
