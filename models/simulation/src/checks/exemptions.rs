//! The circumstances in which a check of progress does not apply.
//!
//! Each one describes the environment of a server or of a client. No exemption applies to a check of
//! safety. `spec/promises.md` has the same list, and a test compares the two.

use super::{Checks, View};
use crate::user::Connection;
use keepright_types::quorum::ServerSet;
use keepright_zab::DiskState;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The least time that a lost packet costs ZooKeeper, which is the shortest timeout of Linux's TCP.
const TCP_RETRANSMISSION: Duration = Duration::from_millis(200);

/// The time for which a path that silently drops large packets can delay a request and its response.
/// Nothing shows that limit before the first large message, which can come long after the fault.
const BLACK_HOLE_DELAY: Duration = Duration::from_millis(1200);

/// The time for which the actor's timers can leave a message unrepaired, in a run without a transport.
const MESSAGE_RETRANSMISSION: Duration = Duration::from_secs(2);

macro_rules! exemptions {
    ($($name:ident: $title:literal, $text:literal,)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        pub enum Exemption { $(#[doc = $text] $name),* }

        impl Exemption {
            pub const ALL: &[Self] = &[$(Self::$name),*];

            /// Returns the name in reports and in the specification.
            pub fn title(self) -> &'static str {
                match self { $(Self::$name => $title),* }
            }

            #[cfg(test)]
            fn text(self) -> &'static str {
                match self { $(Self::$name => $text),* }
            }
        }
    };
}

exemptions! {
    FaultyServer: "faulty server",
    "A server is down, paused or stopping, its disk is slow or hung, or it has a wrong id, key, \
    address or ensemble. It is not healthy.",
    FaultyLinks: "faulty links",
    "The links of a server are congested, or have lost many packets within the last 4 s. It is \
    not healthy.",
    UnusableNetwork: "unusable network",
    "All links lose more than 3 % of the messages, or vary their delay by more than 50 ms. No \
    server is healthy, and the leader may keep changing.",
    NoIntactCopy: "no intact copy",
    "The history of a server is corrupt, and the members that it reaches without faulty links \
    lack a copy of some part. It is not healthy.",
    EmptyDisk: "empty disk",
    "A server does not have its data. It has syncLimit more to join.",
    ForeignDisk: "another server's disk",
    "A learner has the disk of another server, and reaches no quorum of the other voters. It may \
    merely have a wrong id, so it need not catch up.",
    LargeSnapshot: "large snapshot",
    "A server needs a snapshot of a large tree. A quorum with that server has the longer limit \
    and the time for two transfers.",
    DiskBehindPartition: "disk behind a partition",
    "A leader is cut off from a part of every healthy quorum, and reaches a server with a slow or \
    hung disk. The longer limit applies, because the leader cannot know that a better quorum \
    exists. The same holds for a new leader that reaches a server which needs a snapshot.",
    SlowDiskAfterCrashes: "slow disk after crashes",
    "Leaders have crashed twice since the last acknowledged write, and the disk of the next one is \
    slow. The longer limit applies, because no server can know whether the others would crash \
    again.",
    Election: "election",
    "A server has not been in a healthy quorum with the leader for the longest stall. That time \
    starts again after a change of the members or of the paths, a planned transfer of leadership, \
    or the return of a server that has accepted a later epoch. The server need not serve yet. It \
    must keep its clients as soon as it has served under one leader for the link timeout, and has \
    responded to them in that time.",
    Reconfiguration: "reconfiguration",
    "A client waits for its own reconfiguration, for which the new voters must catch up. Only the \
    longer limit on its wait applies.",
    LostMessages: "lost messages",
    "In a run whose links do not retransmit, an outage between a learner and its leader has ended \
    within the last 2 s. It may have lost a message that QUIC would have delivered, so that time does \
    not count toward the waits of the learner's clients.",
    FaultyClient: "faulty client",
    "A client is not responsive. It may lose its connection, and may wait for its responses.",
    ShortTimeout: "short timeout",
    "A session timeout is shorter than six round trips between the servers and three \
    retransmissions. One takes 0.2 s while packets are lost, 1.2 s while a path silently drops \
    large packets, and 2 s in a run without the transport. The client may lose its connection.",
    EndedSession: "ended session",
    "The operator has ended a session. Its client may lose its connection.",
    AbandonedHandshake: "abandoned handshake",
    "A client has abandoned a handshake within the last syncLimit and the prompt limit. That time \
    starts when its server has descriptors, and neither a pause nor faulty links. \
    As in ZooKeeper, the handshake may \
    still move the session, and so close the next connection.",
    MissedTransactions: "missed transactions",
    "A server has fallen so far behind during a connection that it has received a snapshot. It may \
    close the connection, because the snapshot hides responses and events.",
}

