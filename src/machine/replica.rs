//! The actor of one server: Zab with a state machine on top. It has no I/O, clock or randomness, so
//! the event loop and the model checker run the same code.
//!
//! # Why a command is applied at most once
//!
//! A server forwards each request to the leader, and repeats it until it has applied it.
//!
//! 1. A [`Forward`] is valid in one epoch. That epoch has one leader, which remembers the last
//!    request that it has proposed for each process. A leader that restarts gets a new epoch.
//! 2. A server forwards a request in a new epoch only after it has applied the whole initial
//!    history of that epoch. A request that is still pending then is not in that history, so no
//!    history contains it twice.
//! 3. A snapshot does not show which requests it includes. A server that installs one therefore
//!    stops repeating the requests that it has sent, and reports their outcome as unknown.

use crate::format::{Commands, Forward, Message, Request, RequestId};
use crate::{BoxError, StateMachine};
use bytes::Bytes;
use stateright::actor::{Actor, Command};
use std::any::Any;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;
use types::{Epoch, ServerId, Zxid};
use zab::{ElectionReason, Msg, Payload, Snapshot, StepOutcome, Storage, Timer, Zab};

/// A snapshot is also due when the log has grown by this size, or by the size of the last snapshot
/// if that is larger. The log stays in memory until then.
const MIN_SNAPSHOT_INTERVAL_BYTES: usize = 32 << 20;

/// The [`StateMachine::Output`] of a command.
pub type Output = Box<dyn Any + Send>;

/// A [`StateMachine`] whose types are erased.
pub trait Machine: Any + Send {
    /// Decodes and applies the request that is committed at `zxid`.
    ///
    /// # Errors
    /// Fails if the command cannot be decoded.
    fn apply_request(&mut self, zxid: Zxid, request: &Request) -> Result<Output, BoxError>;

    /// Calls [`StateMachine::snapshot`].
    ///
    /// # Errors
    /// Returns the error of that call.
    fn take_snapshot(&self) -> Result<Vec<u8>, BoxError>;

    /// Replaces the state with the result of [`StateMachine::restore`].
    ///
    /// # Errors
    /// Returns the error of that call.
    fn install_snapshot(&mut self, snapshot: &[u8]) -> Result<(), BoxError>;
}

impl<M: StateMachine> Machine for M {
    fn apply_request(&mut self, _: Zxid, request: &Request) -> Result<Output, BoxError> {
        Ok(Box::new(
            self.apply(postcard::from_bytes(&request.command)?),
        ))
    }

    fn take_snapshot(&self) -> Result<Vec<u8>, BoxError> {
        self.snapshot()
    }

    fn install_snapshot(&mut self, snapshot: &[u8]) -> Result<(), BoxError> {
        M::restore(snapshot).map(|restored| *self = restored)
    }
}

/// An error of the state machine, after which the server must stop.
#[derive(Debug, thiserror::Error)]
#[error("the state machine cannot {operation} at zxid {zxid}: {cause}")]
pub struct Failure {
    operation: &'static str,
    zxid: Zxid,
    cause: BoxError,
}

impl Failure {
    fn of(operation: &'static str, zxid: Zxid) -> impl FnOnce(BoxError) -> Self {
        move |cause| Self {
            operation,
            zxid,
            cause,
        }
    }
}

/// An input of the actor.
#[derive(Debug)]
pub enum Input {
    /// A message from another server.
    Peer(ServerId, Message),
    /// A fact for Zab, such as a completed save or a change of the links.
    Report(Msg<Commands>),
    /// A timer has fired.
    Timeout(Timer),
    /// An encoded command, with a number that is higher than all earlier ones of this process.
    Submit(u64, Bytes),
    /// Stops repeating the request with this number. It may still be applied.
    Cancel(u64),
}

/// An instruction from the actor to its runtime.
pub enum Effect {
    /// Sends a message.
    Send(ServerId, Message),
    /// Makes the storage durable. The runtime then reports [`Msg::Saved`].
    Save(Storage<Commands>),
    /// Starts or restarts a timer.
    SetTimer(Timer, Range<Duration>),
    /// Stops a timer.
    CancelTimer(Timer),
    /// Completes the request with this number. Without an output, its outcome is unknown.
    Complete(u64, Option<Output>),
    /// Logs why the server has left its role.
    StartedElection(ElectionReason),
}

/// The configuration of one server. Its mutable state is in [`State`].
#[derive(Clone, Debug)]
pub struct Replica {
    /// The id of this server.
    pub me: ServerId,
    /// The replication protocol.
    pub zab: Zab<Commands>,
    /// The maximum number of transactions between two snapshots.
    pub snap_count: u32,
}

