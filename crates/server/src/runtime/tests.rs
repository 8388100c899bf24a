//! Tests of when and why an event loop ends, with three voters in simulated time.

use super::{Event, EventLoop, Exit, Io, setup};
use crate::clock::Clock;
use crate::config::{Config, escape_path};
use crate::peer::link_layer::LinkLayer;
use crate::peer::tests::{Packet, STEP, address, host_of, packets, receive};
use crate::peer::transport::Datagrams;
use crate::port::Clients;
use keepright_data::members::PeerAddress;
use keepright_service::capacity::Resources;
use keepright_service::clock::Time;
use keepright_service::replica::State;
use keepright_service::{Input, PeerMsg, Replica, TreePayload};
use keepright_storage::Save;
use keepright_types::ServerId;
use keepright_types::storage::DiskSpace;
use keepright_zab::{StepOutcome, Storage, Zab};
use stateright::actor::Out;
use std::collections::BTreeMap;
use std::mem::take;
use std::time::{Duration, Instant};

const LEADER: u8 = 3;
const INIT_LIMIT_MS: u64 = 4000;

#[test]
fn leader_stops_when_it_has_a_successor() {
    let mut ensemble = Ensemble::start();
    ensemble.stop(LEADER, 0);
    assert_eq!(ensemble.run(100), [(LEADER, Exit::Stop)]);
    assert!(ensemble.0.values().all(|it| it.state().serving()));
    assert_eq!(ensemble.server(1).link_layer.transport().links().len(), 1);
}

#[test]
fn wait_for_a_successor_ends_after_a_second_or_at_the_next_request() {
    for is_repeated in [false, true] {
        let mut ensemble = Ensemble::start();
        ensemble.server(1).io.has_hung_disk = true;
        ensemble.server(2).io.has_hung_disk = true;
        ensemble.stop(LEADER, 0);
        assert_eq!(ensemble.run(if is_repeated { 100 } else { 990 }), []);
        if is_repeated {
            ensemble.stop(LEADER, 0);
        }
        assert_eq!(ensemble.run(10), [(LEADER, Exit::Stop)]);
    }
}

#[test]
fn second_of_two_stopping_servers_waits_until_the_first_returns() {
    let mut ensemble = Ensemble::start();
    ensemble.stop(1, 60_000);
    ensemble.stop(2, 60_000);
    assert_eq!(ensemble.run(2900), []);
    assert_eq!(ensemble.run(5000), [(2, Exit::Stop)]);
    let now = ensemble.server(1).io.now;
    ensemble.0.insert(2, start(2, now, 4));
    assert_eq!(ensemble.run(4000), [(1, Exit::Stop)]);
}

#[test]
fn wait_for_the_quorum_ends_at_its_limit_or_at_the_next_request() {
    for is_repeated in [false, true] {
        let mut ensemble = Ensemble::without_server_2();
        ensemble.stop(1, 4500);
        assert_eq!(ensemble.run(if is_repeated { 100 } else { 4490 }), []);
        if is_repeated {
            ensemble.stop(1, 4500);
        }
        assert_eq!(ensemble.run(10), [(1, Exit::Stop)]);
    }
}

#[test]
fn corrupt_server_restarts_at_once_unless_the_quorum_needs_it() {
    let cases = [
        (Ensemble::start(), 0),
        (Ensemble::without_server_2(), INIT_LIMIT_MS - 10),
    ];
    for (mut ensemble, delay_ms) in cases {
        ensemble.corrupt(1);
        assert_eq!(ensemble.run(delay_ms), []);
        // A real machine repeats its report.
        ensemble.corrupt(1);
        assert_eq!(ensemble.run(10), [(1, Exit::Restart("/a".into()))]);
    }
}

#[test]
fn request_to_stop_cancels_a_restart() {
    for max_wait_ms in [0, 60_000] {
        let mut ensemble = Ensemble::start();
        ensemble.stop(LEADER, max_wait_ms);
        ensemble.corrupt(LEADER);
        assert_eq!(ensemble.run(100), [(LEADER, Exit::Stop)]);
    }
    let mut ensemble = Ensemble::start();
    ensemble.corrupt(LEADER);
    assert_eq!(ensemble.run(5), []);
    ensemble.stop(LEADER, 60_000);
    assert_eq!(ensemble.run(5), [(LEADER, Exit::Stop)]);
}

#[test]
fn each_measurement_keeps_the_other_resource() {
    let mut server = start(1, Instant::now(), 1);
    server.on_event(Event::MemoryLimit(7));
    server.on_event(Event::DiskSpace(DiskSpace::default()));
    let resources = server.state().service().resources();
    assert_eq!(resources.memory_bytes, Some(7));
    assert_eq!(resources.disk, Some(DiskSpace::default()));
}