impl Exemption {
    /// The exemptions that make a server unhealthy.
    const OF_HEALTH: [Self; 4] = [
        Self::FaultyServer,
        Self::FaultyLinks,
        Self::UnusableNetwork,
        Self::NoIntactCopy,
    ];
    /// The exemptions of a leader under which only the longer limit on a stall applies.
    pub(super) const OF_LEADERS: [Self; 2] =
        [Self::DiskBehindPartition, Self::SlowDiskAfterCrashes];
    /// The exemptions that allow the loss of a connection.
    pub(super) const OF_CLIENTS: [Self; 6] = [
        Self::FaultyClient,
        Self::Election,
        Self::ShortTimeout,
        Self::EndedSession,
        Self::AbandonedHandshake,
        Self::MissedTransactions,
    ];
}

/// A server, or one of its clients.
#[derive(Clone, Copy)]
pub struct Party<'a> {
    machine: usize,
    connection: Option<&'a Connection>,
}

impl<'a> Party<'a> {
    pub fn server(machine: usize) -> Self {
        Self {
            machine,
            connection: None,
        }
    }

    pub fn client(connection: &'a Connection) -> Self {
        Self {
            machine: connection.machine,
            connection: Some(connection),
        }
    }
}

impl Checks {
    /// Returns whether an exemption applies to a server or to a client now.
    pub(super) fn is_exempt(&self, view: &View, exemption: Exemption, party: Party) -> bool {
        let View { now, network, .. } = *view;
        let index = party.machine;
        let machine = &view.machines[index];
        let client = party.connection.map(|it| &view.users[it.user].client);
        match exemption {
            Exemption::FaultyServer => !machine.is_responsive(now),
            Exemption::FaultyLinks => view.has_faulty_links(index),
            Exemption::UnusableNetwork => network.is_unusable(now),
            Exemption::NoIntactCopy => !view.can_complete_history(index),
            Exemption::EmptyDisk => {
                !machine.has_data && now < self.changed_at + self.time_to_join(view, index)
            }
            Exemption::ForeignDisk => cannot_replace_disk(view, index),
            Exemption::LargeSnapshot => view.needs_snapshot(index),
            Exemption::DiskBehindPartition => self.needs_faulty_disk(view, index),
            Exemption::SlowDiskAfterCrashes => {
                machine.leader() == Some(machine.id)
                    && now < machine.slow_until
                    && self.leadership.crashes[0] > view.oracle.last_acknowledged
            }
            Exemption::Election => {
                let has_responded =
                    |since| client.is_none_or(|it| it.confirmed_at() >= view.origin + since);
                !self.settled.contains(machine.id)
                    && !self
                        .steady_since(view, machine.id)
                        .is_some_and(has_responded)
            }
            Exemption::Reconfiguration => client.is_some_and(|it| it.awaits_reconfiguration()),
            Exemption::LostMessages => {
                let ends = |leader: usize| {
                    let outages = &network.cut_until;
                    [outages[index][leader], outages[leader][index]]
                };
                let loses = !view.setup.runs_servers && !view.setup.retransmits;
                let leader = view.leader().filter(|_| loses);
                let mut ends = leader.into_iter().flat_map(ends);
                ends.any(|end| end <= now && is_unrepaired(end, now))
            }
            Exemption::FaultyClient => client.is_some_and(|it| !it.is_responsive()),
            Exemption::ShortTimeout => client
                .zip(retransmission_time(view))
                .is_some_and(|(it, time)| it.timeout < 6 * self.round_trip() + 3 * time),
            Exemption::EndedSession => {
                client.is_some_and(|it| view.ended_sessions.contains(&it.session()))
            }
            Exemption::AbandonedHandshake => {
                let limit = self.prompt_limit() + view.setup.sync_limit();
                let abandoned_at = client.and_then(|it| it.abandoned_handshake());
                abandoned_at.is_some_and(|at| view.instant() < at + limit)
            }
            Exemption::MissedTransactions => party.connection.is_some_and(|it| it.spans_snapshot),
        }
    }

    /// Returns whether no fault affects a server or the quality of its links.
    pub(super) fn is_healthy(&self, view: &View, index: usize) -> bool {
        let mut exemptions = Exemption::OF_HEALTH.into_iter();
        !exemptions.any(|it| self.is_exempt(view, it, Party::server(index)))
    }

