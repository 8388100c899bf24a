//! The safety invariants of an ensemble, as named predicates.
//!
//! An invariant must hold in every reachable state. Each one has a *witness*, a predicate that must
//! hold in some reachable state within the same bounds. The witness shows that the invariant's
//! premise occurs, so that the invariant does not hold vacuously.
//!
//! Spec: `spec/invariants.toml`.

mod diagnosis;
mod election;
mod lineage;
mod reconfiguration;
mod synchronization;

pub use diagnosis::{LastStep, ViolationContext};
pub use election::*;
pub use lineage::{peer_rejected, standalone_writes_kept};
pub use reconfiguration::{
    activated_after_commit, membership_activated, reconfiguration_delivered, reconfigured_by_both,
};
pub use synchronization::*;

use serde::{Deserialize, Serialize};
use types::persistent::Vector;
use types::quorum::ServerSet;
use types::{Epoch, ServerId, Zxid};
use zab::{
    Broadcast, Election, Entry, Leader, Message, Payload, Role, Stage, State, StateSummary,
    Storage, Vote, Zab,
};

/// A payload whose snapshot is the list of all transactions that it covers, so that the invariants
/// can see every transaction. The models replicate such payloads.
pub trait Recorded: Payload<Snapshot = Vector<Entry<<Self as Payload>::Txn>>> {}
impl<P: Payload<Snapshot = Vector<Entry<<P as Payload>::Txn>>>> Recorded for P {}

/// The state and the disk of one server.
#[derive(Clone, Copy, Debug)]
pub struct Server<'a, P: Payload> {
    /// The id of the server.
    pub id: ServerId,
    /// The storage that would survive a crash at this moment.
    pub disk: &'a Storage<P>,
    /// The state of the actor, or `None` while the server is down.
    pub state: Option<&'a State<P>>,
}

/// A global view of an ensemble at one moment, which the invariants evaluate.
#[derive(Clone, Copy, Debug)]
pub struct Ensemble<'a, P: Payload> {
    /// The actor that all servers run. Its configuration contains the initial membership.
    pub zab: &'a Zab<P>,
    /// All servers, including those that are down.
    pub servers: &'a [Server<'a, P>],
    /// The facts about earlier steps.
    pub record: &'a Record<P::Txn>,
}

/// The history variables of a run: facts about earlier steps that only the invariants read.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Record<T> {
    /// The servers that have been established leaders in each epoch, sorted by epoch.
    pub leaders: Vec<(Epoch, ServerSet)>,
    /// The last zxid of each epoch's initial history, for every leader that started the epoch.
    pub initial: Vec<(Epoch, Zxid)>,
    /// All transactions that a leader has proposed, sorted by zxid and then by time of proposal.
    pub proposed: Vec<Entry<T>>,
    /// The longest sequence of transactions that any server has delivered.
    pub delivered: Vec<Entry<T>>,
    /// Whether a server has sent a promise or an acknowledgement that was not durable.
    pub sent_before_durable: bool,
    /// Whether a server has served clients before it delivered the initial history of its epoch.
    pub served_too_early: bool,
    /// Whether a leader has omitted a message that a follower needs; see [`leaves_behind`].
    pub left_behind: bool,
    /// The transactions that each server committed while it ran standalone.
    pub alone: Vec<(ServerId, Entry<T>)>,
    /// Whether a server has won an election although one of its supporters had a better vote.
    pub lower_vote_won: bool,
}

impl<T> Default for Record<T> {
    fn default() -> Self {
        Self {
            leaders: Vec::new(),
            initial: Vec::new(),
            proposed: Vec::new(),
            delivered: Vec::new(),
            sent_before_durable: false,
            served_too_early: false,
            left_behind: false,
            alone: Vec::new(),
            lower_vote_won: false,
        }
    }
}

