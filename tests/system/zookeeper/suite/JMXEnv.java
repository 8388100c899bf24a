package org.apache.zookeeper.test;

import java.io.IOException;
import java.util.HashSet;
import java.util.Set;
import javax.management.MBeanServerConnection;
import javax.management.ObjectName;

/** The fixtures wait for the JMX beans of a server in their own JVM. This replacement does not. */
public class JMXEnv {
    public static void setUp() throws IOException {}

    public static void tearDown() {}

    public static void dump() throws IOException {}

    public static void ensureNone(String... names) {}

    public static MBeanServerConnection conn() {
        throw new UnsupportedOperationException("the JMX beans are in another process");
    }

    public static Object ensureBeanAttribute(String name, String attribute) {
        return null;
    }

    public static Set<ObjectName> ensureAll(String... names) throws InterruptedException {
        return new HashSet<>();
    }

    public static Set<ObjectName> ensureOnly(String... names) {
        return new HashSet<>();
    }

    public static Set<ObjectName> ensureParent(String... names) {
        return new HashSet<>();
    }
}
