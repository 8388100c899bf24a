package keepright.curator;

/** Reports that a server did not start, for example because its port is in use. */
public class FailedServerStartException extends IllegalStateException {
    private static final long serialVersionUID = 1;

    /** Creates an exception with a cause. */
    public FailedServerStartException(Throwable cause) {
        super(cause);
    }

    /** Creates an exception with a message. */
    public FailedServerStartException(String message) {
        super(message);
    }
}
