//! The safety invariants of an ensemble.
//!
//! An invariant must hold in every reachable state. Its function checks one state, and describes
//! the first violation that it finds. Each invariant has a *witness*, a predicate that must
//! hold in some reachable state within the same bounds. The witness shows that the invariant's
//! premise occurs, so that the invariant does not hold vacuously.
//!
//! Spec: `spec/invariants.toml`.

/// Returns a [`Violation`] with the formatted message unless the condition is true.
///
/// cargo-mutants does not look into a macro call. Bind a condition that has operators to a
/// variable first.
macro_rules! ensure {
    ($condition:expr, $($message:tt)+) => {
        if !$condition {
            return Err($crate::invariants::Violation(format!($($message)+)));
        }
    };
}

mod describe;
mod diagnosis;
mod election;
mod ensemble;
mod lineage;
mod progress;
mod reconfiguration;
mod record;
mod synchronization;

pub use diagnosis::LastStep;
pub use ensemble::{Ensemble, Recorded, Server, delivered, hides_replacement, is_durable};
pub use reconfiguration::breaks_promise;
pub use record::Record;
pub use synchronization::leaves_behind;

use crate::Writes;
use describe::{entry, history, list, servers};
use election::*;
use ensemble::{Stored, Verdict, Violation, unless_flagged, whole};
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_zab::{Entry, Payload, State, Storage};
use lineage::*;
use progress::*;
use reconfiguration::*;
use synchronization::*;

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

/// A set of invariants that hold and have witnesses under the same conditions. Each bounded model
/// of Zab checks some of these sets.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Group {
    /// Invariants of the leader election.
    Election,
    /// Invariants that a run with one write can exercise.
    SingleWrite,
    /// Invariants that need several writes or a reconfiguration.
    MultiWrite,
    /// Invariants that one batch of two transactions can exercise.
    Batch,
    /// Invariants that state one rule of the protocol each. A wrong rule violates them long before
    /// it loses a transaction. They assume intact disks, whole histories and the record of the
    /// bounded models.
    Rule,
    /// Invariants about quorums and histories, which a run can exercise although only leaders
    /// deliver.
    Quorum,
    /// Invariants that hold while at most one disk at a time is replaced or used standalone.
    DiskFault,
    /// Additional invariants that hold when the disk of one server is replaced.
    ReplacedDisk,
    /// Invariants of a voter that joins a running epoch with an empty disk.
    Recovery,
    /// Additional invariants that hold after one server has run standalone.
    Standalone,
    /// Invariants that hold if a reconfiguration waits for its new voters.
    Joining,
    /// The invariants of flow control, and those that it could break.
    Progress,
    /// Invariants that hold as long as one server keeps its data.
    Bootstrap,
    /// Invariants that hold although a lineage remembers only one earlier epoch.
    Lineage,
    /// Invariants that need three epochs.
    ThreeEpoch,
}

impl Group {
    /// Returns whether the invariant `id` is in this group.
    pub fn contains(self, id: &str) -> bool {
        Self::ids(&[self]).contains(&id)
    }

    /// Returns the ids of the invariants that are in any of `groups`.
    pub fn ids(groups: &[Self]) -> Vec<&'static str> {
        let mut all = all::<Writes>();
        all.retain(|invariant| invariant.groups.iter().any(|it| groups.contains(it)));
        all.iter().map(|invariant| invariant.id).collect()
    }
}

/// An invariant together with its witness.
pub struct Invariant<P: Payload> {
    /// The id in `spec/invariants.toml`.
    pub id: &'static str,
    /// The check that must succeed in every reachable state.
    check: fn(&Ensemble<'_, P>) -> Verdict,
    /// The part of the ensemble that `check` must see at once.
    pub scope: Scope,
    /// The premise of the invariant, which must be true in some reachable state.
    pub witness: fn(&Ensemble<'_, P>) -> bool,
    /// The part of the ensemble that `witness` must see at once.
    pub witness_scope: Scope,
    /// The id of the witness.
    pub witness_id: &'static str,
    /// The groups through which the models select this invariant.
    groups: &'static [Group],
}

impl<P: Recorded> Invariant<P> {
    /// Returns whether the invariant holds.
    pub fn holds(&self, e: &Ensemble<'_, P>) -> bool {
        (self.check)(e).is_ok()
    }

    /// Describes which servers and values violate the invariant. Returns `None` if it holds. `step`
    /// is the step that led to this state, if it is known.
    pub fn explain(&self, e: &Ensemble<'_, P>, step: Option<&LastStep<'_, P>>) -> Option<String> {
        let Violation(description) = (self.check)(e).err()?;
        let of_step = step.and_then(|step| step.explain(self.id, e));
        Some(of_step.unwrap_or(description))
    }
}

/// Invariant: at any time, each epoch has at most one established leader.
fn leadership1<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    for (i, epoch, _) in e.established() {
        for (j, other, _) in e.established() {
            let is_sole_leader = i == j || epoch != other;
            ensure!(
                is_sole_leader,
                "server {i} and server {j} are established leaders of epoch {epoch}"
            );
        }
    }
    Ok(())
}

/// Witness: two servers are established leaders at the same time, because one has not yet noticed
/// that it was replaced.
fn two_leaders_at_once<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.established().count() > 1
}

