package suite;

import static org.junit.platform.engine.discovery.DiscoverySelectors.selectClass;
import static org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder.request;

import java.io.PrintStream;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.core.LauncherFactory;

/** Runs the test classes in its arguments, and writes each test's name and outcome to results.tsv. */
public record Runner(String className, PrintStream results, PrintStream log) implements TestExecutionListener {
    public static void main(String[] classes) throws Exception {
        Runtime.getRuntime().addShutdownHook(new Thread(
            () -> ProcessHandle.current().children().forEach(ProcessHandle::destroyForcibly)));
        PrintStream results = new PrintStream("results.tsv");
        PrintStream log = System.err;
        for (String name : classes) {
            Class<?> tests = Isolation.reset("TEST_CLASSES").loadClass(name);
            Runner listener = new Runner(tests.getSimpleName(), results, log);
            LauncherFactory.create().execute(request().selectors(selectClass(tests)).build(), listener);
            closeClients();
            ExternalServer.RUNNING.forEach(ExternalServer::stop);
            // The tests of the command line redirect these streams.
            System.setOut(log);
            System.setErr(log);
        }
        // A test can end the JVM with the status 0.
        results.println("end");
        System.exit(0);
    }

    /** Ends the clients that tests left open. They would load the next JAAS configuration too early. */
    private static void closeClients() throws Exception {
        for (Thread thread : Thread.getAllStackTraces().keySet()) {
            if (thread.getClass().getName().endsWith("ClientCnxn$SendThread")) {
                var close = thread.getClass().getDeclaredMethod("close");
                close.setAccessible(true);
                close.invoke(thread);
                thread.interrupt();
                thread.join(5000);
            }
        }
    }

    @Override
    public void executionStarted(TestIdentifier test) {
        log.println("=== " + name(test));
        ExternalServer.used = !ExternalServer.RUNNING.isEmpty();
    }

    @Override
    public void executionSkipped(TestIdentifier test, String reason) {
        results.println(name(test) + "\tdisabled\t");
    }

    @Override
    public void executionFinished(TestIdentifier test, TestExecutionResult result) {
        Throwable error = result.getThrowable().orElse(null);
        if (error != null) {
            error.printStackTrace(log);
            results.println(name(test) + "\tfailed\t" + describe(error));
        } else if (test.isTest()) {
            results.println(name(test) + (ExternalServer.used ? "\tpassed\t" : "\tno server\t"));
        }
    }

    /** Returns the error and its places in the tests, on one line. */
    private static String describe(Throwable error) {
        String text = error.toString().replaceAll("[\\s\\p{C}]+", " ");
        for (StackTraceElement frame : error.getStackTrace()) {
            if (frame.getClassName().endsWith("Test")) {
                text += " at " + frame.getFileName() + ":" + frame.getLineNumber();
            }
        }
        return text;
    }

    private String name(TestIdentifier test) {
        return className + "." + test.getLegacyReportingName().replaceAll("\\(.*\\)", "");
    }
}
