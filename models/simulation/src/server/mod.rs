//! A whole server: the production event loop, transport, client connections and storage.
//!
//! Spec: `spec/verification/simulation.md`.

pub mod directory;
pub mod files;
pub mod port;
pub mod routes;
pub mod sockets;

use crate::machine::Disk;
use crate::observer::{Observation, Observer};
use directory::Directory;
use keepright_data::members::PeerAddress;
use keepright_server::config::Config;
use keepright_server::peer::encoding::Encoding;
use keepright_server::peer::link_layer::LinkLayer;
use keepright_server::peer::transport::Datagrams;
use keepright_server::port::Clients;
use keepright_server::runtime::{EventLoop, Io, setup};
use keepright_service::clock::Time;
use keepright_service::replica::State;
use keepright_service::{Input, PeerMsg, Replica, TreePayload};
use keepright_storage::testing::{Fault, Log, Plan};
use keepright_storage::{DataDir, Save, ZooKeeperCodec};
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use keepright_types::rng::Rng;
use keepright_zab::StepOutcome;
use port::Port;
use routes::Route;
use sockets::Sockets;
use stateright::actor::{Command, Out};
use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

pub struct Server {
    pub event_loop: EventLoop<SimulatedIo>,
    pub port: Port,
    pub log: Log,
    /// The time of the next iteration.
    pub wakes_at: Duration,
    /// The time at which the client connections run next.
    pub polls_at: Duration,
    /// The time at which the loop notices the datagrams that have arrived, if any have.
    pub receives_at: Option<Duration>,
    /// The size of the datagrams that wait for the end of a pause.
    pub buffered_bytes: usize,
    /// The peers for which a background thread is encoding a message.
    pub encodes_for: ServerSet,
    /// No client is accepted before this time.
    pub lacks_descriptors_until: Duration,
    /// Whether the next disk error is the start of a power loss on all machines.
    pub loses_power_at_error: bool,
}

/// An event that only a whole server has.
pub enum ServerEvent {
    /// The deadline of the loop may have passed.
    Wake,
    /// A client connection may have work.
    Poll,
    Datagram(Route, Vec<u8>),
    /// A background thread has encoded a large message.
    Encoded(Box<Encoding>),
    /// The snapshot thread does its work.
    WriteSnapshot,
    /// The server notices that its key file has changed.
    ReloadKeys,
}

/// Collects the outputs of the event loop until the world takes them.
pub struct SimulatedIo {
    pub now: Instant,
    pub time: Time,
    pub sockets: Sockets,
    /// The saves that are not durable, oldest first.
    pub saves: VecDeque<Save<TreePayload>>,
    /// The result of each save of the current iteration.
    pub disks: Vec<Disk>,
    pub observer: Observer,
    pub observations: Vec<Observation>,
}

impl Server {
    /// Starts a server with the storage `disk`, which it has recovered from `dir`.
    pub fn start(
        config: &Config,
        mut dir: DataDir<TreePayload, ZooKeeperCodec>,
        disk: Disk,
        replica: Replica,
        io: SimulatedIo,
        rng: &mut Rng,
    ) -> Self {
        let seed = std::array::from_fn(|_| rng.next_u64() as u8);
        let transport = setup::transport(config, rng.next_u64(), seed);
        let mut link_layer = LinkLayer::new(transport.expect("the keys are valid"));
        // An encoding runs on this thread, so it must not wait for the stream.
        link_layer.max_encoded_chunks = 1 << 20;
        let config = Config {
            service: replica.config().clone(),
            ..config.clone()
        };
        let clients = Clients::new(config, u64::MAX, None, io.now);
        let port = Port::new(clients.clone(), rng.next_u64());
        let mut event_loop =
            EventLoop::start(replica, None, disk, link_layer, clients, rng.next_u64(), io);
        event_loop.set_recovered_state(dir.take_final_state());
        Self {
            event_loop,
            port,
            log: Log::new(dir),
            wakes_at: Duration::MAX,
            polls_at: Duration::MAX,
            receives_at: None,
            buffered_bytes: 0,
            encodes_for: ServerSet::EMPTY,
            lacks_descriptors_until: Duration::ZERO,
            loses_power_at_error: false,
        }
    }

    /// Ends the process as SIGKILL does, perhaps in the middle of a write.
    pub fn kill(mut self, directory: &mut Directory, rng: &mut Rng) {
        let io = self.event_loop.io;
        if rng.one_in(2) {
            directory
                .faults
                .arm(Plan::Last(rng.below(12) as usize, Fault::Fails));
            if rng.one_in(4) {
                self.log.write_snapshot();
            }
            if !io.saves.is_empty() {
                // The process is dead, so the result is irrelevant.
                let _ = self.log.save(io.saves.into_iter());
            }
        }
        directory.monitor = io.observer.refinement;
    }
}

impl SimulatedIo {
    pub fn new(now: Instant, time: Time, observer: Observer, rng: &mut Rng) -> Self {
        Self {
            now,
            time,
            sockets: Sockets::new(rng.next_u64() as u16),
            saves: VecDeque::new(),
            disks: Vec::new(),
            observer,
            observations: Vec::new(),
        }
    }
}

impl Io for SimulatedIo {
    fn now(&self) -> Instant {
        self.now
    }

    fn read_clocks(&mut self) -> Time {
        self.time
    }

    fn time_of_day(&self) -> Duration {
        Duration::from_millis(self.time.stamp_ms.unsigned_abs())
    }

    fn send(&mut self, datagrams: Datagrams<'_>) {
        self.sockets.send(&datagrams);
    }

    fn can_restart(&self) -> bool {
        true
    }

    fn on_step_outcome(&mut self, _: StepOutcome) {}

    fn on_peer_message_sent(&mut self, _: ServerId, _: &PeerMsg) {}

    fn on_iteration_end(&mut self, _: &Replica, _: &State) {}

    fn save(&mut self, saves: Vec<Save<TreePayload>>) {
        self.saves.extend(saves);
    }

    fn set_peers(&mut self, me: ServerId, servers: &BTreeMap<ServerId, PeerAddress>) {
        self.sockets
            .set_peers(servers.keys().copied().filter(|id| *id != me));
    }

    fn run_actor(
        &mut self,
        input: Input,
        replica: &Replica,
        state: &mut Option<State>,
        out: &mut Out<Replica>,
    ) {
        self.observations
            .extend(self.observer.run(input, replica, state, out));
        for command in out.iter() {
            if let Command::Save(disk) = command {
                self.disks.push(disk.clone());
            }
        }
    }
}