/// Invariant: over the whole run, each epoch has at most one established leader.
fn leadership2<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    for (epoch, all) in &e.record.leaders {
        let has_one_leader = all.len() <= 1;
        ensure!(
            has_one_leader,
            "epoch {epoch} has been led by {}",
            servers(all.clone())
        );
    }
    Ok(())
}

/// Witness: two epochs have had an established leader.
fn two_epochs_led<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.record.leaders.len() > 1
}

/// Invariant: of any two servers, one has delivered a prefix of what the other has delivered.
fn prefix_consistency<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    if e.delivers_one_sequence() {
        return Ok(());
    }
    for ((i, a), (j, b)) in e.pairs_of_running() {
        let is_consistent = a.committed() == Zxid::ZERO
            || b.committed() == Zxid::ZERO
            || delivered(a).iter().zip(delivered(b)).all(|(x, y)| *x == y);
        ensure!(
            is_consistent,
            "server {i} has delivered {}, server {j} has delivered {}; neither is a prefix of the \
             other",
            list::<P>(delivered(a)),
            list::<P>(delivered(b))
        );
    }
    Ok(())
}

/// Witness: two servers have delivered different, nonzero numbers of transactions.
fn two_have_delivered<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.pairs_of_running().any(|((_, a), (_, b))| {
        let a = delivered(a).len();
        let b = delivered(b).len();
        a > 0 && b > 0 && a != b
    })
}

/// Invariant: every delivered transaction was proposed by a leader.
fn integrity<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    for (id, state) in e.running() {
        for t in delivered(state) {
            ensure!(
                e.record.proposed.contains(t),
                "server {id} has delivered {}, which no leader has proposed; the proposals are {}",
                entry::<P>(t),
                list::<P>(&e.record.proposed)
            );
        }
    }
    Ok(())
}

/// Witness: a server that is not leading has delivered a transaction.
fn follower_delivered<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.running()
        .any(|(_, state)| !state.is_leading() && !delivered(state).is_empty())
}

/// Invariant: if one server delivers t and another delivers u, one of them has delivered both.
fn agreement<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    if e.delivers_one_sequence() {
        return Ok(());
    }
    for ((i, a), (j, b)) in e.pairs_of_running() {
        let a = delivered(a);
        let b = delivered(b);
        let Some(t) = a.iter().find(|t| !b.contains(t)) else {
            continue;
        };
        for u in &b {
            ensure!(
                a.contains(u),
                "server {i} has delivered {}, and server {j} has not; \
                 server {j} has delivered {}, and server {i} has not",
                entry::<P>(t),
                entry::<P>(u)
            );
        }
    }
    Ok(())
}

/// Invariant: if a server delivers t before u, every server that delivers u delivers t first.
fn total_order<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    if e.delivers_one_sequence() {
        return Ok(());
    }
    let check = |i, a: &[&Entry<P::Txn>], j, b: &[&Entry<P::Txn>]| {
        for (position, u) in a.iter().enumerate() {
            let Some(end) = b.iter().position(|other| other == u) else {
                continue;
            };
            for t in &a[..position] {
                ensure!(
                    b[..end].contains(t),
                    "server {i} has delivered {t} before {u}; server {j} has delivered {u}, \
                     but not {t} before it",
                    t = entry::<P>(t),
                    u = entry::<P>(u)
                );
            }
        }
        Ok(())
    };
    e.pairs_of_running().try_for_each(|((i, a), (j, b))| {
        let a = delivered(a);
        let b = delivered(b);
        check(i, &a, j, &b).and(check(j, &b, i, &a))
    })
}

/// Witness: two servers have each delivered two transactions.
fn two_have_delivered_two<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    let have_two = e.running().filter(|(_, state)| delivered(state).len() >= 2);
    have_two.count() >= 2
}

