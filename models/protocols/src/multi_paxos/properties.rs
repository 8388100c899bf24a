//! The invariants, known weaknesses and mutants of Multi-Paxos.
//!
//! Spec: `spec/introduction/consensus.md`.

use super::explain::{describe_value, describe_vote, for_slot};
use super::{Rule::*, *};
use crate::prelude::*;
use crate::protocol::neighbours;
use crate::replicas;

impl Protocol for MultiPaxos {
    /// For each slot and vote, the servers that have ever accepted it.
    type Ghost = VecMap<(Slot, Vote), VecSet<Id>>;

    const SYMMETRIC: bool = true;
    const INFO: ProtocolInfo = ProtocolInfo {
        name: "multi_paxos",
        about: "Multi-Paxos: Paxos decides each slot of a log, with one first phase per leader",
        bounds: &[
            THREE.writes(1).timeouts(2).crashes(1),
            THREE.writes(2).timeouts(1).crashes(1),
            THREE.writes(2).timeouts(2),
        ],
        durable: "every server: its promise and its vote in each slot, before it sends them",
    };

    const INVARIANTS: &'static [Invariant<Self>] = &[
        Invariant {
            id: "multi_agreement",
            category: Agreement,
            prose: "No two values are chosen for a slot.",
            broken: |_, world| {
                let (slot, one, other) =
                    in_same_slot(chosen(world)).find(|(_, one, other)| one.value != other.value)?;
                let one = for_slot(slot, one);
                let other = describe_vote(other);
                Some(format!(
                    "one majority accepted {one}, and another accepted {other}"
                ))
            },
            witness_id: "slot_chosen_in_two_ballots",
            witness: |_, world| in_same_slot(chosen(world)).next().is_some(),
            mutants: &[
                ("multi_own_value", AdoptsValue, TWO.timeouts(2)),
                ("multi_breaks_promise", KeepsPromise, TWO.timeouts(2)),
                (
                    "multi_forgets_promise",
                    SavesPromise,
                    TWO.timeouts(2).crashes(1),
                ),
                (
                    "multi_forgets_votes",
                    SavesVotes,
                    TWO.timeouts(2).crashes(1),
                ),
            ],
        },
        Invariant {
            id: "multi_known_is_chosen",
            category: Agreement,
            prose: "Every value that a server considers chosen is chosen.",
            broken: |model, world| {
                let is_chosen = |pair| chosen(world).any(|(slot, vote)| (slot, vote.value) == pair);
                world.up().find_map(|(id, state)| {
                    let mut known = state.chosen.iter().map(|(slot, value)| (*slot, *value));
                    let (Slot(slot), value) = known.find(|pair| !is_chosen(*pair))?;
                    let name = model.protocol.name_of(id);
                    let value = describe_value(value);
                    Some(format!(
                        "{name} wrongly considers {value} chosen in slot {slot}"
                    ))
                })
            },
            witness_id: "two_servers_know",
            witness: |_, world| world.count(|state| !state.chosen.is_empty()) > 1,
            mutants: &[("multi_minority", NoMinority, THREE.timeouts(1))],
        },
        Invariant {
            id: "multi_validity",
            category: Validity,
            prose: "Every accepted value is a client's command or a no-op that fills a gap.",
            broken: |model, world| {
                let (last, _) = proposed(world).last()?;
                let (Slot(slot), vote) = proposed(world).find(|(slot, vote)| match vote.value {
                    NO_OP => *slot == last,
                    Value(number) => number > model.bounds.writes,
                })?;
                let vote = describe_vote(vote);
                Some(format!(
                    "slot {slot} accepted {vote}, which no client requested"
                ))
            },
            witness_id: "gap_is_filled",
            witness: |_, world| chosen(world).any(|(_, vote)| vote.value == NO_OP),
            mutants: &[(
                "multi_no_op_behind",
                FillsGapsAlone,
                THREE.writes(0).timeouts(1),
            )],
        },
        Invariant {
            id: "multi_chosen_stays",
            category: Stability,
            prose: "Once a value is chosen for a slot, every newer ballot proposes it there.",
            broken: |_, world| {
                chosen(world).find_map(|(slot, was)| {
                    let later = newer(world, slot, was).find(|vote| vote.value != was.value)?;
                    let was = for_slot(slot, was);
                    let later = describe_vote(later);
                    Some(format!(
                        "{was} is chosen, but a leader later proposes {later}"
                    ))
                })
            },
            witness_id: "slot_proposed_after_chosen",
            witness: |_, world| {
                chosen(world).any(|(slot, was)| newer(world, slot, was).next().is_some())
            },
            mutants: &[("multi_own_value", AdoptsValue, TWO.timeouts(2))],
        },
        Invariant {
            id: "multi_in_order",
            category: Stability,
            prose: "When a client receives the response to a command, all earlier slots are chosen.",
            broken: |_, world| {
                let gap = first_gap(world);
                let prefix = || chosen(world).filter(|(slot, _)| *slot < gap);
                let is_ready =
                    |done: &Msg| prefix().any(|(_, vote)| *done == Msg::Done(vote.value));
                let early = Self::message(world.responses().find(|done| !is_ready(done))?);
                Some(format!(
                    "the client received {early}, but an earlier slot is not chosen"
                ))
            },
            witness_id: "gap_before_chosen",
            witness: |_, world| chosen(world).last().map(|(last, _)| last) > Some(first_gap(world)),
            mutants: &[("multi_responds_early", InOrder, TWO.timeouts(1))],
        },
        Invariant {
            id: "multi_no_gaps",
            category: Stability,
            prose: "A leader has proposed a value for every slot up to its last one.",
            broken: |model, world| {
                let mut leaders = world.up().filter(|(_, state)| leads(state));
                leaders.find_map(|(id, state)| {
                    let mut slots = state.disk.votes.keys().zip(1..);
                    let (Slot(slot), _) = slots.find(|(slot, index)| slot.0 != *index)?;
                    let name = model.protocol.name_of(id);
                    Some(format!("{name} leads, but has a gap before slot {slot}"))
                })
            },
            witness_id: "leader_fills_gap",
            witness: |_, world| {
                let has_no_op = |votes: &Votes| votes.values().any(|vote| vote.value == NO_OP);
                world.count(|state| leads(state) && has_no_op(&state.disk.votes)) > 0
            },
            mutants: &[("multi_leaves_gap", FillsGaps, TWO.timeouts(2))],
        },
        Invariant {
            id: "multi_one_value_a_ballot",
            category: Leadership,
            prose: "Each ballot proposes at most one value for a slot.",
            broken: |_, world| {
                let mut pairs = in_same_slot(proposed(world));
                let (Slot(slot), one, other) = pairs.find(|(_, a, b)| a.ballot == b.ballot)?;
                let one = describe_vote(one);
                let other = describe_vote(other);
                Some(format!("slot {slot} has the proposals {one} and {other}"))
            },
            witness_id: "slot_proposed_in_two_ballots",
            witness: |_, world| in_same_slot(proposed(world)).next().is_some(),
            mutants: &[("multi_reuses_slot", UsesSlotOnce, TWO.timeouts(1))],
        },
        Invariant {
            id: "multi_majority_goes_on",
            category: Progress,
            prose: "With a minority of the servers down, every command can complete.",
            broken: replicas::minority_blocks,
            witness_id: "minority_down",
            witness: |_, world| world.down() == 1,
            mutants: &[("multi_waits_for_all", Majority, THREE.crashes(1))],
        },
    ];

    const CLAIMS: &'static [Claim<Self>] = &[Claim {
        id: "multi_majority_down",
        category: Progress,
        prose: "No command completes while a majority of the servers is down",
        bounds: THREE.timeouts(1).crashes(2),
        found: replicas::majority_blocks,
    }];

    fn requests(&self, writes: u8) -> Vec<(Id, Msg)> {
        replicas::requests(&self.servers, writes, |number| Msg::Request(Value(number)))
    }

    fn is_obsolete(&self, receiver: &State, envelope: &Envelope<Msg>) -> bool {
        let State { disk, role, .. } = receiver;
        match &envelope.message {
            Msg::Prepare(ballot) => {
                disk.promised >= Some(*ballot) && self.broken != Some(Rule::SavesPromise)
            }
            Msg::Promise(ballot, _) => match role {
                Role::Preparing(promises, _) => {
                    disk.promised > Some(*ballot) || promises.contains(&envelope.src)
                }
                Role::Follower | Role::Leader(_) => disk.promised >= Some(*ballot),
            },
            Msg::Accept(slot, vote) => {
                let refused =
                    disk.promised > Some(vote.ballot) && self.broken != Some(Rule::KeepsPromise);
                let known =
                    disk.votes.get(slot) == Some(vote) && self.broken != Some(Rule::SavesVotes);
                refused || known
            }
            Msg::Accepted(slot, ballot) => match role {
                Role::Leader(waiting) => {
                    let counted = |accepted: &VecSet<Id>| accepted.contains(&envelope.src);
                    disk.promised > Some(*ballot) || waiting.get(slot).is_none_or(counted)
                }
                Role::Follower | Role::Preparing(..) => disk.promised >= Some(*ballot),
            },
            // After a crash, the server may need this message again for the current ballot.
            Msg::Chosen(_, vote) => disk.promised > Some(vote.ballot),
            Msg::Request(_) | Msg::Done(_) => false,
        }
    }

    fn update_ghost(&self, world: &World<Self>, ghost: &mut Self::Ghost) {
        for (index, node) in world.nodes.iter().enumerate() {
            for (slot, vote) in node.state.iter().flat_map(|state| &state.disk.votes) {
                let accepted = ghost.entry((*slot, *vote)).or_default();
                accepted.insert(Id::from(index));
            }
        }
    }
}