    /// Counts the exemptions that apply to a member or to a connected client.
    pub(super) fn count_exemptions(&mut self, view: &View) {
        let members = view.indices().filter(|it| view.is_member(*it));
        let connections = view.connections.values();
        let open = connections.filter(|it| view.users[it.user].client.is_open());
        let parties = Vec::from_iter(members.map(Party::server).chain(open.map(Party::client)));
        for &exemption in Exemption::ALL {
            // A server outside every healthy quorum has no election to wait for.
            let is_relevant = |party: &Party| {
                let id = view.setup.ids[party.machine];
                exemption != Exemption::Election || self.quorums.iter().any(|it| it.contains(id))
            };
            let mut relevant = parties.iter().copied().filter(is_relevant);
            if relevant.any(|it| self.is_exempt(view, exemption, it)) {
                *self.exempted.entry(exemption).or_default() += 1;
            }
        }
    }

    fn needs_faulty_disk(&self, view: &View, index: usize) -> bool {
        let now = view.now;
        let leader = &view.machines[index];
        let status = leader.awake(now).map(|it| it.status);
        let Some(status) = status.filter(|it| it.leader == Some(leader.id)) else {
            return false;
        };
        let mut reached = view.indices().filter(|other| {
            !view.network.is_partitioned(now, index, *other) && view.machines[*other].is_awake(now)
        });
        let ids: ServerSet = reached.clone().map(|it| view.setup.ids[it]).collect();
        let is_faulty = |other: usize| {
            let machine = &view.machines[other];
            if status.serves {
                now < machine.hung_until.max(machine.slow_until)
            } else {
                other != index && view.needs_snapshot(other)
            }
        };
        leader.hung_until <= now
            && !self.quorums.is_empty()
            && self
                .quorums
                .iter()
                .all(|it| !it.difference(&ids).is_empty())
            && reached.any(is_faulty)
    }
}

/// Returns whether a message that a fault has lost may still be missing. The fault lasts until `end`,
/// which is zero if it has never occurred.
fn is_unrepaired(end: Duration, now: Duration) -> bool {
    !end.is_zero() && now < end.saturating_add(MESSAGE_RETRANSMISSION)
}

/// Returns the time that the repair of a lost message takes, if the network may lose one now.
fn retransmission_time(view: &View) -> Option<Duration> {
    let View {
        now,
        network,
        setup,
        ..
    } = *view;
    // Without the transport, an outage loses messages even if it is too short to fail a link.
    let outages = network.cut_until.iter().flatten().filter(|it| **it <= now);
    let mut ends = outages.chain([&network.degraded_until]);
    let has_lost = |end: &Duration| is_unrepaired(*end, now);
    if !setup.runs_servers && (ends.any(has_lost) || setup.sites.reorders()) {
        Some(MESSAGE_RETRANSMISSION)
    } else if view.payload_limits.iter().any(|it| now < it.1) {
        Some(BLACK_HOLE_DELAY)
    } else {
        (network.is_degraded(now) && network.loss_percent > 0).then_some(TCP_RETRANSMISSION)
    }
}

/// Returns whether a learner has the disk of another server, and cannot reach the voters through
/// which it would recover.
fn cannot_replace_disk(view: &View, index: usize) -> bool {
    let process = view
        .leader()
        .and_then(|it| view.machines[it].awake(view.now));
    let (Some(process), Some(own)) = (process, view.machines[index].zab()) else {
        return false;
    };
    let id = view.setup.ids[index];
    let theirs = process.state().zab();
    let table = theirs.storage().lineage.disks();
    let own = own.storage();
    if own.disk_state == DiskState::Wiped || !table.is_replaced(id, own.disk_id) {
        return false;
    }
    let voters = process.replica.zab().voter_config(theirs);
    let reaches =
        |other: &usize| *other != index && !view.network.is_partitioned(view.now, *other, index);
    let reached = ServerSet::from_iter(view.indices().filter(reaches).map(|it| view.setup.ids[it]));
    let mut others = voters.voters();
    others.remove(id);
    !voters.is_quorum(&reached) && !others.difference(&reached).is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_specification_lists_every_exemption() {
        let rows = Exemption::ALL.iter();
        let rows = rows.map(|it| format!("| {} | {} |\n", it.title(), it.text()));
        let table = format!(
            "| Exemption | Meaning |\n| --- | --- |\n{}\n",
            String::from_iter(rows)
        );
        let specification = include_str!("../../../../spec/promises.md").replace('\r', "");
        assert!(
            specification.contains(&table),
            "replace the table of exemptions in spec/promises.md with:\n{table}"
        );
    }
}
