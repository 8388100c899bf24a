//! Explains to the operator why a server does not serve, and detects a second ensemble.
//!
//! Spec: `spec/server/monitoring.md`.

use crate::peer::status::Problem;
use crate::peer::transport::Transport;
use crate::state_log::{FORCE_NEW_CLUSTER, describe_members, list};
use keepright_types::quorum::{Membership, ServerSet};
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_zab::{DiskHealth, DiskState, Fitness, Gap, Payload, Search, State, Status, Zab};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The interval between two examinations of the server.
const INTERVAL: Duration = Duration::from_secs(1);
/// The number of examinations for which a server may be without a leader before it logs a warning.
/// It is also the minimum distance between two warnings.
const QUIET_INTERVALS: u32 = 3;
/// The additional examinations for which a new server may wait for the others to start.
const START_INTERVALS: u32 = 7;
/// The number of examinations after which an unchanged problem is logged again.
const REPEAT_INTERVALS: u32 = 60;

/// The statuses of the peers to which a server has a link.
type Peers = BTreeMap<ServerId, Status>;

/// A server's knowledge of the other servers.
pub struct Links {
    peers: Peers,
    /// The reason for each link that is down.
    problems: Vec<(ServerId, Problem)>,
}

impl Links {
    pub fn of<P: Payload>(transport: &Transport, state: &State<P>) -> Self {
        let down = transport.status().into_iter().filter(|(_, it)| !it.is_up);
        Self {
            peers: state.statuses().map(|(id, it)| (id, it.clone())).collect(),
            problems: down
                .filter_map(|(id, it)| Some((id, it.problem?)))
                .collect(),
        }
    }
}

/// Examines a server periodically, and logs the problems that last.
#[derive(Default)]
pub struct Diagnosis {
    examined_at: Option<Instant>,
    /// The examinations without a leader since the last warning.
    leaderless: u32,
    /// The examinations during the search for an existing ensemble, up to [`START_INTERVALS`].
    searching: u32,
    logged: Option<Obstacle>,
    /// A peer that serves under another leader, its epoch, and the number of examinations since
    /// this began.
    rival: Option<(ServerId, Epoch, u32)>,
    /// The membership with which the server has started.
    first_membership: Option<Membership>,
    /// A description of a member list in the configuration file that has no effect.
    pub(crate) ignored_file: Option<String>,
}

impl Diagnosis {
    /// Examines the server `me` if that is due. Call this after each iteration of the event loop.
    pub fn on_iteration<P: Payload>(
        &mut self,
        now: Instant,
        me: ServerId,
        zab: &Zab<P>,
        state: &State<P>,
        links: impl FnOnce() -> Links,
    ) {
        if state.is_ready() {
            self.leaderless = 0;
            self.logged = None;
        }
        if self.examined_at.is_some_and(|at| now < at + INTERVAL) {
            return;
        }
        self.examined_at = Some(now);
        self.review_file(zab, state);
        let links = links();
        let peers = &links.peers;
        let own = zab.status(me, state);
        if let Some(peer) = self.lasting_rival(me, &own, peers, zab.config.peer_timeout) {
            tracing::error!(
                %peer,
                peer_voters = %list(&peers[&peer].facts.voters()),
                voters = %list(&own.facts.voters()),
                hint = "stop the servers whose voters are outdated, and run `keepright reset-data` \
                        on their data directories; this discards the writes that they have accepted",
                "two ensembles are serving"
            );
        }
        let is_new =
            !state.storage().has_data() && matches!(state.search(), Some(Search::Running { .. }));
        let mut problems = links.problems.iter();
        let is_rejected = problems.any(|(_, it)| explain_rejection(it).is_some());
        if is_new && !is_rejected && self.searching < START_INTERVALS {
            self.searching += 1;
        } else if !state.is_ready() {
            self.log_obstacle(Obstacle::find(me, zab, state, &links));
        }
    }

