//! Applies the checks of the promises `sessions`, `expiry` and `events`.

use super::{SAMPLE_INTERVAL, World};
use crate::promises::Promise;
use crate::promises::sessions::{Interval, LastMessages, Silences};
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use keepright_types::small::VecMap;
use std::time::Duration;

/// The time within which a healthy quorum commits a transaction and delivers its events.
const PROMPT: Duration = Duration::from_secs(1);

#[derive(Default)]
pub struct Sessions {
    pub silences: Silences,
    pub last_messages: LastMessages,
    /// The time since which each server has served in a healthy, connected quorum.
    serving_since: VecMap<ServerId, Duration>,
}

impl World<'_> {
    /// Records a message that a server writes to a client connection.
    pub(super) fn on_message_for_client(&mut self, connection: u64, message: &[u8]) {
        let now = self.instant();
        let messages = &mut self.sessions.last_messages;
        let user = self.connections.get(&connection).map(|it| it.user);
        if user.is_some_and(|it| !self.users[it].client.is_readable(now)) {
            messages.on_unreadable(connection);
        }
        let grace = self.setup.settings.tick / 4;
        messages.on_sent(
            connection,
            message,
            self.setup.local_sessions,
            grace,
            &self.oracle,
        );
    }

    /// Records that a server closes a client connection.
    pub(super) fn on_close_for_client(&mut self, connection: u64) {
        let messages = &mut self.sessions.last_messages;
        messages.excuse_late(|session, id, _| {
            id == connection && self.oracle.expiry_of(session).is_none()
        });
    }

    pub(super) fn check_clients(&mut self) {
        self.check_leases();
        let serving = self.serving_quorum();
        self.check_expiry(&serving);
        self.check_events(&serving);
    }

    /// Returns the servers that serve in a healthy, connected quorum with the latest leader.
    fn serving_quorum(&self) -> ServerSet {
        let Some(leader) = self.oracle.leader().map(ServerId) else {
            return ServerSet::EMPTY;
        };
        let machines = self.machines.iter();
        let serving = machines.filter(|it| it.serves() && it.leader() == Some(leader));
        let serving: ServerSet = serving.map(|it| it.id).collect();
        let quorums = self.checks.quorums.iter();
        quorums
            .filter(|it| it.contains(leader) && it.difference(&serving).is_empty())
            .fold(ServerSet::EMPTY, |all, it| all.union(it))
    }

    fn check_leases(&mut self) {
        self.on_checked(Promise::Sessions, "a session outlasts each message");
        // The margin is for the delay of the message and for the drift of the clocks.
        let margin = self.setup.settings.tick / 4;
        let required = |timeout: Duration| timeout * 2 / 3 + margin;
        let now = self.instant();
        // No close is due on a connection that has ended, and a pause or unread output delays it.
        self.sessions
            .last_messages
            .excuse_late(|session, id, sent| {
                let has_ended = self.oracle.expiry_of(session).is_none();
                self.connections.get(&id).map_or(has_ended, |it| {
                    self.machines[it.machine].paused_until > sent
                        || !self.users[it.user].client.is_readable(now)
                })
            });
        let result = self.sessions.last_messages.check(&self.oracle, required);
        self.check(result);
    }

    fn check_expiry(&mut self, serving: &ServerSet) {
        if !serving.is_empty() {
            self.on_checked(Promise::Expiry, "silent sessions end");
        }
        let mut silences = std::mem::take(&mut self.sessions.silences);
        let tick = self.setup.settings.tick;
        let paused_until = |id| {
            let machine = &self.machines[self.index_of(id)?];
            (self.now < machine.paused_until).then_some(machine.paused_until)
        };
        let congested = self.indices().filter(|it| {
            self.now < self.network.narrow_until[*it]
                || self.network.lossy[*it].has_effect(self.now)
        });
        let congested: ServerSet = congested.map(|it| self.setup.ids[it]).collect();
        let interval = Interval {
            length: SAMPLE_INTERVAL,
            serving,
            is_quorum: &|it| self.members().membership().is_quorum(it),
            query_limit: tick + self.prompt_limit(),
            paused_until: &paused_until,
            servers: &self.setup.ids,
            congested: &congested,
            report_limit: &|timeout| (timeout * 2 / 3).min(self.setup.sync_limit()) + tick,
            expiry_limit: &|timeout| timeout + 2 * tick + self.prompt_limit(),
        };
        for violation in silences.advance(&interval, &self.oracle) {
            self.fail(violation);
        }
        self.sessions.silences = silences;
    }

    fn check_events(&mut self, serving: &ServerSet) {
        let limit = self.prompt_limit();
        let since = &mut self.sessions.serving_since;
        since.retain(|id, _| serving.contains(*id));
        let is_checked = |id: &ServerId| *since.entry(*id).or_insert(self.now) + limit <= self.now;
        let checked: ServerSet = serving.iter().filter(is_checked).collect();
        if !checked.is_empty() {
            self.on_checked(Promise::Events, "events arrive promptly");
        }
        let violations = self.connections.values().filter_map(|connection| {
            let server = self.setup.ids[connection.machine];
            let client = &self.users[connection.user].client;
            (checked.contains(server) && client.is_responsive()).then_some(())?;
            client
                .check_events(self.instant(), limit, server, &self.oracle)
                .err()
        });
        for violation in Vec::from_iter(violations) {
            self.fail(violation);
        }
    }

    pub(super) fn prompt_limit(&self) -> Duration {
        PROMPT + 4 * self.round_trip()
    }
}
