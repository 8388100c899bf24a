import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.util.HashMap;
import java.util.concurrent.Executors;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.cache.ChildData;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.cache.TreeCache;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.leader.LeaderLatchListener;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.WatchedEvent;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.ZooDefs.Ids;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.client.ConnectStringParser;
import org.apache.zookeeper.client.StaticHostProvider;

/** The driver of Curator. __init__.py describes its input and its output. */
@SuppressWarnings("deprecation") // Many applications still use TreeCache.
public class Driver implements Watcher {
    private final String name;
    private final CuratorFramework client;

    public static void main(String[] arguments) throws IOException {
        var sessions = new HashMap<String, Driver>();
        var threads = Executors.newCachedThreadPool();
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            String[] words = line.split(" ");
            if (words[2].equals("open")) {
                sessions.put(words[0], new Driver(words[0], words[3], Integer.parseInt(words[1])));
            } else {
                Driver session = sessions.get(words[0]);
                threads.execute(() -> session.respond(words[1], words[2], words[3]));
            }
        }
    }

    private Driver(String name, String hosts, int timeoutMs) {
        this.name = name;
        client = CuratorFrameworkFactory.builder()
            .connectString(hosts)
            .zookeeperFactory(Driver::connect)
            .ensembleTracker(false)
            .sessionTimeoutMs(timeoutMs)
            .connectionTimeoutMs(timeoutMs)
            .retryPolicy(new RetryForever(500))
            .build();
        client.getConnectionStateListenable().addListener((source, state) -> print(switch (state) {
            case SUSPENDED -> "disconnected";
            case LOST -> "expired";
            default -> "connected";
        }));
        client.start();
    }

    /** Returns a client whose usual shuffled order of servers starts with the first of `hosts`. */
    private static ZooKeeper connect(String hosts, int timeoutMs, Watcher watcher, boolean readOnly)
            throws IOException {
        var addresses = new ConnectStringParser(hosts).getServerAddresses();
        String first = addresses.get(0).getHostString();
        long seed = 0;
        while (!new StaticHostProvider(addresses, seed).next(0).getHostString().equals(first)) {
            seed += 1_000_003;
        }
        var provider = new StaticHostProvider(addresses, seed);
        return new ZooKeeper(hosts, timeoutMs, watcher, readOnly, provider);
    }

    private void respond(String id, String command, String path) {
        try {
            print("done " + id + " " + run(command, path));
        } catch (Exception error) {
            print("failed " + id + " " + error.getClass().getSimpleName());
        }
    }

    private int run(String command, String path) throws Exception {
        // Plain requests bypass Curator's retries, which would hide their errors.
        ZooKeeper plain = client.getZookeeperClient().getZooKeeper();
        switch (command) {
            case "close" -> client.close();
            case "read" -> plain.getData(path, false, null);
            case "write" -> plain.create(
                path, new byte[100], Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT_SEQUENTIAL);
            case "watch" -> {
                var stat = plain.exists(path, this);
                return stat == null ? -1 : stat.getVersion();
            }
            case "InterProcessMutex" -> {
                new InterProcessMutex(client, path).acquire();
                print("locked " + path);
            }
            case "LeaderLatch" -> startLatch(path);
            case "CuratorCache" -> {
                var cache = CuratorCache.build(client, path);
                cache.listenable().addListener((type, old, data) -> onCached(command, data));
                cache.start();
            }
            case "TreeCache" -> {
                var cache = new TreeCache(client, path);
                cache.getListenable().addListener((source, it) -> onCached(command, it.getData()));
                cache.start();
            }
            default -> throw new IllegalArgumentException(command);
        }
        return 0;
    }

    private void startLatch(String path) throws Exception {
        var latch = new LeaderLatch(client, path);
        latch.addListener(new LeaderLatchListener() {
            @Override
            public void isLeader() {
                print("locked " + path);
            }

            @Override
            public void notLeader() {
                print("unlocked " + path);
            }
        });
        latch.start();
    }

    private void onCached(String recipe, ChildData data) {
        if (data != null) {
            print("cached " + recipe + " " + data.getStat().getVersion());
        }
    }

    @Override
    public void process(WatchedEvent event) {
        if (event.getPath() != null) {
            print("event " + event.getPath());
        }
    }

    private void print(String line) {
        System.out.println(name + " " + line);
    }
}