/// The servers that are running. Each datagram and each save takes one step.
struct Ensemble(BTreeMap<u8, EventLoop<Host>>);

impl Ensemble {
    fn start() -> Self {
        let now = Instant::now();
        let mut ensemble = Self([1, 2, 3].map(|id| (id, start(id, now, id))).into());
        ensemble.run(1000);
        assert!(ensemble.server(LEADER).state().zab().is_leading());
        ensemble
    }

    fn without_server_2() -> Self {
        let mut ensemble = Self::start();
        ensemble.stop(2, 0);
        assert_eq!(ensemble.run(20), [(2, Exit::Stop)]);
        ensemble
    }

    fn server(&mut self, id: u8) -> &mut EventLoop<Host> {
        self.0.get_mut(&id).unwrap()
    }

    fn stop(&mut self, id: u8, max_wait_ms: u64) {
        let max_wait = Duration::from_millis(max_wait_ms);
        self.server(id).on_event(Event::Stop { max_wait });
    }

    fn corrupt(&mut self, id: u8) {
        self.server(id).on_event(Event::CorruptMemory("/a".into()));
    }

    /// Returns the servers that end within this time.
    fn run(&mut self, millis: u64) -> Vec<(u8, Exit)> {
        let mut exits = Vec::new();
        for _ in 0..u128::from(millis) / STEP.as_millis() {
            let mut sent = Vec::new();
            self.0.retain(|id, server| {
                server.io.now += STEP;
                server.on_timers();
                if server.io.unsaved > 0 && !server.io.has_hung_disk {
                    let count = take(&mut server.io.unsaved);
                    server.on_saved(count);
                }
                server.end_iteration();
                let exit = server.poll_exit();
                sent.append(&mut server.io.sent);
                exits.extend(exit.clone().map(|it| (*id, it)));
                exit.is_none()
            });
            for (from, to, bytes) in sent {
                if let Some(server) = self.0.get(&host_of(to)) {
                    receive(&server.link_layer, server.io.now, from, to, &bytes);
                }
            }
        }
        exits
    }
}

fn start(id: u8, now: Instant, seed: u8) -> EventLoop<Host> {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("zoo.cfg");
    let members = [1, 2, 3].map(|id| format!("server.{id}={}:3888;2181\n", address(id)));
    let keys = format!(
        "tickTime=1000\ninitLimit=4\ndataDir={}",
        escape_path(dir.path())
    );
    std::fs::write(&file, members.concat() + &keys).unwrap();
    std::fs::write(dir.path().join("myid"), id.to_string()).unwrap();
    let config = Config::load(&file).unwrap();

    let random = u64::from(seed);
    let (zab, service) = setup::actor_configs(&config, Resources::default(), [seed; _], random);
    let replica = Replica::new(Zab::new(zab), service);
    let storage = Storage::default().for_process(random);
    let link_layer = LinkLayer::new(setup::transport(&config, random, [seed; 32]).unwrap());
    let host = Host {
        id,
        now,
        clock: Clock::start(now),
        sent: Vec::new(),
        unsaved: 0,
        has_hung_disk: false,
    };
    let clients = Clients::new(config, 0, None, now);
    let mut server = EventLoop::start(replica, None, storage, link_layer, clients, random, host);
    server.end_iteration();
    for peer in (1..=3).filter(|peer| *peer != id) {
        let mut transport = server.link_layer.transport();
        transport.set_addresses(now, ServerId(peer.into()), Ok(vec![address(peer)]));
    }
    server
}

struct Host {
    id: u8,
    now: Instant,
    clock: Clock,
    sent: Vec<Packet>,
    unsaved: usize,
    has_hung_disk: bool,
}

impl Io for Host {
    fn now(&self) -> Instant {
        self.now
    }

    fn read_clocks(&mut self) -> Time {
        self.clock.read(self.now, self.time_of_day())
    }

    fn time_of_day(&self) -> Duration {
        Duration::from_secs(1)
    }

    fn send(&mut self, datagrams: Datagrams<'_>) {
        self.sent.extend(packets(self.id, &datagrams));
    }

    fn save(&mut self, saves: Vec<Save<TreePayload>>) {
        self.unsaved += saves.len();
    }

    fn run_actor(
        &mut self,
        input: Input,
        replica: &Replica,
        state: &mut Option<State>,
        out: &mut Out<Replica>,
    ) {
        input.run(replica, state, out);
    }

    fn can_restart(&self) -> bool {
        true
    }

    fn on_step_outcome(&mut self, _: StepOutcome) {}

    fn on_peer_message_sent(&mut self, _: ServerId, _: &PeerMsg) {}

    fn on_iteration_end(&mut self, _: &Replica, _: &State) {}

    fn set_peers(&mut self, _: ServerId, _: &BTreeMap<ServerId, PeerAddress>) {}
}
