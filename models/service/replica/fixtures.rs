//! The parts of the replica model that the tests in `tests/models` use.

pub use super::actor::{Actor, NOW, Output, run};

use super::catalogue::{BASE, FIVE, PAIR, clients};
use super::mutants::Mutant;
use super::scenario::Fault::{Crash, Timeout};
use super::scenario::{Bounds, Scenario, kinds};
use super::{Model, World, invariants, violation};
use crate::script::{Op, client};
use search::intern::fingerprint;
use service::replica::State;

/// Returns five serving voters, of which the first has a client and the last leads.
///
/// # Errors
///
/// Returns the explanation if the servers violate an invariant while they start.
pub fn five_voters(
    mutant: Option<Mutant>,
) -> Result<Vec<(&'static Actor, &'static State)>, String> {
    const SCENARIO: Scenario = Scenario {
        servers: 5,
        members: |_| Some(FIVE),
        workload: clients(&[client(1, 1)]),
        ..BASE
    };
    let model = Model::new(Bounds::of(&SCENARIO, &[]), mutant, &invariants::ids());
    let world = model.initial_state();
    if let Some(violation) = world.violation {
        return Err(violation.why.clone());
    }
    let with_actor = |(id, state)| (model.actor(id, 1), state);
    Ok(world.running().map(with_actor).collect())
}

/// Returns two models of a pair of servers. Only the second one drops obsolete messages.
pub fn unreduced_and_reduced() -> [Model; 2] {
    const KEEPS: Scenario = Scenario {
        workload: clients(&[client(1, 1).sends(&[Op::Set("/a", -1)])]),
        unreliable: kinds::ALL,
        ..PAIR
    };
    const DROPS: Scenario = Scenario {
        drops_obsolete: true,
        ..KEEPS
    };
    [&KEEPS, &DROPS].map(|scenario| {
        let bounds = Bounds::with_only(scenario, &[Crash, Timeout]);
        Model::new(bounds, None, &[violation::TREE])
    })
}

/// Returns the hash of the servers, the clients and the budgets of a state.
pub fn hash_without_network(world: &World) -> u64 {
    fingerprint(&(&world.servers, world.observer, world.budget))
}
