//! The invariants, known weaknesses and mutants of scheme one, and the descriptions of its states.
//!
//! Spec: `spec/consensus.md`.

use super::{Acceptor, Msg, Proposer, Retry, Rule, SchemeOne, State};
use crate::acceptor::Value;
use crate::bounds::Bounds;
use crate::choice;
use crate::environment::{Ensemble, World};
use crate::protocol::{
    Claim, Describe, Invariant, Mutant, PropertyKind, Protocol, ProtocolInfo, mutant,
};
use crate::reachability::all_done;
use display::svg::{LaneRole, LaneState};
use stateright::actor::Id;
use std::collections::BTreeSet;

impl Protocol for SchemeOne {
    type Rule = Rule;
    /// Every value that the acceptor ever had.
    type Ghost = BTreeSet<Value>;

    const LOG: bool = false;
    const INFO: ProtocolInfo = ProtocolInfo {
        name: "scheme_one",
        about: "a single acceptor grants a lock to one proposer at a time",
        bounds: &[
            Bounds::roles(2, 1).crashes(2),
            Bounds::roles(3, 1).crashes(1),
        ],
        durable: "acceptor: the lock holder and the value, before it responds",
    };

    const INVARIANTS: &'static [Invariant<Self>] = &[
        Invariant {
            id: "lock_agreement",
            term: PropertyKind::Agreement,
            prose: "All clients receive the same value.",
            broken: choice::conflicting_responses,
            witness_id: "two_proposers_decided",
            witness: |_, world| {
                let decided = |(_, state): &(Id, &State)| {
                    matches!(state, State::Proposer(Proposer::Decided(_)))
                };
                world.up().filter(decided).count() > 1
            },
        },
        Invariant {
            id: "lock_validity",
            term: PropertyKind::Validity,
            prose: "Every accepted value was requested by a client.",
            broken: choice::unrequested,
            witness_id: "lock_value_accepted",
            witness: |_, world| !world.ghost.is_empty(),
        },
        Invariant {
            id: "lock_value_stays",
            term: PropertyKind::Stability,
            prose: "The accepted value never changes.",
            broken: choice::changed,
            witness_id: "access_after_value",
            witness: |model, world| match world.state(model.protocol.acceptor) {
                Some(State::Acceptor(acceptor)) => {
                    acceptor.value.is_some() && acceptor.holder.is_some()
                }
                Some(State::Proposer(_)) | None => false,
            },
        },
        Invariant {
            id: "alive_proposers_go_on",
            term: PropertyKind::Progress,
            prose: "While all servers are up, every proposer can learn the value.",
            broken: |model, world| {
                let stuck = world.down() == 0 && !model.leads_to(world, all_know);
                stuck
                    .then(|| "all servers are up, but a proposer cannot learn the value".to_owned())
            },
            witness_id: "restarted_proposer",
            witness: |model, world| world.down() == 0 && world.left.crashes < model.bounds.crashes,
        },
    ];

    const CLAIMS: &'static [Claim<Self>] = &[Claim {
        id: "dead_holder_deadlocks",
        term: PropertyKind::Progress,
        prose: "A proposer that fails while it holds the lock blocks all others",
        bounds: Bounds::roles(2, 1).crashes(1),
        found: |model, world| {
            let Some(State::Acceptor(acceptor)) = world.state(model.protocol.acceptor) else {
                return None;
            };
            let holder = acceptor.holder.filter(|holder| !world.is_up(*holder))?;
            let stuck = !model.leads_to(world, all_done);
            let name = model.protocol.name_of(holder);
            stuck.then(|| format!("{name} holds the lock and is down, so no value can be decided"))
        },
    }];

    const MUTANTS: &'static [Mutant<Rule>] = &[
        mutant("lock_for_all", Rule::Exclusive, TWO, "lock_value_stays"),
        mutant("lock_own_value", Rule::AdoptsValue, TWO, "lock_agreement"),
        mutant("lock_own_value", Rule::AdoptsValue, TWO, "lock_value_stays"),
        mutant(
            "lock_forgets_value",
            Rule::SavesValue,
            TWO.crashes(1),
            "lock_value_stays",
        ),
        mutant("lock_unasked", Rule::WaitsForRequest, TWO, "lock_validity"),
        mutant(
            "lock_never_released",
            Rule::Releases,
            Bounds::roles(3, 1),
            "alive_proposers_go_on",
        ),
    ];

    fn new(bounds: &Bounds, broken: Option<Rule>) -> Self {
        let proposers = usize::from(bounds.proposers);
        Self {
            proposers: (0..proposers).map(Id::from).collect(),
            acceptor: Id::from(proposers),
            broken,
        }
    }

    fn requests(&self, writes: u8) -> Vec<(Id, Msg)> {
        choice::requests(&self.proposers, writes, Msg::Request)
    }

    fn update_ghost(&self, world: &mut World<Self>) {
        if let Some(State::Acceptor(acceptor)) = world.state(self.acceptor) {
            let value = acceptor.value;
            world.ghost.extend(value);
        }
    }
}

impl Describe for SchemeOne {
    fn name_of(&self, id: Id) -> String {
        if id == self.acceptor {
            "the acceptor".to_owned()
        } else {
            format!("proposer {}", usize::from(id) + 1)
        }
    }

    fn state(&self, state: &State) -> String {
        match state {
            State::Acceptor(acceptor) => self.disk(acceptor),
            State::Proposer(Proposer::Idle) => "idle".to_owned(),
            State::Proposer(Proposer::Asking(value)) => format!("requests the lock for {value}"),
            State::Proposer(Proposer::Holding(value)) => {
                format!("holds the lock, proposes {value}")
            }
            State::Proposer(Proposer::Decided(value)) => format!("has learned {value}"),
        }
    }

    fn disk(&self, acceptor: &Acceptor) -> String {
        let holder = match acceptor.holder {
            None => "the lock is free".to_owned(),
            Some(holder) => format!("{} holds the lock", self.name_of(holder)),
        };
        match acceptor.value {
            None => format!("{holder}, no value"),
            Some(value) => format!("{holder}, {value}"),
        }
    }

    fn message(&self, message: &Msg) -> String {
        match message {
            Msg::Request(value) => format!("a request for {value}"),
            Msg::Prepare => "Prepare".to_owned(),
            Msg::Granted(None) => "Granted (no value)".to_owned(),
            Msg::Granted(Some(value)) => format!("Granted ({value})"),
            Msg::Accept(value) => format!("Accept {value}"),
            Msg::Accepted(value) => format!("Accepted {value}"),
            Msg::Release => "Release".to_owned(),
            Msg::Decided(value) => format!("Decided {value}"),
        }
    }

    fn timeout(&self, _: &Retry) -> &'static str {
        "times out and retransmits"
    }

    fn lane(&self, state: &State) -> LaneState {
        let kind = match state {
            State::Acceptor(Acceptor { value: None, .. })
            | State::Proposer(Proposer::Idle | Proposer::Asking(_)) => LaneRole::Idle,
            State::Acceptor(_) | State::Proposer(Proposer::Holding(_)) => LaneRole::Follows,
            State::Proposer(Proposer::Decided(_)) => LaneRole::Leads,
        };
        let words = self.state(state);
        LaneState { kind, label: words }
    }
}

const TWO: Bounds = Bounds::roles(2, 1);

fn all_know(model: &Ensemble<SchemeOne>, world: &World<SchemeOne>) -> bool {
    let knows = |id: &Id| {
        matches!(
            world.state(*id),
            Some(State::Proposer(Proposer::Decided(_)))
        )
    };
    model.protocol.proposers.iter().all(knows)
}
