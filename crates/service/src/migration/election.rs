//! Takes part in ZooKeeper's election, and decides whether Zab may elect a keepright server.
//!
//! A ZooKeeper leader never adopts a follower's history, so a server may support only a candidate
//! whose history is at least as recent as its own. Within that limit it prefers ZooKeeper:
//!
//! * It repeats the best vote for a ZooKeeper server, and declines to lead.
//! * If all ZooKeeper voters are behind, it sends them Zab's vote, and passes their support to Zab.
//!   The winner then [hands its history over](crate::migration::handover).
//!
//! The gateway does not count votes. A ZooKeeper server opens its quorum port only when it has won,
//! so the gateway dials the likely winner until it accepts.
//!
//! Spec: `spec/server/migration.md`.

use crate::migration::status::Relation;
use crate::migration::{Host, Input, Notification, Output, PeerState, Problem, polls_in};
use keepright_types::quorum::ServerSet;
use keepright_types::small::VecMap;
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_zab::{Payload, Role, State, StateSummary};

/// The number of polls without a response after which a ZooKeeper server no longer delays Zab's
/// election.
const MAX_SILENT_POLLS: u8 = 2;
/// The number of polls without a response after which Zab no longer expects that server's vote. A
/// server that agrees with this one responds only to the query that follows [`MAX_SILENT_POLLS`].
const UNAVAILABLE_POLLS: u8 = MAX_SILENT_POLLS + 2;
/// The number of polls after which this server ends a round that has no winner.
///
/// A ZooKeeper server repeats its vote only when it receives nothing, which the polls prevent. A
/// new round replaces the votes that two such servers have lost between them.
const ROUND_POLLS: u8 = 5;
/// A round below ZooKeeper's first. Every server responds to it, and none counts its vote.
const QUERY_ROUND: u64 = 0;

/// This server's view of ZooKeeper's election.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Election {
    /// The connected ZooKeeper servers.
    peers: VecMap<ServerId, Peer>,
    /// The last notification that was sent to each server.
    sent: VecMap<ServerId, Notification>,
    /// Whether Zab was LOOKING at the last review.
    was_looking: bool,
    /// The number of consecutive polls that have found ZooKeeper voters without a leader, since
    /// this server last ended a round.
    undecided_polls: u8,
    /// The ZooKeeper servers that count other quorums. They may do so also when they are
    /// disconnected.
    pub(crate) conflicts: ServerSet,
    /// The servers that are [suspended](crate::migration::suspension).
    pub(crate) suspended: ServerSet,
    /// The ZooKeeper leader under which this server last served, until it is known to have
    /// resigned.
    former_leader: Option<ServerId>,
    /// The number of polls for which this server does not return to that leader.
    avoiding_polls: u32,
    /// The last epoch that this server has left because another voter could not join it.
    abandoned: Epoch,
}

/// A connected ZooKeeper server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Peer {
    is_voter: bool,
    /// Whether this server is a voter in its active list.
    counts_me: bool,
    /// Its latest notification since Zab began to look for a leader.
    latest: Option<Notification>,
    silent_polls: u8,
}

impl Election {
    pub(crate) fn servers(&self) -> ServerSet {
        self.peers.keys().copied().collect()
    }