impl<T: Clone + PartialEq> Record<T> {
    /// Records a step of the server `id`. `others` returns the state of any other running server.
    pub fn observe<'a, P: Recorded<Txn = T>>(
        &mut self,
        id: ServerId,
        before: Option<&State<P>>,
        after: &State<P>,
        others: impl Fn(ServerId) -> Option<&'a State<P>>,
    ) {
        // A service may propose in the same step that establishes its leader.
        let proposes =
            |before: &&State<P>| before.next_zxid().is_some() || after.next_zxid().is_some();
        if let Some(before) = before.filter(proposes) {
            self.observe_proposals(before, after);
        }
        if let Some(before) = before
            && let Some(epoch) = rolled_over_epoch(before, after)
        {
            self.observe_proposals(before, after);
            self.observe_established(id, epoch);
        }
        if let Role::Leading(leader) = after.role() {
            self.observe_leader(id, leader);
            if let Some(Role::Looking(election)) = before.map(State::role) {
                self.lower_vote_won |= better_supporter(id, after, election, others).is_some();
            }
        }
        self.served_too_early |= synchronization::serves_too_early(&self.initial, before, after);
        let delivered = delivered(after);
        if delivered.len() > self.delivered.len() {
            self.delivered = delivered.into_iter().cloned().collect();
        }
    }

    /// Records the transactions that an established leader appended, which are its proposals.
    fn observe_proposals<P: Recorded<Txn = T>>(&mut self, before: &State<P>, after: &State<P>) {
        let last = before.storage().history.last_zxid();
        for entry in after.storage().history.after(last) {
            if !self.proposed.contains(entry) {
                let index = self
                    .proposed
                    .partition_point(|known| known.zxid <= entry.zxid);
                self.proposed.insert(index, entry.clone());
            }
        }
    }

    fn observe_leader<P: Recorded<Txn = T>>(&mut self, id: ServerId, leader: &Leader<P>) {
        let Stage::Broadcast(Broadcast {
            epoch,
            initial,
            established,
            ..
        }) = leader.stage
        else {
            return;
        };
        if let Err(index) = self.initial.binary_search(&(epoch, initial)) {
            self.initial.insert(index, (epoch, initial));
        }
        if established {
            self.observe_established(id, epoch);
        }
    }

    fn observe_established(&mut self, id: ServerId, epoch: Epoch) {
        match self
            .leaders
            .binary_search_by_key(&epoch, |(epoch, _)| *epoch)
        {
            Ok(index) => {
                self.leaders[index].1.insert(id);
            }
            Err(index) => self.leaders.insert(index, (epoch, ServerSet::of(id))),
        }
    }
}

/// Returns the old epoch if one step both established a leader and made it propose the next epoch.
/// This happens if a proposal in that step uses the last zxid counter.
fn rolled_over_epoch<P: Payload>(before: &State<P>, after: &State<P>) -> Option<Epoch> {
    let (Role::Leading(led), Role::Leading(leads)) = (before.role(), after.role()) else {
        return None;
    };
    match (&led.stage, &leads.stage) {
        (Stage::Broadcast(broadcast), Stage::NewEpoch { .. }) if !broadcast.established => {
            Some(broadcast.epoch)
        }
        _ => None,
    }
}

/// Returns a supporter of the election's winner that had a better vote than the winner.
///
/// Only servers that currently vote for the winner count. A server that followed the winner before
/// a restart, or that has moved on since, did not choose it. The check is also skipped if the vote
/// describes a different history than the winner has, because a crash lost unsaved data after the
/// vote was cast.
fn better_supporter<'a, P: Payload>(
    winner: ServerId,
    state: &State<P>,
    election: &Election,
    others: impl Fn(ServerId) -> Option<&'a State<P>>,
) -> Option<ServerId> {
    let Vote {
        current_epoch,
        last_zxid,
        ..
    } = election.vote;
    let voted_for = StateSummary {
        current_epoch,
        last_zxid,
    };
    if state.summary() != voted_for {
        return None;
    }
    let rank = |sid, state: &State<P>| (state.summary(), sid);
    let is_better = |sid: &ServerId| {
        others(*sid).is_some_and(|other| match other.role() {
            // A server is not a candidate if its own history excludes it or if it declines
            // leadership. A server that knows its links may decline because of them, so it is not
            // compared either.
            Role::Looking(theirs)
                if theirs.round == election.round && theirs.vote == election.vote =>
            {
                let is_candidate = !election::is_excluded(&other.storage().history, *sid)
                    && !other.service_declines
                    && other.links.is_none();
                is_candidate && rank(*sid, other) >= rank(winner, state)
            }
            Role::Looking(_) | Role::Following(_) | Role::Leading(_) => false,
        })
    };
    let mut supporters = election.supporters.iter().filter(|sid| *sid != winner);
    supporters.find(is_better)
}

