//! Checks the service to clients: no server drops a client, and none keeps one waiting.
//!
//! Both checks have a limit for any healthy quorum, which allows for the slowest election. They also
//! apply as soon as an election has visibly ended.

use super::{Checks, Exemption, Party, View};
use crate::promises::Promise;
use crate::user::Connection;
use crate::world::SAMPLE_INTERVAL;
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use keepright_types::small::VecMap;
use std::time::{Duration, Instant};

const NO_DROP: &str = "no client is dropped";
const NO_WAIT: &str = "no client is kept waiting";

#[derive(Default)]
pub struct Service {
    /// The time since which each member has served in a healthy quorum, under one leader.
    since: VecMap<ServerId, Duration>,
    pub(super) paths_changed_at: Option<Duration>,
    /// For each connection, the time at which its oldest outstanding request was sent, and the time
    /// for which its server has served in a healthy quorum since.
    waits: VecMap<u64, (Instant, Duration)>,
}

impl Service {
    pub(super) fn interrupt(&mut self) {
        self.since.clear();
    }
}

impl Checks {
    /// Returns the servers that serve in a healthy, connected quorum with the latest leader.
    pub(super) fn serving_quorum(&self, view: &View) -> ServerSet {
        let Some(leader) = view.oracle.leader().map(ServerId) else {
            return ServerSet::EMPTY;
        };
        let machines = view.machines.iter();
        let serving = machines.filter(|it| it.serves() && it.leader() == Some(leader));
        let serving: ServerSet = serving.map(|it| it.id).collect();
        let quorums = self.progress.quorums().map(|(quorum, _)| quorum);
        quorums
            .filter(|it| it.contains(leader) && it.difference(&serving).is_empty())
            .fold(ServerSet::EMPTY, |all, it| all.union(it))
    }

    /// Returns the time since which a member has served under one leader, if that is so long ago that
    /// no failure detector can still report an earlier fault.
    pub(super) fn steady_since(&self, view: &View, id: ServerId) -> Option<Duration> {
        let since = *self.service.since.get(&id)?;
        let mut quorums = self.progress.quorums();
        let is_unbroken = quorums.any(|(quorum, at)| quorum.contains(id) && *at <= since);
        let paths_changed_at = self.service.paths_changed_at;
        let is_steady = is_unbroken
            && view.now >= since + view.setup.link_timeout
            && paths_changed_at.is_none_or(|at| view.now >= at + self.limits(view).undisturbed)
            && view.winner() == self.leadership.winner
            && self.serving_quorum(view).contains(id);
        is_steady.then_some(since)
    }

    pub(super) fn check_service(&mut self, view: &View, serving: &ServerSet) {
        let since = &mut self.service.since;
        let members = view.members().servers();
        since.retain(|id, at| {
            let mut quorums = self.progress.quorums();
            serving.contains(*id) && quorums.any(|it| it.0.contains(*id) && it.1 <= at)
        });
        for id in serving.iter().filter(|it| members.contains_key(it)) {
            since.entry(id).or_insert(view.now);
        }
        if !self.settled.is_empty()
            || serving
                .iter()
                .any(|it| self.steady_since(view, it).is_some())
        {
            self.on_checked(Promise::Sessions, NO_DROP);
        }
        let applies = self.check_waits_anywhere(view);
        self.check_waits_in_quorum(view, serving);
        if applies || !serving.is_empty() {
            self.on_checked(Promise::Availability, NO_WAIT);
        }
    }

    /// Checks the imminent loss of a connection that no fault has broken.
    pub fn check_lost_connection(&mut self, view: &View, connection: &Connection) {
        let party = Party::client(connection);
        if !(Exemption::OF_CLIENTS.iter()).any(|it| self.is_exempt(view, *it, party)) {
            self.fail(Promise::Sessions.violation(format!(
                "client {} loses its connection, although it is responsive and server {} is part \
                 of a healthy quorum",
                connection.user, view.setup.ids[connection.machine]
            )));
        }
    }

    /// Checks that no running server keeps a client away from a healthy quorum. Returns whether that
    /// quorum has existed for long enough.
    fn check_waits_anywhere(&mut self, view: &View) -> bool {
        let setup = view.setup;
        let limit = setup.sync_limit() + setup.settings.tick + self.limits(view).undisturbed;
        if self.progress.stable_for(view.now) < Some(limit)
            && self.with_leader_for(view, limit).is_empty()
        {
            return false;
        }
        for connection in view.connections.values() {
            let is_overdue = |at| view.instant() >= at + limit;
            if view.now >= view.machines[connection.machine].paused_until + limit
                && self.waiting_since(view, connection).is_some_and(is_overdue)
            {
                self.fail_wait(view, connection, limit);
            }
        }
        true
    }

    /// Checks that a server responds after it has served in a healthy quorum for the longest stall.
    /// An interruption only stops that time, so no sequence of faults can hide a lost request.
    fn check_waits_in_quorum(&mut self, view: &View, serving: &ServerSet) {
        let limit = self.limits(view).undisturbed;
        let earlier = std::mem::take(&mut self.service.waits);
        for (id, connection) in view.connections.iter() {
            let Some(sent_at) = self.waiting_since(view, connection) else {
                continue;
            };
            let same = earlier.get(id).filter(|it| it.0 == sent_at);
            let mut waited = same.map_or(Duration::ZERO, |it| it.1);
            let mut exemptions = [Exemption::Reconfiguration, Exemption::LostMessages].into_iter();
            if serving.contains(view.setup.ids[connection.machine])
                && !exemptions.any(|it| self.is_exempt(view, it, Party::client(connection)))
            {
                waited += SAMPLE_INTERVAL;
            }
            self.service.waits.insert(*id, (sent_at, waited));
            if waited > limit {
                self.fail_wait(view, connection, limit);
            }
        }
    }

    /// Returns the time at which a responsive client has sent its oldest outstanding request.
    fn waiting_since(&self, view: &View, connection: &Connection) -> Option<Instant> {
        let sent_at = view.users[connection.user].client.waiting_since()?;
        let is_faulty = self.is_exempt(view, Exemption::FaultyClient, Party::client(connection));
        (!is_faulty).then_some(sent_at)
    }

    fn fail_wait(&mut self, view: &View, connection: &Connection, limit: Duration) {
        self.fail(Promise::Availability.violation(format!(
            "server {} keeps client {} waiting for {limit:?}, although a healthy quorum exists",
            view.setup.ids[connection.machine], connection.user
        )));
    }
}
