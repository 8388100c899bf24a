//! The invariants, known weaknesses and mutants of two-phase commit, and the descriptions of its
//! states.
//!
//! Spec: `spec/consensus.md`.

use super::{Coordinator, Disk, Msg, Rule, State, Timer, TwoPhase};
use crate::bounds::Bounds;
use crate::environment::{Ensemble, World};
use crate::protocol::{
    Claim, Describe, Invariant, Mutant, PropertyKind, Protocol, ProtocolInfo, mutant,
};
use crate::transaction::{self, Outcome, Phase};
use display::svg::LaneState;
use stateright::actor::Id;
use std::collections::BTreeMap;

impl Protocol for TwoPhase {
    type Rule = Rule;
    /// The first outcome of each participant.
    type Ghost = BTreeMap<Id, Outcome>;

    const LOG: bool = false;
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
            term: PropertyKind::Agreement,
            prose: "No participant commits while another one aborts.",
            broken: |model, world| transaction::split(&model.protocol, &world.ghost),
            witness_id: "two_committed",
            witness: |_, world| {
                world
                    .ghost
                    .values()
                    .filter(|o| **o == Outcome::Commit)
                    .count()
                    > 1
            },
        },
        Invariant {
            id: "commit_voted",
            term: PropertyKind::Validity,
            prose: "No participant commits before all have voted yes.",
            broken: |model, world| {
                transaction::too_early(model, world, &model.protocol.participants)
            },
            witness_id: "committed_and_prepared",
            witness: |model, world| {
                let phases = phases(model, world);
                phases.contains(&Some(Phase::Prepared))
                    && phases.contains(&Some(Phase::Ended(Outcome::Commit)))
            },
        },
        Invariant {
            id: "outcome_stays",
            term: PropertyKind::Stability,
            prose: "The outcome of a participant never changes.",
            broken: |model, world| transaction::changed(model, world, &world.ghost, phase),
            witness_id: "ended_after_restart",
            witness: |model, world| {
                let ended = |s: &Option<Phase>| matches!(s, Some(Phase::Ended(_)));
                let restarted = world.down() == 0 && world.left.crashes < model.bounds.crashes;
                restarted && phases(model, world).iter().all(ended)
            },
        },
        Invariant {
            id: "all_up_ends",
            term: PropertyKind::Progress,
            prose: "While all servers are up, every participant can reach an outcome.",
            broken: |model, world| {
                let stuck = world.down() == 0 && !model.leads_to(world, all_ended);
                stuck.then(|| {
                    "all servers are up, but a participant cannot reach an outcome".to_owned()
                })
            },
            witness_id: "all_up_again",
            witness: |model, world| {
                let restarted = world.down() == 0 && world.left.crashes < model.bounds.crashes;
                restarted && phases(model, world).contains(&Some(Phase::Prepared))
            },
        },
    ];

    const CLAIMS: &'static [Claim<Self>] = &[
        Claim {
            id: "coordinator_blocks",
            term: PropertyKind::Progress,
            prose: "If the coordinator crashes after the votes, the participants hold their locks until it returns",
            bounds: THREE.crashes(1),
            found: |model, world| {
                let all = phases(model, world);
                let prepared = all.iter().all(|s| *s == Some(Phase::Prepared));
                let stuck = coordinator_down(model, world) && prepared;
                let stuck = stuck && !model.leads_to(world, any_ended);
                stuck.then(|| {
                    "all participants have voted yes and hold their locks, and none can finish while the coordinator is down".to_owned()
                })
            },
        },
        Claim {
            id: "some_commit",
            term: PropertyKind::Progress,
            prose: "If the coordinator crashes while it sends the commit, some participants commit and the others block",
            bounds: THREE.crashes(1).timely(),
            found: |model, world| {
                let all = phases(model, world);
                let mixed = all.contains(&Some(Phase::Prepared))
                    && all.contains(&Some(Phase::Ended(Outcome::Commit)));
                let stuck = coordinator_down(model, world) && mixed;
                let stuck = stuck && !model.leads_to(world, all_ended);
                stuck.then(|| {
                    "one participant has committed, and the other is blocked while the coordinator is down"
                        .to_owned()
                })
            },
        },
    ];

    const MUTANTS: &'static [Mutant<Rule>] = &[
        mutant("tpc_one_vote", Rule::AllVotes, THREE, "commit_voted"),
        mutant(
            "tpc_aborts_after_vote",
            Rule::WaitsForDecision,
            THREE.timeouts(1),
            "commit_atomic",
        ),
        mutant(
            "tpc_forgets_vote",
            Rule::SavesVote,
            THREE.timeouts(1).crashes(1),
            "commit_atomic",
        ),
        mutant(
            "tpc_forgets_decision",
            Rule::SavesDecision,
            THREE.crashes(1),
            "commit_atomic",
        ),
        mutant(
            "tpc_forgets_outcome",
            Rule::SavesOutcome,
            THREE.crashes(1),
            "outcome_stays",
        ),
        mutant(
            "tpc_never_recovers",
            Rule::Recovers,
            THREE.crashes(1),
            "all_up_ends",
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

impl Describe for TwoPhase {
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
            State::Coordinator(Coordinator::Decided(outcome)) => format!("has decided: {outcome}"),
            State::Coordinator(Coordinator::Lost) => "has restarted without a decision".to_owned(),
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
            Msg::Prepare => "Prepare".to_owned(),
            Msg::Vote(true) => "Vote yes".to_owned(),
            Msg::Vote(false) => "Vote no".to_owned(),
            Msg::Decide(outcome) => format!("Decide {outcome}"),
            Msg::Ended(outcome) => format!("Ended: {outcome}"),
        }
    }

    fn timeout(&self, timer: &Timer) -> &'static str {
        match timer {
            Timer::Votes => "times out waiting for votes and aborts",
            Timer::Abort => "times out waiting for Prepare and aborts",
        }
    }

    fn lane(&self, state: &State) -> LaneState {
        let phase = match state {
            State::Participant(phase) => *phase,
            State::Coordinator(Coordinator::Idle | Coordinator::Lost) => Phase::Working,
            State::Coordinator(Coordinator::Collecting(_)) => Phase::Prepared,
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

/// Returns the phase of each participant, or `None` if it is down.
fn phases(model: &Ensemble<TwoPhase>, world: &World<TwoPhase>) -> Vec<Option<Phase>> {
    let all = model.protocol.participants.iter();
    all.map(|id| world.state(*id).and_then(phase)).collect()
}

fn coordinator_down(model: &Ensemble<TwoPhase>, world: &World<TwoPhase>) -> bool {
    !world.is_up(model.protocol.coordinator)
}

fn all_ended(model: &Ensemble<TwoPhase>, world: &World<TwoPhase>) -> bool {
    let ended = |s: &Option<Phase>| matches!(s, Some(Phase::Ended(_)));
    phases(model, world).iter().all(ended)
}

fn any_ended(model: &Ensemble<TwoPhase>, world: &World<TwoPhase>) -> bool {
    let ended = |s: &Option<Phase>| matches!(s, Some(Phase::Ended(_)));
    phases(model, world).iter().any(ended)
}