/// The part of an ensemble that a predicate must see at once.
///
/// For example, an invariant with the scope `Pair` holds for an ensemble if it holds for every two
/// of its servers, and a witness holds if it holds for some two. The checker can therefore cache
/// the result for servers that it has already seen together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Scope {
    /// Only the record.
    Record,
    /// One server and the record.
    Server,
    /// One or two servers, without the record.
    Pair,
    /// All servers and the record.
    Ensemble,
}

/// An invariant together with its witness.
pub struct Invariant<P: Payload> {
    /// The id in `spec/invariants.toml`.
    pub id: &'static str,
    /// The predicate that must be true in every reachable state.
    pub holds: fn(&Ensemble<'_, P>) -> bool,
    /// The part of the ensemble that `holds` must see at once.
    pub scope: Scope,
    /// The premise of the invariant, which must be true in some reachable state.
    pub witness: fn(&Ensemble<'_, P>) -> bool,
    /// The part of the ensemble that `witness` must see at once.
    pub witness_scope: Scope,
    /// The id of the witness.
    pub witness_id: &'static str,
    /// Describes which servers and values violate the invariant. Returns `None` if it holds.
    pub explain: fn(&ViolationContext<'_, P>) -> Option<String>,
}

/// Returns the transactions that a server has delivered, in the order of its history.
pub fn delivered<P: Recorded>(state: &State<P>) -> Vec<&Entry<P::Txn>> {
    let history = &state.storage().history;
    let committed = state.committed();
    let snapshot = history.snapshot();
    let old = snapshot.state.iter();
    let new = history
        .entries()
        .iter()
        .filter(|entry| entry.zxid > snapshot.zxid);
    old.chain(new)
        .filter(|entry| entry.zxid <= committed)
        .collect()
}

/// Returns all transactions of a history, including those in its snapshot.
fn whole<P: Recorded>(storage: &Storage<P>) -> impl Iterator<Item = &Entry<P::Txn>> {
    let snapshot = storage.history.snapshot();
    let new = storage
        .history
        .entries()
        .iter()
        .filter(|entry| entry.zxid > snapshot.zxid);
    snapshot.state.iter().chain(new)
}

impl<'a, P: Recorded> Ensemble<'a, P> {
    fn running(&self) -> impl Iterator<Item = (ServerId, &'a State<P>)> + use<'_, 'a, P> {
        self.servers
            .iter()
            .filter_map(|server| Some((server.id, server.state?)))
    }

    /// Returns the leaders that are currently established.
    fn established(
        &self,
    ) -> impl Iterator<Item = (ServerId, Epoch, &'a State<P>)> + use<'_, 'a, P> {
        self.running().filter_map(|(id, state)| match state.role() {
            Role::Leading(leader) if leader.established() => Some((id, leader.epoch()?, state)),
            Role::Leading(_) | Role::Following(_) | Role::Looking(_) => None,
        })
    }

    fn pairs_of_running(
        &self,
    ) -> impl Iterator<Item = (&'a State<P>, &'a State<P>)> + use<'_, 'a, P> {
        self.running().flat_map(|(i, a)| {
            self.running()
                .filter(move |(j, _)| *j > i)
                .map(move |(_, b)| (a, b))
        })
    }
}

/// Invariant: at any time, each epoch has at most one established leader.
pub fn leadership1<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.established().all(|(i, epoch, _)| {
        e.established()
            .all(|(j, other, _)| i == j || epoch != other)
    })
}

/// Witness: two servers are established leaders at the same time, because one has not yet noticed
/// that it was replaced.
pub fn two_leaders_at_once<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.established().count() > 1
}

/// Invariant: over the whole run, each epoch has at most one established leader.
pub fn leadership2<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.record
        .leaders
        .iter()
        .all(|(_, leaders)| leaders.len() <= 1)
}

