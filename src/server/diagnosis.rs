//! Explains to the operator why a server does not serve, and detects a second ensemble.
//!
//! Spec: `spec/server/server.md`.

use crate::state_log::list;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use types::quorum::ServerSet;
use types::{Epoch, ServerId};
use zab::{DiskHealth, Payload, PeerSummary, Search, State, Zab};

/// The interval between two examinations of the server.
const INTERVAL: Duration = Duration::from_secs(1);
/// The number of examinations for which a server may be without a leader before it logs a warning.
/// It is also the minimum distance between two warnings.
const QUIET_INTERVALS: u32 = 3;
/// The number of examinations after which an unchanged problem is logged again.
const REPEAT_INTERVALS: u32 = 60;

const FORCE_NEW_CLUSTER: &str = "stop the remaining servers, list the new members in zoo.cfg (or \
    in its dynamicConfigFile), and run `keepright force-new-cluster --config zoo.cfg` on the one \
    with the newest data";

/// The summaries of the peers to which a server has a link.
type Peers = BTreeMap<ServerId, PeerSummary>;

/// Examines a server periodically, and logs the problems that last.
#[derive(Default)]
pub struct Diagnosis {
    examined_at: Option<Instant>,
    /// The examinations without a leader since the last warning.
    leaderless: u32,
    logged: Option<Obstacle>,
    /// A peer that serves under another leader, its epoch, and the number of examinations since
    /// this began.
    rival: Option<(ServerId, Epoch, u32)>,
}

impl Diagnosis {
    /// Examines the server `me` if that is due. Call this after each iteration of the event loop.
    pub fn on_iteration<P: Payload>(
        &mut self,
        now: Instant,
        me: ServerId,
        zab: &Zab<P>,
        state: &State<P>,
        peers: impl FnOnce() -> Peers,
    ) {
        if state.is_ready() {
            self.leaderless = 0;
            self.logged = None;
        }
        if self.examined_at.is_some_and(|at| now < at + INTERVAL) {
            return;
        }
        self.examined_at = Some(now);
        let peers = peers();
        let own = zab.summarize(me, state);
        if let Some(peer) = self.lasting_rival(&own, &peers, zab.config.peer_timeout) {
            tracing::error!(
                %peer,
                peer_voters = %list(&peers[&peer].voters),
                voters = %list(&own.voters),
                hint = "stop the servers whose voters are outdated, and run `keepright reset-data` \
                        on their data directories; this discards the writes that they have accepted",
                "two ensembles are serving"
            );
        }
        if !state.is_ready() {
            self.log_obstacle(Obstacle::find(me, zab, state, &peers));
        }
    }

    fn log_obstacle(&mut self, obstacle: Obstacle) {
        self.leaderless += 1;
        let is_new = self.logged.as_ref() != Some(&obstacle);
        if self.leaderless
            > if is_new {
                QUIET_INTERVALS
            } else {
                REPEAT_INTERVALS
            }
        {
            tracing::warn!(
                reason = obstacle.reason,
                hint = obstacle.hint,
                "not serving clients"
            );
            self.leaderless = 0;
            self.logged = Some(obstacle);
        }
    }

    /// Returns a peer that keeps serving under another leader, if a log line about it is due. A
    /// replaced leader and its learners may each continue for one `peer_timeout`.
    fn lasting_rival(
        &mut self,
        own: &PeerSummary,
        peers: &Peers,
        peer_timeout: Duration,
    ) -> Option<ServerId> {
        let rival = peers.iter().find(|(_, summary)| {
            let leaders = own.leader.zip(summary.leader);
            own.is_comparable_to(summary) && leaders.is_some_and(|(ours, theirs)| ours != theirs)
        });
        let previous = self.rival.take();
        let (&peer, summary) = rival?;
        let epoch = summary.history.current_epoch;
        let previous = previous.filter(|it| (it.0, it.1) == (peer, epoch));
        let count = previous.map_or(0, |it| it.2.saturating_add(1));
        self.rival = Some((peer, epoch, count));
        let excess = (INTERVAL * count).checked_sub(peer_timeout * 2)?;
        let is_due = excess.as_secs().is_multiple_of(REPEAT_INTERVALS.into());
        is_due.then_some(peer)
    }
}

/// The reason why a server does not serve, and the action that resolves it.
#[derive(Debug, PartialEq, Eq)]
struct Obstacle {
    reason: String,
    hint: String,
}