    pub(crate) fn on_notification<P: Payload>(
        &mut self,
        host: &mut impl Host<P>,
        id: ServerId,
        notification: Notification,
        counts_me: bool,
    ) {
        let mut peer = Peer {
            is_voter: host.voter_config().votes(id),
            counts_me,
            latest: Some(notification),
            silent_polls: 0,
        };
        // A follower reports its leader for a while after that leader has resigned or failed. It is
        // about to vote, so this is not its response yet.
        let is_leaving = notification.state == PeerState::Following
            && !self.peers.contains_key(&notification.leader);
        let before = self.peers.get(&id).copied();
        if is_leaving && before.is_none_or(|it| it.latest.is_none()) {
            (peer.latest, peer.silent_polls) = (None, before.map_or(0, |it| it.silent_polls));
        }
        self.peers.insert(id, peer);
        if self.former_leader == Some(id) && notification.state != PeerState::Leading {
            self.former_leader = None;
        }
        if notification.summary.last_zxid > Zxid::ZERO && host.state().search().is_some() {
            host.run(Input::HasData(id));
        }
        // The peer needs a response unless both servers vote in the same round. A query would only
        // make it repeat this notification, and so would any message from a non-voter.
        let needs_response = |sent: &Notification| {
            let differs = sent.state != PeerState::Looking || sent.round > notification.round;
            (differs && counts_me) || before.is_none()
        };
        if notification.state == PeerState::Looking
            && self.sent.get(&id).is_some_and(needs_response)
        {
            self.sent.remove(&id);
        }
    }

    /// Records whether the ZooKeeper server `id` counts other quorums than this one.
    pub(crate) fn set_conflict<P: Payload>(
        &mut self,
        host: &mut impl Host<P>,
        id: ServerId,
        conflicts: bool,
    ) {
        if !conflicts || !host.voter_config().votes(id) {
            self.conflicts.remove(id);
        } else if !self.conflicts.contains(id) {
            self.conflicts.insert(id);
            host.emit(Output::Warn(Problem::OtherVoters(id)));
        }
    }

    /// Handles the connection to a server that has won an election.
    ///
    /// That server may now accept a later epoch, and can then never join the former leader. If this
    /// server returned there, it could complete a quorum that excludes the winner permanently.
    pub(crate) fn on_connected<P: Payload>(&mut self, host: &impl Host<P>, winner: ServerId) {
        if self.former_leader.is_some_and(|it| it != winner) && host.voter_config().votes(host.id())
        {
            self.avoid_former_leader(host);
        }
    }

    /// Returns whether this server must leave its ZooKeeper leader, because a keepright voter has
    /// `accepted` a later epoch and cannot join. That leader does not resign for this reason, so it
    /// must lose its quorum.
    pub(crate) fn on_accepted_epoch<P: Payload>(
        &mut self,
        host: &impl Host<P>,
        accepted: Epoch,
    ) -> bool {
        let own = host.state().storage().accepted_epoch;
        let voters = host.voter_config();
        let must_leave = accepted > own
            && self.abandoned < own
            && voters.votes(host.id())
            && !voters.is_quorum(&self.servers());
        if must_leave {
            self.abandoned = own;
            self.avoid_former_leader(host);
        }
        must_leave
    }

    /// Stays away for syncLimit, after which a leader without a quorum has resigned.
    fn avoid_former_leader<P: Payload>(&mut self, host: &impl Host<P>) {
        self.avoiding_polls = polls_in(host.zab().config.peer_timeout);
    }

    pub(crate) fn on_disconnected(&mut self, id: ServerId) {
        self.peers.remove(&id);
    }

    /// Repeats this server's notification, and ends a round in which no candidate can win.
    pub(crate) fn on_poll<P: Payload>(&mut self, host: &mut impl Host<P>) {
        // A paused leader cannot notice the loss of its quorum, so that time does not count.
        if self.former_leader.is_some_and(|it| self.leads(it)) {
            self.avoiding_polls = self.avoiding_polls.saturating_sub(1);
        }
        if !self.was_looking {
            // A list that such a server has not activated yet may make this one a voter. Each
            // notification gets only one response, because that server repeats its vote and dials
            // its missing peers only after a silence.
            for (id, peer) in self.peers.iter_mut().filter(|(_, it)| !it.counts_me) {
                let is_looking = peer.latest.is_some_and(|it| it.state == PeerState::Looking);
                if is_looking && peer.silent_polls == 0 {
                    peer.silent_polls = 1;
                    self.sent.remove(id);
                }
            }
            // A voter that has not joined may need the reports of servers that are not voters. Their
            // own elections can keep it from asking again.
            if host.state().is_leading() && host.state().serving() {
                self.end_stalled_round(host);
            }
            return self.query_unreached(host);
        }
        self.sent.clear();
        self.end_stalled_round(host);
        for peer in self.peers.values_mut() {
            peer.silent_polls = (peer.silent_polls + 1).min(UNAVAILABLE_POLLS);
            peer.latest
                .take_if(|_| peer.silent_polls > MAX_SILENT_POLLS);
        }
    }