/// Witness: two epochs have had an established leader.
pub fn two_epochs_led<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.record.leaders.len() > 1
}

/// Invariant: of any two servers, one has delivered a prefix of what the other has delivered.
pub fn prefix_consistency<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.pairs_of_running().all(|(a, b)| {
        a.committed() == Zxid::ZERO
            || b.committed() == Zxid::ZERO
            || delivered(a).iter().zip(delivered(b)).all(|(x, y)| *x == y)
    })
}

/// Witness: two servers have delivered different, nonzero numbers of transactions.
pub fn two_have_delivered<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.pairs_of_running().any(|(a, b)| {
        let (a, b) = (delivered(a).len(), delivered(b).len());
        a > 0 && b > 0 && a != b
    })
}

/// Invariant: every delivered transaction was proposed by a leader.
pub fn integrity<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.running().all(|(_, state)| {
        delivered(state)
            .iter()
            .all(|entry| e.record.proposed.contains(entry))
    })
}

/// Witness: a server that is not leading has delivered a transaction.
pub fn follower_delivered<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.running()
        .any(|(_, state)| !state.is_leading() && !delivered(state).is_empty())
}

/// Invariant: if one server delivers t and another delivers u, one of them has delivered both.
pub fn agreement<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.pairs_of_running().all(|(a, b)| {
        let (a, b) = (delivered(a), delivered(b));
        a.iter().all(|t| b.contains(t)) || b.iter().all(|u| a.contains(u))
    })
}

/// Invariant: if a server delivers t before u, every server that delivers u delivers t first.
pub fn total_order<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    let ordered = |a: &[&Entry<P::Txn>], b: &[&Entry<P::Txn>]| {
        a.iter().enumerate().all(|(i, u)| {
            b.iter()
                .position(|entry| entry == u)
                .is_none_or(|j| a[..i].iter().all(|t| b[..j].contains(t)))
        })
    };
    e.pairs_of_running().all(|(a, b)| {
        let (a, b) = (delivered(a), delivered(b));
        ordered(&a, &b) && ordered(&b, &a)
    })
}

/// Witness: two servers have each delivered two transactions.
pub fn two_have_delivered_two<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.running()
        .filter(|(_, state)| delivered(state).len() >= 2)
        .count()
        >= 2
}

/// Invariant: before a server delivers a transaction, it has delivered all earlier proposals of the
/// same epoch.
///
/// Apache's specification quantifies existentially over two transactions that may be equal, so its
/// version holds vacuously.
pub fn local_primary_order<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.running().all(|(_, state)| {
        let delivered = delivered(state);
        delivered.iter().enumerate().all(|(i, u)| {
            e.record
                .proposed
                .iter()
                .filter(|t| t.zxid.epoch() == u.zxid.epoch() && t.zxid < u.zxid)
                .all(|t| delivered[..i].contains(&t))
        })
    })
}

/// Witness: a server has delivered two transactions of one epoch.
pub fn two_of_one_epoch_delivered<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.running().any(|(_, state)| {
        delivered(state)
            .windows(2)
            .any(|pair| pair[0].zxid.epoch() == pair[1].zxid.epoch())
    })
}

/// Invariant: a server delivers transactions of an earlier epoch before those of a later one.
pub fn global_primary_order<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.running()
        .all(|(_, state)| delivered(state).is_sorted_by_key(|entry| entry.zxid.epoch()))
}

/// Witness: a server has delivered transactions of two epochs.
pub fn two_epochs_delivered<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.running().any(|(_, state)| {
        delivered(state)
            .windows(2)
            .any(|pair| pair[0].zxid.epoch() != pair[1].zxid.epoch())
    })
}

/// Invariant: a leader that proposes has delivered every transaction of an earlier epoch that any
/// server has delivered.
pub fn primary_integrity<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    proposing_leaders(e).all(|(epoch, state)| {
        let delivered = delivered(state);
        e.record
            .delivered
            .iter()
            .filter(|t| t.zxid.epoch() < epoch)
            .all(|t| delivered.contains(&t))
    })
}