impl Obstacle {
    fn new(reason: impl Into<String>, hint: impl Into<String>) -> Self {
        Self {
            reason: reason.into(),
            hint: hint.into(),
        }
    }

    /// Returns the first cause that applies. Any sign that the ensemble lives elsewhere comes first,
    /// because `force-new-cluster` would then be harmful advice.
    fn find<P: Payload>(me: ServerId, zab: &Zab<P>, state: &State<P>, peers: &Peers) -> Self {
        Self::of_this_server(state)
            .or_else(|| Self::of_existing_leader(me, zab, state, peers))
            .or_else(|| Self::of_membership(me, zab, state))
            .or_else(|| Self::of_quorum(me, zab, state, peers))
            .unwrap_or_else(|| {
                Self::new(
                    "a quorum is reachable, but its election or synchronization has not finished",
                    "run `keepright status` with the addresses of all servers, and read the logs \
                     of the other voters",
                )
            })
    }

    fn of_this_server<P: Payload>(state: &State<P>) -> Option<Self> {
        if state.disk_health == DiskHealth::Stalled {
            return Some(Self::new(
                "the disk of this server is stalled",
                "check the devices of dataDir and dataLogDir",
            ));
        }
        if state.serving() {
            return Some(Self::new(
                "the disk of this server was empty or outdated, and the others must first commit \
                 without it",
                "run `keepright status`, and check the disks of the other voters",
            ));
        }
        let Search::Running { silent, .. } = state.search()? else {
            return None;
        };
        let reason = if silent.is_empty() {
            "this server is empty, and listens for an existing ensemble".to_owned()
        } else {
            format!(
                "this server is empty, and servers {} may have data",
                list(&silent)
            )
        };
        let hint = "start all servers; to start a new ensemble without them, run `touch \
                    initialize` in each running server's dataDir and restart it";
        Some(Self::new(reason, hint))
    }

    /// Explains why this server has not joined a leader under which a peer serves.
    fn of_existing_leader<P: Payload>(
        me: ServerId,
        zab: &Zab<P>,
        state: &State<P>,
        peers: &Peers,
    ) -> Option<Self> {
        let (peer, summary, leader) = peers.iter().find_map(|(peer, summary)| {
            Some((peer, summary, summary.leader.filter(|id| *id != me)?))
        })?;
        let is_foreign = !zab.summarize(me, state).is_comparable_to(summary);
        Some(if is_foreign || state.diverged().contains_key(&leader) {
            Self::diverged(&ServerSet::of(leader))
        } else if peers.contains_key(&leader) {
            Self::new(
                format!("this server has not yet synchronized with the leader, server {leader}"),
                "wait, or run `keepright status` to see the progress",
            )
        } else if !summary.voters.contains(me) && zab.voter_config(state).votes(me) {
            Self::not_a_voter(*peer, summary)
        } else {
            Self::new(
                format!("server {peer} follows server {leader}, to which this server has no link"),
                "check that both list each other and that UDP passes in both directions; \
                 `keepright status` shows the links",
            )
        })
    }

    fn of_membership<P: Payload>(me: ServerId, zab: &Zab<P>, state: &State<P>) -> Option<Self> {
        let summaries = &state.consultation.summaries;
        let reporter = summaries
            .keys()
            .find(|id| summaries[id].outdated.contains(me));
        let peer = zab.outdated_by(me, state).or(reporter.copied())?;
        let summary = &summaries[&peer];
        if !summary.voters.contains(me) {
            return Some(Self::not_a_voter(peer, summary));
        }
        Some(Self::new(
            format!(
                "the data of this server is outdated: server {peer} knows of later commits, and \
                 its voters are {}",
                list(&summary.voters)
            ),
            format!("start a quorum of those voters; if they are lost, {FORCE_NEW_CLUSTER}"),
        ))
    }

