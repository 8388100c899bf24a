package keepright.testing;

/** Reports that an ensemble did not start, or that it rejected a command. */
public class EnsembleException extends RuntimeException {
    private static final long serialVersionUID = 1;

    EnsembleException(String message) {
        super(message);
    }

    EnsembleException(String message, Throwable cause) {
        super(message, cause);
    }
}
