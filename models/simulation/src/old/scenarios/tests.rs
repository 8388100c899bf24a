//! Runs ensembles of one, three and five servers under fixed combinations of faults.
//!
//! Unlike the random fault schedule, these runs cover a single server, keep the network degraded
//! for the whole run, and crash servers at a high rate.

use super::SECOND;
use crate::old::network::Network;
use crate::old::{Options, Settings, World, simulate};
use keepright_properties::Mutant;
use keepright_wire::jute::Request;
use std::ops::Range;
use std::time::Duration;

/// The servers that crash while the clients work.
#[derive(Clone, Copy, Debug)]
enum Crashes {
    None,
    /// The current leader, repeatedly.
    Leader,
    /// A random server, or all servers at once.
    Any,
}

/// Returns a network that loses 15 % of the datagrams, duplicates 15 % and reorders them.
fn lossy() -> Network {
    Network {
        loss: 150,
        repetition: 150,
        jitter: Duration::from_millis(25),
        ..Network::good()
    }
}

/// Restarts the servers that are down. If all are running, crashes some instead.
fn crash_or_restart(world: &mut World, crashes: Crashes) {
    if world
        .machines
        .values()
        .any(|machine| machine.process.is_none())
    {
        return world.start_all();
    }
    match crashes {
        Crashes::None => {}
        Crashes::Leader => {
            let leader = world.machines.values().find(|machine| machine.leads());
            if let Some(sid) = leader.map(|machine| machine.sid) {
                world.kill(sid);
            }
        }
        Crashes::Any if world.rng.below(4) == 0 => {
            world.sids().into_iter().for_each(|sid| world.kill(sid));
        }
        Crashes::Any => {
            let sid = 1 + world.rng.below(world.machines.len() as u64) as u8;
            world.kill(sid);
            if world.rng.below(2) == 0 {
                // The server is back before any other server has noticed the crash.
                world.advance(Duration::from_millis(30));
                world.start(sid);
            }
        }
    }
}

/// For each seed, injects the faults until every client has completed 100 requests. Then ends the
/// faults and applies the final checks of every run.
fn run(seeds: Range<u64>, servers: u8, network: fn() -> Network, crashes: Crashes) {
    for seed in seeds {
        let settings = Settings {
            servers,
            snap_count: 25,
            // In every third run, the leader often exhausts its zxids and needs a new epoch.
            max_counter: if seed % 3 == 0 { 40 } else { u32::MAX },
            // In every second run, a slightly lagging follower needs a snapshot.
            retain: (seed % 2 == 0).then_some(2),
            ..Settings::PLAIN
        };
        let options = Options {
            settings: Some(settings),
            ..Options::default()
        };
        let act = |world: &mut World| {
            world.network = network();
            while world.failure.is_none() && world.clients.iter().any(|c| c.completed < 100) {
                world.advance(Duration::from_millis(600));
                crash_or_restart(world, crashes);
                if world.now - world.began > 200 * SECOND {
                    world.fail("the clients make no progress".to_owned());
                }
            }
            world.heal();
            world.start_all();
            for client in world.clients.iter_mut().skip(1).step_by(2) {
                client.plan.push_back(Request::CloseSession);
            }
            world.recover();
            world.finish();
        };
        if let Err(failure) = simulate(seed, &options, act) {
            panic!("seed {seed}: {}\n{}", failure.what, failure.log.join("\n"));
        }
    }
}

#[test]
fn health_scenarios_detect_their_mutants() {
    for (name, mutant) in [
        ("first-save-hangs", Mutant::StalledDiskLeads),
        ("hung-leader-is-replaced", Mutant::StalledDiskLeads),
        ("successor-hangs", Mutant::OnlySuccessorStands),
    ] {
        let scenario = super::SCENARIOS
            .iter()
            .find(|scenario| scenario.name == name);
        let result = scenario.expect("the scenario exists").run(1, mutant);
        assert!(result.is_err(), "{name}");
    }
}

#[test]
fn one_server_serves_its_clients() {
    run(0..5, 1, Network::good, Crashes::None);
}

#[test]
fn one_server_loses_nothing_in_repeated_crashes() {
    run(10_000..10_010, 1, Network::good, Crashes::Any);
}

#[test]
fn three_servers_serve_their_clients() {
    run(20_000..20_003, 3, Network::good, Crashes::None);
}

#[test]
fn three_servers_serve_their_clients_on_a_lossy_network() {
    run(30_000..30_005, 3, lossy, Crashes::None);
}

#[test]
fn three_servers_lose_nothing_in_repeated_leader_crashes() {
    run(40_000..40_005, 3, Network::good, Crashes::Leader);
}

#[test]
fn three_servers_lose_nothing_with_crashes_on_a_lossy_network() {
    run(50_000..50_010, 3, lossy, Crashes::Any);
}

#[test]
fn five_servers_lose_nothing_with_crashes_on_a_lossy_network() {
    run(60_000..60_003, 5, lossy, Crashes::Any);
}
