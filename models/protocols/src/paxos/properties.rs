//! The invariants, known weaknesses and mutants of Paxos, and the descriptions of its states.
//!
//! Spec: `spec/introduction/consensus.md`.

use super::duel::duel;
use super::{Rule::*, *};
use crate::choice;
use crate::prelude::*;
use crate::protocol::neighbours;
/// The ghost state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Ghost {
    /// For each vote, the acceptors that have ever accepted it.
    pub votes: VecMap<Vote, VecSet<Id>>,
    /// All votes that were ever proposed.
    proposed: VecSet<Vote>,
}

impl Protocol for Paxos {
    type Ghost = Ghost;

    const LOG: bool = false;
    const INFO: ProtocolInfo = ProtocolInfo {
        name: "paxos",
        about: "Paxos: proposers use ballots, and a majority of the acceptors chooses one value",
        bounds: &[TWO.timeouts(1), TWO.crashes(1), TWO],
        durable: "acceptor: its promise and vote, before it responds; proposer: its round, before it prepares",
    };

    const INVARIANTS: &'static [Invariant<Self>] = &[
        Invariant {
            id: "paxos_agreement",
            category: Agreement,
            prose: "No two values are chosen.",
            broken: |model, world| {
                let mut pairs = neighbours(chosen(model, world));
                let (one, other) = pairs.find(|(one, other)| one.value != other.value)?;
                Some(format!(
                    "one majority accepted {one}, and another accepted {other}"
                ))
            },
            witness_id: "chosen_in_two_ballots",
            witness: |model, world| chosen(model, world).count() > 1,
            mutants: &[
                ("paxos_own_value", AdoptsValue, TWO),
                ("paxos_oldest_vote", NewestFirst, TWO.timeouts(1)),
                ("paxos_breaks_promise", KeepsPromise, TWO),
                ("paxos_forgets_vote", SavesVotes, TWO.crashes(1)),
            ],
        },
        Invariant {
            id: "paxos_validity",
            category: Validity,
            prose: "Every accepted value was requested by a client.",
            broken: |model, world| {
                let asked = 1..=model.bounds.writes;
                let mut votes = world.ghost.votes.keys();
                let wrong = votes.find(|vote| !asked.contains(&vote.value.0));
                wrong.map(|vote| format!("an acceptor accepted {vote}, which no client requested"))
            },
            witness_id: "two_values_accepted",
            witness: |_, world| {
                neighbours(world.ghost.votes.keys()).any(|(one, other)| one.value != other.value)
            },
            mutants: &[("paxos_unasked", WaitsForRequest, ONE)],
        },
        Invariant {
            id: "paxos_chosen_stays",
            category: Stability,
            prose: "Once a value is chosen, every newer ballot proposes it.",
            broken: |model, world| {
                chosen(model, world).find_map(|was| {
                    let mut newer = world
                        .ghost
                        .proposed
                        .iter()
                        .filter(|v| v.ballot > was.ballot);
                    let later = newer.find(|vote| vote.value != was.value)?;
                    Some(format!(
                        "{was} is chosen, but a proposer later proposes {later}"
                    ))
                })
            },
            witness_id: "proposed_after_chosen",
            witness: |model, world| {
                let newest = world.ghost.proposed.last().map(|vote| vote.ballot);
                chosen(model, world).any(|was| Some(was.ballot) < newest)
            },
            mutants: &[("paxos_own_value", AdoptsValue, TWO)],
        },
        Invariant {
            id: "paxos_one_value_a_ballot",
            category: Leadership,
            prose: "Each ballot proposes at most one value.",
            broken: |_, world| {
                let mut pairs = neighbours(world.ghost.proposed.iter());
                let (one, other) = pairs.find(|(one, other)| one.ballot == other.ballot)?;
                Some(format!("both {one} and {other} were proposed"))
            },
            witness_id: "two_ballots_propose",
            witness: |_, world| {
                neighbours(world.ghost.proposed.iter())
                    .any(|(one, other)| one.ballot != other.ballot)
            },
            mutants: &[("paxos_forgets_round", SavesRounds, TWO.crashes(1))],
        },
        Invariant {
            id: "paxos_minority_may_fail",
            category: Progress,
            prose: "With a majority of acceptors and one proposer up, a value can be decided.",
            broken: |model, world| {
                let stuck = model.protocol.enough_are_up(world) && !model.leads_to(world, all_done);
                stuck.then(|| "no decision is reachable".to_owned())
            },
            witness_id: "acceptor_down",
            witness: |model, world| world.down() == 1 && model.protocol.enough_are_up(world),
            mutants: &[("paxos_waits_for_all", Majority, ONE.crashes(1))],
        },
    ];

    const CLAIMS: &'static [Claim<Self>] = &[
        Claim {
            id: "paxos_duel",
            category: Progress,
            prose: "Two proposers may preempt each other forever",
            bounds: TWO.timeouts(1),
            found: duel,
        },
        Claim {
            id: "paxos_majority_down",
            category: Progress,
            prose: "No value is decided while a majority of the acceptors is down",
            bounds: ONE.crashes(2),
            found: |model, world| {
                let asked =
                    |state: &State| matches!(state, State::Proposer(p) if p.value.is_some());
                let dead = world.count(asked) > 0 && !model.protocol.enough_are_up(world);
                let stuck = dead && !model.leads_to(world, all_done);
                stuck.then(|| "no decision is reachable while a majority is down".to_owned())
            },
        },
    ];

    fn requests(&self, writes: u8) -> Vec<(Id, Msg)> {
        choice::requests(&self.proposers, writes, Msg::Request)
    }

    fn is_obsolete(&self, receiver: &State, envelope: &Envelope<Msg>) -> bool {
        if self.broken == Some(Rule::SavesRounds) {
            return false; // This mutant may reuse a ballot that would otherwise be obsolete.
        }
        match (receiver, &envelope.message) {
            (State::Acceptor(acceptor), Msg::Prepare(ballot)) => acceptor.promised >= Some(*ballot),
            (State::Acceptor(acceptor), Msg::Accept(vote)) => {
                let refused = self.broken != Some(Rule::KeepsPromise)
                    && acceptor.promised > Some(vote.ballot);
                refused || acceptor.accepted == Some(*vote)
            }
            (State::Proposer(proposer), Msg::Promise(ballot, _)) => match &proposer.stage {
                Stage::Preparing(promises) => {
                    let counted = promises.contains_key(&envelope.src);
                    ballot.round < proposer.round || counted && ballot.round == proposer.round
                }
                Stage::Idle | Stage::Accepting(..) | Stage::Decided(_) => {
                    ballot.round <= proposer.round
                }
            },
            (State::Proposer(proposer), Msg::Accepted(vote)) => match &proposer.stage {
                Stage::Accepting(current, accepted) => {
                    vote != current || accepted.contains(&envelope.src)
                }
                Stage::Preparing(_) => vote.ballot.round < proposer.round,
                Stage::Idle | Stage::Decided(_) => vote.ballot.round <= proposer.round,
            },
            _ => false,
        }
    }

    fn update_ghost(&self, world: &World<Self>, ghost: &mut Self::Ghost) {
        for id in world.ids() {
            match world.state(id) {
                Some(State::Acceptor(acceptor)) => {
                    if let Some(vote) = acceptor.accepted {
                        ghost.votes.entry(vote).or_default().insert(id);
                    }
                }
                Some(State::Proposer(proposer)) => {
                    if let Stage::Accepting(vote, _) = proposer.stage {
                        ghost.proposed.insert(vote);
                    }
                }
                None => {}
            }
        }
    }
}

