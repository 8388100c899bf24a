/**
 * Replacements for the servers in {@code org.apache.curator.test}.
 *
 * <p>The classes have the names, signatures and defaults of Curator 5.9, so a test changes only its
 * imports. They omit the methods that configure ZooKeeper's own server. The additional method
 * {@code getEnsemble()} gives access to the faults of {@link keepright.testing.Ensemble}.
 */
package keepright.curator;