/// Witness: a leader has proposed a transaction after one of an earlier epoch was delivered.
pub fn proposal_after_older_delivery<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    proposing_leaders(e).any(|(epoch, _)| e.record.delivered.iter().any(|t| t.zxid.epoch() < epoch))
}

/// Returns the established leaders that have proposed a transaction in their epoch.
fn proposing_leaders<'a, P: Recorded>(
    e: &Ensemble<'a, P>,
) -> impl Iterator<Item = (Epoch, &'a State<P>)> {
    e.established().filter_map(|(_, epoch, state)| {
        (state.storage().history.last_zxid().epoch() == epoch).then_some((epoch, state))
    })
}

/// Invariant: every transaction that was ever delivered is on the disks of a quorum, and in the
/// history of the established leader of the latest epoch.
pub fn committed_survives<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    let Some(last) = e.record.delivered.last() else {
        return true;
    };
    let holders = reconfiguration::holders(e, last);
    let on_quorum = reconfiguration::lacking(e, &holders).is_none();
    let latest = e.record.leaders.last().map(|(epoch, _)| *epoch);
    on_quorum
        && e.established()
            .filter(|(_, epoch, _)| Some(*epoch) == latest)
            .all(|(_, _, state)| {
                let prefix: Vec<_> = whole(state.storage())
                    .take_while(|t| t.zxid <= last.zxid)
                    .collect();
                prefix.len() == e.record.delivered.len()
                    && prefix.iter().zip(&e.record.delivered).all(|(a, b)| *a == b)
            })
}

/// Witness: a leader is established after a transaction of an earlier epoch was delivered.
pub fn leader_after_delivery<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    let first = e.record.delivered.first().map(|t| t.zxid.epoch());
    first.is_some_and(|first| e.established().any(|(_, epoch, _)| epoch > first))
}

/// Invariant: two histories that contain the same zxid agree on all transactions up to it.
pub fn history_identified<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    let histories = || {
        e.servers
            .iter()
            .flat_map(|s| s.state.map(State::storage).into_iter().chain([s.disk]))
    };
    histories().enumerate().all(|(i, a)| {
        histories()
            .skip(i)
            .all(|b| std::ptr::eq(a, b) || a.history == b.history || agree(a, b))
    })
}

fn agree<P: Recorded>(a: &Storage<P>, b: &Storage<P>) -> bool {
    let (a, b): (Vec<_>, Vec<_>) = (whole(a).collect(), whole(b).collect());
    let common = a.iter().rposition(|x| b.iter().any(|y| x.zxid == y.zxid));
    common.is_none_or(|last| a.get(..=last) == b.get(..=last))
}

/// Witness: the histories of two servers start with the same transaction and end at different
/// zxids.
pub fn histories_fork<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.pairs_of_running().any(|(a, b)| {
        let ends = |s: &State<P>| s.storage().history.last_zxid();
        ends(a) != ends(b)
            && whole(a.storage()).next().is_some()
            && whole(a.storage()).next() == whole(b.storage()).next()
    })
}

/// Invariant: a server that has adopted an epoch holds that epoch's initial history, on disk and in
/// memory. This ends when it promises a later epoch, because the later leader may then change its
/// history.
pub fn initial_history<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.servers.iter().all(|s| {
        s.state
            .map(State::storage)
            .into_iter()
            .chain([s.disk])
            .all(|storage| {
                e.record
                    .initial
                    .iter()
                    .filter(|(epoch, _)| {
                        *epoch == storage.current_epoch && *epoch == storage.accepted_epoch
                    })
                    .all(|(_, zxid)| *zxid == Zxid::ZERO || whole(storage).any(|t| t.zxid == *zxid))
            })
    })
}

/// Witness: a follower has adopted an epoch whose initial history is not empty.
pub fn history_adopted<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.running()
        .filter(|(_, state)| !state.is_leading())
        .any(|(_, state)| {
            let current = state.storage().current_epoch;
            e.record
                .initial
                .iter()
                .any(|(epoch, zxid)| *epoch == current && *zxid > Zxid::ZERO)
        })
}

