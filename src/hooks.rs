//! Hooks through which the model checker injects deliberate bugs.
//!
//! A check that has never failed proves little. The model checker therefore runs *mutants* of the
//! protocol, each with one wrong decision, and verifies that an invariant detects each of them.
//! This crate only declares the places where a mutant may interfere. The mutants themselves are in
//! `models/properties`. A server is built without the feature `mutants`, and so
//! contains neither.
//!
//! Hooks exist for the historical bugs and for the mutants that the book explains. Add any other
//! bug as a patch in `tests/regressions/faults.toml`, which needs no change to this crate.
//!
//! You do not need this module to understand the protocol.

use crate::actor::{Timer, Zab};
use crate::history::{Difference, History, Payload, StateSummary, Storage, VoterConfig};
use crate::message::Message;
use crate::outcome::{Decision, StepOutcome};
use crate::state::{Broadcast, State};
use crate::status::{Fitness, Rank, Status};
use crate::step::Step;
use keepright_types::quorum::{Membership, ServerSet};
use keepright_types::{Epoch, ServerId, Zxid};
use std::any::Any;
use std::fmt::Debug;

/// The places where a mutant may change the protocol.
///
/// A method with a parameter `real` receives the decision of the unmodified protocol, and returns
/// it or a different one. A method that returns an `Option` without such a parameter replaces the
/// rest of the calling function if it returns `Some`.
pub trait Hooks<P: Payload>: Any + Debug + Send + Sync {
    // General

