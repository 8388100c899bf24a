package keepright.testing;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.File;
import java.io.IOException;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.io.OutputStream;
import java.net.HttpURLConnection;
import java.net.Proxy;
import java.net.URI;
import java.nio.file.Files;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;

/** Runs {@code keepright cluster}, and sends requests to its control API. */
final class ClusterProcess {
    /** Exceeds every wait in the ensemble, so that the ensemble's own error is reported. */
    private static final int TIMEOUT_MS = 60_000;
    /** The length of the end of the log that an exception quotes. */
    private static final int QUOTED_CHARACTERS = 2000;

    private static final String PLATFORM =
            System.getProperty("os.name") + "-" + System.getProperty("os.arch");

    private static File extracted;

    private final Process process;
    private final String control;
    /** Receives the end of the log when the process exits. */
    private final CompletableFuture<String> log = new CompletableFuture<>();

    ClusterProcess(List<String> options) {
        List<String> command =
                new ArrayList<>(Arrays.asList(program(), "cluster", "--quiet", "--client-port=0"));
        command.addAll(options);
        try {
            process = new ProcessBuilder(command).start();
        } catch (IOException error) {
            String hint = "; set KEEPRIGHT to the path of a keepright program for " + PLATFORM;
            throw new EnsembleException(error.getMessage() + hint, error);
        }
        Thread copier = new Thread(this::copyLog, "keepright-log");
        copier.setDaemon(true);
        copier.start();
        try (BufferedReader output = reader(process.getInputStream())) {
            String ready = output.readLine();
            if (ready == null) {
                throw new IOException(log.join());
            }
            control = (String) Json.read(ready).get("control");
        } catch (IOException | EnsembleException error) {
            stop();
            throw new EnsembleException("keepright did not start: " + error.getMessage());
        }
    }

    Map<?, ?> call(String command, Map<String, ?> arguments) {
        if (!process.isAlive()) {
            // Another ensemble may now have the control port.
            throw new EnsembleException("the ensemble has stopped; start a new one");
        }
        try {
            URI uri = URI.create(control + "/" + command);
            HttpURLConnection http = (HttpURLConnection) uri.toURL().openConnection(Proxy.NO_PROXY);
            http.setReadTimeout(TIMEOUT_MS);
            http.setRequestProperty("Connection", "close");
            http.setDoOutput(true);
            try (OutputStream body = http.getOutputStream()) {
                body.write(Json.write(arguments).getBytes(UTF_8));
            }
            boolean isOk = http.getResponseCode() == HttpURLConnection.HTTP_OK;
            InputStream stream = isOk ? http.getInputStream() : http.getErrorStream();
            try (BufferedReader body = reader(stream)) {
                Map<?, ?> response = Json.read(body.readLine());
                if (!isOk) {
                    throw new EnsembleException((String) response.get("error"));
                }
                return response;
            }
        } catch (IOException error) {
            throw new EnsembleException("the ensemble did not respond to " + command, error);
        }
    }

    /** Waits for the exit even if the test was interrupted, so that the ports become free. */
    void stop() {
        boolean wasInterrupted = false;
        process.destroy();
        while (process.isAlive()) {
            try {
                if (!process.waitFor(TIMEOUT_MS, TimeUnit.MILLISECONDS)) {
                    process.destroyForcibly();
                }
            } catch (InterruptedException error) {
                wasInterrupted = true;
            }
        }
        if (wasInterrupted) {
            Thread.currentThread().interrupt();
        }
    }

    /** Copies the log to {@code System.err}, which test runners capture. */
    private void copyLog() {
        StringBuilder end = new StringBuilder();
        try (BufferedReader lines = reader(process.getErrorStream())) {
            for (String line = lines.readLine(); line != null; line = lines.readLine()) {
                System.err.println(line);
                end.append(line).append('\n');
                end.delete(0, Math.max(0, end.length() - QUOTED_CHARACTERS));
            }
        } catch (IOException closed) {
            // Process.destroy closes the stream.
        } finally {
            log.complete(end.toString().trim());
        }
    }

    /** Returns the program in the variable KEEPRIGHT, the one in this jar, or the one in PATH. */
    private static synchronized String program() {
        String configured = System.getenv("KEEPRIGHT");
        if (configured != null && !configured.isEmpty()) {
            return configured;
        }
        if (extracted != null) {
            return extracted.getPath();
        }
        String name = PLATFORM.startsWith("Windows") ? "keepright.exe" : "keepright";
        String resource = "/keepright/" + PLATFORM + "/" + name;
        try (InputStream bundled = ClusterProcess.class.getResourceAsStream(resource)) {
            if (bundled == null) {
                return name;
            }
            // The directory is private, so no other user can replace the program.
            File directory = Files.createTempDirectory("keepright-").toFile();
            File file = new File(directory, name);
            directory.deleteOnExit();
            file.deleteOnExit();
            Files.copy(bundled, file.toPath());
            file.setExecutable(true);
            extracted = file;
            return file.getPath();
        } catch (IOException error) {
            throw new EnsembleException("cannot extract keepright; check java.io.tmpdir", error);
        }
    }

    private static BufferedReader reader(InputStream stream) {
        return new BufferedReader(new InputStreamReader(stream, UTF_8));
    }
}
