//! The invariants, known weaknesses and mutants of scheme two, and the descriptions of its states.
//!
//! Spec: `spec/introduction/consensus.md`.

use super::{Rule::*, *};
use crate::choice;
use crate::prelude::*;
use keepright_types::small::VecSet;

impl Protocol for SchemeTwo {
    /// Every value that the acceptor ever had.
    type Ghost = VecSet<Value>;

    const LOG: bool = false;
    const INFO: ProtocolInfo = ProtocolInfo {
        name: "scheme_two",
        about: "a single acceptor whose lock a newer ballot can preempt",
        bounds: &[TWO.timeouts(1).crashes(2), THREE.crashes(1)],
        durable: "acceptor: its promise and vote, before it responds; proposer: its round, before it prepares",
    };

    const INVARIANTS: &'static [Invariant<Self>] = &[
        Invariant {
            id: "epoch_agreement",
            category: Agreement,
            prose: "All clients receive the same value.",
            broken: choice::conflicting_responses,
            witness_id: "two_have_decided",
            witness: |_, world| count_stages(world, |stage| matches!(stage, Stage::Decided(_))) > 1,
            mutants: &[
                ("epoch_own_value", AdoptsValue, TWO),
                ("epoch_forgets_value", SavesVote, TWO.crashes(1)),
            ],
        },
        Invariant {
            id: "epoch_validity",
            category: Validity,
            prose: "Every accepted value was requested by a client.",
            broken: |model, world| choice::unrequested(&model.bounds, &world.ghost),
            witness_id: "epoch_value_accepted",
            witness: |_, world| !world.ghost.is_empty(),
            mutants: &[("epoch_unasked", WaitsForRequest, TWO)],
        },
        Invariant {
            id: "epoch_value_stays",
            category: Stability,
            prose: "The accepted value never changes.",
            broken: |_, world| choice::changed(&world.ghost),
            witness_id: "newer_ballot_after_value",
            witness: |_, world| {
                acceptor(world).is_some_and(|Acceptor { promised, accepted }| {
                    accepted.is_some_and(|vote| promised > Some(vote.ballot))
                })
            },
            mutants: &[
                ("epoch_old_accepted", NewestOnly, TWO),
                ("epoch_own_value", AdoptsValue, TWO),
            ],
        },
        Invariant {
            id: "dead_proposer_is_passed",
            category: Progress,
            prose: "With the acceptor and one proposer up, a value can be decided even if the lock holder has failed.",
            broken: |model, world| {
                let stuck = model.protocol.enough_are_up(world) && !model.leads_to(world, all_done);
                stuck.then(|| "no value can be decided".to_owned())
            },
            witness_id: "dead_proposer_had_access",
            witness: |model, world| {
                let undecided = acceptor(world).filter(|acceptor| acceptor.accepted.is_none());
                let holder = undecided.and_then(|acceptor| acceptor.promised);
                let holder_is_down = holder.is_some_and(|ballot| !world.is_up(ballot.proposer));
                holder_is_down && model.protocol.enough_are_up(world)
            },
            mutants: &[("epoch_locked", Preempts, TWO.crashes(1))],
        },
    ];

    const CLAIMS: &'static [Claim<Self>] = &[Claim {
        id: "acceptor_down_blocks",
        category: Progress,
        prose: "The acceptor is a single point of failure",
        bounds: TWO.crashes(1),
        found: |model, world| {
            let asks = count_stages(world, |stage| matches!(stage, Stage::Asking(_))) > 0;
            let stuck = asks && acceptor(world).is_none() && !model.leads_to(world, all_done);
            let why = "a proposer is up, but no value can be decided while the acceptor is down";
            stuck.then(|| why.to_owned())
        },
    }];

    fn requests(&self, writes: u8) -> Vec<(Id, Msg)> {
        choice::requests(&self.proposers, writes, Msg::Request)
    }

    fn update_ghost(&self, world: &World<Self>, ghost: &mut Self::Ghost) {
        let vote = acceptor(world).and_then(|acceptor| acceptor.accepted);
        ghost.extend(vote.map(|vote| vote.value));
    }
}

impl Describe for SchemeTwo {
    fn state(state: &State) -> (LaneRole, String) {
        match state {
            State::Acceptor(acceptor) => acceptor.describe(),
            State::Proposer(Proposer { round, stage }) => match stage {
                Stage::Idle => (Idle, format!("idle, last round {round}")),
                Stage::Asking(value) => (Idle, format!("prepares round {round}, for {value}")),
                Stage::Proposing(value) => (Follows, format!("proposes {value} in round {round}")),
                Stage::Decided(value) => (Leads, format!("has learned {value}")),
            },
        }
    }

    fn disk(disk: &Disk) -> String {
        disk.describe()
    }

    fn message(message: &Msg) -> String {
        match message {
            Msg::Request(value) => format!("a request for {value}"),
            Msg::Prepare(ballot) => format!("Prepare {ballot}"),
            Msg::Granted(ballot, None) => format!("Granted {ballot} (no value)"),
            Msg::Granted(ballot, Some(value)) => format!("Granted {ballot} ({value})"),
            Msg::Accept(vote) => format!("Accept {vote}"),
            Msg::Accepted(vote) => format!("Accepted {vote}"),
            Msg::Decided(value) => format!("Decided {value}"),
        }
    }

    fn timeout(_: &Retry) -> &'static str {
        "times out and starts a new ballot"
    }
}

/// Bounds with two proposers and with three.
const TWO: Bounds = Bounds::roles(2, 1);
const THREE: Bounds = Bounds::roles(3, 1);

/// Returns the state of the acceptor, or `None` if it is down.
fn acceptor(world: &World<SchemeTwo>) -> Option<Acceptor> {
    world.up().find_map(|(_, state)| match state {
        State::Acceptor(acceptor) => Some(*acceptor),
        State::Proposer(_) => None,
    })
}

/// Returns the number of running proposers whose stage meets a condition.
fn count_stages(world: &World<SchemeTwo>, condition: fn(&Stage) -> bool) -> usize {
    world.count(|state| matches!(state, State::Proposer(proposer) if condition(&proposer.stage)))
}