/// Invariant: before a server delivers a transaction, it has delivered all earlier proposals of the
/// same epoch.
///
/// Apache's specification quantifies existentially over two transactions that may be equal, so its
/// version holds vacuously.
fn local_primary_order<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    for (id, state) in e.running() {
        let all = delivered(state);
        for (position, u) in all.iter().enumerate() {
            // The proposals before a predecessor of the same epoch have been checked for it.
            let first = match all[..position].last() {
                Some(previous) if previous.zxid.epoch() == u.zxid.epoch() => previous.zxid,
                _ => Zxid::new(u.zxid.epoch(), 0),
            };
            let proposed = e.record.proposed.iter();
            for t in proposed.filter(|t| first <= t.zxid && t.zxid < u.zxid) {
                ensure!(
                    all[..position].contains(&t),
                    "server {id} has delivered {} without first delivering {}, which the same \
                     leader proposed earlier; it has delivered {}",
                    entry::<P>(u),
                    entry::<P>(t),
                    list::<P>(delivered(state))
                );
            }
        }
    }
    Ok(())
}

/// Witness: a server has delivered two transactions of one epoch.
fn two_of_one_epoch_delivered<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    let same_epoch = |pair: &[&Entry<P::Txn>]| pair[0].zxid.epoch() == pair[1].zxid.epoch();
    e.running()
        .any(|(_, state)| delivered(state).windows(2).any(same_epoch))
}

/// Invariant: a server delivers transactions of an earlier epoch before those of a later one.
fn global_primary_order<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    for (id, state) in e.running() {
        for pair in delivered(state).windows(2) {
            let is_ordered = pair[0].zxid.epoch() <= pair[1].zxid.epoch();
            ensure!(
                is_ordered,
                "server {id} has delivered {} before {}, which is from an earlier epoch",
                entry::<P>(pair[0]),
                entry::<P>(pair[1])
            );
        }
    }
    Ok(())
}

/// Witness: a server has delivered transactions of two epochs.
fn two_epochs_delivered<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    let two_epochs = |pair: &[&Entry<P::Txn>]| pair[0].zxid.epoch() != pair[1].zxid.epoch();
    e.running()
        .any(|(_, state)| delivered(state).windows(2).any(two_epochs))
}

/// Invariant: a leader that proposes has delivered every transaction of an earlier epoch that any
/// server has delivered.
fn primary_integrity<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    for (id, epoch, state) in proposing_leaders(e) {
        let entries = state.storage().history.entries();
        let all = delivered(state);
        for t in e.delivered_before(epoch) {
            ensure!(
                all.contains(&t),
                "server {id}, the leader of epoch {epoch}, has proposed {}; it has delivered {}, \
                 but not {}, which was delivered in an earlier epoch",
                list::<P>(entries.iter().filter(|own| own.zxid.epoch() == epoch)),
                list::<P>(all),
                entry::<P>(t)
            );
        }
    }
    Ok(())
}

/// Witness: a leader has proposed a transaction after one of an earlier epoch was delivered.
fn proposal_after_older_delivery<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    proposing_leaders(e).any(|(_, epoch, _)| e.delivered_before(epoch).next().is_some())
}

/// Returns the established leaders that have proposed a transaction in their epoch.
fn proposing_leaders<'a, P: Recorded>(
    e: &Ensemble<'a, P>,
) -> impl Iterator<Item = (ServerId, Epoch, &'a State<P>)> {
    e.established()
        .filter(|(_, epoch, state)| state.summary().last_zxid.epoch() == *epoch)
}

/// Invariant: every transaction that was ever delivered is on the disks of a quorum, and in the
/// history of the established leader of the latest epoch.
fn committed_survives<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    let Some(last) = e.record.delivered.last() else {
        return Ok(());
    };
    let holders = holders(e, last);
    for membership in deciding_memberships(e) {
        ensure!(
            membership.is_quorum(&holders),
            "{} has been delivered, but is on the disk of {}, which is not a quorum of {} voters",
            entry::<P>(last),
            servers(holders),
            membership.voters.len()
        );
    }
    let latest = e.record.leaders.last().map(|(epoch, _)| *epoch);
    for (id, epoch, state) in e.established() {
        let prefix = whole(state.storage()).take_while(|t| t.zxid <= last.zxid);
        let survives = Some(epoch) != latest || prefix.eq(&e.record.delivered);
        ensure!(
            survives,
            "{} has been delivered; server {id}, the leader of epoch {epoch}, has {}",
            list::<P>(&e.record.delivered),
            history(state.storage())
        );
    }
    Ok(())
}

