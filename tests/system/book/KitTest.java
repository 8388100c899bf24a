import static org.junit.jupiter.api.Assertions.*;

import java.io.File;
import java.nio.file.Path;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.function.LongConsumer;
import keepright.curator.*;
import keepright.testing.*;
import keepright.testing.Status.Role;
import org.apache.curator.framework.*;
import org.apache.curator.retry.RetryNTimes;
import org.apache.zookeeper.*;
import org.junit.jupiter.api.*;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;

/** Tests the Java test kit with Curator. test_examples.py runs this file. */
@WithEnsemble
@Timeout(120)
class KitTest {
    static final List<Ensemble> earlier = new ArrayList<>();

    static CuratorFramework connect(String hosts) throws Exception {
        var client = CuratorFrameworkFactory.newClient(hosts, new RetryNTimes(100, 100));
        client.start();
        client.blockUntilConnected();
        return client;
    }

    static ZooKeeper handle(CuratorFramework client) throws Exception {
        return client.getZookeeperClient().getZooKeeper();
    }

    static void assertFails(String cause, Executable action) {
        var message = assertThrows(RuntimeException.class, action).getMessage();
        assertTrue(message.contains(cause), message);
    }

    @AfterAll
    static void noProcessRemains() {
        assertEquals(0, ProcessHandle.current().children().count());
    }

    @RepeatedTest(2)
    @WithEnsemble(servers = 1)
    void eachTestGetsItsOwnEnsemble(Ensemble ensemble) {
        assertArrayEquals(new long[] {1}, ensemble.status().servers());
        earlier.forEach(other -> assertFails("has stopped", other::status));
        earlier.add(ensemble);
    }

    @Nested
    class Shared {
        static Ensemble shared;

        @BeforeAll
        static void start(Ensemble ensemble) {
            shared = ensemble;
        }

        @Test
        void testsGetTheEnsembleOfTheirClass(Ensemble ensemble) {
            assertSame(shared, ensemble);
        }

        @Test
        @WithEnsemble
        void anAnnotatedTestGetsAnother(Ensemble ensemble) {
            assertNotSame(shared, ensemble);
        }
    }

    @Test
    void eachFaultReplacesTheLeader(Ensemble ensemble) {
        Map<LongConsumer, LongConsumer> repairs = Map.of(
                ensemble::kill, ensemble::restart,
                ensemble::stopServer, server -> ensemble.startServer(new ServerOptions(server)),
                ensemble::pause, ensemble::resume,
                ensemble::partition, server -> ensemble.heal());
        repairs.forEach((fault, repair) -> {
            long first = ensemble.leader();
            fault.accept(first);
            assertNotEquals(first, ensemble.leader());
            repair.accept(first);
            var role = ensemble.leader() == first ? Role.LEADER : Role.FOLLOWER;
            assertEquals(role, ensemble.status().role(first));
        });
    }

    @Test
    @WithEnsemble(servers = 0, settings = "standaloneEnabled=false")
    void aGivenServerHasTheFaultsOfSessions(Ensemble ensemble) throws Exception {
        int port = InstanceSpec.getRandomPort();
        var line = ensemble.startServer(new ServerOptions(200).clientPort(port).peerPort(port));
        assertTrue(line.startsWith("server.200=127.0.0.1:" + port + ":"), line);
        try (var client = connect("127.0.0.1:" + port);
                var other = connect(ensemble.status().address(200))) {
            long session = handle(client).getSessionId();
            assertEquals(200, ensemble.status().sessions().get(session));
            ensemble.dropConnection(session);
            client.checkExists().forPath("/");
            ensemble.dropResponse("/mine", session);
            assertThrows(KeeperException.NodeExistsException.class,
                    () -> client.create().withMode(CreateMode.EPHEMERAL).forPath("/mine"));

            ensemble.delayResponses(Duration.ofHours(1), session);
            var response = new CountDownLatch(1);
            client.sync().inBackground((source, event) -> response.countDown()).forPath("/");
            assertFalse(response.await(100, TimeUnit.MILLISECONDS));
            ensemble.delayResponses(Duration.ZERO);
            response.await();

            ensemble.blockSession(session);
            ensemble.advanceClock(Duration.ofHours(1));
            assertNull(other.checkExists().forPath("/mine"));
            ensemble.unblockSession(session);
        }
    }

    @Test
    void errorsNameTheirCause() throws Exception {
        assertFails("tickTime", () -> Ensemble.start(1, "tickTime=soon"));
        try (var server = new TestingServer()) {
            assertFails("port " + server.getPort(), () -> new TestingServer(server.getPort()));
            var odd = "\"\\\t\u0001\u00e9";
            var options = new ServerOptions(2).settings(Map.of("tickTime", odd));
            assertFails(odd, () -> server.getEnsemble().startServer(options));
        }
    }

    @Test
    void aTestingServerKeepsItsDataAndReadsSystemProperties(@TempDir Path top) throws Exception {
        File directory = top.resolve("with space").toFile();
        var first = new TestingServer(new InstanceSpec(directory, -1, -1, -1, false, -1), true);
        try (first; var client = connect(first.getConnectString())) {
            System.setProperty("zookeeper.extendedTypesEnabled", "true");
            first.restart();
            client.create().withTtl(600_000).withMode(CreateMode.PERSISTENT_WITH_TTL).forPath("/a");
            first.stop();
            try (var second = new TestingServer(first.getPort(), directory)) {
                assertNotNull(client.checkExists().forPath("/a"));
            }
        } finally {
            System.clearProperty("zookeeper.extendedTypesEnabled");
        }
        assertFalse(directory.exists());
        assertThrows(IllegalStateException.class, first::restart);
    }

    @Test
    void propertiesWithoutAnEffectUnderCuratorAreIgnored() throws Exception {
        var names = List.of("server.port", "group.id", "maxSessionTimeout", "ssl.client.enable");
        var builder = InstanceSpec.builder().withTickTime(100)
                .withCustomProperties(Map.of("clientPortListenBacklog", "10"));
        var port = String.valueOf(InstanceSpec.getRandomPort());
        names.forEach(name -> System.setProperty("zookeeper." + name, port));
        try (var cluster = new TestingCluster(builder.build(), builder.build())) {
            cluster.start();
            try (var client = connect(cluster.getConnectString())) {
                assertEquals(2000, handle(client).getSessionTimeout());
            }
        } finally {
            names.forEach(name -> System.clearProperty("zookeeper." + name));
        }
    }

    @Test
    void aTestingClusterSurvivesKillsAndRestarts() throws Exception {
        try (var cluster = new TestingCluster(3)) {
            cluster.start();
            try (var client = connect(cluster.getConnectString())) {
                client.create().forPath("/a");
                var first = cluster.findConnectionInstance(handle(client));
                assertTrue(cluster.killServer(first));
                assertEquals(Role.DOWN, cluster.getEnsemble().status().role(first.getServerId()));
                cluster.stop();
                for (var spec : cluster.getInstances()) {
                    assertTrue(cluster.restartServer(spec));
                }
                assertNotNull(client.checkExists().forPath("/a"));
            }
        }
    }
}