/// The state of one server, except for its state machine.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    /// Always owned, so Zab changes it in place.
    zab: Cow<'static, zab::State<Commands>>,
    /// The last transaction that the state machine includes.
    applied: Zxid,
    /// The number and the size of the transactions that were applied since the last snapshot.
    since_snapshot: (u32, usize),
    /// This server's requests that are not applied yet: their commands, and the epochs in which
    /// they were last forwarded.
    pending: BTreeMap<u64, (Bytes, Option<Epoch>)>,
    /// On the leader, the number of the last proposed request of each process.
    proposed: BTreeMap<(ServerId, u64), u64>,
    /// The epoch to which `proposed` belongs.
    proposed_in: Epoch,
}

impl State {
    /// Returns the state of the replication protocol.
    pub fn zab(&self) -> &zab::State<Commands> {
        &self.zab
    }

    /// Returns the zxid of the last transaction that the state machine includes.
    pub fn applied(&self) -> Zxid {
        self.applied
    }

    /// Returns whether the pending request with this number has been passed to a leader.
    pub fn was_forwarded(&self, number: u64) -> bool {
        self.pending.get(&number).is_some_and(|it| it.1.is_some())
    }
}

impl Replica {
    /// Starts a server from its recovered storage. `machine` must be in its initial state.
    ///
    /// # Errors
    /// Fails if the state machine cannot restore the snapshot.
    pub fn start(
        &self,
        storage: Storage<Commands>,
        machine: &mut dyn Machine,
        out: &mut Vec<Effect>,
    ) -> Result<State, Failure> {
        let mut commands = zab::Out::new();
        let zab = (self.zab).on_start(self.me.into(), &Some(storage), &mut commands);
        translate(commands, out);
        let mut state = State {
            zab: Cow::Owned(zab),
            applied: Zxid::ZERO,
            since_snapshot: (0, 0),
            pending: BTreeMap::new(),
            proposed: BTreeMap::new(),
            proposed_in: Epoch(0),
        };
        self.apply_committed(&mut state, machine, out)?;
        Ok(state)
    }

    /// Handles one input, and appends the resulting effects to `out`.
    ///
    /// # Errors
    /// Fails if the state machine fails. The server must then stop.
    pub fn step(
        &self,
        state: &mut State,
        machine: &mut dyn Machine,
        input: Input,
        out: &mut Vec<Effect>,
    ) -> Result<(), Failure> {
        let is_heartbeat = matches!(input, Input::Timeout(Timer::Heartbeat));
        match input {
            Input::Peer(from, Message::Zab(it)) => self.to_zab(state, from, Msg::Peer(it), out),
            Input::Peer(_, Message::Forward(forward)) => self.on_forward(state, forward, out),
            Input::Report(msg) => self.to_zab(state, self.me, msg, out),
            Input::Timeout(timer) => {
                let id = self.me.into();
                let mut commands = zab::Out::new();
                let outcome = (self.zab).handle_timeout(id, &mut state.zab, &timer, &mut commands);
                finish_step(outcome, commands, out);
            }
            Input::Submit(number, command) => drop(state.pending.insert(number, (command, None))),
            Input::Cancel(number) => drop(state.pending.remove(&number)),
        }
        self.apply_committed(state, machine, out)?;
        self.forward_pending(state, is_heartbeat, out);
        Ok(())
    }

    fn to_zab(&self, state: &mut State, from: ServerId, msg: Msg<Commands>, out: &mut Vec<Effect>) {
        let id = self.me.into();
        let mut commands = zab::Out::new();
        let outcome = (self.zab).handle(id, &mut state.zab, from.into(), msg, &mut commands);
        finish_step(outcome, commands, out);
    }

    /// Proposes a request, unless it is a duplicate or has overtaken its predecessor.
    fn on_forward(&self, state: &mut State, forward: Forward, out: &mut Vec<Effect>) {
        if state.zab.next_zxid().map(Zxid::epoch) != Some(forward.epoch) {
            return;
        }
        if std::mem::replace(&mut state.proposed_in, forward.epoch) != forward.epoch {
            state.proposed.clear();
        }
        let id = forward.request.id;
        let process = (id.origin, id.incarnation);
        let last = state.proposed.get(&process).copied().unwrap_or(0);
        if forward.after <= last && last < id.number {
            state.proposed.insert(process, id.number);
            self.to_zab(
                state,
                self.me,
                Msg::Propose(vec![Some(forward.request)]),
                out,
            );
        }
    }

