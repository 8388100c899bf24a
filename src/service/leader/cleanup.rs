//! Finds the container and TTL znodes that the leader deletes because they are unused.
//!
//! A znode that has children is never unused.
//!
//! Spec: `spec/5-service.md`. Deviations from ZooKeeper: D32 in `spec/deviations.toml`.

use crate::Config;
use crate::clock::Clock;
use crate::hooks::condition::Condition::ContainerWasUsed;
use zab::mutant;
use znode::{Lifetime, Tree};

/// Returns whether the leader should delete the znode at `path`.
pub fn is_unused(config: &Config, clock: &Clock, tree: &Tree, path: &str) -> bool {
    let Some(node) = tree.node(path).filter(|node| node.num_children == 0) else {
        return false;
    };
    let unchanged_ms = clock.unchanged_ms(path, &node);
    let never_used_ms = config.container_never_used_ms;
    match node.lifetime() {
        Lifetime::Persistent | Lifetime::Ephemeral => false,
        // A new container is kept until it has had a child, or until the configured time has
        // passed.
        Lifetime::Container => {
            let was_used = node.cversion > 0;
            mutant!(config.hooks, was_used = condition(ContainerWasUsed));
            was_used || never_used_ms > 0 && unchanged_ms > never_used_ms
        }
        Lifetime::Ttl(ttl) => unchanged_ms > ttl.ms(),
    }
}

/// Returns the paths of unused znodes, up to the number that one sweep may delete.
pub fn unused(config: &Config, clock: &Clock, tree: &Tree) -> Vec<String> {
    let interval_ms = u64::try_from(config.container_check_ms).unwrap_or_default();
    let most = u64::from(config.containers_per_minute).saturating_mul(interval_ms) / 60_000;
    let most = usize::try_from(most.max(1)).unwrap_or(usize::MAX);
    let candidates = tree.containers_and_ttl_znodes();
    let unused = candidates.filter(|path| is_unused(config, clock, tree, path));
    unused.take(most).map(str::to_owned).collect()
}
