package suite;

import java.io.IOException;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Path;
import java.util.Properties;
import javax.security.auth.login.Configuration;

/** Gives ZooKeeper's classes the state of a new JVM, without the cost of starting one. */
class Isolation extends URLClassLoader {
    private static final Properties INITIAL = (Properties) System.getProperties().clone();
    /** Mockito can replace package-private methods only in the classes of its own loader. */
    private static final String RELOADED = "(org.apache.zookeeper|org.apache.jute|org.mockito|suite)\\..*";
    /** These classes are loaded once. A new PortAssignment would reuse the ports of old clients. */
    private static final String SHARED = "suite.ExternalServer|.*\\.PortAssignment.*";

    /** Resets the global state, and returns a new loader for the class path in the variable. */
    static ClassLoader reset(String variable) throws IOException {
        System.setProperties((Properties) INITIAL.clone());
        Configuration.setConfiguration(null);
        Isolation loader = new Isolation();
        for (String entry : System.getenv(variable).split(":")) {
            loader.addURL(Path.of(entry).toUri().toURL());
        }
        Thread.currentThread().setContextClassLoader(loader);
        return loader;
    }

    private Isolation() {
        super(new URL[0]);
    }

    @Override
    protected synchronized Class<?> loadClass(String name, boolean resolve) throws ClassNotFoundException {
        if (!name.matches(RELOADED) || name.matches(SHARED)) {
            return super.loadClass(name, resolve);
        }
        Class<?> loaded = findLoadedClass(name);
        return loaded == null ? findClass(name) : loaded;
    }
}
