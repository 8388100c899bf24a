package suite;

import java.io.InputStream;
import java.io.PrintStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Scanner;
import org.apache.zookeeper.server.embedded.ExitHandler;
import org.apache.zookeeper.server.embedded.ZooKeeperServerEmbedded;

/**
 * Runs the control's servers, which is much faster than a JVM for each. An input line is either
 * "start CONFIG -Dkey=value..." or "stop CONFIG", with tabs between the words.
 */
public class ZooKeeperHost {
    public static void main(String[] arguments) {
        PrintStream responses = System.out;
        System.setOut(System.err);
        Map<Path, AutoCloseable> servers = new HashMap<>();
        List<String> activeOptions = null;
        ClassLoader loader = null;
        for (Scanner input = new Scanner(System.in); input.hasNextLine();) {
            List<String> words = List.of(input.nextLine().split("\t"));
            Path config = Path.of(words.get(1));
            List<String> options = words.subList(2, words.size());
            try {
                if (words.get(0).equals("stop")) {
                    servers.remove(config).close();
                } else {
                    // ZooKeeper reads many properties only when it loads a class.
                    if (!options.equals(activeOptions)) {
                        activeOptions = options;
                        loader = Isolation.reset("SERVER_CLASSES");
                        for (String option : options) {
                            String[] pair = option.substring("-D".length()).split("=", 2);
                            System.setProperty(pair[0], pair[1]);
                        }
                    }
                    var start = loader.loadClass(Server.class.getName()).getMethod("start", Path.class);
                    servers.put(config, (AutoCloseable) start.invoke(null, config));
                }
                responses.println("done");
            } catch (Exception error) {
                error.printStackTrace();
                responses.println("failed");
            }
        }
        System.exit(0);
    }

    /** The part that is loaded together with ZooKeeper. */
    public static class Server {
        public static AutoCloseable start(Path config) throws Exception {
            Properties keys = new Properties();
            // ZooKeeper would otherwise keep the values of the previous server.
            keys.putAll(Map.of("standaloneEnabled", "true", "reconfigEnabled", "false"));
            try (InputStream file = Files.newInputStream(config)) {
                keys.load(file);
            }
            ZooKeeperServerEmbedded server = ZooKeeperServerEmbedded.builder()
                .baseDir(config.getParent()).configuration(keys).exitHandler(ExitHandler.LOG_ONLY).build();
            server.start(60_000);
            return server;
        }
    }
}
