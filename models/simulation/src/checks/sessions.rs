//! Applies the checks of the promises `sessions`, `expiry` and `events`.

use super::{Checks, Exemption, Party, View};
use crate::promises::Promise;
use crate::promises::sessions::{Interval, LastMessages, Silences};
use crate::world::SAMPLE_INTERVAL;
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

impl Checks {
    /// Records a message that a server writes to a client connection.
    pub fn on_message_for_client(&mut self, view: &View, connection: u64, message: &[u8]) {
        let now = view.instant();
        let messages = &mut self.sessions.last_messages;
        let user = view.connections.get(&connection).map(|it| it.user);
        if user.is_some_and(|it| !view.users[it].client.is_readable(now)) {
            messages.on_unreadable(connection);
        }
        let grace = view.setup.settings.tick / 4;
        messages.on_sent(
            connection,
            message,
            view.setup.local_sessions,
            grace,
            view.oracle,
        );
    }

    /// Records that a server closes a client connection.
    pub fn on_close_for_client(&mut self, view: &View, connection: u64) {
        let messages = &mut self.sessions.last_messages;
        messages.excuse_late(|session, id, _| {
            id == connection && view.oracle.expiry_of(session).is_none()
        });
    }

    pub(super) fn check_leases(&mut self, view: &View) {
        self.on_checked(Promise::Sessions, "a session outlasts each message");
        // The margin is for the delay of the message and for the drift of the clocks.
        let margin = view.setup.settings.tick / 4;
        let required = |timeout: Duration| timeout * 2 / 3 + margin;
        let now = view.instant();
        // No close is due on a connection that has ended, and a pause or unread output delays it.
        self.sessions
            .last_messages
            .excuse_late(|session, id, sent| {
                let has_ended = view.oracle.expiry_of(session).is_none();
                view.connections.get(&id).map_or(has_ended, |it| {
                    view.machines[it.machine].paused_until > sent
                        || !view.users[it.user].client.is_readable(now)
                })
            });
        let result = self.sessions.last_messages.check(view.oracle, required);
        self.check(result);
    }

    pub(super) fn check_expiry(&mut self, view: &View, serving: &ServerSet) {
        if !serving.is_empty() {
            self.on_checked(Promise::Expiry, "silent sessions end");
        }
        let mut silences = std::mem::take(&mut self.sessions.silences);
        let tick = view.setup.settings.tick;
        let paused_until = |id| {
            let machine = &view.machines[view.index_of(id)?];
            (view.now < machine.paused_until).then_some(machine.paused_until)
        };
        let congested = view
            .indices()
            .filter(|it| self.is_exempt(view, Exemption::FaultyLinks, Party::server(*it)));
        let congested: ServerSet = congested.map(|it| view.setup.ids[it]).collect();
        let interval = Interval {
            length: SAMPLE_INTERVAL,
            serving,
            is_quorum: &|it| view.members().membership().is_quorum(it),
            query_limit: tick + self.prompt_limit(),
            paused_until: &paused_until,
            servers: &view.setup.ids,
            congested: &congested,
            report_limit: &|timeout| (timeout * 2 / 3).min(view.setup.sync_limit()) + tick,
            expiry_limit: &|timeout| timeout + 2 * tick + self.prompt_limit(),
        };
        for violation in silences.advance(&interval, view.oracle) {
            self.fail(violation);
        }
        self.sessions.silences = silences;
    }

    pub(super) fn check_events(&mut self, view: &View, serving: &ServerSet) {
        let limit = self.prompt_limit();
        let since = &mut self.sessions.serving_since;
        since.retain(|id, _| serving.contains(*id));
        let is_checked = |id: &ServerId| *since.entry(*id).or_insert(view.now) + limit <= view.now;
        let checked: ServerSet = serving.iter().filter(is_checked).collect();
        if !checked.is_empty() {
            self.on_checked(Promise::Events, "events arrive promptly");
        }
        let violations = view.connections.values().filter_map(|connection| {
            let server = view.setup.ids[connection.machine];
            let client = &view.users[connection.user].client;
            (checked.contains(server) && client.is_responsive()).then_some(())?;
            client
                .check_events(view.instant(), limit, server, view.oracle)
                .err()
        });
        for violation in Vec::from_iter(violations) {
            self.fail(violation);
        }
    }

    pub fn prompt_limit(&self) -> Duration {
        PROMPT + 4 * self.round_trip()
    }
}