    /// Counts a poll, and starts the next round if the current one cannot end or is overdue. Each
    /// LOOKING ZooKeeper voter then sends its vote to all of its peers.
    fn end_stalled_round<P: Payload>(&mut self, host: &mut impl Host<P>) {
        let native = native_vote(host);
        let is_futile = |vote: &Notification| {
            !self.peers.contains_key(&vote.leader) && native != Some((vote.leader, vote.summary))
        };
        // ZooKeeper keeps a vote for a server that has failed or withdrawn until the round ends.
        let is_overdue = self.undecided_polls >= ROUND_POLLS;
        let futile = (self.votes().map(|(_, vote)| vote)).find(|it| is_overdue || is_futile(it));
        let continues = futile.is_none() && self.has_looking_voter();
        self.undecided_polls = if continues {
            self.undecided_polls + 1
        } else {
            0
        };
        if let Some(vote) = futile
            && host.voter_config().votes(host.id())
        {
            let next = Notification {
                leader: host.id(),
                summary: StateSummary::default(),
                round: vote.round.saturating_add(1),
                ..vote
            };
            for (id, _) in self.voters() {
                host.emit(Output::Notify(id, next));
            }
            self.sent = self.voters().map(|(id, _)| (id, self.own(host))).collect();
        }
    }

    /// Queries the members to which this server has no link. A ZooKeeper server that has a leader
    /// does not open a connection by itself.
    ///
    /// A query contains the member list, so it also goes to the LOOKING keepright servers with
    /// other voters. They may not know the leader.
    fn query_unreached<P: Payload>(&self, host: &mut impl Host<P>) {
        let members = host
            .voter_config()
            .voters()
            .union(&host.voter_config().observers());
        let reached = host.state().links().unwrap_or(members.clone());
        let mut unreached = members.difference(&reached.union(&self.servers()));
        unreached.remove(host.id());
        let voters = host.voter_config().voters();
        let state = host.state();
        let outdated =
            state.peers_with(|id, it| it.leader(id).is_none() && it.facts.voters() != voters);
        for id in unreached
            .union(&outdated.difference(&self.servers()))
            .iter()
        {
            host.emit(Output::Notify(id, query(host.id())));
        }
    }

    /// Forgets the notifications of earlier elections when Zab starts a new one. `leader` is the
    /// ZooKeeper server under which this server serves.
    pub(crate) fn review<P: Payload>(&mut self, host: &impl Host<P>, leader: Option<ServerId>) {
        if host.state().serving() {
            self.former_leader = leader;
            self.avoiding_polls = 0;
        }
        for (id, peer) in self.peers.iter_mut() {
            peer.is_voter = host.voter_config().votes(*id);
        }
        let is_looking = matches!(host.state().role(), Role::Looking);
        if is_looking && !self.was_looking {
            self.undecided_polls = 0;
            for peer in self.peers.values_mut() {
                (peer.latest, peer.silent_polls) = (None, 0);
            }
        }
        self.was_looking = is_looking;
    }

    /// Returns whether Zab must not become the leader, because a ZooKeeper server may be able to.
    pub(crate) fn declines<P: Payload>(&self, host: &impl Host<P>) -> bool {
        !self.conflicts.is_empty() || !self.awaited(host).is_empty()
    }