    /// Decides whether a safety assertion holds. A mutant must not panic, because the checker's
    /// invariants are meant to catch it.
    fn assertion(&self, real: bool) -> bool;
    /// Decides which storage a server starts from.
    fn restored_storage(&self, real: Storage<P>) -> Storage<P>;
    /// Decides which storage a save writes.
    fn saved_storage(&self, real: Storage<P>, state: &State<P>) -> Storage<P>;
    /// May handle an expired timer in place of the server.
    fn skip_timeout(&self, state: &State<P>, timer: Timer) -> Option<StepOutcome>;
    /// Decides whether `servers` are a quorum.
    fn is_quorum(&self, real: bool, voters: VoterConfig<'_>, servers: &ServerSet) -> bool;

    // Election

    /// Runs before a server leaves its role.
    fn stepping_down(&self, step: &mut Step<'_, '_, P>);
    /// Decides whether a server, which may be a voter or not, accepts a peer as a voter.
    fn vote_is_valid(&self, real: bool, is_voter: bool) -> bool;
    /// Decides which fitness a server reports.
    fn fitness(&self, real: Fitness, state: &State<P>) -> Fitness;
    /// Decides which rank a candidate has.
    fn rank(&self, real: Rank) -> Rank;
    /// Decides for which candidate the server `me` votes.
    fn vote(&self, real: Option<ServerId>, me: ServerId, state: &State<P>) -> Option<ServerId>;
    /// Decides which status a server sends.
    fn status(&self, real: Status) -> Status;
    /// May handle a status in place of its receiver.
    fn skip_status(&self, zab: &Zab<P>, state: &State<P>) -> Option<StepOutcome>;
    /// Decides how the server `me` changes its role.
    fn decision(&self, real: Decision, zab: &Zab<P>, me: ServerId, state: &State<P>) -> Decision;

    // Discovery

    /// Runs when a server has become a prospective leader.
    fn started_leading(&self, step: &mut Step<'_, '_, P>);
    /// Decides whether the leader notices that a voter has accepted a later epoch.
    fn voter_is_ahead(&self, real: bool) -> bool;
    /// Decides which epoch the leader proposes after it has seen `highest`.
    fn next_epoch(&self, real: Option<Epoch>, highest: Epoch) -> Option<Epoch>;
    /// Decides which accepted epoch the leader saves when it proposes an epoch.
    fn leader_accepted_epoch(&self, real: Epoch, step: &mut Step<'_, '_, P>) -> Epoch;
    /// Decides whether the leader considers its own promise durable.
    fn own_promise_is_durable(&self, real: bool) -> bool;
    /// Decides whether a learner ignores a proposed epoch because it knows a later one.
    fn epoch_is_stale(&self, real: bool) -> bool;
    /// Decides whether a learner promises a proposed epoch.
    fn learner_promises(&self, real: bool) -> bool;
    /// Decides whether a learner delays AckEpoch because of pending saves.
    fn promise_waits_for_save(&self, real: bool) -> bool;
    /// Decides which current epoch and last zxid a learner reports.
    fn reported_summary(&self, real: StateSummary, state: &State<P>) -> StateSummary;
    /// Decides whether the leader considers adopting a learner's history.
    fn adopts_newer_history(&self, real: bool) -> bool;
    /// Decides whether a learner may be synchronized to the leader's own history.
    fn accepts_leader_history(&self, real: bool) -> bool;
    /// Runs when a learner reports after discovery that its history ends at `last`.
    fn late_report_received(&self, step: &mut Step<'_, '_, P>, peer: ServerId, last: Zxid);

    // Synchronization

    /// May skip the response to a report of the learner `peer`.
    fn skip_synchronization(&self, step: &mut Step<'_, '_, P>, peer: ServerId) -> Option<()>;
    /// Decides whether the leader finds a learner's last zxid in its own history.
    fn leader_has_zxid(&self, real: bool, history: &History<P>, zxid: Zxid) -> bool;
    /// Decides which step the leader sends to bring a history from `last` to `end`.
    fn sync_step(
        &self,
        real: Option<Difference<P>>,
        state: &State<P>,
        last: Zxid,
        end: Zxid,
    ) -> Option<Difference<P>>;
    /// Runs after a server has replaced the history `old` for `epoch`, before it saves the new one.
    fn history_replaced(&self, step: &mut Step<'_, '_, P>, old: History<P>, epoch: Epoch);
    /// May skip the save of a new history or current epoch.
    fn skip_sync_save(&self) -> Option<()>;
    /// Decides whether a learner has the initial history, which ends at `end`.
    fn history_is_complete(&self, real: bool, state: &State<P>, end: Zxid) -> bool;
    /// Runs after a learner has adopted an epoch that starts at `zxid`, before that is durable.
    fn epoch_adopted(&self, step: &mut Step<'_, '_, P>, leader: ServerId, zxid: Zxid);

    // Broadcast

    /// Runs after the leader has proposed a transaction of the service.
    fn transaction_proposed(&self, step: &mut Step<'_, '_, P>);
    /// May handle `message` in place of its receiver, if it is a proposal.
    fn intercept_proposal(
        &self,
        step: &mut Step<'_, '_, P>,
        peer: ServerId,
        message: &Message<P>,
    ) -> Option<StepOutcome>;
    /// Decides whether a proposal directly follows the follower's last transaction.
    fn proposal_is_next(&self, real: bool) -> bool;
    /// Runs after a follower has appended a proposal, before that is durable.
    fn proposal_logged(&self, step: &mut Step<'_, '_, P>);
    /// Decides which zxid a learner acknowledges, if any.
    fn acknowledged_zxid(&self, real: Option<Zxid>, state: &State<P>) -> Option<Zxid>;
    /// Decides whether the leader ignores an Ack from `epoch`.
    fn ack_is_stale(&self, real: bool, epoch: Epoch, leader_epoch: Epoch) -> bool;
    /// Decides whether the leader finds an acknowledged zxid in its own history.
    fn ack_is_in_history(&self, real: bool, history: &History<P>, zxid: Zxid) -> bool;
    /// May skip sending a late learner the proposals that it missed.
    fn skip_missed_proposals(&self) -> Option<()>;
    /// May skip sending the snapshot to a follower that the log no longer reaches.
    fn skip_snapshot(&self) -> Option<()>;
    /// Decides which commit point the leader sends to a late learner.
    fn first_commit(&self, real: Zxid, broadcast: &Broadcast) -> Zxid;
    /// Decides up to which zxid the leader commits.
    fn commit_point(
        &self,
        real: Option<Zxid>,
        state: &State<P>,
        broadcast: &Broadcast,
    ) -> Option<Zxid>;
    /// Decides up to which zxid a learner delivers when the leader reports `committed`.
    fn delivered_zxid(&self, real: Zxid, state: &State<P>, committed: Zxid) -> Zxid;
    /// Decides which commit point a learner keeps after a Commit up to `committed`.
    fn learner_commit_point(&self, real: Zxid, committed: Zxid) -> Zxid;
    /// Runs after a Commit has changed a learner's state.
    fn commit_received(&self, step: &mut Step<'_, '_, P>, was_serving: bool);

    // Extensions

    /// Decides which of `all` the servers in a discovery count toward its quorum.
    fn counted_disks(&self, real: ServerSet, all: ServerSet) -> ServerSet;
    /// Decides whether the leader trusts the disk of a late learner.
    fn disk_has_all_promises(&self, real: bool) -> bool;
    /// Decides before which zxid a recovering voter must have caught up to count again.
    fn readmission_point(&self, real: Zxid) -> Zxid;
    /// Decides which memberships count in elections and in discovery.
    fn voter_config<'a>(&self, real: VoterConfig<'a>) -> VoterConfig<'a>;
    /// Decides which memberships must acknowledge a transaction.
    fn commit_voters<'a>(
        &self,
        real: VoterConfig<'a>,
        configured: &'a Membership,
    ) -> VoterConfig<'a>;
}

/// The name and the text of each file of the core protocol. The playground shows its handlers.
pub static SOURCES: &[(&str, &str)] = &[
    ("election.rs", include_str!("election.rs")),
    ("discovery.rs", include_str!("discovery.rs")),
    ("synchronization.rs", include_str!("synchronization.rs")),
    ("broadcast.rs", include_str!("broadcast.rs")),
    ("dispatch.rs", include_str!("dispatch.rs")),
    ("retransmission.rs", include_str!("retransmission.rs")),
    ("progress.rs", include_str!("progress.rs")),
    ("extensions/links.rs", include_str!("extensions/links.rs")),
    ("history/log.rs", include_str!("history/log.rs")),
];
