package keepright.curator;

import keepright.testing.Ensemble;

/** A process that runs from the start of its first server until its last server is closed. */
final class SharedEnsemble {
    private Ensemble ensemble;
    private int users;

    synchronized void acquire() {
        if (users == 0) {
            ensemble = Ensemble.start(0);
        }
        users++;
    }

    synchronized void release() {
        users--;
        if (users == 0) {
            ensemble.close();
        }
    }

    synchronized Ensemble get() {
        if (users == 0) {
            throw new IllegalStateException("no server is open; call start() first");
        }
        return ensemble;
    }
}