    /// Returns the ZooKeeper servers that may be able to lead, or have not responded yet.
    pub(crate) fn awaited<P: Payload>(&self, host: &impl Host<P>) -> ServerSet {
        let state = host.state();
        let own = host.state().summary();
        let may_lead = |peer: &Peer| match peer.latest {
            _ if state.is_leading() => false,
            _ if state.following().is_some() => true,
            None => peer.silent_polls <= MAX_SILENT_POLLS,
            Some(it) if !self.is_candidate(it.leader) => false,
            Some(it) if it.state == PeerState::Looking => it.summary >= own,
            Some(it) => it.summary.current_epoch >= own.current_epoch,
        };
        let awaited = self.voters().filter(|(_, peer)| may_lead(peer));
        awaited
            .map(|(id, peer)| peer.latest.map_or(id, |it| it.leader))
            .collect()
    }

    /// Returns whether the ZooKeeper server `id` has reported that it leads.
    pub(crate) fn leads(&self, id: ServerId) -> bool {
        let latest = self.peers.get(&id).and_then(|peer| peer.latest);
        latest.is_some_and(|it| it.state == PeerState::Leading)
    }

    /// Returns whether a ZooKeeper voter is known to be looking for a leader.
    pub(crate) fn has_looking_voter(&self) -> bool {
        self.votes().next().is_some()
    }

    /// Returns the relation that the notifications of the ZooKeeper server `id` show.
    pub(crate) fn relation<P: Payload>(&self, host: &impl Host<P>, id: ServerId) -> Relation {
        let Some(peer) = self.peers.get(&id).filter(|_| self.is_candidate(id)) else {
            return Relation::Unavailable;
        };
        match peer.latest {
            Some(it) if it.leader == host.id() => Relation::Supporter,
            // ZooKeeper never changes its vote to an older history, whatever Zab's ranks are.
            Some(it) if it.summary > host.state().summary() => Relation::Unavailable,
            None if peer.silent_polls >= UNAVAILABLE_POLLS => Relation::Unavailable,
            Some(_) | None => Relation::Undecided,
        }
    }

    /// Sends this server's notification to the servers that have not received it.
    pub(crate) fn notify<P: Payload>(&mut self, host: &mut impl Host<P>) {
        let own = self.own(host);
        let mut recipients = self.servers();
        if own.state == PeerState::Looking {
            // The winner may hold a proposed list with further voters, which need this vote too.
            let looking = self.peers.iter().filter(|(_, peer)| {
                own.round != QUERY_ROUND && peer.latest.is_some_and(|it| it.round == own.round)
            });
            recipients = looking.map(|(id, _)| *id).collect();
            recipients = recipients.union(&host.voter_config().voters());
            recipients.remove(host.id());
        }
        for id in recipients.iter() {
            if self.suspended.contains(id) {
                self.sent.remove(&id);
            } else if self.sent.insert(id, own) != Some(own) {
                host.emit(Output::Notify(id, own));
            }
        }
    }

    /// Returns the ZooKeeper server that leads or is about to, while Zab is LOOKING.
    pub(crate) fn likely_leader<P: Payload>(&self, host: &impl Host<P>) -> Option<ServerId> {
        if !matches!(host.state().role(), Role::Looking) {
            return None;
        }
        let leaders = self.voters().filter_map(|(id, peer)| {
            let latest = peer.latest.filter(|it| it.state == PeerState::Leading)?;
            Some((latest.summary.current_epoch, id))
        });
        let avoided = self.former_leader.filter(|_| self.avoiding_polls > 0);
        let leader = leaders
            .filter(|(_, id)| Some(*id) != avoided)
            .max()
            .map(|(_, id)| id);
        leader.or_else(|| Some(self.supported_vote(host)?.leader))
    }