/// Invariant: the current epoch never exceeds the accepted epoch, on disk or in memory.
pub fn epochs_ordered<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.servers.iter().all(|s| {
        s.state
            .map(State::storage)
            .into_iter()
            .chain([s.disk])
            .all(|storage| storage.current_epoch <= storage.accepted_epoch)
    })
}

/// Witness: a server that has adopted an epoch has promised a later one, and has not adopted that
/// one yet.
pub fn epoch_promised<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.servers
        .iter()
        .any(|s| Epoch(0) < s.disk.current_epoch && s.disk.current_epoch < s.disk.accepted_epoch)
}

/// Returns whether the content of `message` is durable on its sender's disk. This concerns the
/// promise in AckEpoch and NewEpoch, and the epoch and history in Ack. The checker evaluates it for
/// every message at the moment of sending.
pub fn is_durable<P: Payload>(disk: &Storage<P>, message: &Message<P>) -> bool {
    match message {
        Message::AckEpoch(zab::AckEpoch {
            epoch, last_zxid, ..
        }) => disk.accepted_epoch >= *epoch && disk.history.covers(*last_zxid),
        Message::Ack(zab::Ack { epoch, zxid }) => {
            disk.current_epoch >= *epoch && disk.history.covers(*zxid)
        }
        // NewEpoch implies the leader's own promise.
        Message::NewEpoch(zab::NewEpoch { epoch, .. }) => disk.accepted_epoch >= *epoch,
        Message::Notification(_)
        | Message::FollowerInfo(_)
        | Message::Reject(_)
        | Message::Sync(_)
        | Message::NewLeader(_)
        | Message::Propose(_)
        | Message::Commit(_)
        | Message::Inform(_) => true,
    }
}

/// Invariant: no server sends a promise or acknowledgement that is not durable; see [`is_durable`].
pub fn durable_before_sent<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    !e.record.sent_before_durable
}

/// Witness: a leader has been established, which requires promises and acknowledgements.
pub fn leader_established<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    !e.record.leaders.is_empty()
}

/// Returns all invariants with their witnesses.
pub fn all<P: Recorded>() -> Vec<Invariant<P>> {
    macro_rules! invariants {
        ($($holds:ident of $scope:ident / $witness:ident of $witness_scope:ident),* $(,)?) => {
            vec![$(Invariant {
                id: stringify!($holds),
                holds: $holds::<P>,
                scope: Scope::$scope,
                witness: $witness::<P>,
                witness_scope: Scope::$witness_scope,
                witness_id: stringify!($witness),
                explain: diagnosis::$holds::<P>,
            }),*]
        };
    }
    invariants![
        leadership1 of Pair / two_leaders_at_once of Pair,
        leadership2 of Record / two_epochs_led of Record,
        prefix_consistency of Pair / two_have_delivered of Pair,
        integrity of Server / follower_delivered of Pair,
        agreement of Pair / two_have_delivered of Pair,
        total_order of Pair / two_have_delivered_two of Pair,
        local_primary_order of Server / two_of_one_epoch_delivered of Pair,
        global_primary_order of Pair / two_epochs_delivered of Pair,
        primary_integrity of Server / proposal_after_older_delivery of Server,
        committed_survives of Ensemble / leader_after_delivery of Server,
        history_identified of Pair / histories_fork of Pair,
        initial_history of Server / history_adopted of Server,
        epochs_ordered of Pair / epoch_promised of Pair,
        durable_before_sent of Record / leader_established of Record,
        initial_history_integrity of Server / nonempty_epoch_replaced of Server,
        history_consistency of Pair / leader_is_ahead of Pair,
        leader_completeness of Server / leader_after_delivery of Server,
        acknowledged_is_held of Pair / transaction_acknowledged of Pair,
        commit_held of Pair / follower_delivered of Pair,
        up_to_date of Record / serving_adopted_history of Server,
        late_joiner_caught_up of Record / late_joiner_behind of Pair,
        reconfigured_by_both of Ensemble / reconfiguration_delivered of Record,
        standalone_writes_kept of Server / peer_rejected of Pair,
        activated_after_commit of Server / membership_activated of Server,
        one_leader_per_round of Ensemble / leader_supported of Ensemble,
        highest_vote_wins of Record / leader_elected of Pair,
    ]
}
