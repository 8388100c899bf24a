package suite;

import java.io.File;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.lang.ProcessBuilder.Redirect;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.locks.LockSupport;

/**
 * A server in another process: the program in the variable SERVER_PROGRAM, or ZooKeeper without it.
 * Both get the same configuration file, and the system properties that the test has set.
 */
public class ExternalServer {
    private static final String KEEPRIGHT = System.getenv("SERVER_PROGRAM");
    private static final String PROPERTIES =
        "(zookeeper|znode|jute|readonlymode)\\..*|java.security.auth.login.config";
    private static final Redirect LOG = Redirect.appendTo(new File("servers.log"));

    static final Set<ExternalServer> RUNNING = ConcurrentHashMap.newKeySet();
    /** Whether the current test has had a server. */
    static volatile boolean used;
    private static Process zookeeperHost;

    private final Path config;
    private Process keepright;
    /** Completes when the server has stopped, or has rejected its configuration. */
    public final CompletableFuture<Void> ended = new CompletableFuture<>();

    /** Starts a server with the lines of zoo.cfg. */
    public ExternalServer(File directory, long id, List<String> lines) throws IOException {
        // The test's own server object keeps its files in the directory itself.
        Path home = Files.createDirectories(directory.toPath().resolve("external"));
        Files.writeString(home.resolve("myid"), id + "\n");
        String common = "\ndataDir=" + home + "\nadmin.enableServer=false\nclientThreads=2\n";
        config = Files.writeString(home.resolve("zoo.cfg"), String.join("\n", lines) + common);

        List<String> options = new ArrayList<>();
        for (String key : new TreeSet<>(System.getProperties().stringPropertyNames())) {
            if (key.matches(PROPERTIES)) {
                options.add("-D" + key + "=" + System.getProperty(key));
            }
        }
        used = true;
        if (KEEPRIGHT == null) {
            sendToHost("start\t" + config + "\t" + String.join("\t", options));
        } else {
            options.addAll(0, List.of(KEEPRIGHT, "server", "--config", config.toString()));
            keepright = new ProcessBuilder(options).redirectOutput(LOG).redirectError(LOG).start();
            keepright.onExit().thenRun(() -> ended.complete(null));
        }
        RUNNING.add(this);
    }

    /** Stops the server, if it still runs, and waits for its end. */
    public synchronized void stop() {
        if (!RUNNING.remove(this)) {
            return;
        }
        if (keepright == null) {
            sendToHost("stop\t" + config);
            ended.complete(null);
        } else {
            keepright.destroy();
            ended.join();
        }
    }

    /** Waits until the server accepts connections at the address. */
    public void awaitListener(InetSocketAddress address) throws IOException {
        for (int attempt = 0; attempt < 3000 && !ended.isDone(); attempt++) {
            try (Socket socket = new Socket()) {
                socket.connect(address);
                return;
            } catch (IOException notYet) {
                LockSupport.parkNanos(10_000_000);
            }
        }
        stop();
        throw new IOException("the server did not start; see servers.log");
    }

    private static synchronized void sendToHost(String command) {
        try {
            if (zookeeperHost == null) {
                zookeeperHost = new ProcessBuilder("java", ZooKeeperHost.class.getName())
                    .redirectError(LOG).start();
            }
            zookeeperHost.outputWriter().append(command + "\n").flush();
            if (!"done".equals(zookeeperHost.inputReader().readLine())) {
                throw new IOException("the server did not start or stop; see servers.log");
            }
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }
}