    /// Returns the notification that describes this server's role or vote.
    fn own<P: Payload>(&self, host: &impl Host<P>) -> Notification {
        let me = host.id();
        let state = host.state();
        // A server that is not a member may be a voter in a list that it has not received yet.
        let is_voter = !host.voter_config().observers().contains(me);
        let query = query(me);
        if let Some(leader) = state.leader(me) {
            return self.lasting_vote(host, leader).unwrap_or(Notification {
                state: role(state, is_voter),
                leader,
                summary: StateSummary {
                    current_epoch: state.storage().current_epoch,
                    last_zxid: Zxid::ZERO,
                },
                ..query
            });
        }
        let Some((_, any)) = self.votes().next().filter(|_| is_voter) else {
            return query;
        };
        let native = native_vote(host).map(|(leader, summary)| Notification {
            leader,
            summary,
            ..any
        });
        self.supported_vote(host).or(native).unwrap_or(query)
    }

    /// Returns the vote for a keepright `leader` that is not established yet. It may need a
    /// ZooKeeper server that is still counting votes, and that server does not count its own toward
    /// a quorum of followers.
    fn lasting_vote<P: Payload>(
        &self,
        host: &impl Host<P>,
        leader: ServerId,
    ) -> Option<Notification> {
        let me = host.id();
        let state = host.state();
        if state.serving() || self.peers.contains_key(&leader) {
            return None;
        }
        if leader != me {
            // The sender may be a voter only in a proposed list that the leader holds.
            let all = self.peers.values().filter_map(|it| it.latest);
            let votes = all.filter(|it| it.state == PeerState::Looking && it.leader == leader);
            return votes.max_by_key(|it| it.round);
        }
        let summary = state.summary();
        self.votes().next().map(|(_, any)| Notification {
            leader,
            summary,
            ..any
        })
    }

    /// Returns the best vote for a ZooKeeper server, unless a keepright server is ahead of it.
    fn supported_vote<P: Payload>(&self, host: &impl Host<P>) -> Option<Notification> {
        let votes = self.votes().map(|(_, vote)| vote);
        let votes = votes.filter(|vote| self.is_candidate(vote.leader));
        let best = votes.max_by_key(|vote| (vote.summary, vote.leader))?;
        let native = native_vote(host).map(|(_, summary)| summary);
        (best.summary >= host.state().summary() && Some(best.summary) >= native).then_some(best)
    }

    /// Returns the votes of the latest round, each with its sender.
    fn votes(&self) -> impl Iterator<Item = (ServerId, Notification)> {
        let all = || {
            let latest = self.voters().filter_map(|(id, it)| Some((id, it.latest?)));
            latest.filter(|(_, it)| it.state == PeerState::Looking)
        };
        let round = all().map(|(_, vote)| vote.round).max();
        all().filter(move |(_, vote)| Some(vote.round) == round)
    }

    fn voters(&self) -> impl Iterator<Item = (ServerId, &Peer)> {
        let voters = self.peers.iter().filter(|(id, _)| self.is_candidate(**id));
        voters.map(|(id, peer)| (*id, peer))
    }

    /// Returns whether `id` is a connected ZooKeeper voter that is not suspended.
    fn is_candidate(&self, id: ServerId) -> bool {
        self.peers.get(&id).is_some_and(|it| it.is_voter) && !self.suspended.contains(id)
    }
}

/// Returns a notification that only asks for a response.
fn query(me: ServerId) -> Notification {
    Notification {
        state: PeerState::Looking,
        leader: me,
        summary: StateSummary::default(),
        round: QUERY_ROUND,
    }
}

/// Returns Zab's candidate and its history, if Zab is LOOKING and has one.
fn native_vote<P: Payload>(host: &impl Host<P>) -> Option<(ServerId, StateSummary)> {
    let state = host.state();
    let candidate = state.candidate()?;
    if candidate == host.id() {
        return Some((candidate, state.summary()));
    }
    Some((candidate, state.status_of(candidate)?.facts.history))
}

/// Returns the role of a server that has a leader.
fn role<P: Payload>(state: &State<P>, is_voter: bool) -> PeerState {
    match (state.is_leading(), is_voter) {
        (true, _) => PeerState::Leading,
        (false, true) => PeerState::Following,
        (false, false) => PeerState::Observing,
    }
}
