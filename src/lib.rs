//! Zab, the replication protocol of ZooKeeper, as a deterministic actor.
//!
//! Zab keeps one ordered history of transactions identical on all servers of an *ensemble*. It
//! makes progress as long as a *quorum* of the servers, usually a majority, can communicate. The
//! protocol is described in "Zab: High-performance broadcast for primary-backup systems"
//! (Junqueira, Reed and Serafini, DSN 2011), which these pages call *the paper*.
//!
//! The actor has no I/O, clock or randomness. It receives a message or a timeout, updates its
//! [`State`], and returns commands: send this message, set this timer, save this value. The same
//! code therefore runs in the server and in the model checker.
//!
//! # How the protocol works
//!
//! One server, the *leader*, decides the order of transactions. The other servers are its
//! *learners*: *followers*, which vote, and *observers*, which do not. Each period of leadership
//! has a number, its *epoch*. A transaction is identified by its *zxid*, which consists of the
//! epoch and a counter.
//!
//! The core protocol keeps three values on each server's disk ([`Storage`]):
//!
//! | field | in the paper | meaning |
//! | --- | --- | --- |
//! | `accepted_epoch` | f.p | The server has promised to ignore all earlier epochs. |
//! | `current_epoch` | f.a | The server has adopted the initial history of this epoch. |
//! | `history` | h.f | The transactions that the server has logged. |
//!
//! An epoch passes through four phases. Each phase is one module, and the modules are meant to be
//! read in this order:
//!
//! ```text
//!                     learner                               leader
//!                        |                                     |
//! 0 election             |<-------------- Status ------------->|  a quorum agrees on a vote
//!                        |                                     |
//! 1 discovery            |------------ FollowerInfo ---------->|  picks an epoch above those
//!   saves accepted_epoch |<------------- NewEpoch -------------|  of a quorum
//!                        |-------------- AckEpoch ------------>|  adopts the most recent
//!                        |                                     |  history of a quorum
//! 2 synchronization      |                                     |
//!   saves history        |<----- Sync (DIFF, TRUNC, SNAP) -----|
//!   saves current_epoch  |<------------- NewLeader ------------|
//!                        |---------------- Ack --------------->|  a quorum has acknowledged:
//!   serves clients       |<-------------- Commit --------------|  the leader is established
//!                        |                                     |
//! 3 broadcast            |                                     |
//!   saves transaction    |<------------- Propose --------------|
//!                        |---------------- Ack --------------->|  a quorum has acknowledged:
//!   delivers it          |<-------------- Commit --------------|  the leader commits
//! ```
//!
//! 0. [`election`] chooses a prospective leader. Safety does not depend on the result.
//! 1. [`discovery`] makes a quorum promise a new epoch, and finds that quorum's latest history:
//!    the one with the highest `current_epoch`, and among those the one with the highest zxid.
//! 2. [`synchronization`] makes this *initial history* durable on a quorum. A learner appends the
//!    transactions that it lacks (DIFF), truncates its log (TRUNC), or installs a snapshot (SNAP).
//! 3. [`broadcast`] appends new transactions and commits them in order. Each server then *delivers*
//!    them, which means that it passes them to the application.
//!
//! A server that loses contact with its leader, and a leader that loses its quorum, return to
//! phase 0.
//!
//! # Why it is safe
//!
//! Any two quorums share a server. A committed transaction is durable on a quorum, so at least one
//! server in the next leader's discovery quorum has it. The leader adopts the most recent history
//! of that quorum, which contains the transaction. The same quorum has promised to ignore earlier
//! epochs, so the previous leader cannot commit anything that the new leader has not seen.
//!
//! # Differences from the paper
//!
//! * **The network is unreliable.** The paper assumes ordered, reliable channels. Here messages may
//!   be lost, duplicated and reordered. Acknowledgements and commits are cumulative, and each
//!   server repeats its status on every heartbeat. With [`FlowControl`], the leader tracks the
//!   [`progress`] of each learner, and a learner requests what it lacks to [`catch_up`].
//! * **Saving takes time.** The actor requests a save and later receives [`Msg::Saved`]. It sends a
//!   promise or an acknowledgement only after the data that it describes is durable.
//! * **There are [`extensions`]** for the first start, diverged histories, lost, corrupt and slow
//!   disks, membership changes and partial network partitions. Skip them on a first reading.
//!
//! `spec/deviations.toml` lists every difference from ZooKeeper with an id such as D01.
//!
//! The handlers contain short [`mutant!`] statements. They are compiled only with the feature
//! `mutants`, which the model checker enables. The module `hooks` explains them.
//!
//! # Example
//!
//! This runtime connects three servers with a perfect network and instant disks, and never fires a
//! timer. The servers elect a leader and commit one transaction.
//!
//! ```
//! use stateright::actor::{Actor, Command, Id};
//! use std::{borrow::Cow, collections::VecDeque};
//! use keepright_types::{ServerId, quorum::Membership};
//! use keepright_zab::{Config, Feature, Msg, Out, Payload, State, Zab};
//!
//! #[derive(Clone, Debug, PartialEq, Eq, Hash)]
//! struct Text;
//!
//! impl Payload for Text {
//!     type Txn = &'static str;
//!     type Snapshot = ();
//! }
//!
//! /// Inputs that wait for delivery: source, destination and message.
//! type Queue = VecDeque<(Id, Id, Msg<Text>)>;
//!
//! fn execute(id: Id, out: Out<Text>, queue: &mut Queue) {
//!     for command in out {
//!         match command {
//!             Command::Send(to, msg) => queue.push_back((id, to, msg)),
//!             Command::Save(_) => queue.push_back((id, id, Msg::Saved(1))),
//!             _ => {} // Timers are needed only when something fails.
//!         }
//!     }
//! }
//!
//! let servers = [1, 2, 3].map(ServerId);
//! let ids = servers.map(Id::from);
//! let config = Config::new(Membership::majority(servers.into_iter().collect()));
//! // This example has no timers, so the servers must not wait before they vote.
//! let zab = Zab::<Text>::new(config.without(&[Feature::Bootstrap, Feature::Consultation]));
//!
//! let mut queue = Queue::new();
//! let mut states = ids.map(|id| {
//!     let mut out = Out::new();
//!     let state = zab.on_start(id, &None, &mut out);
//!     execute(id, out, &mut queue);
//!     Cow::Owned(state)
//! });
//! let run = |states: &mut [Cow<State<Text>>], mut queue: Queue| {
//!     while let Some((from, to, msg)) = queue.pop_front() {
//!         let state = &mut states[ids.iter().position(|id| *id == to).unwrap()];
//!         let mut out = Out::new();
//!         zab.on_msg(to, state, from, msg, &mut out);
//!         execute(to, out, &mut queue);
//!     }
//! };
//!
//! // All histories are empty, so the server with the highest id wins the election.
//! run(&mut states, queue);
//! assert!(states[2].is_leading() && states.iter().all(|state| state.serving()));
//!
//! // The application submits a transaction to the leader. Its zxid has epoch 1 and counter 1.
//! run(&mut states, [(ids[2], ids[2], Msg::Propose(vec!["hello"]))].into());
//! assert!(states.iter().all(|state| state.committed().to_string() == "1.1"));
//! ```
//!
//! Spec: `spec/protocol/election.md` to `spec/protocol/broadcast.md`.

