//! The leader's index of container and TTL znodes by the time at which they become unused.
//!
//! A new leader builds the index in slices, and then updates it after each transaction that it
//! applies. Neither a sweep nor an age checkpoint therefore visits a znode that is not due.
//!
//! Spec: `spec/service/jobs.md`.

use super::state::Deadlines;
use crate::clock::Clock;
use crate::clock::checkpoint::Ages;
use crate::jobs::{Job, cost};
use crate::{Config, Env};
use keepright_data::znode::{Lifetime, Node, Tree};
use keepright_types::persistent::{OrdMap, OrdSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

/// The deadline of a container that has lost its last child.
pub(super) const AT_ONCE: i64 = i64::MIN;

/// Returns the time after which a znode is unused, or `None` if only a transaction can cause that.
pub(super) fn deadline(config: &Config, clock: &Clock, path: &str, node: &Node<'_>) -> Option<i64> {
    let limit_ms = match node.lifetime() {
        _ if node.num_children > 0 => return None,
        Lifetime::Persistent | Lifetime::Ephemeral => return None,
        // A new container is kept until it has had a child, or until the configured time has
        // passed.
        Lifetime::Container if node.cversion > 0 => return Some(AT_ONCE),
        Lifetime::Container => Some(config.container_never_used_ms).filter(|ms| *ms > 0)?,
        Lifetime::Ttl(ttl) => ttl.ms(),
    };
    let unchanged_ms = clock.unchanged_ms(config.boot_id, path, node);
    Some(
        clock
            .now_ms()
            .saturating_add(limit_ms.saturating_sub(unchanged_ms)),
    )
}

impl Deadlines {
    pub(super) fn new() -> Self {
        Self {
            indexed_through: Some("".into()),
            by_time: OrdSet::new(),
            by_path: OrdMap::new(),
            ungrouped: OrdMap::new(),
            ages: Ages::default(),
        }
    }

    /// Returns whether the index has all znodes.
    pub(super) fn is_complete(&self) -> bool {
        self.indexed_through.is_none() && self.ungrouped.is_empty()
    }

    /// Runs one slice of building the index.
    pub(super) fn build(&mut self, env: &mut Env, clock: &Clock, tree: &Tree) {
        if let Some(last) = self.indexed_through.clone() {
            for path in clock.paths_after(&last) {
                if !env.budget.take(Job::Cleanup, cost::TRANSACTION) {
                    return;
                }
                self.update(env.config, clock, tree, path);
                self.indexed_through = Some(path.clone());
            }
            self.indexed_through = None;
        }
        while let Some(&(mzxid, offset)) = self.ungrouped.get_min()
            && env.budget.take(Job::Cleanup, cost::ENTRY)
        {
            self.ungrouped.remove(&mzxid);
            self.ages.add(mzxid, offset);
        }
    }

    /// Updates the entry for a container or TTL znode, which may have been deleted.
    pub(super) fn update(&mut self, config: &Config, clock: &Clock, tree: &Tree, path: &str) {
        if let Some((path, deadline)) = self.by_path.remove_with_key(path) {
            self.by_time.remove(&(deadline, path));
        }
        let Some((path, node)) = clock.tracked_path(path).zip(tree.node(path)) else {
            return;
        };
        if let Some(deadline) = deadline(config, clock, path, &node) {
            self.by_path.insert(path.clone(), deadline);
            self.by_time.insert((deadline, path.clone()));
        }
        let idle_ms = clock.unchanged_ms(config.boot_id, path, &node);
        let offset = Ages::offset(node.mtime, idle_ms, clock.now_ms());
        if self.is_complete() {
            self.ages.add(node.mzxid, offset);
        } else {
            let lowest = self.ungrouped.entry(node.mzxid).or_insert(offset);
            *lowest = offset.min(*lowest);
        }
    }

    /// Returns the entry that follows `entry`.
    pub(super) fn after(&self, entry: &(i64, Arc<str>)) -> Option<(i64, Arc<str>)> {
        let later = (Excluded(entry), Unbounded);
        self.by_time
            .range::<_, (i64, Arc<str>)>(later)
            .next()
            .cloned()
    }
}
