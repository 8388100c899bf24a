//! The invariants, known weaknesses and mutants of three-phase commit, and the descriptions of its
//! states.
//!
//! Spec: `spec/consensus.md`.

use super::{Coordinator, Disk, Msg, Rule, State, ThreePhase, Wait};
use crate::bounds::Bounds;
use crate::environment::{Ensemble, World};
use crate::protocol::{
    Claim, Describe, Invariant, Mutant, PropertyKind, Protocol, ProtocolInfo, mutant,
};
use crate::transaction::{self, Outcome, Phase};
use display::svg::LaneState;
use stateright::actor::Id;
use std::collections::BTreeMap;

impl Protocol for ThreePhase {
    type Rule = Rule;
    /// The first outcome of each participant.
    type Ghost = BTreeMap<Id, Outcome>;

    const LOG: bool = false;
    const INFO: ProtocolInfo = ProtocolInfo {
        name: "three_phase",
        about: "three-phase commit: all participants learn the result of the vote before any commits",
        bounds: &[
            THREE.writes(2).timeouts(3).timely(),
            THREE.writes(2).timeouts(3).crashes(1).timely(),
            THREE.writes(2).timeouts(2).crashes(1),
        ],
        durable: "participant: its vote, precommit and outcome, before it sends them; coordinator: the start \
                  and the decision",
    };

    const INVARIANTS: &'static [Invariant<Self>] = &[
        Invariant {
            id: "timely_atomic",
            term: PropertyKind::Agreement,
            prose: "In a synchronous network without failures, no participant commits while another aborts.",
            broken: |model, world| {
                if model.bounds.timely && no_failures(model, world) {
                    transaction::split(&model.protocol, &world.ghost)
                } else {
                    None
                }
            },
            witness_id: "two_committed_in_time",
            witness: |model, world| {
                let commits = world.ghost.values().filter(|o| **o == Outcome::Commit);
                model.bounds.timely && no_failures(model, world) && commits.count() > 1
            },
        },
        Invariant {
            id: "three_phase_voted",
            term: PropertyKind::Validity,
            prose: "No participant commits before all have voted.",
            broken: |model, world| {
                transaction::too_early(model, world, &model.protocol.participants)
            },
            witness_id: "committed_by_one",
            witness: |_, world| {
                let commits = world.ghost.values().filter(|o| **o == Outcome::Commit);
                commits.count() == 1
            },
        },
        Invariant {
            id: "three_phase_stays",
            term: PropertyKind::Stability,
            prose: "The outcome of a participant never changes.",
            broken: |model, world| transaction::changed(model, world, &world.ghost, phase),
            witness_id: "all_ended_after_restart",
            witness: |model, world| {
                !no_failures(model, world) && world.down() == 0 && world.ghost.len() == 2
            },
        },
        Invariant {
            id: "no_participant_blocks",
            term: PropertyKind::Progress,
            prose: "The running participants can reach an outcome, whichever servers are down.",
            broken: |model, world| {
                let stuck = !model.leads_to(world, all_up_ended);
                stuck.then(|| "a participant cannot reach an outcome".to_owned())
            },
            witness_id: "coordinator_down_after_votes",
            witness: |model, world| {
                let prepared = |(_, state): (Id, &State)| phase(state) == Some(Phase::Prepared);
                !world.is_up(model.protocol.coordinator) && world.up().all(prepared)
            },
        },
    ];

    const CLAIMS: &'static [Claim<Self>] = &[
        Claim {
            id: "partition_splits",
            term: PropertyKind::Agreement,
            prose: "During a partition, one participant commits on its timeout while another aborts",
            bounds: THREE.timeouts(3).partitions(1).timely(),
            found: |model, world| transaction::split(&model.protocol, &world.ghost),
        },
        Claim {
            id: "late_abort_splits",
            term: PropertyKind::Agreement,
            prose: "If the coordinator's abort is late, one participant commits on its timeout while another aborts",
            bounds: THREE.timeouts(2),
            found: |model, world| {
                let coordinator = world.state(model.protocol.coordinator)?;
                let aborts = State::Coordinator(Coordinator::Decided(Outcome::Abort));
                if *coordinator == aborts {
                    transaction::split(&model.protocol, &world.ghost)
                } else {
                    None
                }
            },
        },
        Claim {
            id: "partial_precommit_splits",
            term: PropertyKind::Agreement,
            prose: "If the coordinator crashes while it sends PreCommit, the receivers commit and the others abort",
            bounds: THREE.timeouts(2).crashes(1).timely(),
            found: |model, world| {
                if world.is_up(model.protocol.coordinator) {
                    None
                } else {
                    transaction::split(&model.protocol, &world.ghost)
                }
            },
        },
    ];

    const MUTANTS: &'static [Mutant<Rule>] = &[
        mutant(
            "three_phase_one_vote",
            Rule::AllVotes,
            THREE.writes(2).timeouts(1).timely(),
            "timely_atomic",
        ),
        mutant(
            "three_phase_one_vote",
            Rule::AllVotes,
            THREE.timeouts(1),
            "three_phase_voted",
        ),
        mutant(
            "three_phase_waits",
            Rule::Timeouts,
            THREE.crashes(1).timely(),
            "no_participant_blocks",
        ),
        mutant(
            "three_phase_forgets",
            Rule::SavesOutcome,
            THREE.crashes(1),
            "three_phase_stays",
        ),
    ];

    fn new(bounds: &Bounds, broken: Option<Rule>) -> Self {
        Self {
            coordinator: Id::from(0),
            participants: (1..bounds.size()).map(Id::from).collect(),
            broken,
        }
    }

    /// Requests one transaction. The second write conflicts with it at the last participant.
    fn requests(&self, writes: u8) -> Vec<(Id, Msg)> {
        let last = self.participants[self.participants.len() - 1];
        let all = [(self.coordinator, Msg::Request), (last, Msg::Conflict)];
        all.into_iter().take(usize::from(writes)).collect()
    }

    fn update_ghost(&self, world: &mut World<Self>) {
        transaction::update_ghost(&world.nodes, &mut world.ghost, phase);
    }
}

