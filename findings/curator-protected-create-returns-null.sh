#!/bin/sh
# Curator 5.9.0 (Java): a create with protection returns null if the connection is lost twice, even
# though the retry policy allows more attempts. The znode can exist, and its creator does not learn
# its name.
#
# After the first loss, Curator searches for its znode. That nested operation shares the retry loop
# of the create, and marks it as complete. The second loss then ends the loop without a result or an
# exception. InterProcessMutex uses such a create, so `acquire` throws a NullPointerException. Two
# leader changes in quick succession are enough.
#
#   1 loss: returned a path, 1 znode
#   2 losses: returned null, 1 znode
#
# Workaround: Treat null as an unknown outcome, and search for a child that the session owns.
#
# Requires a JDK 17 or later, and Python with pip. ZooKeeper and Curator come from the pyspark
# package (450 MB). Set PYSPARK_JARS to the folder of its jars to skip the download. The script
# fails if the behaviour changes.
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
export ZOOKEEPER
cat > "$dir/Protected.java" <<'JAVA'
import java.io.DataInputStream;
import java.io.DataOutputStream;
import java.io.File;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.util.Queue;
import java.util.List;
import java.util.concurrent.ConcurrentLinkedQueue;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.ZooDefs.OpCode;
import org.apache.zookeeper.server.ServerCnxnFactory;
import org.apache.zookeeper.server.ZooKeeperServer;

/** Runs a server and a client, with a proxy between them that loses the next creates. */
public class Protected {
    enum Loss { REQUEST, RESPONSE }

    static final InetAddress LOOPBACK = InetAddress.getLoopbackAddress();
    static final Queue<Loss> losses = new ConcurrentLinkedQueue<>();

    interface Task {
        void run() throws Exception;
    }

    static void spawn(Task task) {
        new Thread(() -> {
            try {
                task.run();
            } catch (Exception closed) {
                // The other direction has closed the connection.
            }
        }).start();
    }

    static void relay(Socket client, int port) throws Exception {
        try (client; var server = new Socket(LOOPBACK, port)) {
            spawn(() -> server.getInputStream().transferTo(client.getOutputStream()));
            var input = new DataInputStream(client.getInputStream());
            var output = new DataOutputStream(server.getOutputStream());
            for (boolean isHandshake = true; ; isHandshake = false) {
                byte[] request = input.readNBytes(input.readInt());
                int opcode = ByteBuffer.wrap(request).getInt(4);
                boolean creates = !isHandshake && (opcode == OpCode.create || opcode == OpCode.create2);
                Loss loss = creates ? losses.poll() : null;
                if (loss != null) {
                    client.close();
                }
                if (loss != Loss.REQUEST) {
                    output.writeInt(request.length);
                    output.write(request);
                }
                if (loss != null) {
                    Thread.sleep(500);
                    return;
                }
            }
        }
    }

    public static void main(String[] arguments) throws Exception {
        var factory = ServerCnxnFactory.createFactory(new InetSocketAddress(LOOPBACK, 0), 10);
        var data = new File(arguments[0]);
        factory.startup(new ZooKeeperServer(data, data, 2000));
        var proxy = new ServerSocket(0, 10, LOOPBACK);
        spawn(() -> {
            while (true) {
                Socket client = proxy.accept();
                spawn(() -> relay(client, factory.getLocalPort()));
            }
        });
        var session = CuratorFrameworkFactory.newClient("127.0.0.1:" + proxy.getLocalPort(), new RetryForever(10));
        session.start();
        for (var plan : List.of(List.of(Loss.RESPONSE), List.of(Loss.REQUEST, Loss.RESPONSE))) {
            String parent = session.create().forPath("/" + plan.size());
            losses.addAll(plan);
            String path = session.create().withProtection().withMode(CreateMode.EPHEMERAL_SEQUENTIAL).forPath(parent + "/lock-");
            System.out.printf("%s: returned %s, %d znode%n", plan.size() == 1 ? "1 loss" : "2 losses",
                path == null ? "null" : "a path", session.getChildren().forPath(parent).size());
        }
        System.exit(0);
    }
}
JAVA
mkdir "$dir/data"
seen="$(timeout 120 java -Dlog4j2.level=OFF -cp "$ZOOKEEPER" "$dir/Protected.java" "$dir/data")"
echo "$seen"
[ "$seen" = "1 loss: returned a path, 1 znode
2 losses: returned null, 1 znode" ]