    /// Passes the pending requests to the leader: once in each epoch, and again on each heartbeat
    /// unless the link is still busy with earlier data.
    fn forward_pending(&self, state: &mut State, is_heartbeat: bool, out: &mut Vec<Effect>) {
        let zab = &*state.zab;
        let storage = state.zab.storage();
        let epoch = storage.current_epoch;
        let incarnation = storage.incarnation;
        let Some(leader) = zab.leader(self.me).filter(|_| zab.is_ready()) else {
            return;
        };
        let repeats = is_heartbeat && !zab.congested.contains(leader);
        let is_due = |sent_in: Option<Epoch>| repeats || sent_in != Some(epoch);
        // If the newest request has been sent, so have all others.
        if !state
            .pending
            .values()
            .next_back()
            .is_some_and(|it| is_due(it.1))
        {
            return;
        }
        // A transaction of an earlier epoch may be one of the pending requests.
        let next = storage.history.after(state.applied).next();
        if zab.epoch() != Some(epoch) || next.is_some_and(|entry| entry.zxid.epoch() < epoch) {
            return;
        }
        let mut after = 0;
        let mut due = Vec::new();
        for (&number, (command, sent_in)) in &mut state.pending {
            if is_due(sent_in.replace(epoch)) {
                let id = RequestId {
                    origin: self.me,
                    incarnation,
                    number,
                };
                let command = command.clone();
                due.push(Forward {
                    epoch,
                    after,
                    request: Request { id, command },
                });
            }
            after = number;
        }
        for forward in due {
            if leader == self.me {
                self.on_forward(state, forward, out);
            } else {
                out.push(Effect::Send(leader, Message::Forward(forward)));
            }
        }
    }

    /// Brings the state machine up to the commit point, and takes a snapshot if one is due.
    fn apply_committed(
        &self,
        state: &mut State,
        machine: &mut dyn Machine,
        out: &mut Vec<Effect>,
    ) -> Result<(), Failure> {
        let storage = state.zab.storage();
        let committed = self.zab.deliverable(&state.zab);
        let snapshot = storage.history.snapshot();
        if snapshot.zxid > state.applied {
            let restored = machine.install_snapshot(&snapshot.state);
            restored.map_err(Failure::of("restore the snapshot", snapshot.zxid))?;
            (state.applied, state.since_snapshot) = (snapshot.zxid, (0, 0));
            state.pending.retain(|number, (_, sent_in)| {
                out.extend(sent_in.map(|_| Effect::Complete(*number, None)));
                sent_in.is_none()
            });
        }
        let (count, bytes) = &mut state.since_snapshot;
        let entries = storage.history.after(state.applied);
        for entry in entries.take_while(|entry| entry.zxid <= committed) {
            if let Some(request @ Request { id, .. }) = &entry.txn {
                let output = machine.apply_request(entry.zxid, request);
                let output = output.map_err(Failure::of("apply the command", entry.zxid))?;
                let is_own = (id.origin, id.incarnation) == (self.me, storage.incarnation);
                if is_own && state.pending.remove(&id.number).is_some() {
                    out.push(Effect::Complete(id.number, Some(output)));
                }
            }
            state.applied = entry.zxid;
            *count = count.saturating_add(1);
            *bytes += Commands::weight(&entry.txn);
        }
        let max_bytes = snapshot.state.len().max(MIN_SNAPSHOT_INTERVAL_BYTES);
        if *count >= self.snap_count || *bytes >= max_bytes {
            state.since_snapshot = (0, 0);
            let zxid = state.applied;
            let encoded = machine.take_snapshot();
            let snapshot = Snapshot {
                zxid,
                state: encoded
                    .map_err(Failure::of("take a snapshot", zxid))?
                    .into(),
            };
            self.to_zab(state, self.me, Msg::Snapshot(snapshot), out);
        }
        Ok(())
    }
}

fn finish_step(outcome: StepOutcome, commands: zab::Out<Commands>, out: &mut Vec<Effect>) {
    translate(commands, out);
    if let StepOutcome::StartedElection(reason) = outcome {
        out.push(Effect::StartedElection(reason));
    }
}

/// Converts Zab's commands to effects.
fn translate(commands: zab::Out<Commands>, out: &mut Vec<Effect>) {
    out.extend(commands.into_iter().filter_map(|command| match command {
        Command::Send(to, Msg::Peer(message)) => Some(Effect::Send(
            ServerId::from_actor(to)?,
            Message::Zab(message),
        )),
        Command::Save(storage) => Some(Effect::Save(storage)),
        Command::SetTimer(timer, delay) => Some(Effect::SetTimer(timer, delay)),
        Command::CancelTimer(timer) => Some(Effect::CancelTimer(timer)),
        // Zab sends only peer messages, and makes no random choices.
        Command::Send(..) | Command::ChooseRandom(..) => None,
    }));
}
