//! The monitor of one server: rules that relate each input to the outputs and the next state.
//!
//! The monitor keeps its own ghost state, which it derives from the inputs and outputs. It cannot
//! read the replica's private fields, so it does not inherit their mistakes. Each check restates a
//! rule of `spec/5-service.md`, `spec/6-server.md` or `spec/9-reconfiguration.md`.
//!
//! Spec: `spec/17-replica-model.md`.

/// Returns a [`Violation`] of the invariant with the formatted message unless the condition holds.
macro_rules! ensure {
    ($invariant:expr, $condition:expr, $($message:tt)+) => {
        if !$condition {
            let (id, why) = ($invariant, format!($($message)+));
            return Err($crate::state::Violation { id, why });
        }
    };
}

mod admin;
mod connections;
mod forwarding;
mod members;
mod serving;
mod sessions;
mod wiring;

pub use connections::probe;

use crate::state::Violation;
use crate::step::{Actor, Output, Transaction};
use service::replica::{State, Timer};
use service::requests::forward::StreamId;
use service::{Config, Input, PeerMsg, ZooKeeper};
use std::borrow::Cow;
use types::ServerId;

/// The result of checking a rule.
type Verdict = Result<(), Violation>;

/// The ghost state of one server. A crash resets it.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Monitor {
    lag: serving::Lag,
    snapshots: wiring::Snapshots,
    connections: connections::Connections,
    origin: forwarding::Origin,
    streams: forwarding::Streams,
    sessions: sessions::Sessions,
    admin: admin::Admin,
}

/// One input of a replica with its result.
pub struct Transition<'a> {
    actor: &'a Actor,
    id: ServerId,
    input: &'a Input,
    /// The state before the input. For the first input, it equals `after`.
    before: &'a State,
    after: &'a State,
    outputs: &'a [Output],
    /// The state that Zab alone reaches with this input, before the service reacts.
    plain: Cow<'a, zab::State<ZooKeeper>>,
    /// The commands that Zab alone gives for this input.
    plain_outputs: Vec<Output>,
}

impl Monitor {
    /// Updates the ghost state for a transition, and returns the rules that it breaks.
    pub fn check(&mut self, t: &Transition<'_>) -> Vec<Violation> {
        let verdicts = [
            wiring::check_commands(t),
            wiring::check_applied(t),
            wiring::check_reports(t),
            members::check_addresses(t),
            members::check_leader(t),
            self.snapshots.check(t),
            self.lag.check(t),
            self.origin.check(t),
            self.streams.check(t),
            self.sessions.check(t, &self.connections),
            self.admin.check(t, &self.connections),
            self.connections.check(t),
        ];
        verdicts.into_iter().filter_map(Result::err).collect()
    }
}

impl<'a> Transition<'a> {
    pub fn new(
        actor: &'a Actor,
        input: &'a Input,
        before: Option<&'a State>,
        after: &'a State,
        outputs: &'a [Output],
    ) -> Self {
        let before = before.unwrap_or(after);
        let (plain, plain_outputs) = wiring::run_zab(actor, before, input);
        Self {
            actor,
            id: actor.config.sid,
            input,
            before,
            after,
            outputs,
            plain,
            plain_outputs,
        }
    }

    /// Returns the transactions that the server has committed in this transition.
    pub fn committed(&self) -> Vec<Transaction> {
        let [before, after] = [self.before, self.after].map(State::zab);
        let (old, new) = (&before.storage().history, &after.storage().history);
        // A snapshot in the same transition may have removed them from the history.
        let compacted = old.after(before.committed());
        let compacted = compacted.take_while(|entry| entry.zxid <= new.start());
        let all = compacted.chain(new.after(before.committed()));
        let all = all.take_while(|entry| entry.zxid <= after.committed());
        all.cloned().collect()
    }

    /// Returns the transactions that the server has proposed in this transition.
    pub fn proposals(&self) -> impl Iterator<Item = &'a Transaction> + use<'a> {
        let [before, after] = [self.before, self.after].map(State::zab);
        let (leads, storage) = (before.is_leading() || after.is_leading(), after.storage());
        let new = storage.history.after(before.storage().history.last_zxid());
        new.filter(move |entry| leads && entry.zxid.epoch() == storage.current_epoch)
    }

    fn config(&self) -> &'a Config {
        &self.actor.config
    }

    fn is_tick(&self) -> bool {
        *self.input == Input::Timeout(Timer::Session)
    }

    /// Returns the serving periods before and after the transition, by their streams.
    fn periods(&self) -> [Option<StreamId>; 2] {
        [self.before, self.after].map(|state| state.service().stream())
    }

    /// Returns whether a serving period has begun or ended.
    fn changes_period(&self) -> bool {
        let [before, after] = self.periods();
        before != after
    }

    /// Returns whether the service of `state` serves as the leader.
    fn leads(&self, state: &State) -> bool {
        state.service().leader(self.id) == Some(self.id)
    }

    /// Returns the input if it is a message from the leader of the serving period.
    fn leader_message(&self) -> Option<&'a PeerMsg> {
        let leader = self.before.service().leader(self.id);
        match self.input {
            Input::Peer(from, message) if Some(*from) == leader => Some(message),
            _ => None,
        }
    }

    /// Returns whether a snapshot from the leader has replaced transactions that were not applied.
    fn skips_transactions(&self) -> bool {
        self.plain.storage().history.start() > self.before.service().applied()
    }

    /// Returns the messages to other servers, with their recipients.
    fn sent(&self) -> impl Iterator<Item = (ServerId, &'a PeerMsg)> + use<'a> {
        self.outputs.iter().filter_map(|output| match output {
            Output::Peer(to, message) => Some((*to, message)),
            _ => None,
        })
    }
}
