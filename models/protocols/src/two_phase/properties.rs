//! The invariants, known weaknesses and mutants of two-phase commit, and the descriptions of its
//! states.
//!
//! Spec: `spec/introduction/consensus.md`.

use super::{Rule::*, *};
use crate::prelude::*;
use crate::transaction::{Outcomes, count_commits, count_ended, count_in};

impl Protocol for TwoPhase {
    type Ghost = Outcomes;

    const LOG: bool = false;
    const MIN_SERVERS: u8 = 2;
    const MAX_WRITES: u8 = 2;
    const INFO: ProtocolInfo = ProtocolInfo {
        name: "two_phase",
        about: "two-phase commit: a coordinator collects all votes, and then announces the decision",
        bounds: &[
            THREE.writes(2).timeouts(2).crashes(1),
            THREE.timeouts(1).crashes(2),
            THREE.writes(2).timeouts(2).crashes(1).timely(),
        ],
        durable: "participant: its vote and outcome, before it sends them; coordinator: the start, and the \
                  decision before it sends it",
    };

    const INVARIANTS: &'static [Invariant<Self>] = &[
        Invariant {
            id: "commit_atomic",
            category: Agreement,
            prose: "No participant commits while another one aborts.",
            broken: transaction::split,
            witness_id: "two_committed",
            witness: |_, world| count_commits(&world.ghost) > 1,
            mutants: &[
                ("tpc_aborts_after_vote", WaitsForDecision, THREE.timeouts(1)),
                ("tpc_forgets_vote", SavesVote, THREE.timeouts(1).crashes(1)),
                ("tpc_forgets_decision", SavesDecision, THREE.crashes(1)),
            ],
        },
        Invariant {
            id: "commit_voted",
            category: Validity,
            prose: "No participant commits before all have voted yes.",
            broken: transaction::too_early,
            witness_id: "committed_and_prepared",
            witness: |_, world| committed_and_prepared(world),
            mutants: &[("tpc_one_vote", AllVotes, THREE)],
        },
        Invariant {
            id: "outcome_stays",
            category: Stability,
            prose: "The outcome of a participant never changes.",
            broken: transaction::changed,
            witness_id: "ended_after_restart",
            witness: |model, world| model.has_recovered(world) && all_ended(model, world),
            mutants: &[("tpc_forgets_outcome", SavesOutcome, THREE.crashes(1))],
        },
        Invariant {
            id: "all_up_ends",
            category: Progress,
            prose: "While all servers are up, every participant can reach an outcome.",
            broken: |model, world| {
                let stuck = world.down() == 0 && !model.leads_to(world, all_ended);
                let why = "all servers are up, but a participant cannot reach an outcome";
                stuck.then(|| why.to_owned())
            },
            witness_id: "all_up_again",
            witness: |model, world| {
                model.has_recovered(world) && count_in(world, Phase::Prepared) > 0
            },
            mutants: &[("tpc_never_recovers", Recovers, THREE.crashes(1))],
        },
    ];

    const CLAIMS: &'static [Claim<Self>] = &[
        Claim {
            id: "coordinator_blocks",
            category: Progress,
            prose: "If the coordinator crashes after the votes, the participants hold their locks until it returns",
            bounds: THREE.crashes(1),
            found: |model, world| {
                let stuck = !world.is_up(model.protocol.coordinator)
                    && count_in(world, Phase::Prepared) == model.protocol.participants.len()
                    && !model.leads_to(world, |_, world| count_ended(world) > 0);
                let why = "all participants have voted yes and hold their locks, and none can \
                           finish while the coordinator is down";
                stuck.then(|| why.to_owned())
            },
        },
        Claim {
            id: "some_commit",
            category: Progress,
            prose: "If the coordinator crashes while it sends the commit, some participants commit and the others block",
            bounds: THREE.crashes(1).timely(),
            found: |model, world| {
                let stuck = !world.is_up(model.protocol.coordinator)
                    && committed_and_prepared(world)
                    && !model.leads_to(world, all_ended);
                let why = "one participant has committed, and the other is blocked while the \
                           coordinator is down";
                stuck.then(|| why.to_owned())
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

impl Describe for TwoPhase {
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
            Msg::Prepare => "Prepare".to_owned(),
            Msg::Vote(true) => "Vote yes".to_owned(),
            Msg::Vote(false) => "Vote no".to_owned(),
            Msg::Decide(outcome) => format!("Decide {outcome}"),
            Msg::Ended(outcome) => format!("Ended: {outcome}"),
        }
    }

    fn timeout(timer: &Timer) -> &'static str {
        match timer {
            Timer::Votes => "times out waiting for votes and aborts",
            Timer::Abort => "times out waiting for Prepare and aborts",
        }
    }
}

const THREE: Bounds = Bounds::servers(3);

/// Returns whether one participant has committed while another still waits for the decision.
fn committed_and_prepared(world: &World<TwoPhase>) -> bool {
    count_in(world, Phase::Ended(Outcome::Commit)) > 0 && count_in(world, Phase::Prepared) > 0
}

fn all_ended(model: &Ensemble<TwoPhase>, world: &World<TwoPhase>) -> bool {
    count_ended(world) == model.protocol.participants.len()
}
