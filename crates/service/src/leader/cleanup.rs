//! Finds the container and TTL znodes that the leader deletes because they are unused.
//!
//! A znode that has children is never unused.
//!
//! Spec: `spec/service/service.md`. Deviations from ZooKeeper: D32 in `spec/deviations.toml`.

use super::deadlines::{AT_ONCE, deadline};
use super::state::{CheckpointTimes, LeaderState, Queued, Sweep};
use crate::clock::{self, Clock};
use crate::jobs::{Job, cost};
use crate::{Config, Env, Service, ServingRole};
use keepright_data::znode::{Tree, Txn, TxnBody, path};
use std::time::Duration;

/// Returns whether the leader should delete the znode at `path`.
pub fn is_unused(config: &Config, clock: &Clock, tree: &Tree, path: &str) -> bool {
    let deadline = tree
        .node(path)
        .and_then(|node| deadline(config, clock, path, &node));
    deadline.is_some_and(|deadline| deadline < clock.now_ms())
}

impl Service {
    /// On the leader, starts to delete unused container and TTL znodes.
    pub fn sweep(&mut self, env: &mut Env) {
        if let ServingRole::Leader(leading) = &mut self.role {
            leading.swept_ms = self.clock.now_ms();
            leading.start_sweep(env.config, AT_ONCE, leading.swept_ms);
        }
        self.clean_up(env);
    }

    /// On the leader, returns the time until the next sweep is due.
    pub(crate) fn next_sweep(&self, config: &Config) -> Option<Duration> {
        let elapsed_ms = self.clock.now_ms() - self.leader_state()?.swept_ms;
        let left_ms = config.container_check_ms.saturating_sub(elapsed_ms);
        Some(Duration::from_millis(left_ms.max(0).unsigned_abs()))
    }

    /// On the leader, starts a sweep if one is due.
    pub(crate) fn sweep_if_due(&mut self, env: &mut Env) {
        if self.next_sweep(env.config) == Some(Duration::ZERO) {
            self.sweep(env);
        }
    }

    /// On the leader, starts a sweep and an age checkpoint if they are due at this session tick.
    pub(crate) fn on_cleanup_tick(&mut self, env: &mut Env) {
        self.sweep_if_due(env);
        let never_used_ms = env.config.container_never_used_ms;
        let has_timed_znodes = self.clock.has_timed_znodes(never_used_ms);
        if let ServingRole::Leader(leading) = &mut self.role
            && has_timed_znodes
        {
            leading.record_ages(env.config, self.clock.now_ms());
            self.clean_up(env);
        }
    }

    /// On the leader, runs one slice that builds the index, and then continues the sweep.
    pub(crate) fn clean_up(&mut self, env: &mut Env) {
        let ServingRole::Leader(leading) = &mut self.role else {
            return;
        };
        leading.deadlines.build(env, &self.clock, &self.tree);
        if leading.deadlines.is_complete() {
            leading.continue_sweep(env, &self.clock);
            if std::mem::take(&mut leading.needs_checkpoint) {
                leading.waiting.push(Queued::Checkpoint);
            }
        }
    }

    /// On the leader, returns the znodes whose deadlines may change when `txn` is applied.
    pub(crate) fn affected_by(&self, txn: &Txn) -> Vec<String> {
        let mut affected = Vec::new();
        if self.leader_state().is_some() {
            self.collect_affected(txn, &txn.body, &mut affected);
        }
        affected.dedup();
        affected
    }

    fn collect_affected(&self, txn: &Txn, body: &TxnBody, affected: &mut Vec<String>) {
        let mut add_with_parent = |path: &str| {
            let both = std::iter::once(path).chain(path::parent(path));
            let tracked = both.filter(|it| self.clock.tracked_path(it).is_some());
            affected.extend(tracked.map(str::to_owned));
        };
        match body {
            TxnBody::Multi(parts) => {
                for part in parts {
                    self.collect_affected(txn, part, affected);
                }
            }
            TxnBody::Create { path, lifetime, .. } if clock::is_deleted_when_unused(*lifetime) => {
                add_with_parent(path);
                affected.push(path.clone());
            }
            _ if !self.clock.tracks_znodes() => {}
            TxnBody::Create { path, .. }
            | TxnBody::SetData { path, .. }
            | TxnBody::Delete { path } => add_with_parent(path),
            TxnBody::CloseSession { .. } => {
                for path in self.tree.ephemerals(txn.session) {
                    add_with_parent(&path);
                }
            }
            _ => {}
        }
    }

    /// On the leader, updates the index for the result of [`Self::affected_by`].
    pub(crate) fn update_deadlines(&mut self, config: &Config, affected: &[String]) {
        if let ServingRole::Leader(leading) = &mut self.role {
            for path in affected {
                leading
                    .deadlines
                    .update(config, &self.clock, &self.tree, path);
            }
        }
    }
}

impl LeaderState {
    /// Starts a sweep of the deadlines from `from_ms` until `until_ms`, unless one is in progress.
    fn start_sweep(&mut self, config: &Config, from_ms: i64, until_ms: i64) {
        let interval_ms = u64::try_from(config.container_check_ms).unwrap_or_default();
        let most = u64::from(config.containers_per_minute).saturating_mul(interval_ms) / 60_000;
        self.sweep.get_or_insert(Sweep {
            after: (from_ms, "".into()),
            until_ms,
            deletions_left: most.max(1),
        });
    }

    /// Queues one slice of deletions. The leader's tree decides, because a proposed transaction may
    /// already use or delete a znode.
    fn continue_sweep(&mut self, env: &mut Env, clock: &Clock) {
        while let Some(sweep) = self.sweep.as_mut().filter(|it| it.deletions_left > 0)
            && let Some((deadline, path)) = self.deadlines.after(&sweep.after)
            && deadline < sweep.until_ms
        {
            if !env.budget.take(Job::Cleanup, cost::TRANSACTION) {
                return;
            }
            if is_unused(env.config, clock, &self.tree, &path) {
                sweep.deletions_left -= 1;
                let path = path.to_string();
                self.waiting.push(Queued::Unused { path });
            }
            sweep.after = (deadline, path);
        }
        self.sweep = None;
    }

    /// Requests an age checkpoint if one is due.
    fn record_ages(&mut self, config: &Config, now_ms: i64) {
        match &mut self.checkpoints {
            Some(times) if times.is_due(config, now_ms) => times.last_ms = now_ms,
            Some(_) => return,
            None => {
                self.checkpoints = Some(CheckpointTimes {
                    first_ms: now_ms,
                    last_ms: now_ms,
                });
                // If each leadership is shorter than the check interval, no regular sweep ever
                // runs. This one deletes the znodes whose time ran out more than an interval ago.
                if self.swept_ms < now_ms {
                    let until_ms = now_ms.saturating_sub(config.container_check_ms);
                    self.start_sweep(config, AT_ONCE + 1, until_ms);
                }
            }
        }
        self.needs_checkpoint = true;
    }
}

impl CheckpointTimes {
    /// Returns whether the next checkpoint is due. The interval doubles until it reaches the check
    /// interval, so that even a short leadership records at least half of its duration.
    pub fn is_due(self, config: &Config, now_ms: i64) -> bool {
        let interval_ms = (self.last_ms - self.first_ms).min(config.container_check_ms);
        now_ms - self.last_ms >= interval_ms.max(1)
    }
}