impl Describe for ThreePhase {
    fn name_of(&self, id: Id) -> String {
        if id == self.coordinator {
            "the coordinator".to_owned()
        } else {
            format!("participant {}", usize::from(id))
        }
    }

    fn state(&self, state: &State) -> String {
        match state {
            State::Coordinator(Coordinator::Idle) => "idle".to_owned(),
            State::Coordinator(Coordinator::Collecting(votes)) => {
                format!("collects votes; yes votes: {}", votes.len())
            }
            State::Coordinator(Coordinator::PreCommitting(acks)) => {
                format!("has sent PreCommit; acknowledged: {}", acks.len())
            }
            State::Coordinator(Coordinator::Decided(outcome)) => format!("has decided: {outcome}"),
            State::Participant(phase) => phase.to_string(),
        }
    }

    fn disk(&self, disk: &Disk) -> String {
        match disk {
            Disk::Coordinator(None) => "started".to_owned(),
            Disk::Coordinator(Some(outcome)) => outcome.to_string(),
            Disk::Participant(phase) => phase.to_string(),
        }
    }

    fn message(&self, message: &Msg) -> String {
        match message {
            Msg::Request => "a request for the transaction".to_owned(),
            Msg::Conflict => "a conflicting write".to_owned(),
            Msg::CanCommit => "CanCommit".to_owned(),
            Msg::Vote(true) => "Vote yes".to_owned(),
            Msg::Vote(false) => "Vote no".to_owned(),
            Msg::PreCommit => "PreCommit".to_owned(),
            Msg::Ack => "Ack".to_owned(),
            Msg::Decide(outcome) => format!("Decide {outcome}"),
            Msg::Ended(outcome) => format!("Ended: {outcome}"),
        }
    }

    fn timeout(&self, _: &Wait) -> &'static str {
        "times out"
    }

    fn lane(&self, state: &State) -> LaneState {
        let phase = match state {
            State::Participant(phase) => *phase,
            State::Coordinator(Coordinator::Idle) => Phase::Working,
            State::Coordinator(Coordinator::Collecting(_)) => Phase::Prepared,
            State::Coordinator(Coordinator::PreCommitting(_)) => Phase::PreCommitted,
            State::Coordinator(Coordinator::Decided(outcome)) => Phase::Ended(*outcome),
        };
        transaction::lane(phase, self.state(state))
    }
}

const THREE: Bounds = Bounds::servers(3);

fn phase(state: &State) -> Option<Phase> {
    match state {
        State::Participant(phase) => Some(*phase),
        State::Coordinator(_) => None,
    }
}

/// Returns whether there has been no crash and no partition so far.
fn no_failures(model: &Ensemble<ThreePhase>, world: &World<ThreePhase>) -> bool {
    let Bounds {
        crashes,
        partitions,
        ..
    } = model.bounds;
    (world.left.crashes, world.left.partitions) == (crashes, partitions)
}

fn all_up_ended(_: &Ensemble<ThreePhase>, world: &World<ThreePhase>) -> bool {
    let ended = |(_, state): (Id, &State)| match phase(state) {
        Some(phase) => matches!(phase, Phase::Ended(_)),
        None => true,
    };
    world.up().all(ended)
}
