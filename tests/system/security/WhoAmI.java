import java.io.BufferedReader;
import java.io.InputStreamReader;
import org.apache.zookeeper.ZooKeeper;

/**
 * For each line of input, logs in at the server that the line names, and prints the session's SASL
 * identity.
 */
public class WhoAmI {
    public static void main(String[] arguments) throws Exception {
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String host; (host = input.readLine()) != null; ) {
            try (var client = new ZooKeeper(host, 30_000, event -> {})) {
                // The client holds this request back until the login has finished.
                client.exists("/", false);
                for (var identity : client.whoAmI()) {
                    if (identity.getAuthScheme().equals("sasl")) {
                        System.out.println("user " + identity.getUser());
                    }
                }
            }
        }
    }
}
