import java.util.ArrayList;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.Callable;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.atomic.DistributedAtomicLong;
import org.apache.curator.framework.recipes.barriers.DistributedDoubleBarrier;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.recipes.locks.InterProcessReadWriteLock;
import org.apache.curator.framework.recipes.locks.InterProcessSemaphoreV2;
import org.apache.curator.framework.recipes.nodes.PersistentNode;
import org.apache.curator.retry.RetryNTimes;
import org.apache.zookeeper.CreateMode;

/**
 * Runs Apache Curator's recipes while the leader is killed. HOSTS lists the servers, and
 * harness/clients.py describes the output. With an argument, it is one of the mutex contenders.
 */
public class Recipes {
    static final int PROCESSES = 3;
    static final int TURNS = 200;
    /** The timeout of each wait in seconds. */
    static final int LIMIT = 60;

    static CuratorFramework connect() throws Exception {
        var client = CuratorFrameworkFactory.builder().connectString(System.getenv("HOSTS")).namespace("recipes")
                .sessionTimeoutMs(15_000).connectionTimeoutMs(10_000).retryPolicy(new RetryNTimes(LIMIT, 1000)).build();
        client.start();
        check(client.blockUntilConnected(LIMIT, TimeUnit.SECONDS), "no connection");
        return client;
    }

    static void check(boolean holds, String otherwise) {
        if (!holds) {
            throw new AssertionError(otherwise);
        }
    }

    static void eventually(Callable<Boolean> holds, String otherwise) throws Exception {
        for (int tries = 0; !holds.call(); tries++) {
            check(tries < 10 * LIMIT, otherwise);
            Thread.sleep(100);
        }
    }

    static long number(CuratorFramework client, String path) throws Exception {
        return Long.parseLong(new String(client.getData().forPath(path)));
    }

    static void report(String what) {
        System.out.println(what);
    }

    /** Increments a znode without a version check, so a broken mutex loses an increment. */
    static void contend() throws Exception {
        try (var client = connect()) {
            var mutex = new InterProcessMutex(client, "/mutex");
            for (int turn = 0; turn < TURNS; turn++) {
                check(mutex.acquire(LIMIT, TimeUnit.SECONDS), "the mutex could not be acquired");
                try {
                    client.setData().forPath("/count", Long.toString(number(client, "/count") + 1).getBytes());
                } finally {
                    mutex.release();
                }
            }
        }
    }

    static void mutex(CuratorFramework client) throws Exception {
        report("- " + PROCESSES + " processes count under a mutex while the leader is killed");
        client.create().forPath("/count", "0".getBytes());
        var processes = new ArrayList<Process>();
        for (int number = 0; number < PROCESSES; number++) {
            processes.add(new ProcessBuilder("java", "Recipes", "contend").inheritIO().start());
        }
        try {
            eventually(() -> number(client, "/count") > PROCESSES * TURNS / 10, "the counter does not advance");
            report("KILL leader");
            for (var process : processes) {
                check(process.waitFor(3 * LIMIT, TimeUnit.SECONDS) && process.exitValue() == 0, "a process has failed");
            }
        } finally {
            processes.forEach(Process::destroyForcibly);
        }
        client.sync().forPath("/count");
        check(number(client, "/count") == PROCESSES * TURNS, "two had the mutex at once: the count is " + number(client, "/count"));
    }

    static Map<String, String> children(CuratorFramework client, String path) throws Exception {
        var found = new TreeMap<String, String>();
        for (String child : client.getChildren().forPath(path)) {
            found.put(path + "/" + child, new String(client.getData().forPath(path + "/" + child)));
        }
        return found;
    }

    static Map<String, String> children(CuratorCache cache, String path) {
        return cache.stream().filter(entry -> !entry.getPath().equals(path))
                .collect(Collectors.toMap(entry -> entry.getPath(), entry -> new String(entry.getData())));
    }

    static void cache(CuratorFramework client, CuratorFramework other) throws Exception {
        report("- a cache and a persistent node, before and after the leader is killed");
        other.create().creatingParentContainersIfNeeded().forPath("/cached/0", "old".getBytes());
        client.sync().forPath("/cached");
        try (var cache = CuratorCache.build(client, "/cached");
                var node = new PersistentNode(client, CreateMode.EPHEMERAL, false, "/here", new byte[0])) {
            cache.start();
            node.start();
            check(node.waitForInitialCreate(LIMIT, TimeUnit.SECONDS), "there is no node");
            eventually(() -> cache.get("/cached/0").isPresent(), "the cache stays empty");
            report("KILL leader");
            for (int number = 0; number < 100; number++) {
                other.create().orSetData().forPath("/cached/" + number % 70, Integer.toString(number).getBytes());
            }
            other.delete().forPath("/cached/0");
            var real = children(other, "/cached");
            eventually(() -> real.equals(children(cache, "/cached")), "the cache differs from the tree");
            other.sync().forPath("/here");
            check(other.checkExists().forPath("/here") != null, "the persistent node has gone");
        }
    }

    static void others(CuratorFramework client, CuratorFramework other) throws Exception {
        report("- a latch of leaders");
        try (var second = new LeaderLatch(other, "/latch", "second")) {
            try (var first = new LeaderLatch(client, "/latch", "first")) {
                first.start();
                check(first.await(LIMIT, TimeUnit.SECONDS), "no client became the leader");
                second.start();
                eventually(() -> second.getParticipants().size() == 2, "the second client has not joined");
                check(!second.hasLeadership() && second.getLeader().getId().equals("first"), "two lead");
            }
            check(second.await(LIMIT, TimeUnit.SECONDS), "the second client did not become the leader");
        }

        report("- a lock for readers and writers, a semaphore, a barrier, a number");
        var here = new InterProcessReadWriteLock(client, "/lock");
        var there = new InterProcessReadWriteLock(other, "/lock");
        here.readLock().acquire();
        check(there.readLock().acquire(LIMIT, TimeUnit.SECONDS), "two cannot read");
        there.readLock().release();
        check(!there.writeLock().acquire(1, TimeUnit.SECONDS), "one writes while another reads");
        here.readLock().release();
        check(there.writeLock().acquire(LIMIT, TimeUnit.SECONDS), "the write lock was not acquired");
        there.writeLock().release();
        var lease = new InterProcessSemaphoreV2(client, "/semaphore", 1).acquire();
        var semaphore = new InterProcessSemaphoreV2(other, "/semaphore", 1);
        check(semaphore.acquire(1, TimeUnit.SECONDS) == null, "two have the only lease");
        lease.close();
        check(semaphore.acquire(LIMIT, TimeUnit.SECONDS) != null, "the lease was not released");
        var entered = new Thread(() -> {
            try {
                new DistributedDoubleBarrier(other, "/barrier", 2).enter(LIMIT, TimeUnit.SECONDS);
            } catch (Exception error) {
                error.printStackTrace();
            }
        });
        entered.start();
        check(new DistributedDoubleBarrier(client, "/barrier", 2).enter(LIMIT, TimeUnit.SECONDS), "the barrier holds");
        entered.join();
        var number = new DistributedAtomicLong(client, "/number", new RetryNTimes(3, 100));
        check(number.add(41L).succeeded() && number.increment().postValue() == 42, "the number is wrong");
    }

    public static void main(String[] arguments) throws Exception {
        if (arguments.length > 0) {
            contend();
            return;
        }
        try (var client = connect(); var other = connect()) {
            mutex(client);
            cache(client, other);
            others(client, other);
            report("PASSED");
        }
    }
}
