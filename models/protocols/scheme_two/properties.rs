//! The invariants, known weaknesses and mutants of scheme two, and the descriptions of its states.
//!
//! Spec: `spec/consensus.md`.

use super::{Disk, Msg, Proposer, Retry, Rule, SchemeTwo, Stage, State};
use crate::acceptor::{Acceptor, Value};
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

impl Protocol for SchemeTwo {
    type Rule = Rule;
    /// Every value that the acceptor ever had.
    type Ghost = BTreeSet<Value>;

    const LOG: bool = false;
    const INFO: ProtocolInfo = ProtocolInfo {
        name: "scheme_two",
        about: "a single acceptor whose lock a newer ballot can preempt",
        bounds: &[
            Bounds::roles(2, 1).timeouts(1).crashes(2),
            Bounds::roles(3, 1).crashes(1),
        ],
        durable: "acceptor: its promise and vote, before it responds; proposer: its round, before it prepares",
    };

    const INVARIANTS: &'static [Invariant<Self>] = &[
        Invariant {
            id: "epoch_agreement",
            term: PropertyKind::Agreement,
            prose: "All clients receive the same value.",
            broken: choice::conflicting_responses,
            witness_id: "two_have_decided",
            witness: |_, world| {
                let decided = |(_, state): &(Id, &State)| {
                    matches!(
                        state,
                        State::Proposer(Proposer {
                            stage: Stage::Decided(_),
                            ..
                        })
                    )
                };
                world.up().filter(decided).count() > 1
            },
        },
        Invariant {
            id: "epoch_validity",
            term: PropertyKind::Validity,
            prose: "Every accepted value was requested by a client.",
            broken: choice::unrequested,
            witness_id: "epoch_value_accepted",
            witness: |_, world| !world.ghost.is_empty(),
        },
        Invariant {
            id: "epoch_value_stays",
            term: PropertyKind::Stability,
            prose: "The accepted value never changes.",
            broken: choice::changed,
            witness_id: "newer_ballot_after_value",
            witness: |model, world| match world.state(model.protocol.acceptor) {
                Some(State::Acceptor(Acceptor { promised, accepted })) => {
                    accepted.is_some_and(|vote| *promised > Some(vote.ballot))
                }
                Some(State::Proposer(_)) | None => false,
            },
        },
        Invariant {
            id: "dead_proposer_is_passed",
            term: PropertyKind::Progress,
            prose: "With the acceptor and one proposer up, a value can be decided even if the lock holder has failed.",
            broken: |model, world| {
                let stuck = suffices(model, world) && !model.leads_to(world, all_done);
                stuck.then(|| "no value can be decided".to_owned())
            },
            witness_id: "dead_proposer_had_access",
            witness: |model, world| match world.state(model.protocol.acceptor) {
                Some(State::Acceptor(Acceptor {
                    promised: Some(ballot),
                    accepted: None,
                })) => suffices(model, world) && !world.is_up(ballot.proposer),
                Some(_) | None => false,
            },
        },
    ];

    const CLAIMS: &'static [Claim<Self>] = &[Claim {
        id: "acceptor_down_blocks",
        term: PropertyKind::Progress,
        prose: "The acceptor is a single point of failure",
        bounds: Bounds::roles(2, 1).crashes(1),
        found: |model, world| {
            let asks = |(_, state): (Id, &State)| {
                matches!(
                    state,
                    State::Proposer(Proposer {
                        stage: Stage::Asking(_),
                        ..
                    })
                )
            };
            let dead = !world.is_up(model.protocol.acceptor) && world.up().any(asks);
            let stuck = dead && !model.leads_to(world, all_done);
            stuck.then(|| {
                "all proposers are up, but no value can be decided while the acceptor is down"
                    .to_owned()
            })
        },
    }];

    const MUTANTS: &'static [Mutant<Rule>] = &[
        mutant(
            "epoch_old_accepted",
            Rule::NewestOnly,
            TWO,
            "epoch_value_stays",
        ),
        mutant("epoch_own_value", Rule::AdoptsValue, TWO, "epoch_agreement"),
        mutant(
            "epoch_own_value",
            Rule::AdoptsValue,
            TWO,
            "epoch_value_stays",
        ),
        mutant(
            "epoch_forgets_value",
            Rule::SavesVote,
            TWO.crashes(1),
            "epoch_agreement",
        ),
        mutant(
            "epoch_unasked",
            Rule::WaitsForRequest,
            TWO,
            "epoch_validity",
        ),
        mutant(
            "epoch_locked",
            Rule::Preempts,
            TWO.crashes(1),
            "dead_proposer_is_passed",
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
            let value = acceptor.accepted.map(|vote| vote.value);
            world.ghost.extend(value);
        }
    }
}

impl Describe for SchemeTwo {
    fn name_of(&self, id: Id) -> String {
        if id == self.acceptor {
            "the acceptor".to_owned()
        } else {
            format!("proposer {}", usize::from(id) + 1)
        }
    }

    fn state(&self, state: &State) -> String {
        match state {
            State::Acceptor(acceptor) => acceptor.to_string(),
            State::Proposer(Proposer { round, stage }) => match stage {
                Stage::Idle => format!("idle, last round {round}"),
                Stage::Asking(value) => format!("prepares round {round}, for {value}"),
                Stage::Proposing(value) => format!("proposes {value} in round {round}"),
                Stage::Decided(value) => format!("has learned {value}"),
            },
        }
    }

    fn disk(&self, disk: &Disk) -> String {
        match disk {
            Disk::Round(round) => format!("round {round}"),
            Disk::Acceptor(acceptor) => acceptor.to_string(),
        }
    }

    fn message(&self, message: &Msg) -> String {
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

    fn timeout(&self, _: &Retry) -> &'static str {
        "times out and starts a new ballot"
    }

    fn lane(&self, state: &State) -> LaneState {
        let kind = match state {
            State::Acceptor(Acceptor { accepted: None, .. }) => LaneRole::Idle,
            State::Acceptor(_) => LaneRole::Follows,
            State::Proposer(proposer) => match proposer.stage {
                Stage::Idle | Stage::Asking(_) => LaneRole::Idle,
                Stage::Proposing(_) => LaneRole::Follows,
                Stage::Decided(_) => LaneRole::Leads,
            },
        };
        let words = self.state(state);
        LaneState { kind, label: words }
    }
}

const TWO: Bounds = Bounds::roles(2, 1);

/// Returns whether the acceptor and at least one proposer are up.
fn suffices(model: &Ensemble<SchemeTwo>, world: &World<SchemeTwo>) -> bool {
    let up = |id: &Id| world.is_up(*id);
    up(&model.protocol.acceptor) && model.protocol.proposers.iter().any(up)
}
