//! Zab, ZooKeeper's replication protocol, as a stateright actor: no I/O, no clock, no randomness.
//!
//! Spec: `spec/1-election.md` to `spec/4-broadcast.md`; each phase is a file of this module. The same
//! actor runs in the checker (`models/`) and in the server (`server`). What it must never do:
//! rely on the order or the arrival of a message, or say what is not durable yet.
//!
//! **`self.variant_x(decision, ..)` is `decision`**, `if self.variant_x(..)` is never taken, and a statement
//! `self.variant_x(..)` does nothing: these are the places where a broken [`Mutant`] decides otherwise, to show that the
//! checker would notice. Read the protocol without them; what they do is in `verification/variant/`.

#![forbid(clippy::disallowed_types, clippy::disallowed_methods)] // No I/O, clock, thread or chance, in no corner of it.

mod assertions;
mod broadcast;
mod discovery;
pub mod display;
mod divergence;
mod election;
mod entries;
mod history;
mod hooks;
pub mod lineage;
mod links;
mod membership;
mod message;
mod reaction;
mod recovering;
mod state;
mod synchronization;
#[cfg(test)]
mod testing;
mod verification;

pub use election::{Election, Notification, PeerState, Vote};
pub use history::{Difference, DiskState, Entry, History, Payload, Snapshot, Storage, retained};
pub use lineage::{Divergence, EpochRecord, Lineage};
pub use membership::{Change, VoterConfig};
pub use message::*;
pub use reaction::{ElectionReason, Ignored, StepOutcome};
pub use state::{
    Broadcast, Diverged, DurableMark, Follower, Leader, Report, Role, Stage, State, StateSummary,
};
pub use verification::{Mutant, invariants, obsolete, renumber, torn};

use serde::{Deserialize, Serialize};
use stateright::actor::{Actor, Id};
use std::borrow::Cow;
use std::time::Duration;
use types::quorum::{Membership, ServerSet};
use types::{Round, ServerId, Zxid};

/// The effects of a step of [`Zab`].
pub type Out<P> = stateright::actor::Out<Zab<P>>;

/// One server of an ensemble.
#[derive(Clone, Debug)]
pub struct Zab<P: Payload> {
    pub config: Config,
    payload: std::marker::PhantomData<P>,
}

/// What the servers of an ensemble have agreed on, and the durations of one of them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Config {
    /// Who votes, and what a quorum is.
    pub membership: Membership,
    /// How often a server repeats its status (and so shows that it is alive).
    pub heartbeat: Duration,
    /// How long a peer may be silent before it is given up: syncLimit ticks.
    pub peer_timeout: Duration,
    /// How long discovery and synchronization may take: initLimit ticks.
    pub establish_timeout: Duration,
    /// How long a server that sees a quorum for its vote waits for a better one.
    pub finalize_wait: Duration,
    /// The last counter of an epoch; the leader moves on to a new epoch after it.
    pub max_counter: u32,
    /// How many transactions before a snapshot are kept for learners that are a little behind.
    pub retain: usize,
    pub elections: Elections,
    /// Never written down: what is, is faithful.
    #[serde(skip)]
    pub variant: Mutant,
}

impl Config {
    /// The configuration of an ensemble with ZooKeeper's defaults: ticks of 2 s, initLimit 10,
    /// syncLimit 5.
    pub fn new(membership: Membership) -> Self {
        Self {
            membership,
            heartbeat: Duration::from_millis(100),
            peer_timeout: Duration::from_secs(10),
            establish_timeout: Duration::from_secs(20),
            finalize_wait: Duration::from_millis(200),
            max_counter: u32::MAX,
            retain: 500,
            elections: Elections::Held,
            variant: Mutant::Unmodified,
        }
    }
}

/// Who elects the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Elections {
    /// The servers themselves (`spec/1-election.md`).
    Held,
    /// Somebody outside, who tells a LOOKING server whom to follow by [`Msg::Elected`]. The phases
    /// after the election must be safe whatever it says.
    External,
}

/// The timers of a server. None of them carries safety: the checker may fire any at any time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Timer {
    /// Time to repeat the status.
    Heartbeat,
    /// The vote has had a quorum for long enough.
    Finalize,
    /// Discovery and synchronization have taken too long.
    Establish,
    /// This peer has been silent for too long.
    Peer(ServerId),
}