    /// Removes each kind of unusable voter in turn, and reports the kind that breaks the quorum.
    fn of_quorum<P: Payload>(
        me: ServerId,
        zab: &Zab<P>,
        state: &State<P>,
        peers: &Peers,
    ) -> Option<Self> {
        let config = zab.voter_config(state);
        let voters = config.voters();
        let mut usable = state.links().unwrap_or_default().union(&ServerSet::of(me));
        if !config.is_quorum(&usable) {
            let lists = Vec::from_iter(config.memberships().map(|it| list(&it.voters)));
            let origin = if state.storage().history.has_membership() {
                "; a reconfiguration stored the voters in the data, so editing the configuration \
                 does not change them"
            } else {
                ""
            };
            return Some(Self::new(
                format!(
                    "servers {} are unreachable, and a leader needs a quorum of {}{origin}",
                    list(&voters.difference(&usable)),
                    lists.join(" and of ")
                ),
                format!(
                    "start those servers or repair their links, and resolve any rejected link in \
                     this log first; if they are permanently lost, {FORCE_NEW_CLUSTER}"
                ),
            ));
        }
        let diverged = state.diverged().keys().copied().collect();
        usable = usable.difference(&diverged);
        if !config.is_quorum(&usable) {
            return Some(Self::diverged(&diverged));
        }
        let ignoring = zab.peers_that_ignore(me, state).intersection(&usable);
        if config.votes(me) && !config.is_quorum(&usable.difference(&ignoring)) {
            let peer = ignoring.iter().next()?;
            return Some(Self::not_a_voter(
                peer,
                &state.consultation.summaries[&peer],
            ));
        }
        let replaced = zab.replaced_voters(me, state);
        if !replaced.is_empty() && !config.is_quorum(&zab.expected_promises(me, state)) {
            return Some(Self::new(
                format!(
                    "servers {} run with other disks than the ensemble has recorded for them, and \
                     the other reachable voters are not a quorum",
                    list(&replaced)
                ),
                format!(
                    "stop any machine that was replaced, and start its successor or the other \
                     voters; if they are permanently lost, {FORCE_NEW_CLUSTER}"
                ),
            ));
        }
        let own = zab.summarize(me, state);
        let all = peers.iter().chain([(&me, &own)]);
        let empty = all.filter(|(_, it)| !it.disk_state.has_all_promises(it.history.current_epoch));
        let empty = empty.map(|(id, _)| *id).collect();
        // In some cases, empty disks count. Only a server with data knows that, or one that has begun
        // to receive the data.
        let empty_disks_count = if state.storage().has_data() {
            config.is_quorum(&zab.expected_promises(me, state))
        } else {
            !state.transferring.is_empty()
        };
        if empty_disks_count || config.is_quorum(&usable.difference(&empty)) {
            let stalled = list(&state.stalled_peers());
            return zab.depends_on_stalled_disk(me, state).then(|| {
                Self::new(
                    format!("the disks of servers {stalled} are stalled"),
                    "check the devices of their dataDir and dataLogDir, or start the other voters",
                )
            });
        }
        let hint = if usable.difference(&empty).is_empty() {
            "start the servers that have data, and check that they list this server; only if no \
             server has data, run `touch initialize` in each dataDir and restart the servers"
                .to_owned()
        } else {
            format!(
                "start the other servers that have data; if there are none, {FORCE_NEW_CLUSTER}"
            )
        };
        let reason = format!(
            "the disks of servers {} were empty, and the other reachable voters are not a quorum",
            list(&empty)
        );
        Some(Self::new(reason, hint))
    }

    fn diverged(servers: &ServerSet) -> Self {
        Self::new(
            format!(
                "the history of this server has diverged from servers {}",
                list(servers)
            ),
            "stop each server whose history you do not want to keep, and run `keepright \
             reset-data` on its dataDir",
        )
    }

    fn not_a_voter(peer: ServerId, summary: &PeerSummary) -> Self {
        Self::new(
            format!(
                "this server was removed or not yet added: the voters of server {peer} are {}",
                list(&summary.voters)
            ),
            "stop this server if it was removed; to add it, run `keepright reset-data` on its \
             dataDir, list the current members in its zoo.cfg, and add it to their membership",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_second_leader_is_reported() {
        let under = |leader| PeerSummary {
            leader,
            ..PeerSummary::default()
        };
        let own = under(Some(ServerId(1)));
        let mut diagnosis = Diagnosis::default();
        let mut reports = |leader, seconds| {
            let peers = Peers::from([(ServerId(2), under(leader))]);
            let is_reported = |_: &u32| {
                diagnosis
                    .lasting_rival(&own, &peers, 5 * INTERVAL)
                    .is_some()
            };
            Vec::from_iter((0..seconds).filter(is_reported))
        };
        assert!(reports(Some(ServerId(3)), 10).is_empty());
        assert!(reports(Some(ServerId(1)), 100).is_empty());
        assert!(reports(None, 100).is_empty());
        assert_eq!(reports(Some(ServerId(3)), 100), [10, 70]);
    }
}
