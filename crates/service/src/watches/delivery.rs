//! Delivers the events of the backlog.
//!
//! One transaction can cause millions of events, so applying it only appends its changes to the
//! backlog. A job then takes the watchers in turn. A connection that is about to read, authenticate
//! or receive a response *catches up* first, ahead of its turn. This rule has three consequences:
//!
//! * No response overtakes an event, and no response waits for the events of other connections.
//! * A watch never fires for a change that precedes it.
//! * A connection has the same watches and identities at the delivery as at the change.
//!
//! Spec: `spec/service/service.md`.

#[cfg(feature = "mutants")]
use crate::hooks::condition::Condition::{EventsArePending, WatcherMayRead};
use crate::jobs::{Job, cost};
use crate::{ClientOutput, Config, Env, Service};
use keepright_data::znode::{AclList, Perms, acl};
use keepright_zab::mutant;
use stateright::actor::Id;

impl Service {
    /// Runs a slice of the job that delivers events.
    pub fn deliver_events(&mut self, env: &mut Env) {
        while !self.backlog.is_empty() && env.budget.take(Job::Events, cost::ENTRY) {
            let (next, search_cost) = self.backlog.next_watcher(&self.watches);
            let cost = next.map_or(0, |id| self.send_events(env, id, 1));
            env.budget.charge(Job::Events, search_cost + cost);
        }
    }

    /// Sends a connection all its events from the backlog.
    pub(crate) fn catch_up_watcher(&mut self, env: &mut Env, id: Id) {
        let is_pending = !self.backlog.is_empty();
        mutant!(env.config.hooks, is_pending = condition(EventsArePending));
        if is_pending {
            let cost = self.send_events(env, id, usize::MAX);
            // Each of these jobs can make many connections catch up in one step.
            for job in [Job::Apply, Job::Connections, Job::Syncs, Job::Restore] {
                env.budget.charge(job, cost);
            }
        }
    }

    /// Sends the last events of a connection that closes, unless the job is paused. Its client then
    /// misses them like the changes after the close, because no response has shown them.
    pub(crate) fn send_last_events(&mut self, env: &mut Env, id: Id) {
        if !self.backlog.is_empty() && env.budget.take(Job::Events, 0) {
            let cost = self.send_events(env, id, usize::MAX);
            env.budget.charge(Job::Events, cost);
        }
    }

    /// Returns whether the next transaction must wait until the backlog has shrunk.
    pub(crate) fn is_backlog_full(&self, config: &Config) -> bool {
        self.backlog.memory_bytes() > self.event_limit(config) / 4
    }

    /// Sends a connection its events from at most `max_batches`, and returns the cost.
    fn send_events(&mut self, env: &mut Env, id: Id, max_batches: usize) -> usize {
        let Some(connection) = self.connections.get(&id) else {
            return 0;
        };
        let may_read = |acl: &AclList| {
            let may_read = acl::permits(acl, Perms::READ, &connection.auth);
            mutant!(env.config.hooks, may_read = condition(WatcherMayRead));
            may_read
        };
        let (lists, cost) = self
            .backlog
            .take(&mut self.watches, id, max_batches, &may_read);
        for events in lists {
            mutant!(
                env.config.hooks,
                watches_fired(&mut self.watches, &events, id)
            );
            env.send_to_client(id, ClientOutput::Events(events));
        }
        cost
    }
}
