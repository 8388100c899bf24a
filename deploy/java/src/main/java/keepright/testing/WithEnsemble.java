package keepright.testing;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import org.junit.jupiter.api.extension.ExtendWith;

/**
 * Supplies the parameters of the type {@link Ensemble} in a JUnit 5 test class or method.
 *
 * <p>Each test gets a new ensemble, which its {@code BeforeEach} and {@code AfterEach} methods also
 * receive. If a {@code BeforeAll} method or the constructor takes the ensemble, the tests of the
 * class share it. A method with its own annotation always gets its own ensemble.
 */
@Documented
@Inherited
@Retention(RetentionPolicy.RUNTIME)
@Target({ElementType.TYPE, ElementType.METHOD})
@ExtendWith(EnsembleExtension.class)
public @interface WithEnsemble {
    /** The number of servers, from 0 to 9. */
    int servers() default 3;

    /** Keys of zoo.cfg for all servers, each as {@code key=value}. */
    String[] settings() default {};
}