// The actor must not use I/O, clocks, threads or randomness. `clippy.toml` lists them.
#![forbid(clippy::disallowed_types, clippy::disallowed_methods)]
// Only `mutant!` statements read some variables. The build with the feature checks these lints.
#![cfg_attr(
    not(feature = "mutants"),
    allow(
        unused_variables,
        unused_mut,
        clippy::let_and_return,
        clippy::map_identity
    )
)]

// The four phases.
pub mod broadcast;
pub mod discovery;
pub mod election;
pub mod initial_history;
pub mod synchronization;

// Flow control and extensions.
pub mod catch_up;
pub mod extensions;
pub mod progress;

// The actor and the code that all phases share.
mod actor;
mod dispatch;
mod handler;
#[cfg(feature = "mutants")]
pub mod hooks;
mod retransmission;
mod step;

// Data types.
mod config;
pub mod display;
mod history;
mod message;
mod outcome;
mod receive_window;
mod state;
mod status;
mod validity;

#[cfg(test)]
mod testing;

pub use actor::{Out, Timer, Zab};
pub use config::{Bootstrap, Config, Elections, Feature, FlowControl, Settings};
pub use extensions::readiness::Readiness;
pub use extensions::startup::{Admission, Refusal, Startup};
pub use handler::{BroadcastHandler, Handler, LeaderHandler, Leads, LearnerHandler};
pub use history::{
    Batch, Change, Corruption, Difference, DiskId, DiskState, DiskTable, Divergence, DurableMark,
    EnsembleId, Entry, EpochRecord, Gap, History, Lineage, MembershipSource, Payload, Run,
    Serializable, Snapshot, StateSummary, Storage, VoterConfig, VoterInfo, lineage, retained,
};
pub use keepright_types::mutant;
pub use message::{
    Ack, AckEpoch, Commit, Contact, DiskReplaced, Fetch, FollowerInfo, Message, Msg, NewEpoch,
    NewLeader, Proposal, Rejection, RepairRequest, RepairResponse, SyncStep,
};
pub use outcome::{Decision, ElectionReason, Ignored, StepOutcome};
pub use receive_window::{Early, ReceiveWindow};
pub use state::{
    Backlog, Broadcast, Diverged, Follower, Leader, Progress, Repair, Report, Role, Search, Stage,
    State,
};
pub use status::{
    DiskHealth, Election, Facts, Fitness, LeaderProcess, LeaderTransfer, PeerRole, Placement, Rank,
    RoundTrip, RoundTrips, Status, TransferReason,
};
pub use step::Step;
