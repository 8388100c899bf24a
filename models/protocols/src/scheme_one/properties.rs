//! The invariants, known weaknesses and mutants of scheme one, and the descriptions of its states.
//!
//! Spec: `spec/introduction/consensus.md`.

use super::{Rule::*, *};
use crate::choice;
use crate::prelude::*;
use crate::protocol::number;
use keepright_types::small::VecSet;

impl Protocol for SchemeOne {
    /// Every value that the acceptor ever had.
    type Ghost = VecSet<Value>;

    const LOG: bool = false;
    const INFO: ProtocolInfo = ProtocolInfo {
        name: "scheme_one",
        about: "a single acceptor grants a lock to one proposer at a time",
        bounds: &[TWO.crashes(2), THREE.crashes(1)],
        durable: "acceptor: the lock holder and the value, before it responds",
    };

    const INVARIANTS: &'static [Invariant<Self>] = &[
        Invariant {
            id: "lock_agreement",
            category: Agreement,
            prose: "All clients receive the same value.",
            broken: choice::conflicting_responses,
            witness_id: "two_proposers_decided",
            witness: |_, world| world.count(has_decided) > 1,
            mutants: &[("lock_own_value", AdoptsValue, TWO)],
        },
        Invariant {
            id: "lock_validity",
            category: Validity,
            prose: "Every accepted value was requested by a client.",
            broken: |model, world| choice::unrequested(&model.bounds, &world.ghost),
            witness_id: "lock_value_accepted",
            witness: |_, world| !world.ghost.is_empty(),
            mutants: &[("lock_unasked", WaitsForRequest, TWO)],
        },
        Invariant {
            id: "lock_value_stays",
            category: Stability,
            prose: "The accepted value never changes.",
            broken: |_, world| choice::changed(&world.ghost),
            witness_id: "access_after_value",
            witness: |_, world| {
                acceptor(world)
                    .is_some_and(|acceptor| acceptor.value.is_some() && acceptor.holder.is_some())
            },
            mutants: &[
                ("lock_for_all", Exclusive, TWO),
                ("lock_own_value", AdoptsValue, TWO),
                ("lock_forgets_value", SavesValue, TWO.crashes(1)),
            ],
        },
        Invariant {
            id: "alive_proposers_go_on",
            category: Progress,
            prose: "While all servers are up, every proposer can learn the value.",
            broken: |model, world| {
                let stuck = world.down() == 0 && !model.leads_to(world, all_know);
                let why = "all servers are up, but a proposer cannot learn the value";
                stuck.then(|| why.to_owned())
            },
            witness_id: "restarted_proposer",
            witness: Ensemble::has_recovered,
            mutants: &[("lock_never_released", Releases, THREE)],
        },
    ];

    const CLAIMS: &'static [Claim<Self>] = &[Claim {
        id: "dead_holder_deadlocks",
        category: Progress,
        prose: "A proposer that fails while it holds the lock blocks all others",
        bounds: TWO.crashes(1),
        found: |model, world| {
            let holder = acceptor(world)?.holder.filter(|id| !world.is_up(*id))?;
            let stuck = !model.leads_to(world, all_done);
            let name = model.protocol.name_of(holder);
            stuck.then(|| format!("{name} holds the lock and is down, so no value can be decided"))
        },
    }];

    fn requests(&self, writes: u8) -> Vec<(Id, Msg)> {
        choice::requests(&self.proposers, writes, Msg::Request)
    }

    fn update_ghost(&self, world: &World<Self>, ghost: &mut Self::Ghost) {
        let value = acceptor(world).and_then(|acceptor| acceptor.value);
        ghost.extend(value);
    }
}

impl Describe for SchemeOne {
    fn state(state: &State) -> (LaneRole, String) {
        match state {
            State::Acceptor(acceptor) if acceptor.value.is_none() => (Idle, Self::disk(acceptor)),
            State::Acceptor(acceptor) => (Follows, Self::disk(acceptor)),
            State::Proposer(proposer) => match proposer {
                Proposer::Idle => (Idle, "idle".to_owned()),
                Proposer::Asking(value) => (Idle, format!("requests the lock for {value}")),
                Proposer::Holding(value) => (Follows, format!("holds the lock, proposes {value}")),
                Proposer::Decided(value) => (Leads, format!("has learned {value}")),
            },
        }
    }

    fn disk(acceptor: &Acceptor) -> String {
        let holder = match acceptor.holder {
            None => "the lock is free".to_owned(),
            Some(holder) => format!("proposer {} holds the lock", number(holder)),
        };
        match acceptor.value {
            None => format!("{holder}, no value"),
            Some(value) => format!("{holder}, {value}"),
        }
    }

    fn message(message: &Msg) -> String {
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

    fn timeout(_: &Retry) -> &'static str {
        "times out and retransmits"
    }
}

/// Bounds with two proposers and with three.
const TWO: Bounds = Bounds::roles(2, 1);
const THREE: Bounds = Bounds::roles(3, 1);

/// Returns the state of the acceptor, or `None` if it is down.
fn acceptor(world: &World<SchemeOne>) -> Option<Acceptor> {
    world.up().find_map(|(_, state)| match state {
        State::Acceptor(acceptor) => Some(*acceptor),
        State::Proposer(_) => None,
    })
}

fn has_decided(state: &State) -> bool {
    matches!(state, State::Proposer(Proposer::Decided(_)))
}

fn all_know(model: &Ensemble<SchemeOne>, world: &World<SchemeOne>) -> bool {
    world.count(has_decided) == model.protocol.proposers.len()
}