    /// Reports a file that has differed from the data since the start, but is no request. After a
    /// later reconfiguration, the server has rewritten the file, or has logged that it cannot.
    fn review_file<P: Payload>(&mut self, zab: &Zab<P>, state: &State<P>) {
        let active = zab.voter_config(state).now;
        let first = self.first_membership.get_or_insert_with(|| active.clone());
        let file = &zab.config.membership;
        if first != active || file == active || zab.requested_membership(state).is_some() {
            self.ignored_file = None;
        } else if state.serving() && self.ignored_file.is_none() {
            let problem = format!(
                "the configuration lists {}, but the data has {}; with reconfigEnabled, only \
                 `keepright set-members` or a reconfig changes the members again",
                describe_members(file),
                describe_members(active)
            );
            tracing::warn!(problem, "ignoring the members in the configuration file");
            self.ignored_file = Some(problem);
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
        me: ServerId,
        own: &Status,
        peers: &Peers,
        peer_timeout: Duration,
    ) -> Option<ServerId> {
        let rival = peers.iter().find(|(peer, status)| {
            let leaders = serving_leader(me, own).zip(serving_leader(**peer, status));
            status.facts.may_belong_to(own.facts.ensemble)
                && leaders.is_some_and(|(ours, theirs)| ours != theirs)
        });
        let previous = self.rival.take();
        let (&peer, status) = rival?;
        let epoch = status.facts.history.current_epoch;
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

    /// Returns the first cause that applies. Any sign that the ensemble lives elsewhere comes
    /// first, because `restore` would then be harmful advice.
    fn find<P: Payload>(me: ServerId, zab: &Zab<P>, state: &State<P>, links: &Links) -> Self {
        Self::of_corruption(me, zab, state)
            .or_else(|| Self::of_this_server(state, links))
            .or_else(|| Self::of_existing_leader(me, zab, state, links))
            .or_else(|| Self::of_membership(me, zab, state))
            .or_else(|| Self::of_files(me, zab, state))
            .or_else(|| Self::of_quorum(me, zab, state, links))
            .unwrap_or_else(|| {
                Self::new(
                    "a quorum is reachable, but its election or synchronization has not finished",
                    "run `keepright status` with the addresses of all servers, and read the logs \
                     of the other voters",
                )
            })
    }

    fn of_corruption<P: Payload>(me: ServerId, zab: &Zab<P>, state: &State<P>) -> Option<Self> {
        let gaps = Some(state.repair()?.gaps()).filter(|gaps| !gaps.is_empty())?;
        Some(match zab.lost(me, state) {
            Some(lost) => Self::new(
                format!(
                    "transactions are lost: no server has an intact copy of zxid {}",
                    Gap::list(&lost)
                ),
                "restore the corrupt file from a backup; or, to accept the loss, stop all servers \
                 and run `keepright restore --config zoo.cfg` on the one whose first \
                 missing zxid in `keepright fsck` is the highest",
            ),
            None => Self::new(
                format!(
                    "the history of this server is corrupt, and lacks zxid {}",
                    Gap::list(&gaps)
                ),
                "start all other servers, even those with corrupt files, and do not remove any file",
            ),
        })
    }

    fn of_this_server<P: Payload>(state: &State<P>, links: &Links) -> Option<Self> {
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
        let silent = match state.search()? {
            Search::Running { .. } if state.storage().has_data() => return None,
            Search::Running { silent, .. } => silent,
            // An empty server can do nothing until it has a link to a server with data.
            Search::Found(servers) if !servers.iter().any(|id| links.peers.contains_key(&id)) => {
                return Self::of_rejection(&servers, links);
            }
            Search::Found(_) | Search::NothingFound => return None,
        };
        if let Some(rejection) = Self::of_rejection(&silent, links) {
            return Some(rejection);
        }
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
        links: &Links,
    ) -> Option<Self> {
        let (peer, status, leader) = links.peers.iter().find_map(|(peer, status)| {
            Some((
                peer,
                status,
                serving_leader(*peer, status).filter(|id| *id != me)?,
            ))
        })?;
        let is_foreign = !status.facts.may_belong_to(state.storage().ensemble());
        Some(if is_foreign || state.diverged().contains_key(&leader) {
            Self::diverged(&ServerSet::of(leader))
        } else if links.peers.contains_key(&leader) {
            Self::new(
                format!("this server has not yet synchronized with the leader, server {leader}"),
                "wait, or run `keepright status` to see the progress",
            )
        } else if !status.facts.voters().contains(me) && zab.voter_config(state).votes(me) {
            Self::not_a_voter(*peer, status)
        } else if let Some(rejection) = Self::of_rejection(&ServerSet::of(leader), links) {
            rejection
        } else {
            Self::new(
                format!("server {peer} follows server {leader}, to which this server has no link"),
                "check that both list each other and that UDP passes in both directions; \
                 `keepright status` shows the links",
            )
        })
    }

    fn of_membership<P: Payload>(me: ServerId, zab: &Zab<P>, state: &State<P>) -> Option<Self> {
        let peer = zab.outdated_by(state)?;
        let status = state.election.statuses.get(&peer)?;
        if !status.facts.voters().contains(me) {
            return Some(Self::not_a_voter(peer, status));
        }
        Some(Self::new(
            format!(
                "the data of this server is outdated: server {peer} knows of later commits, and \
                 its voters are {}",
                list(&status.facts.voters())
            ),
            format!("start a quorum of those voters; if they are lost, {FORCE_NEW_CLUSTER}"),
        ))
    }

    /// Explains a wait that is due to the configuration files.
    fn of_files<P: Payload>(me: ServerId, zab: &Zab<P>, state: &State<P>) -> Option<Self> {
        let config = zab.voter_config(state);
        let usable = zab.possible_supporters(me, state).union(&ServerSet::of(me));
        if let Some(file) = zab.requested_membership(state)
            && config.is_quorum(&ServerSet::of(me))
            && !file.is_quorum(&usable)
            && state.diverged().is_empty()
        {
            return Some(Self::new(
                format!(
                    "this server was the only voter, and its configuration now also lists servers {}",
                    list(&file.voters.difference(&usable))
                ),
                "start those servers, or remove their lines",
            ));
        }
        let voters = config.voters();
        if let Some(voter) = voters
            .iter()
            .next()
            .filter(|it| *it != me && voters.len() == 1)
            && state.storage().has_data()
            && state.storage().lineage.disks().get(me).is_none()
        {
            return Some(Self::new(
                format!("this directory is from server {voter}, which is its only voter"),
                format!(
                    "start the original directory as server {voter}, with that id in myid and in the \
                     server lines; or, to continue with other ids, {FORCE_NEW_CLUSTER}"
                ),
            ));
        }
        let others = state.peers_with(|_, it| zab.would_start_other_ensemble(state, &it.facts));
        let peer = others
            .iter()
            .next()
            .filter(|_| !state.storage().has_membership())?;
        Some(Self::new(
            format!(
                "the configuration of this server lists voters {}, and that of server {peer} lists {}",
                list(&config.voters()),
                list(&state.status_of(peer)?.facts.voters())
            ),
            "give all servers the same server.N, group.N and weight.N lines",
        ))
    }

    /// Removes each kind of unusable voter in turn, and reports the kind that breaks the quorum.
    fn of_quorum<P: Payload>(
        me: ServerId,
        zab: &Zab<P>,
        state: &State<P>,
        links: &Links,
    ) -> Option<Self> {
        let config = zab.voter_config(state);
        let voters = config.voters();
        let mut usable = state.links().unwrap_or_default().union(&ServerSet::of(me));
        let unlinked = voters.difference(&usable);
        let rejection = Self::of_rejection(&unlinked, links);
        let is_first_start = !knows_of_data(state, &links.peers);
        if !config.is_quorum(&usable) {
            if rejection.is_some() {
                return rejection;
            }
            let storage = state.storage();
            // Advice to force a new ensemble would be harmful while ZooKeeper serves.
            if storage.lineage.last().is_none() && storage.current_epoch > Epoch(0) {
                return Some(Self::new(
                    format!(
                        "waiting for a quorum of keepright servers: the data is from ZooKeeper, and \
                         servers {} still run ZooKeeper or are unreachable",
                        list(&unlinked)
                    ),
                    "replace the next server; if a quorum already runs keepright, check that UDP \
                     passes between their quorum ports",
                ));
            }
            let mut hint = "start those servers or repair their links".to_owned();
            if !is_first_start {
                hint += &format!(
                    ", and resolve any rejected link in this log first; if they run ZooKeeper again, \
                     start ZooKeeper here too; if they are permanently lost, {FORCE_NEW_CLUSTER}"
                );
            }
            let lists = Vec::from_iter(config.memberships().map(|it| list(&it.voters)));
            let origin = if *config.now != zab.config.membership {
                "; the data has these voters, and editing the configuration needs their quorum too"
            } else {
                ""
            };
            return Some(Self::new(
                format!(
                    "servers {} are unreachable, and a leader needs a quorum of {}{origin}",
                    list(&unlinked),
                    lists.join(" and of ")
                ),
                hint,
            ));
        }
        let diverged = state.diverged().keys().copied().collect();
        usable = usable.difference(&diverged);
        if !config.is_quorum(&usable) {
            return Some(Self::diverged(&diverged));
        }
        let corrupt = state.corrupt_peers().intersection(&usable);
        usable = usable.difference(&corrupt);
        if !config.is_quorum(&usable) {
            return Some(Self::new(
                format!("the histories of servers {} are corrupt", list(&corrupt)),
                "start all other servers; `keepright status` shows the missing transactions",
            ));
        }
        let ignoring =
            state.peers_with(|_, it| it.vetoes.contains(me) && !it.facts.voters().contains(me));
        if config.votes(me) && !config.is_quorum(&usable.difference(&ignoring)) {
            let peer = ignoring.iter().next()?;
            return Some(Self::not_a_voter(peer, state.status_of(peer)?));
        }
        let has_promises = zab.can_start_epoch(me, state, &zab.possible_supporters(me, state));
        let replaced = zab.replaced_voters(me, state);
        if !replaced.is_empty() && !has_promises {
            return Some(Self::new(
                format!(
                    "servers {} run with other disks than the ensemble has recorded for them, and \
                     the other reachable voters are not a quorum",
                    list(&replaced)
                ),
                format!(
                    "give each server its own directory; stop any machine that was replaced, and \
                     start its successor or the other voters; if they are permanently lost, {FORCE_NEW_CLUSTER}"
                ),
            ));
        }
        let own = zab.status(me, state);
        let all = links.peers.iter().chain([(&me, &own)]);
        let empty = all.filter(|(_, it)| match it.facts.disk_state {
            DiskState::New if is_first_start => false,
            disk_state => !disk_state.has_all_promises(it.facts.history.current_epoch),
        });
        let has_history = empty
            .clone()
            .any(|(_, it)| it.facts.history.last_zxid > keepright_types::Zxid::ZERO);
        let empty = empty.map(|(id, _)| *id).collect();
        // In some cases, empty disks count. Only a server with data knows that, or one that has
        // begun to receive the data.
        let empty_disks_count = if state.storage().has_data() {
            has_promises
        } else {
            !state.transferring.is_empty()
        };
        if empty_disks_count || config.is_quorum(&usable.difference(&empty)) {
            let stalled = list(&state.stalled_servers(me));
            return (zab.fitness(me, state) == Fitness::Stalled).then(|| {
                Self::new(
                    format!("the disks of servers {stalled} are stalled"),
                    "check the devices of their dataDir and dataLogDir, or start the other voters",
                )
            });
        }
        if rejection.is_some() {
            return rejection;
        }
        let hint = if !has_history && (is_first_start || usable.difference(&empty).is_empty()) {
            "start the servers that have data, and check that they list this server; only if no \
             server has data, run `touch initialize` in each dataDir and restart the servers"
                .to_owned()
        } else {
            format!(
                "start the other servers that have data; if there are none, {FORCE_NEW_CLUSTER}"
            )
        };
        let cause = if has_history {
            "have lost their metadata or were replaced"
        } else {
            "were empty"
        };
        let reason = format!(
            "the disks of servers {} {cause}, and the other reachable voters are not a quorum",
            list(&empty)
        );
        Some(Self::new(reason, hint))
    }

    /// Reports the rejected connections among the `needed` servers, none of which has a link. Such
    /// a server is running, so it is neither unreachable nor lost.
    fn of_rejection(needed: &ServerSet, links: &Links) -> Option<Self> {
        let problems = || links.problems.iter().filter(|(id, _)| needed.contains(*id));
        let (kind, (cause, hint)) =
            problems().find_map(|(_, it)| Some((it.label(), explain_rejection(it)?)))?;
        let rejected = problems().filter(|(_, it)| it.label() == kind);
        let rejected = rejected.map(|(id, _)| *id).collect();
        let mut reason = format!(
            "the connections with servers {} are rejected ({kind}): {cause}",
            list(&rejected)
        );
        let others = needed.difference(&rejected);
        if !others.is_empty() {
            reason += &format!("; there is also no link to servers {}", list(&others));
        }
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

    fn not_a_voter(peer: ServerId, status: &Status) -> Self {
        Self::new(
            format!(
                "this server was removed or not yet added: the voters of server {peer} are {}",
                list(&status.facts.voters())
            ),
            "stop this server if it was removed; to add it, list it and the current members in its \
             zoo.cfg, and add it to their membership; if it was a member before, first run \
             `keepright reset-data` on its dataDir",
        )
    }
}

/// Returns the cause of a rejected connection and its fix, or `None` if the peer does not respond.
///
/// The details of a problem depend on which end rejected the last attempt. They are omitted,
/// because a reason that keeps changing would be logged every few seconds.
fn explain_rejection(problem: &Problem) -> Option<(&'static str, &'static str)> {
    Some(match problem {
        Problem::Unresolved(_) | Problem::NoPackets | Problem::PortClosed => return None,
        Problem::WrongEnsemble(..) => (
            "their data belongs to another ensemble",
            "check the server lines; if they are correct, stop each server that has the wrong \
             data, and run `keepright reset-data` on its dataDir",
        ),
        Problem::NotAMember(_) => (
            "they do not list this server as a member",
            "stop this server if it was removed; to add it, list it in their zoo.cfg and restart \
             them one at a time",
        ),
        Problem::Lossy(_) => (
            "the network loses most packets between them and this server",
            "check the network card and the switch of this server, or move the server",
        ),
        Problem::Handshake(_) => (
            "their credentials or versions do not match those of this server",
            "compare the ensemble keys, the certificates and the versions of the servers",
        ),
        Problem::WrongServer { .. } => (
            "an address leads to another server than its line states",
            "check the server lines and myid on all servers",
        ),
        Problem::UnsupportedVersion(..) => (
            "one end does not support the ensemble version",
            "upgrade keepright on the server with the older release",
        ),
        Problem::Duplicate(_) => (
            "two processes use the same server id",
            "stop the copy, or correct its myid",
        ),
    })
}

/// Returns the established leader under which the server `sender` serves.
fn serving_leader(sender: ServerId, status: &Status) -> Option<ServerId> {
    status.leader(sender).filter(|_| status.is_serving)
}

/// Returns whether this server or any server that it knows of has data.
fn knows_of_data<P: Payload>(state: &State<P>, peers: &Peers) -> bool {
    state.storage().has_data()
        || matches!(state.search(), Some(Search::Found(_)))
        || peers
            .values()
            .any(|it| it.facts.history.last_zxid > Zxid::ZERO)
}

#[cfg(test)]
mod tests {
    use super::*;
    use keepright_service::TreePayload;
    use keepright_zab::{Bootstrap, Contact, EnsembleId, Facts, Msg, Out, PeerRole, Storage};
    use stateright::actor::Actor;
    use std::borrow::Cow;

    const ME: ServerId = ServerId(1);

    /// Server 1 of three voters.
    struct Server {
        zab: Zab<TreePayload>,
        state: Cow<'static, State<TreePayload>>,
    }

    impl Server {
        /// Starts the server. It has data if its disk is intact. `wait` is its `bootstrapWait`.
        fn start(disk_state: DiskState, wait: Option<Duration>) -> Self {
            let mut config =
                keepright_zab::Config::new(Membership::majority((1..=3).map(ServerId).collect()))
                    .without(keepright_zab::Feature::ALL);
            let listen = Duration::ZERO;
            config.bootstrap = Some(Bootstrap { listen, wait });
            let epoch = Epoch((disk_state == DiskState::Intact).into());
            let storage = Storage {
                disk_state,
                accepted_epoch: epoch,
                current_epoch: epoch,
                ..Storage::default()
            };
            let zab = Zab::new(config);
            let state = Cow::Owned(zab.on_start(ME.into(), &Some(storage), &mut Out::new()));
            Self { zab, state }
        }

        fn report(&mut self, msg: Msg<TreePayload>) {
            let id = ME.into();
            let _ = self
                .zab
                .handle(id, &mut self.state, id, msg, &mut Out::new());
        }

        /// Returns the reason and the hint while the link to server 3 has `problem`. Server 2 is
        /// linked and has the disk state `second`, or it is down.
        fn diagnose(&mut self, second: Option<DiskState>, problem: Problem) -> String {
            let status = |disk_state| Status {
                facts: Facts {
                    disk_state,
                    ..Facts::default()
                },
                ..Status::default()
            };
            let peers = Peers::from_iter(second.map(|it| (ServerId(2), status(it))));
            self.report(Msg::Links(peers.keys().copied().collect()));
            let problems = vec![(ServerId(3), problem)];
            let found = Obstacle::find(ME, &self.zab, &self.state, &Links { peers, problems });
            format!("{}. {}", found.reason, found.hint)
        }
    }

    #[track_caller]
    fn assert_mentions(text: &str, present: &[&str], absent: &[&str]) {
        assert!(present.iter().all(|it| text.contains(it)), "{text}");
        assert!(!absent.iter().any(|it| text.contains(it)), "{text}");
    }

    #[test]
    fn peer_of_another_ensemble_is_not_called_unreachable() {
        let mut server = Server::start(DiskState::Intact, None);
        let foreign = Problem::WrongEnsemble(EnsembleId::NONE, EnsembleId::NONE);
        assert_mentions(
            &server.diagnose(None, foreign.clone()),
            &["3 are rejected (wrong_ensemble)", "no link to servers 2"],
            &["unreachable", "restore"],
        );
        let imported = server.diagnose(None, Problem::PortClosed);
        assert_mentions(&imported, &["2,3 still run ZooKeeper"], &["restore"]);
        server.state.to_mut().storage.lineage =
            keepright_zab::Lineage::new_ensemble(keepright_zab::EpochRecord {
                epoch: Epoch(1),
                id: keepright_types::EpochId::NONE,
                after: Zxid::ZERO,
            });
        let down = server.diagnose(None, Problem::PortClosed);
        assert_mentions(&down, &["2,3 are unreachable", "restore"], &[]);
        let with_quorum = server.diagnose(Some(DiskState::Intact), foreign);
        assert_mentions(&with_quorum, &["a quorum is reachable"], &[]);
    }

    #[test]
    fn rejected_new_servers_do_not_blame_their_disks() {
        let mut server = Server::start(DiskState::New, None);
        // The rejection is the reason while the search runs, and after it has found the ensemble.
        for (peer, has_data) in [(ServerId(2), false), (ServerId(3), true)] {
            server.report(Msg::Contact(Contact { peer, has_data }));
            assert_mentions(
                &server.diagnose(Some(DiskState::New), Problem::NotAMember(ME)),
                &["3 are rejected (not_a_member)"],
                &["empty", "initialize", "restore"],
            );
        }
        let down = server.diagnose(Some(DiskState::New), Problem::NoPackets);
        assert_mentions(&down, &["1,2 were empty"], &[]);
    }

    #[test]
    fn first_start_needs_no_recovery() {
        let mut server = Server::start(DiskState::New, Some(Duration::ZERO));
        for (second, reason) in [
            (None, "2,3 are unreachable"),
            (Some(DiskState::New), "a quorum is reachable"),
            (Some(DiskState::Intact), "a quorum is reachable"),
            (Some(DiskState::Wiped), "servers 2 were empty"),
        ] {
            let text = server.diagnose(second, Problem::NoPackets);
            assert_mentions(&text, &[reason], &["restore"]);
        }
    }

    #[test]
    fn only_a_lasting_second_leader_is_reported() {
        let under = |leader: Option<ServerId>| Status {
            role: leader.map_or(PeerRole::Looking(None), PeerRole::Following),
            is_serving: leader.is_some(),
            ..Status::default()
        };
        let own = under(Some(ServerId(1)));
        let mut diagnosis = Diagnosis::default();
        let mut reports = |leader, seconds| {
            let peers = Peers::from([(ServerId(2), under(leader))]);
            let is_reported = |_: &u32| {
                diagnosis
                    .lasting_rival(ME, &own, &peers, 5 * INTERVAL)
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
