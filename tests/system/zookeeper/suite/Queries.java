package org.apache.zookeeper;

import java.io.IOException;
import java.util.Map;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import org.apache.zookeeper.client.FourLetterWordMain;
import org.apache.zookeeper.common.X509Exception;
import org.apache.zookeeper.proto.CheckWatchesRequest;
import org.apache.zookeeper.proto.RequestHeader;
import suite.ExternalListener;

/** Reads through the client port what the tests would read from the server's objects. */
public class Queries {
    /** Returns the integer metrics of the standalone server that started last. */
    public static Map<String, Object> metrics() {
        try {
            String report = FourLetterWordMain.send4LetterWord("127.0.0.1", ExternalListener.latestPort, "mntr");
            return Pattern.compile("(?m)^zk_(\\S+)\t(\\d+)$").matcher(report).results()
                .collect(Collectors.toMap(line -> line.group(1), line -> Long.valueOf(line.group(2))));
        } catch (IOException | X509Exception error) {
            throw new IllegalStateException(error);
        }
    }

    /** Returns whether the server has a watch of this client. */
    public static boolean hasWatch(ZooKeeper client, String path, Watcher.WatcherType type) {
        var header = new RequestHeader(0, ZooDefs.OpCode.checkWatches);
        var request = new CheckWatchesRequest(path, type.getIntValue());
        try {
            var code = KeeperException.Code.get(client.cnxn.submitRequest(header, request, null, null).getErr());
            return switch (code) {
                case OK -> true;
                case NOWATCHER -> false;
                default -> throw KeeperException.create(code);
            };
        } catch (InterruptedException | KeeperException error) {
            throw new IllegalStateException(error);
        }
    }
}
