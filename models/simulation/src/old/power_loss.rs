//! Cuts the power of all servers at each disk operation of a run.
//!
//! Spec: `spec/verification/simulation.md`.

use super::run_log::HOLE;
use super::{Failure, Options, World, simulate};
use keepright_storage::testing::{Fault, Plan};
use std::time::Duration;

/// Cuts the power of all servers in the middle of a disk operation, in one run for every `step`th
/// operation of the first 1.2 seconds. Returns the number of runs, and the number of logs that had
/// holes.
///
/// # Errors
/// Fails if an acknowledged write is lost, or a server does not restart.
pub fn sweep_power_loss(seed: u64, step: usize) -> Result<(usize, usize), Failure> {
    const WORK: Duration = Duration::from_millis(1200);
    let options = Options::default();
    let count = |world: &mut World| {
        world.advance(WORK);
        let machines = world.machines.values();
        let calls = machines.map(|machine| (machine.sid, machine.disk_calls()));
        calls.collect::<Vec<_>>()
    };
    let (calls, _) = simulate(seed, &options, count)?;
    let moments = calls
        .into_iter()
        .flat_map(|(sid, calls)| (0..calls).map(move |call| (sid, call)));
    let mut runs = 0;
    let mut holes = 0;
    for (sid, call) in moments.step_by(step) {
        let act = |world: &mut World| {
            world.power_fails_with_disk = true;
            let plan = Plan::Last(call, Fault::Torn(call % 40));
            world.machine(sid).break_disk(plan);
            world.advance(WORK);
            world.power_fails_with_disk = false;
            world.heal();
            world.recover();
            world.finish();
        };
        let ((), marks) = simulate(seed, &options, act).map_err(|failure| Failure {
            what: format!(
                "the power failed at call {call} of server {sid}: {}",
                failure.what
            ),
            ..failure
        })?;
        runs += 1;
        holes += marks.get(HOLE).map_or(0, |count| *count as usize);
    }
    Ok((runs, holes))
}