impl<P: Payload> Actor for Zab<P> {
    type Msg = Msg<P>;
    type Timer = Timer;
    type State = State<P>;
    type Storage = Storage<P>;
    type Random = ();

    fn on_start(&self, id: Id, storage: &Option<Storage<P>>, o: &mut Out<P>) -> State<P> {
        let me = server(id);
        let mut storage = storage.clone().unwrap_or_default();
        self.variant_started(&mut storage);
        let vote = Vote::for_self(me, StateSummary::default(), Zxid::ZERO, false);
        let election = Election::candidate(me, Round::default(), vote);
        let mut state = State::restored(storage, Role::Looking(election));
        o.set_timer(Timer::Heartbeat, at(self.config.heartbeat));
        self.look_for_leader(me, &mut state, Round::default(), o);
        state
    }

    fn on_msg(&self, id: Id, state: &mut Cow<State<P>>, src: Id, msg: Msg<P>, o: &mut Out<P>) {
        let _ = self.handle(id, state, src, msg, o);
    }

    fn on_timeout(&self, id: Id, state: &mut Cow<State<P>>, timer: &Timer, o: &mut Out<P>) {
        let _ = self.handle_timeout(id, state, timer, o);
    }
}

impl<P: Payload> Zab<P> {
    /// The actor with the given configuration.
    pub fn new(config: Config) -> Self {
        Self {
            config,
            payload: std::marker::PhantomData,
        }
    }

    /// [`Actor::on_msg`], which also says what came of the message.
    pub fn handle(
        &self,
        id: Id,
        state: &mut Cow<State<P>>,
        src: Id,
        msg: Msg<P>,
        o: &mut Out<P>,
    ) -> StepOutcome {
        let me = server(id);
        match msg {
            Msg::Peer(message) => match ServerId::from_actor(src) {
                Some(peer) if peer != me => self.on_peer_message(me, state, peer, message, o),
                Some(_) | None => StepOutcome::Ignored(Ignored::NoPeer),
            },
            Msg::Saved(count) => self.on_saved(me, state.to_mut(), count, o),
            Msg::Propose(txn) => self.on_propose(state, txn, o),
            Msg::Snapshot(snapshot) => self.on_snapshot(state.to_mut(), snapshot, o),
            Msg::Elected(leader) => self.on_elected(me, state, leader, o),
            Msg::Links(links) => self.on_links(me, state, links, o),
        }
    }

    /// [`Actor::on_timeout`], which also says what came of it.
    pub fn handle_timeout(
        &self,
        id: Id,
        state: &mut Cow<State<P>>,
        timer: &Timer,
        o: &mut Out<P>,
    ) -> StepOutcome {
        let me = server(id);
        match timer {
            Timer::Heartbeat => {
                o.set_timer(Timer::Heartbeat, at(self.config.heartbeat));
                self.repeat_status(me, state, o);
                StepOutcome::Handled
            }
            Timer::Finalize => self.on_finalize_timeout(me, state, o),
            Timer::Establish => self.on_establish_timeout(me, state, o),
            Timer::Peer(peer) => self.on_peer_timeout(me, state, *peer, o),
        }
    }