const THREE: Bounds = Bounds::servers(3);

/// Bounds with two writes.
const TWO: Bounds = THREE.writes(2);

fn leads(state: &State) -> bool {
    matches!(state.role, Role::Leader(_))
}

/// Iterates over all votes that were proposed, sorted by slot and ballot. A leader accepts each of
/// its own proposals.
fn proposed(world: &World<MultiPaxos>) -> impl Iterator<Item = (Slot, Vote)> + Clone {
    world.ghost.keys().copied()
}

/// Iterates over the votes that a majority has accepted, sorted by slot and ballot.
fn chosen(world: &World<MultiPaxos>) -> impl Iterator<Item = (Slot, Vote)> + Clone {
    let votes = world.ghost.iter();
    let size = world.nodes.len();
    votes.filter_map(move |(vote, ids)| is_majority(ids.len(), size).then_some(*vote))
}

/// Iterates over the proposals for a slot whose ballot is newer than that of `old`.
fn newer(world: &World<MultiPaxos>, slot: Slot, old: Vote) -> impl Iterator<Item = Vote> {
    let is_newer = move |(other, vote): &(Slot, Vote)| *other == slot && vote.ballot > old.ballot;
    proposed(world).filter(is_newer).map(|(_, vote)| vote)
}

/// Iterates over the pairs of consecutive votes that are for the same slot.
fn in_same_slot(
    votes: impl Iterator<Item = (Slot, Vote)> + Clone,
) -> impl Iterator<Item = (Slot, Vote, Vote)> {
    let pairs = neighbours(votes).filter(|((one, _), (other, _))| one == other);
    pairs.map(|((slot, one), (_, other))| (slot, one, other))
}

/// Returns the first slot for which no value is chosen.
fn first_gap(world: &World<MultiPaxos>) -> Slot {
    let next = |gap: Slot, (slot, _)| if slot == gap { Slot(gap.0 + 1) } else { gap };
    chosen(world).fold(Slot(1), next)
}
