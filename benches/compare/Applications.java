import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Scanner;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryNTimes;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.Watcher;

/**
 * The Curator clients of __init__.py. Each line of the input is a command, which opens one session
 * for each host. The result is a line that starts with `= `.
 *
 * <pre>
 * locks SECONDS HOST...           Prints how often per second a lock passes to another session.
 * watch SECONDS WRITER WATCHER    Prints the median and p99 in ms from a write to its watch event.
 * </pre>
 */
public class Applications {
    static final ExecutorService THREADS = Executors.newCachedThreadPool();

    public static void main(String[] arguments) throws Exception {
        for (var input = new Scanner(System.in); input.hasNextLine(); ) {
            String[] words = input.nextLine().split(" ");
            long durationNs = Long.parseLong(words[1]) * 1_000_000_000;
            var clients = Arrays.stream(words).skip(2).map(Applications::start).toList();
            String result;
            try {
                inParallel(clients, CuratorFramework::blockUntilConnected);
                result = words[0].equals("locks")
                        ? locks(clients, durationNs)
                        : watch(clients.get(0), clients.get(1), durationNs);
            } catch (Exception error) {
                result = "failed: " + error;
            }
            inParallel(clients, CuratorFramework::close);
            System.out.println("= " + result);
        }
        System.exit(0);
    }

    static String locks(List<CuratorFramework> clients, long durationNs) throws Exception {
        var lastOwner = new AtomicReference<CuratorFramework>();
        var handovers = new AtomicInteger();
        long start = System.nanoTime();
        inParallel(clients, client -> {
            var lock = new InterProcessMutex(client, "/lock");
            while (System.nanoTime() - start < durationNs) {
                lock.acquire();
                if (lastOwner.getAndSet(client) != client) {
                    handovers.incrementAndGet();
                }
                lock.release();
            }
        });
        return String.valueOf(handovers.get() * 1e9 / (System.nanoTime() - start));
    }

    /** The next write waits for the event, so no later write can carry the commit to the watcher. */
    static String watch(CuratorFramework writer, CuratorFramework watcher, long durationNs)
            throws Exception {
        String path = watcher.create().withMode(CreateMode.EPHEMERAL_SEQUENTIAL).forPath("/watch");
        var times = new ArrayList<Double>();
        for (long start = System.nanoTime(); System.nanoTime() - start < durationNs; ) {
            var arrival = new CompletableFuture<Long>();
            Watcher onEvent = event -> arrival.complete(System.nanoTime());
            watcher.getData().usingWatcher(onEvent).forPath(path);
            long sent = System.nanoTime();
            writer.setData().forPath(path, new byte[100]);
            times.add((arrival.get() - sent) / 1e6);
        }
        times.sort(null);
        return times.get(times.size() / 2) + " " + times.get(times.size() * 99 / 100);
    }

    /** Without its ensemble tracker, Curator stays on the given server. */
    static CuratorFramework start(String host) {
        var builder = CuratorFrameworkFactory.builder().connectString(host).ensembleTracker(false);
        var client = builder.retryPolicy(new RetryNTimes(0, 0)).build();
        client.start();
        return client;
    }

    interface Task {
        void run(CuratorFramework client) throws Exception;
    }

    static void inParallel(List<CuratorFramework> clients, Task task) throws Exception {
        var calls = clients.stream().<Callable<Void>>map(client -> () -> {
            task.run(client);
            return null;
        });
        for (var result : THREADS.invokeAll(calls.toList())) {
            result.get();
        }
    }
}
