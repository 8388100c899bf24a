//! Finds the container and TTL znodes that the leader deletes because they are unused.
//!
//! A znode that has children is never unused.
//!
//! Spec: `spec/service/service.md`. Deviations from ZooKeeper: D32 in `spec/deviations.toml`.

use super::state::CheckpointTimes;
use crate::Config;
use crate::clock::Clock;
use znode::{Lifetime, Tree};

/// Returns whether the leader should delete the znode at `path`.
pub fn is_unused(config: &Config, clock: &Clock, tree: &Tree, path: &str) -> bool {
    let Some(node) = tree.node(path).filter(|node| node.num_children == 0) else {
        return false;
    };
    let unchanged_ms = clock.unchanged_ms(config.boot_id, path, &node);
    let never_used_ms = config.container_never_used_ms;
    match node.lifetime() {
        Lifetime::Persistent | Lifetime::Ephemeral => false,
        // A new container is kept until it has had a child, or until the configured time has
        // passed.
        Lifetime::Container => {
            let was_used = node.cversion > 0;
            was_used || never_used_ms > 0 && unchanged_ms > never_used_ms
        }
        Lifetime::Ttl(ttl) => unchanged_ms > ttl.ms(),
    }
}

/// Returns the paths of unused znodes, up to the number that one sweep may delete.
pub fn unused(config: &Config, clock: &Clock, tree: &Tree) -> Vec<String> {
    select(config, tree, |path| is_unused(config, clock, tree, path))
}

/// Like [`unused`], but returns only the znodes whose time ran out more than one check interval
/// ago. A leader that had stayed in office would already have deleted them.
pub fn overdue(config: &Config, clock: &Clock, tree: &Tree) -> Vec<String> {
    let is_overdue = |path: &str| {
        let node = tree.node(path)?;
        let limit_ms = match node.lifetime() {
            Lifetime::Ttl(ttl) => ttl.ms(),
            _ => Some(config.container_never_used_ms).filter(|ms| *ms > 0 && node.cversion == 0)?,
        };
        let due_ms = limit_ms.saturating_add(config.container_check_ms);
        Some(node.num_children == 0 && clock.unchanged_ms(config.boot_id, path, &node) > due_ms)
    };
    select(config, tree, |path| is_overdue(path) == Some(true))
}

fn select(config: &Config, tree: &Tree, is_wanted: impl Fn(&str) -> bool) -> Vec<String> {
    let interval_ms = u64::try_from(config.container_check_ms).unwrap_or_default();
    let most = u64::from(config.containers_per_minute).saturating_mul(interval_ms) / 60_000;
    let most = usize::try_from(most.max(1)).unwrap_or(usize::MAX);
    let wanted = tree
        .containers_and_ttl_znodes()
        .filter(|path| is_wanted(path));
    wanted.take(most).map(str::to_owned).collect()
}

impl CheckpointTimes {
    /// Returns whether the next checkpoint is due. The interval doubles until it reaches the check
    /// interval, so that even a short leadership records at least half of its duration.
    pub fn is_due(self, config: &Config, now_ms: i64) -> bool {
        let interval_ms = (self.last_ms - self.first_ms).min(config.container_check_ms);
        now_ms - self.last_ms >= interval_ms.max(1)
    }
}
