import static org.apache.zookeeper.CreateMode.EPHEMERAL;
import static org.apache.zookeeper.CreateMode.PERSISTENT;
import static org.apache.zookeeper.ZooDefs.Ids.OPEN_ACL_UNSAFE;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.api.BackgroundCallback;
import org.apache.curator.framework.recipes.atomic.DistributedAtomicLong;
import org.apache.curator.framework.recipes.barriers.DistributedDoubleBarrier;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.cache.CuratorCacheListener;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.leader.LeaderSelector;
import org.apache.curator.framework.recipes.leader.LeaderSelectorListenerAdapter;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.recipes.locks.InterProcessReadWriteLock;
import org.apache.curator.framework.recipes.locks.InterProcessSemaphoreV2;
import org.apache.curator.framework.recipes.nodes.PersistentNode;
import org.apache.curator.retry.ExponentialBackoffRetry;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.Op;
import org.apache.zookeeper.ZooKeeper;

/** The driver of ZooKeeper's client and of Curator. ../test_refusals.py describes its interface. */
public class Calls {
    static final String HOSTS = System.getenv("HOSTS");
    static final byte[] DATA = new byte[8];

    interface Call {
        /** Returns the error code, or throws it. */
        int run() throws Exception;
    }

    public static void main(String[] roots) throws Exception {
        var threads = new ArrayList<Thread>();
        for (String root : roots) {
            String name = root.substring(root.lastIndexOf('/') + 1);
            var thread = new Thread(() -> {
                try {
                    String result = root.startsWith("/curator/") ? Curator.run(root, name) : Plain.run(root, name);
                    System.out.println("= " + root + " " + result);
                } catch (Exception error) {
                    error.printStackTrace();
                }
            });
            thread.start();
            threads.add(thread);
        }
        for (var thread : threads) {
            thread.join();
        }
        System.exit(0);
    }

    static String outcome(Call call) throws Exception {
        try {
            return call.run() == 0 ? "silent" : "error";
        } catch (KeeperException error) {
            return "error";
        } catch (RuntimeException error) {
            error.printStackTrace();
            return "unrelated";
        }
    }

    static class Plain {
        static String run(String root, String name) throws Exception {
            var client = new ZooKeeper(HOSTS, 20_000, event -> {});
            client.create(root + "/held", DATA, OPEN_ACL_UNSAFE, EPHEMERAL);
            String outcome = outcome(() -> call(client, name, root + "/refused"));
            return outcome + (client.exists(root + "/held", false) != null ? " kept" : " lost");
        }

        static int call(ZooKeeper client, String name, String path) throws Exception {
            var multi = List.of(Op.check(path, -1), Op.setData(path, DATA, -1), Op.check(path, -1));
            var code = new CompletableFuture<Integer>();
            switch (name) {
                case "create" -> client.create(path + "/a", DATA, OPEN_ACL_UNSAFE, PERSISTENT);
                case "set" -> client.setData(path, DATA, -1);
                case "watch" -> client.exists(path, true);
                case "multi" -> client.multi(multi);
                case "async_create" -> client.create(path + "/a", DATA, OPEN_ACL_UNSAFE, PERSISTENT,
                        (result, where, context, created) -> code.complete(result), null);
                case "async_multi" -> client.multi(multi, (result, where, context, all) -> code.complete(result), null);
                default -> throw new IllegalArgumentException(name);
            }
            return name.startsWith("async_") ? code.get() : 0;
        }
    }

    static class Curator {
        static final ExponentialBackoffRetry RETRY = new ExponentialBackoffRetry(10, 3);

        static String run(String root, String name) throws Exception {
            var client = CuratorFrameworkFactory.newClient(HOSTS, 20_000, 20_000, RETRY);
            client.start();
            var mutex = new InterProcessMutex(client, root + "/mutex");
            mutex.acquire();
            var latch = new LeaderLatch(client, root + "/latch");
            latch.start();
            latch.await();
            var selected = new CountDownLatch(1);
            var selector = new LeaderSelector(client, root + "/selector", new LeaderSelectorListenerAdapter() {
                public void takeLeadership(CuratorFramework ignored) throws InterruptedException {
                    selected.countDown();
                    Thread.currentThread().join();
                }
            });
            selector.start();
            selected.await();
            var isSuspended = new AtomicBoolean();
            client.getConnectionStateListenable().addListener((source, state) -> {
                if (!state.isConnected()) {
                    isSuspended.set(true);
                }
            });

            String outcome = outcome(() -> call(client, name, root + "/refused"));
            // Curator changes its state in another thread, after it has reported the error.
            Thread.sleep(2000);
            boolean isKept = !isSuspended.get() && latch.hasLeadership() && selector.hasLeadership()
                    && mutex.getParticipantNodes().size() == 1;
            return outcome + (isKept ? " kept" : " lost");
        }

        static int call(CuratorFramework client, String name, String path) throws Exception {
            var multi = List.of(client.transactionOp().check().forPath(path),
                    client.transactionOp().setData().forPath(path, DATA));
            var code = new CompletableFuture<Integer>();
            BackgroundCallback done = (source, event) -> code.complete(event.getResultCode());
            switch (name) {
                case "create" -> client.create().creatingParentsIfNeeded().forPath(path + "/a");
                case "set" -> client.setData().forPath(path, DATA);
                case "watch" -> client.checkExists().watched().forPath(path);
                case "multi" -> client.transaction().forOperations(multi);
                case "async_create" -> client.create().inBackground(done).forPath(path + "/a");
                case "async_set" -> client.setData().inBackground(done).forPath(path, DATA);
                case "async_watch" -> client.getData().watched().inBackground(done).forPath(path);
                case "async_multi" -> client.transaction().inBackground(done).forOperations(multi);
                case "InterProcessMutex" -> new InterProcessMutex(client, path).acquire();
                case "InterProcessReadWriteLock" -> new InterProcessReadWriteLock(client, path).writeLock().acquire();
                case "InterProcessSemaphoreV2" -> new InterProcessSemaphoreV2(client, path, 1).acquire();
                case "DistributedDoubleBarrier" -> new DistributedDoubleBarrier(client, path, 1).enter();
                case "DistributedAtomicLong" -> new DistributedAtomicLong(client, path + "/a", RETRY).increment();
                case "PersistentNode" -> {
                    var node = new PersistentNode(client, EPHEMERAL, false, path + "/a", DATA);
                    node.start();
                    return node.waitForInitialCreate(20, TimeUnit.SECONDS) ? 0 : 1;
                }
                case "CuratorCache" -> {
                    var cache = CuratorCache.build(client, path);
                    var listener = CuratorCacheListener.builder().forInitialized(() -> code.complete(0)).build();
                    cache.listenable().addListener(listener);
                    cache.start();
                    return code.get();
                }
                default -> throw new IllegalArgumentException(name);
            }
            return name.startsWith("async_") ? code.get() : 0;
        }
    }
}
