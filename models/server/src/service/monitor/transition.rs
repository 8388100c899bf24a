//! One step of a server, as the monitor sees it.

use crate::service::log::Transaction;
use crate::service::replica::Actor;
use crate::service::steps::Output;
use keepright_service::replica::{State, Timer};
use keepright_service::{ClientInput, ClientOutput, Config, Input, PeerMsg, Service, TreePayload};
use keepright_types::ServerId;
use keepright_zab::{History, Msg};
use stateright::actor::{Actor as _, Command, Id, Out};
use std::borrow::Cow;

/// The result of checking a rule. An error has the id of an invariant and a description.
pub type Verdict = Result<(), (&'static str, String)>;

/// One input of a server with its result.
pub struct Transition<'a> {
    pub id: ServerId,
    /// The configuration that the scenario specifies.
    pub config: &'a Config,
    /// The input, or `None` if it comes from the oracle.
    pub input: Option<&'a Input>,
    /// The service before the input. For the first input, it equals `after`.
    pub before: &'a Service,
    pub after: &'a Service,
    pub outputs: &'a [Output],
    /// The history from which the service has applied transactions.
    pub history: &'a History<TreePayload>,
    /// The transactions that Zab has committed. A sole voter's own proposals are not in `history`.
    pub committed: &'a [Transaction],
    pub proposed: &'a [Transaction],
    /// Whether a snapshot from the leader has replaced transactions that were not applied.
    pub skips_transactions: bool,
    /// The same step of the whole replica, on Zab.
    pub replica: Option<&'a ReplicaStep<'a>>,
}

impl<'a> Transition<'a> {
    pub fn is_tick(&self) -> bool {
        matches!(self.input, Some(Input::Timeout(Timer::Session)))
    }

    /// Returns whether a serving period has begun or ended.
    pub fn changes_period(&self) -> bool {
        self.before.stream() != self.after.stream()
    }

    /// Returns whether the server serves as the leader after the transition.
    pub fn leads(&self) -> bool {
        self.after.leader(self.id) == Some(self.id)
    }

    /// Returns the transactions that the service has applied.
    pub fn applied(&self) -> impl Iterator<Item = &'a Transaction> {
        let later = self
            .committed
            .iter()
            .filter(|it| it.zxid > self.history.last_zxid());
        let all = self.history.after(self.before.applied()).chain(later);
        all.take_while(|it| it.zxid <= self.after.applied())
    }

    /// Returns the input with its connection, if it is from a client.
    pub fn client_input(&self) -> Option<(Id, &'a ClientInput)> {
        match self.input? {
            Input::Client(id, input) => Some((Id::from(*id as usize), input)),
            _ => None,
        }
    }

    /// Returns the messages to the connection `id`.
    pub fn outputs_to(&self, id: Id) -> impl Iterator<Item = &'a ClientOutput> {
        self.outputs.iter().filter_map(move |output| match output {
            Output::Client(to, output) if *to == id => Some(output),
            _ => None,
        })
    }
}

/// One step of a replica, together with the step that Zab alone takes for the same input.
pub struct ReplicaStep<'a> {
    pub actor: &'a Actor,
    pub before: &'a State,
    pub after: &'a State,
    /// The state that Zab alone reaches, before the service reacts.
    pub plain: Cow<'a, keepright_zab::State<TreePayload>>,
    /// The commands that Zab alone gives.
    pub plain_outputs: Vec<Output>,
}

impl<'a> ReplicaStep<'a> {
    /// Passes an input to Zab alone, if it is meant for Zab.
    pub fn new(actor: &'a Actor, before: &'a State, input: &Input, after: &'a State) -> Self {
        let zab = actor.replica.zab();
        let id = actor.config.sid.into();
        let mut state = Cow::Borrowed(before.zab());
        let mut out = Out::new();
        let mut receive = |from, msg| zab.on_msg(id, &mut state, from, msg, &mut out);
        match input.clone() {
            Input::Peer(from, PeerMsg::Zab(message)) => receive(from.into(), Msg::Peer(message)),
            Input::Saved(count) => receive(id, Msg::Saved(count)),

            Input::Contact(contact) => receive(id, Msg::Contact(contact)),
            Input::Timeout(Timer::Zab(timer)) => zab.on_timeout(id, &mut state, &timer, &mut out),
            Input::Start(storage) => {
                state = Cow::Owned(zab.on_start(id, &Some(*storage), &mut out))
            }
            // The model has no other input for Zab.
            _ => {}
        }
        let convert = |command| match command {
            Command::Send(to, Msg::Peer(message)) => Some(Output::Peer(
                ServerId::from_actor(to)?,
                PeerMsg::Zab(message),
            )),
            Command::SetTimer(timer, range) => Some(Output::SetTimer(Timer::Zab(timer), range)),
            Command::CancelTimer(timer) => Some(Output::CancelTimer(Timer::Zab(timer))),
            Command::Save(storage) => Some(Output::Save(storage)),
            Command::Send(..) | Command::ChooseRandom(..) => None,
        };
        Self {
            actor,
            before,
            after,
            plain: state,
            plain_outputs: out.into_iter().filter_map(convert).collect(),
        }
    }
}