    fn on_peer_message(
        &self,
        me: ServerId,
        state: &mut Cow<State<P>>,
        peer: ServerId,
        message: Message<P>,
        o: &mut Out<P>,
    ) -> StepOutcome {
        match message {
            Message::Notification(n) => self.on_notification(me, state, peer, n, o),
            Message::FollowerInfo(crate::FollowerInfo { accepted_epoch }) => {
                self.on_follower_info(me, state, peer, accepted_epoch, o)
            }
            Message::NewEpoch(crate::NewEpoch {
                epoch,
                id: name,
                current_epoch,
                last_zxid,
                lineage,
            }) => {
                let leader_summary = StateSummary {
                    current_epoch,
                    last_zxid,
                };
                self.on_new_epoch(me, state, peer, (epoch, name), leader_summary, &lineage, o)
            }
            Message::AckEpoch(crate::AckEpoch {
                epoch,
                current_epoch,
                last_zxid,
                promise,
                lineage,
                disk_state,
                incarnation,
                newer,
            }) => {
                let report = Report {
                    promised: promise,
                    current_epoch,
                    last_zxid,
                    lineage,
                    disk_state,
                    incarnation,
                    newer,
                };
                self.on_ack_epoch(me, state, peer, epoch, report, o)
            }
            Message::Reject(crate::Rejection {
                epoch,
                current_epoch,
                last_zxid,
                divergence,
            }) => {
                let has = StateSummary {
                    current_epoch,
                    last_zxid,
                };
                self.on_refuse(me, state, peer, epoch, has, divergence, o)
            }
            Message::Sync(crate::SyncStep {
                epoch,
                step,
                lineage,
            }) => self.on_sync(me, state, peer, epoch, step, &lineage, o),
            Message::NewLeader(crate::NewLeader {
                epoch,
                last_zxid,
                lineage,
                counts,
            }) => self.on_new_leader(me, state, peer, epoch, last_zxid, lineage, counts, o),
            Message::Propose(crate::Proposal {
                epoch,
                after,
                entry,
            }) => self.on_proposal(me, state, peer, epoch, after, entry, o),
            Message::Ack(crate::Ack { epoch, zxid }) => {
                self.on_ack(me, state, peer, epoch, zxid, o)
            }
            Message::Commit(crate::Commit {
                epoch,
                zxid,
                counts,
            }) => self.on_commit(state, peer, epoch, zxid, counts, o),
            Message::Inform(crate::Inform {
                epoch,
                after,
                entry,
            }) => self.on_inform(state, peer, epoch, after, entry, o),
        }
    }

    /// The oldest `count` pending saves are durable: what waited for them can be said now.
    fn on_saved(
        &self,
        me: ServerId,
        s: &mut State<P>,
        count: usize,
        o: &mut Out<P>,
    ) -> StepOutcome {
        let Some(mark) = s.pending.drain(..count.min(s.pending.len())).next_back() else {
            return StepOutcome::Ignored(Ignored::Obsolete);
        };
        s.durable = self.variant_mark(mark, s.durable);
        match &s.role {
            Role::Looking(_) => StepOutcome::Handled,
            Role::Following(_) => {
                self.send_status(me, s, o);
                StepOutcome::Handled
            }
            Role::Leading(_) => self.on_leader_saved(me, s, o),
        }
    }

    /// Somebody else has held an election.
    fn on_elected(
        &self,
        me: ServerId,
        s: &mut Cow<State<P>>,
        leader: ServerId,
        o: &mut Out<P>,
    ) -> StepOutcome {
        let expected = self.config.elections == Elections::External
            && (leader != me || self.voter_config(s).votes(me))
            && matches!(s.role, Role::Looking(_));
        if !expected {
            return StepOutcome::Ignored(Ignored::Obsolete);
        }
        self.conclude_election(me, s.to_mut(), leader, Round::default(), o);
        StepOutcome::Handled
    }

    /// Takes up the role that an election has given: phase 1 begins.
    fn conclude_election(
        &self,
        me: ServerId,
        s: &mut State<P>,
        leader: ServerId,
        round: Round,
        o: &mut Out<P>,
    ) {
        o.cancel_timer(Timer::Finalize);
        o.set_timer(Timer::Establish, at(self.config.establish_timeout));
        if leader == me {
            self.lead(me, s, round, o);
        } else {
            self.follow(me, s, leader, round, o);
        }
    }

    /// Gives up the role and looks for a leader: ZooKeeper's LOOKING.
    fn go_looking(
        &self,
        me: ServerId,
        s: &mut State<P>,
        why: ElectionReason,
        o: &mut Out<P>,
    ) -> StepOutcome {
        let round = s.role.round();
        match &s.role {
            Role::Looking(_) => {}
            Role::Following(follower) => o.cancel_timer(Timer::Peer(follower.leader)),
            Role::Leading(leader) => leader
                .active
                .iter()
                .for_each(|peer| o.cancel_timer(Timer::Peer(peer))),
        }
        o.cancel_timer(Timer::Establish);
        self.variant_gives_up(s, o);
        self.look_for_leader(me, s, round, o);
        StepOutcome::StartedElection(why)
    }

