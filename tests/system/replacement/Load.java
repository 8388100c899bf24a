import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.recipes.locks.StandardLockInternalsDriver;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException.BadVersionException;
import org.apache.zookeeper.data.Stat;

/** The Curator clients of these tests. `Load` in load.py describes their work. */
public class Load {
    static final String COUNTER = "/load/curator-counter";
    static final String LOCK = "/load/curator-lock";
    static volatile boolean stopped;
    static long pauseMs;

    final String name;
    final CuratorFramework session;
    final List<Thread> threads;
    final AtomicLong longestMs = new AtomicLong();
    volatile long writes;
    volatile long locks;

    public static void main(String[] arguments) throws Exception {
        pauseMs = Long.parseLong(arguments[1]);
        var clients = List.of(new Load("curator-0", arguments[0]), new Load("curator-1", arguments[0]));
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            stopped |= line.equals("stop");
            var report = new StringBuilder("=");
            for (Load it : clients) {
                for (Thread thread : stopped ? it.threads : List.<Thread>of()) {
                    thread.join();
                }
                long longest = it.longestMs.getAndSet(0);
                report.append(" %s:%d:%d:%d".formatted(it.name, it.writes, it.locks, longest));
            }
            System.out.println(report);
        }
        System.exit(0);
    }

    static void fail(String message) {
        System.err.println("Curator: " + message);
        System.exit(1);
    }

    Load(String name, String hosts) throws Exception {
        this.name = name;
        session = CuratorFrameworkFactory.builder()
            .connectString(hosts)
            .ensembleTracker(false)
            .sessionTimeoutMs(120_000)
            .retryPolicy(new RetryForever(10))
            .build();
        session.getConnectionStateListenable().addListener((client, state) -> {
            if (state == ConnectionState.LOST) {
                fail("the session of " + name + " has expired");
            }
        });
        session.start();
        session.create().creatingParentsIfNeeded().forPath("/load/" + name + "/writes");
        session.create().withMode(CreateMode.EPHEMERAL).forPath("/load/" + name + "/alive");
        threads = List.of(repeat(this::write), repeat(this::lock));
    }

    interface Step {
        void run() throws Exception;
    }

    static Thread repeat(Step step) {
        var thread = new Thread(() -> {
            try {
                while (!stopped) {
                    step.run();
                    Thread.sleep(pauseMs);
                }
            } catch (Exception error) {
                error.printStackTrace();
                fail(error.toString());
            }
        });
        thread.start();
        return thread;
    }

    void write() throws Exception {
        long start = System.nanoTime();
        String path = "/load/" + name + "/writes/" + writes + "-";
        session.create().withMode(CreateMode.PERSISTENT_SEQUENTIAL).forPath(path, new byte[100]);
        longestMs.accumulateAndGet((System.nanoTime() - start) / 1_000_000, Math::max);
        writes++;
    }

    /** Works around findings/curator-protected-create-returns-null.sh. */
    static class Driver extends StandardLockInternalsDriver {
        @Override
        public String createsTheLock(CuratorFramework session, String path, byte[] data) throws Exception {
            String created = super.createsTheLock(session, path, data);
            if (created != null) {
                return created;
            }
            long own = session.getZookeeperClient().getZooKeeper().getSessionId();
            for (String child : session.getChildren().forPath(LOCK)) {
                Stat stat = session.checkExists().forPath(LOCK + "/" + child);
                if (stat != null && stat.getEphemeralOwner() == own) {
                    return LOCK + "/" + child;
                }
            }
            return createsTheLock(session, path, data);
        }
    }

    void lock() throws Exception {
        var lock = new InterProcessMutex(session, LOCK, new Driver());
        lock.acquire();
        var stat = new Stat();
        session.getData().storingStatIn(stat).forPath(COUNTER);
        byte[] token = (name + " " + locks).getBytes();
        try {
            session.setData().withVersion(stat.getVersion()).forPath(COUNTER, token);
        } catch (BadVersionException error) {
            if (!Arrays.equals(session.getData().forPath(COUNTER), token)) {
                fail("the lock has two holders");
            }
        }
        locks++;
        lock.release();
    }
}