/// Witness: a leader is established after a transaction of an earlier epoch was delivered.
fn leader_after_delivery<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    let first = e.record.delivered.first().map(|t| t.zxid.epoch());
    first.is_some_and(|first| e.established().any(|(_, epoch, _)| epoch > first))
}

/// Invariant: two histories that contain the same zxid agree on all transactions up to it.
fn history_identified<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    if e.stores_one_sequence() {
        return Ok(());
    }
    for (position, (i, a, here)) in e.stored().enumerate() {
        for (j, b, there) in e.stored().skip(position + 1) {
            let is_identified = a.history == b.history || agree(a, b);
            ensure!(
                is_identified,
                "server {i} has {} {here}, server {j} has {} {there}: they contain the same zxid, \
                 but differ at or before it",
                history(a),
                history(b)
            );
        }
    }
    Ok(())
}

fn agree<P: Recorded>(a: &Storage<P>, b: &Storage<P>) -> bool {
    let a: Vec<_> = whole(a).collect();
    let b: Vec<_> = whole(b).collect();
    let common = a.iter().rposition(|x| b.iter().any(|y| x.zxid == y.zxid));
    common.is_none_or(|last| a.get(..=last) == b.get(..=last))
}

/// Witness: the histories of two servers start with the same transaction and end at different
/// zxids.
fn histories_fork<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.pairs_of_running().any(|((_, a), (_, b))| {
        a.summary().last_zxid != b.summary().last_zxid
            && whole(a.storage()).next().is_some()
            && whole(a.storage()).next() == whole(b.storage()).next()
    })
}

/// Invariant: a server that has adopted an epoch holds that epoch's initial history, on disk and in
/// memory. This ends when it promises a later epoch, because the later leader may then change its
/// history.
fn initial_history<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    for (id, storage, location) in e.stored() {
        let epoch = storage.current_epoch;
        for zxid in e.initial_ends(epoch) {
            let is_held = epoch != storage.accepted_epoch || holds(storage, zxid);
            ensure!(
                is_held,
                "server {id} has adopted epoch {epoch} {location}, with {}; \
                 the epoch's initial history ends at {zxid}",
                history(storage)
            );
        }
    }
    Ok(())
}

/// Witness: a follower has adopted an epoch whose initial history is not empty.
fn history_adopted<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.running().any(|(_, state)| {
        let mut ends = e.initial_ends(state.storage().current_epoch);
        !state.is_leading() && ends.any(|zxid| zxid > Zxid::ZERO)
    })
}

/// Invariant: the current epoch never exceeds the accepted epoch, on disk or in memory.
fn epochs_ordered<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    for (id, storage, location) in e.stored() {
        let current = storage.current_epoch;
        let accepted = storage.accepted_epoch;
        let is_ordered = current <= accepted;
        ensure!(
            is_ordered,
            "server {id} has current epoch {current} {location}, above its accepted epoch \
             {accepted}"
        );
    }
    Ok(())
}

/// Witness: a server that has adopted an epoch has promised a later one, and has not adopted that
/// one yet.
fn epoch_promised<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    let mut disks = e.servers.iter().map(|s| s.disk);
    disks.any(|disk| Epoch(0) < disk.current_epoch && disk.current_epoch < disk.accepted_epoch)
}

/// Invariant: no server sends a promise or acknowledgement that is not durable; see [`is_durable`].
fn durable_before_sent<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    unless_flagged(e.record.sent_before_durable)
}

/// Witness: a leader has been established, which requires promises and acknowledgements.
fn leader_established<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    !e.record.leaders.is_empty()
}

/// Invariant: every step is a sequence of actions of the abstract specification; see
/// [`crate::refinement`].
fn refinement<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    let violation = e.record.unrefined.0.as_deref();
    violation.map_or(Ok(()), |text| Err(Violation(text.to_owned())))
}

/// Returns the invariants that apply to any run. It omits [`Group::Rule`], and those that assume
/// that all servers began with empty disks, which excludes imported or foreign data.
pub fn general<P: Recorded>() -> Vec<Invariant<P>> {
    let mut all = all();
    all.retain(|invariant| {
        !["one_ensemble_serves", "member_never_rejected"].contains(&invariant.id)
    });
    all.retain(|invariant| !invariant.groups.contains(&Group::Rule));
    all
}

