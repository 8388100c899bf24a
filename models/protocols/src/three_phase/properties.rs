//! The invariants, known weaknesses and mutants of three-phase commit, and the descriptions of its
//! states.
//!
//! Spec: `spec/introduction/consensus.md`.

use super::{Rule::*, *};
use crate::prelude::*;
use crate::transaction::{Outcomes, count_commits, count_in, phases, split};

impl Protocol for ThreePhase {
    type Ghost = Outcomes;

    const LOG: bool = false;
    const MIN_SERVERS: u8 = 2;
    const MAX_WRITES: u8 = 2;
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
            category: Agreement,
            prose: "In a synchronous network without failures, no participant commits while another aborts.",
            broken: |model, world| {
                split(model, world).filter(|_| model.bounds.timely && no_failures(model, world))
            },
            witness_id: "two_committed_in_time",
            witness: |model, world| {
                model.bounds.timely && no_failures(model, world) && count_commits(&world.ghost) > 1
            },
            mutants: &[(
                "three_phase_one_vote",
                AllVotes,
                THREE.writes(2).timeouts(1).timely(),
            )],
        },
        Invariant {
            id: "three_phase_voted",
            category: Validity,
            prose: "No participant commits before all have voted.",
            broken: transaction::too_early,
            witness_id: "committed_by_one",
            witness: |_, world| count_commits(&world.ghost) == 1,
            mutants: &[("three_phase_one_vote", AllVotes, THREE.timeouts(1))],
        },
        Invariant {
            id: "three_phase_stays",
            category: Stability,
            prose: "The outcome of a participant never changes.",
            broken: transaction::changed,
            witness_id: "all_ended_after_restart",
            witness: |model, world| {
                !no_failures(model, world) && world.down() == 0 && world.ghost.len() == 2
            },
            mutants: &[("three_phase_forgets", SavesOutcome, THREE.crashes(1))],
        },
        Invariant {
            id: "no_participant_blocks",
            category: Progress,
            prose: "The running participants can reach an outcome, whichever servers are down.",
            broken: |model, world| {
                let stuck = !model.leads_to(world, all_up_ended);
                stuck.then(|| "a participant cannot reach an outcome".to_owned())
            },
            witness_id: "coordinator_down_after_votes",
            witness: |model, world| {
                !world.is_up(model.protocol.coordinator)
                    && count_in(world, Phase::Prepared) == world.up().count()
            },
            mutants: &[("three_phase_waits", Timeouts, THREE.crashes(1).timely())],
        },
    ];

    const CLAIMS: &'static [Claim<Self>] = &[
        Claim {
            id: "partition_splits",
            category: Agreement,
            prose: "During a partition, one participant commits on its timeout while another aborts",
            bounds: THREE.timeouts(3).partitions(1).timely(),
            found: split,
        },
        Claim {
            id: "late_abort_splits",
            category: Agreement,
            prose: "If the coordinator's abort is late, one participant commits on its timeout while another aborts",
            bounds: THREE.timeouts(2),
            found: |model, world| {
                let coordinator = world.state(model.protocol.coordinator)?;
                let aborted = State::Coordinator(Coordinator::Decided(Outcome::Abort));
                split(model, world).filter(|_| *coordinator == aborted)
            },
        },
        Claim {
            id: "partial_precommit_splits",
            category: Agreement,
            prose: "If the coordinator crashes while it sends PreCommit, the receivers commit and the others abort",
            bounds: THREE.timeouts(2).crashes(1).timely(),
            found: |model, world| {
                split(model, world).filter(|_| !world.is_up(model.protocol.coordinator))
            },
        },
    ];

    fn requests(&self, writes: u8) -> Vec<(Id, Msg)> {
        self.requests_with(writes, Msg::Request, Msg::Conflict)
    }

    fn update_ghost(&self, world: &World<Self>, ghost: &mut Self::Ghost) {
        transaction::update_ghost(world, ghost);
    }
}

impl Describe for ThreePhase {
    fn state(state: &State) -> (LaneRole, String) {
        state.describe()
    }

    fn disk(disk: &Disk) -> String {
        disk.describe()
    }

    fn message(message: &Msg) -> String {
        match message {
            Msg::Request => "a request for the transaction".to_owned(),
            Msg::Conflict => "a conflicting write".to_owned(),
            Msg::CanCommit | Msg::PreCommit | Msg::Ack => format!("{message:?}"),
            Msg::Vote(true) => "Vote yes".to_owned(),
            Msg::Vote(false) => "Vote no".to_owned(),

            Msg::Decide(outcome) => format!("Decide {outcome}"),
            Msg::Ended(outcome) => format!("Ended: {outcome}"),
        }
    }

    fn timeout(_: &Wait) -> &'static str {
        "times out"
    }
}

const THREE: Bounds = Bounds::servers(3);

/// Returns whether there has been no crash and no partition so far.
fn no_failures(model: &Ensemble<ThreePhase>, world: &World<ThreePhase>) -> bool {
    world.left.crashes == model.bounds.crashes && world.left.partitions == model.bounds.partitions
}

fn all_up_ended(_: &Ensemble<ThreePhase>, world: &World<ThreePhase>) -> bool {
    phases(world).all(|(_, phase)| matches!(phase, Phase::Ended(_)))
}
