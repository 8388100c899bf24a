import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.util.HashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryNTimes;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException.ConnectionLossException;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.Watcher.Event.KeeperState;
import org.apache.zookeeper.ZooDefs.Ids;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.client.ConnectStringParser;
import org.apache.zookeeper.client.StaticHostProvider;

/**
 * The Java and Curator clients of the failover benchmark. `Client` in __init__.py describes the
 * commands. The argument is the pause after each write in milliseconds.
 */
public class Writers {
    static final int SESSION_TIMEOUT_MS = 30_000;
    static final byte[] DATA = new byte[100];
    static final CreateMode MODE = CreateMode.PERSISTENT_SEQUENTIAL;
    static long pauseMs;

    public static void main(String[] arguments) throws Exception {
        pauseMs = Long.parseLong(arguments[0]);
        var writers = new HashMap<String, Writer>();
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            String[] words = line.split(" ");
            Writer writer = writers.get(words[1]);
            switch (words[0]) {
                case "open" -> {
                    if (writer != null) {
                        // Closing a session sleeps for 100 ms.
                        spawn(writer::close);
                    }
                    writer = words[1].startsWith("curator") ? new CuratorWriter() : new PlainWriter();
                    writers.put(words[1], writer);
                    System.out.println("= " + writer.open(words[2]));
                }
                case "start" -> writer.start(words[2]);
                case "stop" -> writer.stopped = true;
                default -> System.out.println("= " + writer.result());
            }
        }
        System.exit(0);
    }

    interface Task {
        void run() throws Exception;
    }

    /** Runs a task on a new thread. An error, such as an expired session, ends the process. */
    static Thread spawn(Task task) {
        var thread = new Thread(() -> {
            try {
                task.run();
            } catch (Exception error) {
                error.printStackTrace();
                System.exit(1);
            }
        });
        thread.start();
        return thread;
    }

    /** Returns a client whose usual random order of servers starts with the first of `hosts`. */
    static ZooKeeper connect(String hosts, Watcher watcher) throws IOException {
        var addresses = new ConnectStringParser(hosts).getServerAddresses();
        long seed;
        do {
            seed = ThreadLocalRandom.current().nextLong();
        } while (new StaticHostProvider(addresses, seed).next(0).getPort() != addresses.get(0).getPort());
        var provider = new StaticHostProvider(addresses, seed);
        return new ZooKeeper(hosts, SESSION_TIMEOUT_MS, watcher, false, provider);
    }

    /** A session that creates sequential znodes, one at a time. */
    abstract static class Writer {
        final AtomicInteger suspended = new AtomicInteger();
        volatile boolean stopped;
        Thread thread;
        long writes;
        long longestNs;
        StringBuilder failed;

        /** Connects, and returns the session id. */
        abstract long open(String hosts) throws Exception;

        abstract void create(String path) throws Exception;

        abstract void close() throws Exception;

        void start(String parent) {
            suspended.set(0);
            stopped = false;
            writes = longestNs = 0;
            failed = new StringBuilder();
            thread = spawn(() -> {
                while (!stopped) {
                    long began = System.nanoTime();
                    createWithRetries(parent + "/" + writes + "-");
                    longestNs = Math.max(longestNs, System.nanoTime() - began);
                    writes++;
                    Thread.sleep(pauseMs);
                }
            });
        }

        void createWithRetries(String path) throws Exception {
            while (true) {
                try {
                    create(path);
                    return;
                } catch (ConnectionLossException error) {
                    failed.append(' ').append(writes);
                }
            }
        }

        String result() throws InterruptedException {
            thread.join();
            return writes + " " + longestNs / 1000 + " " + suspended + failed;
        }
    }

    /** ZooKeeper's own client. Its Disconnected event corresponds to SUSPENDED. */
    static class PlainWriter extends Writer {
        ZooKeeper client;

        long open(String hosts) throws Exception {
            var connected = new CountDownLatch(1);
            client = connect(hosts, event -> {
                if (event.getState() == KeeperState.SyncConnected) {
                    connected.countDown();
                } else if (event.getState() == KeeperState.Disconnected) {
                    suspended.incrementAndGet();
                }
            });
            connected.await();
            return client.getSessionId();
        }

        void create(String path) throws Exception {
            client.create(path, DATA, Ids.OPEN_ACL_UNSAFE, MODE);
        }

        void close() throws Exception {
            client.close();
        }
    }

    /** Curator without its own retries, which would hide ConnectionLoss. */
    static class CuratorWriter extends Writer {
        CuratorFramework client;

        long open(String hosts) throws Exception {
            client = CuratorFrameworkFactory.builder()
                    .connectString(hosts)
                    .sessionTimeoutMs(SESSION_TIMEOUT_MS)
                    .retryPolicy(new RetryNTimes(0, 0))
                    .zookeeperFactory((ignored, timeout, watcher, readOnly) -> connect(hosts, watcher))
                    .build();
            client.getConnectionStateListenable().addListener((ignored, state) -> {
                if (state == ConnectionState.SUSPENDED) {
                    suspended.incrementAndGet();
                }
            });
            client.start();
            client.blockUntilConnected();
            return client.getZookeeperClient().getZooKeeper().getSessionId();
        }

        void create(String path) throws Exception {
            client.create().withMode(MODE).forPath(path, DATA);
        }

        void close() {
            client.close();
        }
    }
}