/// Returns all invariants. Each row names an invariant and its witness, each with its [`Scope`],
/// and then each [`Group`] that contains the invariant. Models add those without a group by name.
pub fn all<P: Recorded>() -> Vec<Invariant<P>> {
    macro_rules! invariants {
        ($($check:ident of $scope:ident / $witness:ident of $witness_scope:ident
            in [$($group:ident),*]),* $(,)?) => {
            vec![$(Invariant {
                id: stringify!($check),
                check: $check::<P>,
                scope: Scope::$scope,
                witness: $witness::<P>,
                witness_scope: Scope::$witness_scope,
                witness_id: stringify!($witness),
                groups: &[$(Group::$group),*],
            }),*]
        };
    }
    invariants![
        leadership1 of Pair / two_leaders_at_once of Pair in [SingleWrite, ReplacedDisk],
        leadership2 of Record / two_epochs_led of Record in [SingleWrite, Quorum, ReplacedDisk],
        prefix_consistency of Pair / two_have_delivered of Pair
            in [MultiWrite, Batch, DiskFault, Progress],
        integrity of Server / follower_delivered of Pair in [SingleWrite, Progress],
        agreement of Pair / two_have_delivered of Pair in [MultiWrite, Batch, DiskFault],
        total_order of Pair / two_have_delivered_two of Pair in [MultiWrite, Batch, DiskFault],
        local_primary_order of Server / two_of_one_epoch_delivered of Pair
            in [MultiWrite, Batch, Progress],
        global_primary_order of Pair / two_epochs_delivered of Pair in [MultiWrite],
        primary_integrity of Server / proposal_after_older_delivery of Server in [MultiWrite],
        committed_survives of Ensemble / leader_after_delivery of Server in [SingleWrite, Quorum],
        history_identified of Pair / histories_fork of Pair in [MultiWrite, Quorum, ReplacedDisk],
        initial_history of Server / history_adopted of Server in [SingleWrite, Quorum],
        epochs_ordered of Pair / epoch_promised of Pair in [SingleWrite, DiskFault],
        durable_before_sent of Record / leader_established of Record
            in [SingleWrite, DiskFault, Progress],
        refinement of Record / leader_established of Record in [],
        initial_history_integrity of Server / nonempty_epoch_replaced of Server in [ThreeEpoch],
        history_consistency of Pair / leader_is_ahead of Pair in [SingleWrite, Quorum, Progress],
        leader_completeness of Server / leader_after_delivery of Server
            in [SingleWrite, Quorum, DiskFault, Bootstrap],
        acknowledged_is_held of Pair / transaction_acknowledged of Pair
            in [SingleWrite, Quorum, Progress],
        commit_held of Pair / follower_delivered of Pair in [SingleWrite, Progress],
        up_to_date of Record / serving_adopted_history of Server in [SingleWrite],
        late_joiner_caught_up of Record / late_joiner_behind of Pair in [SingleWrite, Progress],
        retained_log_bounded of Pair / log_kept_for_learner of Pair in [Progress],
        reconfigured_by_both of Ensemble / reconfiguration_delivered of Record
            in [MultiWrite, Quorum],
        standalone_writes_kept of Server / peer_rejected of Pair in [Standalone],
        one_ensemble_serves of Pair / ensemble_found of Pair in [Bootstrap],
        member_never_rejected of Pair / member_missed_forgotten_epoch of Pair in [Lineage],
        activated_after_commit of Server / membership_activated of Server in [MultiWrite, Quorum],
        membership_follows_history of Server / membership_activated of Server in [Rule, Quorum],
        promised_by_quorum of Ensemble / epoch_started_while_joint of Server in [Rule, Quorum],
        promise_kept of Record / epoch_promised of Pair in [Rule, Quorum],
        commit_never_decreases of Record / follower_delivered of Pair in [Rule],
        recovery_needs_a_later_commit of Record / recovering_voter_caught_up of Server
            in [Recovery],
        reconfig_survives_leader of Ensemble / leader_dispensable of Server in [Joining],
        elected_by_quorum of Record / leader_supported of Pair in [Election],
        highest_vote_wins of Record / leader_elected of Pair in [Election],
    ]
}

impl Writes {
    /// Returns [`all`]. This function is not generic, so the invariants are compiled for this
    /// payload only once.
    pub fn all_invariants() -> Vec<Invariant<Self>> {
        all()
    }

    /// Returns those of [`all`] whose ids are in `ids`.
    pub fn invariants(ids: &[&str]) -> Vec<Invariant<Self>> {
        let mut all = Self::all_invariants();
        all.retain(|invariant| ids.contains(&invariant.id));
        all
    }
}
