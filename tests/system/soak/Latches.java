// The Curator clients of test_locks.py. Each argument describes one contender as
// PATH;TIMEOUT;SERVERS. The program prints a line whenever a contender gains or loses the
// leadership.

import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.leader.LeaderLatchListener;
import org.apache.curator.retry.RetryForever;

public class Latches implements LeaderLatchListener {
    private static final int HOLD_SECONDS = 60;

    private final String name;
    private final CountDownLatch lost = new CountDownLatch(1);
    private boolean hasEnded;

    private Latches(String name) {
        this.name = name;
    }

    public static void main(String[] contenders) {
        for (String contender : contenders) {
            String[] fields = contender.split(";");
            new Thread(() -> {
                try {
                    contend(fields[0], Integer.parseInt(fields[1]) * 1000, fields[2]);
                } catch (Exception error) {
                    error.printStackTrace();
                    System.exit(1);
                }
            }).start();
        }
    }

    private static void contend(String path, int timeoutMs, String servers) throws Exception {
        var client = CuratorFrameworkFactory.builder()
            .connectString(servers)
            .ensembleTracker(false)
            .sessionTimeoutMs(timeoutMs)
            .connectionTimeoutMs(timeoutMs)
            .retryPolicy(new RetryForever(500))
            .build();
        client.start();
        while (true) {
            var listener = new Latches(path + " " + servers);
            try (var latch = new LeaderLatch(client, path)) {
                latch.addListener(listener);
                latch.start();
                latch.await();
                // After a loss, the latch stays open for a while, so that it can also lead again.
                if (listener.lost.await(HOLD_SECONDS, TimeUnit.SECONDS)) {
                    Thread.sleep(timeoutMs);
                }
                listener.end();
            }
        }
    }

    @Override
    public void isLeader() {
        print("acquired");
    }

    @Override
    public void notLeader() {
        print("warned");
        lost.countDown();
    }

    private synchronized void end() {
        print("released");
        hasEnded = true;
    }

    private synchronized void print(String event) {
        if (!hasEnded) {
            System.out.println("EVENT " + name + " " + event);
        }
    }
}
