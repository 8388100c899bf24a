//! Scheme one, a first step toward Paxos: a single acceptor grants a lock to one proposer at a
//! time. An accepted value never changes.
//!
//! Spec: `spec/introduction/consensus.md`.

mod properties;

use super::acceptor::Value;
use super::choice::{Choice, Retry, WAIT};
use super::environment::client;
use serde::{Deserialize, Serialize};
use stateright::actor::{Actor, Id, Out};
use std::borrow::Cow;

/// The configuration of an ensemble of proposers and a single acceptor.
pub type SchemeOne = Choice<Rule>;

/// A rule of the protocol that a mutant can disable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Rule {
    /// At most one proposer holds the lock.
    Exclusive,
    /// A proposer adopts the value that the acceptor already has.
    AdoptsValue,
    /// An accepted value is durable before it is acknowledged.
    SavesValue,
    /// A proposer proposes only a value that a client requested.
    WaitsForRequest,
    /// A proposer releases the lock when it no longer needs it.
    Releases,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Msg {
    /// The client requests this value.
    Request(Value),
    /// A proposer requests the lock.
    Prepare,
    /// The acceptor grants the lock and reports its value.
    Granted(Option<Value>),
    /// The holder proposes a value and releases the lock.
    Accept(Value),
    Accepted(Value),
    /// The holder releases the lock without a proposal.
    Release,
    /// The response to the client, with the accepted value.
    Decided(Value),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum State {
    Proposer(Proposer),
    Acceptor(Acceptor),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Proposer {
    Idle,
    /// The proposer waits for the lock.
    Asking(Value),
    /// The proposer holds the lock and has proposed a value.
    Holding(Value),
    Decided(Value),
}

/// The state of the acceptor, all of which is durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize)]
pub struct Acceptor {
    holder: Option<Id>,
    value: Option<Value>,
}

impl Actor for SchemeOne {
    type Msg = Msg;
    type Timer = Retry;
    type State = State;
    type Storage = Acceptor;
    type Random = ();

    fn on_start(&self, id: Id, disk: &Option<Acceptor>, out: &mut Out<Self>) -> State {
        if id == self.acceptor() {
            return State::Acceptor(disk.unwrap_or_default());
        }
        let mut proposer = Proposer::Idle;
        if self.broken == Some(Rule::WaitsForRequest) {
            self.on_request(&mut proposer, Value(0), out);
        }
        State::Proposer(proposer)
    }

    fn on_msg(&self, _: Id, state: &mut Cow<'_, State>, src: Id, msg: Msg, out: &mut Out<Self>) {
        match state.to_mut() {
            State::Proposer(proposer) => match msg {
                Msg::Request(value) => self.on_request(proposer, value, out),
                Msg::Granted(value) => self.on_granted(proposer, value, out),
                Msg::Accepted(value) => {
                    if *proposer == Proposer::Holding(value) {
                        self.decide(proposer, value, out);
                    }
                }
                // No correct server sends these messages to a proposer.
                Msg::Prepare | Msg::Accept(_) | Msg::Release | Msg::Decided(_) => {}
            },
            State::Acceptor(acceptor) => match msg {
                Msg::Prepare => self.on_prepare(acceptor, src, out),
                Msg::Accept(value) => self.on_accept(acceptor, src, value, out),
                Msg::Release => {
                    if acceptor.holder == Some(src) {
                        acceptor.holder = None;
                        out.save(*acceptor);
                    }
                }
                // No correct server sends these messages to the acceptor.
                Msg::Request(_) | Msg::Granted(_) | Msg::Accepted(_) | Msg::Decided(_) => {}
            },
        }
    }

    fn on_timeout(&self, _: Id, state: &mut Cow<'_, State>, _: &Retry, out: &mut Out<Self>) {
        let message = match **state {
            State::Proposer(Proposer::Asking(_)) => Msg::Prepare,
            State::Proposer(Proposer::Holding(value)) => Msg::Accept(value),
            State::Proposer(Proposer::Idle | Proposer::Decided(_)) | State::Acceptor(_) => return,
        };
        out.send(self.acceptor(), message);
        out.set_timer(Retry, WAIT);
    }
}

impl SchemeOne {
    fn on_request(&self, proposer: &mut Proposer, value: Value, out: &mut Out<Self>) {
        if *proposer == Proposer::Idle {
            *proposer = Proposer::Asking(value);
            out.send(self.acceptor(), Msg::Prepare);
            out.set_timer(Retry, WAIT);
        }
    }

    fn on_prepare(&self, acceptor: &mut Acceptor, src: Id, out: &mut Out<Self>) {
        let free = acceptor.holder.is_none_or(|holder| holder == src);
        if free || self.broken == Some(Rule::Exclusive) {
            acceptor.holder = Some(src);
            out.save(*acceptor);
            out.send(src, Msg::Granted(acceptor.value));
        }
    }

    fn on_granted(&self, proposer: &mut Proposer, value: Option<Value>, out: &mut Out<Self>) {
        match (*proposer, value) {
            (Proposer::Asking(_), Some(there)) if self.broken != Some(Rule::AdoptsValue) => {
                self.release(out);
                self.decide(proposer, there, out);
            }
            (Proposer::Asking(own), _) => {
                *proposer = Proposer::Holding(own);
                out.send(self.acceptor(), Msg::Accept(own));
            }
            // A duplicate `Prepare` has acquired the lock, which the proposer no longer needs.
            (Proposer::Decided(_), _) => self.release(out),
            (Proposer::Holding(_), _) => {} // The proposer has already sent its value.
            // The proposer has crashed since its request. It must not release the lock: an `Accept`
            // from before the crash could arrive when it holds the lock again, and overwrite
            // another value.
            (Proposer::Idle, _) => {}
        }
    }

    fn release(&self, out: &mut Out<Self>) {
        if self.broken != Some(Rule::Releases) {
            out.send(self.acceptor(), Msg::Release);
        }
    }

    fn on_accept(&self, acceptor: &mut Acceptor, src: Id, value: Value, out: &mut Out<Self>) {
        if acceptor.holder == Some(src) {
            acceptor.holder = None;
            acceptor.value = Some(value);
            if self.broken != Some(Rule::SavesValue) {
                out.save(*acceptor);
            }
        }
        if acceptor.value == Some(value) {
            out.send(src, Msg::Accepted(value));
        }
    }

    fn decide(&self, proposer: &mut Proposer, value: Value, out: &mut Out<Self>) {
        *proposer = Proposer::Decided(value);
        out.cancel_timer(Retry);
        out.send(client(), Msg::Decided(value));
    }
}
