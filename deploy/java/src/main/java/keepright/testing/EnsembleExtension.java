package keepright.testing;

import static org.junit.platform.commons.support.AnnotationSupport.findAnnotation;
import static org.junit.platform.commons.support.AnnotationSupport.isAnnotated;

import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ExtensionContext.Namespace;
import org.junit.jupiter.api.extension.ExtensionContext.Store;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;

/** The JUnit 5 extension that {@link WithEnsemble} registers. */
final class EnsembleExtension implements ParameterResolver {
    private static final Namespace NAMESPACE = Namespace.create(EnsembleExtension.class);

    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        return parameter.getParameter().getType() == Ensemble.class;
    }

    @Override
    public Ensemble resolveParameter(ParameterContext parameter, ExtensionContext context) {
        ExtensionContext owner = context;
        while (!isAnnotated(owner.getElement(), WithEnsemble.class)) {
            owner = owner.getParent().get();
        }
        WithEnsemble options = findAnnotation(owner.getElement(), WithEnsemble.class).get();
        // The store of a test also finds the values in the store of its class.
        return context.getStore(NAMESPACE)
                .getOrComputeIfAbsent(owner.getUniqueId(), id -> new Owned(options), Owned.class)
                .ensemble;
    }

    /** Stops an ensemble with its context. JUnit 5.13 replaces the first interface. */
    private static final class Owned implements Store.CloseableResource, AutoCloseable {
        final Ensemble ensemble;

        Owned(WithEnsemble options) {
            ensemble = Ensemble.start(options.servers(), options.settings());
        }

        @Override
        public void close() {
            ensemble.close();
        }
    }
}
