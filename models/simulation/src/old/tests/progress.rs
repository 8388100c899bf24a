//! Tests of the progress check itself: when it applies, and that it detects a stall.

use crate::old::health::{Coverage, MAX_STALL};
use crate::old::scripts::of;
use crate::old::{Failure, FaultKind, Settings, World, simulate};
use std::time::Duration;

/// The duration of each measurement.
const PERIOD: Duration = Duration::from_secs(5);

/// Applies `act` to three servers without clients, and then monitors them for [`PERIOD`].
fn monitor(act: impl FnOnce(&mut World)) -> Result<Coverage, Failure> {
    let mut options = of(Settings::PLAIN);
    options.subset.clients = Some(0);
    let measure = |world: &mut World| {
        world.start_monitoring();
        world.advance(Duration::from_secs(2));
        act(world);
        world.health.is_measured = true;
        world.advance(PERIOD);
        world.health.coverage
    };
    simulate(1, &options, measure).map(|(coverage, _)| coverage)
}

#[test]
fn check_applies_from_two_seconds_after_any_fault_of_one_server() {
    use FaultKind::{HungDisk, Isolation, Pause};
    for kind in [Pause, Isolation, HungDisk] {
        let inject = |world: &mut World| world.inject_fault(kind, 3, 2 * PERIOD);
        let coverage = monitor(inject).expect("the other two servers commit");
        assert_eq!(coverage.with_quorum, PERIOD, "{kind:?}");
        assert_eq!(coverage.enforced_with_fault, PERIOD - MAX_STALL, "{kind:?}");
    }
}

#[test]
fn check_does_not_apply_without_a_healthy_connected_quorum() {
    let faults: [fn(&mut World); 4] = [
        |world| world.inject_fault(FaultKind::HungDisk, 2, 2 * PERIOD),
        |world| _ = world.network.cut.insert((1, 2)),
        |world| world.network.loss = 500,
        |world| {
            world.wipe(2);
            world.start(2);
        },
    ];
    for fault in faults {
        let inject = |world: &mut World| {
            world.kill(3);
            fault(world);
        };
        let coverage = monitor(inject).expect("the ensemble may wait");
        assert_eq!(coverage.with_quorum, Duration::ZERO);
    }
}

#[test]
fn stall_of_a_healthy_quorum_fails_the_run() {
    // The check does not know about this fault, so it blames the servers.
    let inject = |world: &mut World| {
        world.kill(3);
        world.network.black_hole = Some((2, 0));
    };
    let failure = monitor(inject).expect_err("no write can commit");
    assert!(failure.what.starts_with("no write commits"), "{failure:?}");
}

#[test]
fn series_of_elections_exceeds_one_hundred() {
    let inject = |world: &mut World| {
        world.inject_fault(FaultKind::Elections, 1, PERIOD);
        assert!(world.oracle.epoch().0 > 100, "{:?}", world.failure);
    };
    monitor(inject).expect("the absent member is accepted again");
}
