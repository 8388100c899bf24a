//! One step of a replica, as the monitors see it.

use crate::replica::actor::{Actor, Output, Transaction};
use crate::replica::violation::Violation;
use service::replica::{State, Timer};
use service::requests::forward::StreamId;
use service::{Config, Input, PeerMsg, ZooKeeper};
use std::borrow::Cow;
use types::ServerId;

/// The result of checking a rule.
pub(super) type Verdict = Result<(), Violation>;

/// One input of a replica with its result.
pub struct Transition<'a> {
    pub(super) actor: &'a Actor,
    pub(super) id: ServerId,
    pub(super) input: &'a Input,
    /// The state before the input. For the first input, it equals `after`.
    pub(super) before: &'a State,
    pub(super) after: &'a State,
    pub(super) outputs: &'a [Output],
    /// The state that Zab alone reaches with this input, before the service reacts.
    pub(super) plain: Cow<'a, zab::State<ZooKeeper>>,
    /// The commands that Zab alone gives for this input.
    pub(super) plain_outputs: Vec<Output>,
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
        let (plain, plain_outputs) = super::wiring::run_zab(actor, before, input);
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
        let old = &before.storage().history;
        let new = &after.storage().history;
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
        let leads = before.is_leading() || after.is_leading();
        let storage = after.storage();
        let new = storage.history.after(before.storage().history.last_zxid());
        new.filter(move |entry| leads && entry.zxid.epoch() == storage.current_epoch)
    }

    pub(super) fn config(&self) -> &'a Config {
        &self.actor.config
    }

    pub(super) fn is_tick(&self) -> bool {
        *self.input == Input::Timeout(Timer::Session)
    }

    /// Returns the serving periods before and after the transition, by their streams.
    pub(super) fn periods(&self) -> [Option<StreamId>; 2] {
        [self.before, self.after].map(|state| state.service().stream())
    }

    /// Returns whether a serving period has begun or ended.
    pub(super) fn changes_period(&self) -> bool {
        let [before, after] = self.periods();
        before != after
    }

    /// Returns whether the service of `state` serves as the leader.
    pub(super) fn leads(&self, state: &State) -> bool {
        state.service().leader(self.id) == Some(self.id)
    }

    /// Returns the input if it is a message from the leader of the serving period.
    pub(super) fn leader_message(&self) -> Option<&'a PeerMsg> {
        let leader = self.before.service().leader(self.id);
        match self.input {
            Input::Peer(from, message) if Some(*from) == leader => Some(message),
            _ => None,
        }
    }

    /// Returns whether a snapshot from the leader has replaced transactions that were not applied.
    pub(super) fn skips_transactions(&self) -> bool {
        self.plain.storage().history.start() > self.before.service().applied()
    }

    /// Returns the messages to other servers, with their recipients.
    pub(super) fn sent(&self) -> impl Iterator<Item = (ServerId, &'a PeerMsg)> + use<'a> {
        self.outputs.iter().filter_map(|output| match output {
            Output::Peer(to, message) => Some((*to, message)),
            _ => None,
        })
    }
}