impl Describe for Paxos {
    fn state(state: &State) -> (LaneRole, String) {
        match state {
            State::Acceptor(acceptor) => acceptor.describe(),
            State::Proposer(Proposer { round, stage, .. }) => match stage {
                Stage::Idle => (Idle, format!("idle, last round {round}")),
                Stage::Preparing(promises) => {
                    let count = promises.len();
                    (Idle, format!("prepares round {round}, promises: {count}"))
                }
                Stage::Accepting(vote, accepted) => {
                    let count = accepted.len();
                    (Follows, format!("proposes {vote}, accepted by {count}"))
                }
                Stage::Decided(value) => (Leads, format!("knows that {value} is chosen")),
            },
        }
    }

    fn label(state: &State) -> String {
        match state {
            State::Acceptor(Acceptor { promised, accepted }) => match (promised, accepted) {
                (_, Some(vote)) => vote.to_string(),
                (Some(ballot), None) => format!("promised {ballot}"),
                (None, None) => String::new(),
            },
            State::Proposer(Proposer { round, stage, .. }) => match stage {
                Stage::Idle => String::new(),
                Stage::Preparing(_) => format!("prepares round {round}"),
                Stage::Accepting(vote, _) => format!("proposes {}", vote.value),
                Stage::Decided(value) => format!("knows {value}"),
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
            Msg::Promise(ballot, None) => format!("Promise {ballot}"),
            Msg::Promise(ballot, Some(vote)) => format!("Promise {ballot} (accepted {vote})"),
            Msg::Accept(vote) => format!("Accept {vote}"),
            Msg::Accepted(vote) => format!("Accepted {vote}"),
            Msg::Decided(value) => format!("Decided {value}"),
        }
    }

    fn timeout(_: &Retry) -> &'static str {
        "times out and starts a new ballot"
    }
}

/// Bounds with one proposer and with two.
const ONE: Bounds = Bounds::roles(1, 3);
const TWO: Bounds = Bounds::roles(2, 3);

/// Iterates over the votes that a majority of the acceptors has accepted, sorted by ballot.
fn chosen(model: &Ensemble<Paxos>, world: &World<Paxos>) -> impl Iterator<Item = Vote> + Clone {
    let size = model.protocol.acceptors.len();
    let votes = world.ghost.votes.iter();
    votes.filter_map(move |(vote, ids)| is_majority(ids.len(), size).then_some(*vote))
}
