//! The simulated clients and their connections.

use crate::promises::client::{Client, Workload};
use crate::setup::Setup;
use keepright_types::rng::Rng;
use std::time::Instant;

/// The index of the operator's client. The probes follow it, and then the ordinary clients.
pub const ADMINISTRATOR: usize = 0;

pub struct User {
    pub client: Client,
    pub rng: Rng,
    /// For a probe, the only machine that it connects to. A probe is a client that writes during a
    /// stall, so that the progress check does not depend on the other clients.
    pub probes: Option<usize>,
}

#[derive(Clone, Copy)]
pub struct Connection {
    pub user: usize,
    pub machine: usize,
    /// Whether the server has received a snapshot since the connection began. It must close the
    /// connection if that snapshot hides a response or an event
    /// (`spec/service/elections-and-clients.md`).
    pub spans_snapshot: bool,
}

impl User {
    /// Adds a runaway client, and then the client that will delete its data.
    pub fn add_runaway(users: &mut Vec<Self>, setup: &Setup, now: Instant, rng: &mut Rng) {
        for (workload, is_absent) in [(Workload::Growth, false), (Workload::Pings, true)] {
            let mut client = Client::new(users.len(), setup.settings.tick * 10, now);
            client.workload = workload;
            client.is_absent = is_absent;
            users.push(Self {
                client,
                rng: Rng::new(rng.next_u64()),
                probes: None,
            });
        }
    }

    pub fn all(setup: &Setup, ordinary: usize, now: Instant, rng: &mut Rng) -> Vec<Self> {
        let machines = setup.ids.len();
        let user = |number: usize| {
            let probes = number.checked_sub(1).filter(|index| *index < machines);
            let ticks = if number > machines {
                rng.pick(&[2, 4, 5, 10, 20, 60])
            } else {
                10
            };
            let mut client = Client::new(number, setup.settings.tick * ticks, now);
            client.max_value_bytes = 3000;
            client.is_absent = probes.is_some();
            client.workload = match probes {
                Some(_) => Workload::Writes,
                None if number == ADMINISTRATOR || rng.one_in(4) => Workload::Pings,
                None if setup.is_mixed() => Workload::Anything,
                None => Workload::Extended,
            };
            Self {
                client,
                rng: Rng::new(rng.next_u64()),
                probes,
            }
        };
        (0..=machines + ordinary).map(user).collect()
    }
}