    /// Discovery and synchronization have taken too long: try another leader.
    fn on_establish_timeout(
        &self,
        me: ServerId,
        s: &mut Cow<State<P>>,
        o: &mut Out<P>,
    ) -> StepOutcome {
        let done = match &s.role {
            Role::Looking(_) => true,
            Role::Following(follower) => follower.serving,
            Role::Leading(leader) => leader.established(),
        };
        if done {
            return StepOutcome::Ignored(Ignored::Obsolete);
        }
        let why = match self.forgetful_quorum(me, s) {
            Some(forgetful) => ElectionReason::EmptyDisks(forgetful),
            None => ElectionReason::NotEstablished,
        };
        self.go_looking(me, s.to_mut(), why, o)
    }

    /// A follower without a leader, and a leader without a quorum, go LOOKING.
    fn on_peer_timeout(
        &self,
        me: ServerId,
        s: &mut Cow<State<P>>,
        peer: ServerId,
        o: &mut Out<P>,
    ) -> StepOutcome {
        if s.following() == Some(peer) {
            return self.go_looking(me, s.to_mut(), ElectionReason::LeaderTimeout(peer), o);
        }
        if !s
            .leading()
            .is_some_and(|leader| leader.active.contains(peer))
        {
            return StepOutcome::Ignored(Ignored::Obsolete);
        }
        let s = s.to_mut();
        if let Some(leader) = s.leading_mut() {
            leader.active.remove(peer);
        }
        if self.has_lost_quorum(me, s) {
            return self.go_looking(me, s, ElectionReason::QuorumLost(peer), o);
        }
        self.replace_refused_epoch(me, s, o);
        StepOutcome::Handled
    }

    /// Whether too few follow a leader that was established. Before that it has Timer::Establish to give up by.
    fn has_lost_quorum(&self, me: ServerId, s: &State<P>) -> bool {
        let established = s.leading().is_some_and(Leader::established);
        established && !self.is_quorum(self.voter_config(s), &self.counted(s, me))
    }

    /// On a tick a server says again what its peers, by their last status, may lack.
    ///
    /// Departs from ZooKeeper: D13 in `spec/deviations.toml`.
    fn repeat_status(&self, me: ServerId, s: &mut Cow<State<P>>, o: &mut Out<P>) {
        match &s.role {
            Role::Looking(_) => self.notify_voters(me, s, o),
            Role::Following(_) => self.send_status(me, s, o),
            Role::Leading(_) => self.repeat_to_learners(me, s, o),
        }
    }

    /// Hands the storage to the runtime; what depends on it waits for [`Msg::Saved`].
    fn save(&self, s: &mut State<P>, o: &mut Out<P>) {
        let storage = self.variant_saved(s.storage.clone(), s);
        s.pending.push_back(DurableMark::from(&storage));
        o.save(storage);
    }

    /// A peer is alive: its silence is measured from now on.
    fn restart_peer_timer(&self, peer: ServerId, o: &mut Out<P>) {
        o.set_timer(Timer::Peer(peer), at(self.config.peer_timeout));
    }

    /// Whether `others` and this server are a quorum.
    fn is_quorum_with(
        &self,
        voter_config: VoterConfig<'_>,
        me: ServerId,
        others: &ServerSet,
    ) -> bool {
        self.is_quorum(voter_config, &others.union(&ServerSet::of(me)))
    }

    /// Whether these servers are a quorum of each membership that decides.
    pub(crate) fn is_quorum(&self, voter_config: VoterConfig<'_>, servers: &ServerSet) -> bool {
        self.variant_quorum(voter_config.is_quorum(servers), voter_config, servers)
    }
}

fn send<P: Payload>(to: ServerId, message: Message<P>, o: &mut Out<P>) {
    o.send(to.into(), Msg::Peer(message));
}

/// The id of the server that an actor is.
fn server(id: Id) -> ServerId {
    ServerId::from_actor(id).expect("a Zab actor's id is the id of its server, 1 to 255")
}

/// The range of durations that is just this one: peers must not time out by chance.
fn at(duration: Duration) -> std::ops::Range<Duration> {
    duration..duration
}
