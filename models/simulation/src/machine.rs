//! A machine with its disk and its clock, and the process that runs a replica on it.

use crate::network::{Envelope, Link};
use crate::observer::Observer;
use crate::server::directory::Directory;
use crate::server::{Server, ServerEvent};
use crate::setup::{File, Setup};
use crate::user::FromClient;
use keepright_engine::explore::display::svg::{LaneRole, LaneState};
use keepright_service::clock::Time;
use keepright_service::replica::{State, Timer};
use keepright_service::{Replica, TreePayload};
use keepright_storage::metrics::DiskMonitor;
use keepright_types::rng::Rng;
use keepright_types::small::VecMap;
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_zab::{DiskState, EnsembleId, Startup, Storage};
use std::collections::VecDeque;

use std::time::Duration;

const MILLION: u32 = 1_000_000;
/// The wall-clock time at which every run starts: a day in 2026.
pub const BEGINNING_MS: i64 = 1_780_000_000_000;

pub type Disk = Storage<TreePayload>;

/// Each field that ends with `until` is the time at which a fault ends.
pub struct Machine {
    pub id: ServerId,
    pub rng: Rng,
    pub file: File,
    /// The last durable save.
    pub disk: Disk,
    /// The files of a whole server. They are the only source of its recovery.
    pub directory: Option<Directory>,
    /// The ensemble of the data, if its history has diverged from the committed one.
    pub foreign_ensemble: Option<EnsembleId>,
    pub was_foreign: bool,
    /// The keys that the server has instead of the ensemble's.
    pub wrong_keys: Option<Vec<u8>>,
    /// The id that the server has instead of its own.
    pub wrong_id: Option<ServerId>,
    pub process: Option<Process>,
    /// Peers cannot connect until this time, because of a stale name.
    pub blocked_until: Duration,
    /// Whether the operator has set up a server on this machine.
    pub is_installed: bool,
    /// Whether the server has reported that it serves since it got its disk.
    pub has_data: bool,
    pub booted_at: Duration,
    /// Whether the host rejects datagrams for a process that has ended, which reveals that at once.
    pub rejects_datagrams: bool,
    pub down_until: Duration,
    pub paused_until: Duration,
    pub hung_until: Duration,
    pub slow_until: Duration,
    pub slow_flush: Duration,
    pub skewed_until: Duration,
    pub skew_ms: i64,
    /// The microseconds that the monotonic clock counts in a second.
    pub clock_rate: u32,
}

pub struct Process {
    pub incarnation: u64,
    pub replica: Replica,
    pub runtime: Runtime,
    pub status: Status,
    pub started_at: Duration,
    /// The time by which a clean shutdown ends, if one has begun.
    pub stops_at: Option<Duration>,
    /// The links of a bare replica.
    pub links: VecMap<usize, Link>,
    /// The part of the large tree that a bare replica has kept from interrupted transfers.
    pub kept_bytes: u64,
    /// The leader whose link a bare replica has lost, and the start of that leader's silence.
    pub suspected: Option<(usize, Duration)>,
    /// The last time at which such a leader has returned soon.
    pub wrong_suspicion: Option<Duration>,
    /// The servers whose addresses it knows.
    pub peers: Vec<ServerId>,
    /// The saves that are not durable, oldest first, and how many of them the current flush covers.
    pub pending: VecDeque<Disk>,
    pub flushing: usize,

    /// The events that have arrived during a pause.
    pub backlog: Vec<ProcessEvent>,
}

/// The code around the replica of a process.
pub enum Runtime {
    /// The world itself stands for the event loop, the transport and the files.
    Bare(Box<Bare>),
    Server(Box<Server>),
}

pub struct Bare {
    pub state: Option<State>,
    pub observer: Observer,
    pub timers: VecMap<Timer, Duration>,
    /// The last reading of the clocks.
    pub time: Time,
    pub disk_monitor: DiskMonitor,
}

/// An event that waits while its process is paused.
pub enum ProcessEvent {
    Message(Box<Envelope>),
    Client(u64, FromClient),
    Timer(Timer),
    Flushed,
    Server(ServerEvent),
}

/// The state of a server as an operator sees it.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Status {
    pub leader: Option<ServerId>,
    pub serves: bool,
    /// Whether the protocol allows the server to serve. It changes at the same time as `serves`.
    pub may_serve: bool,
    pub epochs: (Epoch, Epoch),
    pub disk_state: DiskState,
    pub is_corrupt: bool,
    /// The last change of the membership in its history.
    pub last_change: Zxid,
}

impl Runtime {
    pub fn state(&self) -> &State {
        self.started_state().expect("the process has started")
    }

    fn started_state(&self) -> Option<&State> {
        match self {
            Self::Bare(bare) => bare.state.as_ref(),
            Self::Server(server) => Some(server.event_loop.state()),
        }
    }
}

impl Process {
    pub fn state(&self) -> &State {
        self.runtime.state()
    }
}

impl Machine {
    pub fn new(id: ServerId, setup: &Setup, seed: u64) -> Self {
        let is_installed = setup.initial.servers().contains_key(&id);
        let mut disk = empty_disk(setup);
        let mut directory = setup.empty_directory();
        if is_installed && !setup.autocreates {
            directory.iter_mut().for_each(Directory::initialize);
            disk.disk_state = DiskState::Intact; // The operator has created the file `initialize`.
        }
        Self {
            id,
            rng: Rng::new(seed),
            file: File {
                members: setup.initial.clone(),
                seed: setup.file_seed,
            },
            disk,
            directory,
            foreign_ensemble: None,
            was_foreign: false,
            wrong_keys: None,
            wrong_id: None,
            process: None,
            blocked_until: Duration::ZERO,
            is_installed,
            has_data: false,
            booted_at: Duration::ZERO,
            rejects_datagrams: false,
            down_until: Duration::ZERO,
            paused_until: Duration::ZERO,
            hung_until: Duration::ZERO,
            slow_until: Duration::ZERO,
            slow_flush: Duration::ZERO,
            skewed_until: Duration::ZERO,
            skew_ms: 0,
            clock_rate: MILLION - setup.max_drift_ppm + (seed % 3) as u32 * setup.max_drift_ppm,
        }
    }

    /// Returns the id in the file `myid`.
    pub fn configured_id(&self) -> ServerId {
        self.wrong_id.unwrap_or(self.id)
    }

    /// Returns the time since the last boot on the monotonic clock of the machine.
    pub fn uptime(&self, now: Duration) -> Duration {
        (now - self.booted_at) * self.clock_rate / MILLION
    }

    /// Returns the time since the start of the run, at the rate of that clock.
    pub fn elapsed(&self, now: Duration) -> Duration {
        now * self.clock_rate / MILLION
    }

    /// Returns the state of the protocol, if a keepright server runs.
    pub fn zab(&self) -> Option<&keepright_zab::State<TreePayload>> {
        Some(self.process.as_ref()?.state().zab())
    }

    pub fn directory(&self) -> &Directory {
        self.directory.as_ref().expect("the machine has files")
    }

    pub fn directory_mut(&mut self) -> &mut Directory {
        self.directory.as_mut().expect("the machine has files")
    }

    pub fn server(&self) -> Option<&Server> {
        match &self.process.as_ref()?.runtime {
            Runtime::Server(server) => Some(server),
            Runtime::Bare(_) => None,
        }
    }

    pub fn server_mut(&mut self) -> Option<&mut Server> {
        match &mut self.process.as_mut()?.runtime {
            Runtime::Server(server) => Some(server),
            Runtime::Bare(_) => None,
        }
    }

    pub fn bare_mut(&mut self) -> Option<&mut Bare> {
        match &mut self.process.as_mut()?.runtime {
            Runtime::Bare(bare) => Some(bare),
            Runtime::Server(_) => None,
        }
    }

    /// Reads the wall clock and the monotonic clock.
    pub fn time(&self, now: Duration) -> Time {
        let skew_ms = if now < self.skewed_until {
            self.skew_ms
        } else {
            0
        };
        Time {
            stamp_ms: BEGINNING_MS + now.as_millis() as i64 + skew_ms,
            elapsed_ms: self.uptime(now).as_millis() as i64,
        }
    }

    /// Returns the process, unless it is paused.
    pub fn awake(&self, now: Duration) -> Option<&Process> {
        self.process.as_ref().filter(|_| self.paused_until <= now)
    }

    /// Returns whether a process exists.
    pub fn is_up(&self) -> bool {
        self.process.is_some()
    }

    pub fn is_awake(&self, now: Duration) -> bool {
        self.is_up() && self.paused_until <= now
    }

    /// Returns the leader that the process has chosen.
    pub fn leader(&self) -> Option<ServerId> {
        self.process
            .as_ref()?
            .runtime
            .started_state()?
            .zab()
            .leader(self.configured_id())
    }

    pub fn is_healthy(&self, now: Duration) -> bool {
        self.is_responsive(now) && self.disk.corruption.is_none()
    }

    /// Returns whether the process and its disk work, even if the history is corrupt.
    pub fn is_responsive(&self, now: Duration) -> bool {
        let is_running =
            self.is_awake(now) && self.process.as_ref().is_none_or(|it| it.stops_at.is_none());
        let belongs =
            self.foreign_ensemble.is_none() && self.wrong_keys.is_none() && self.wrong_id.is_none();
        is_running && belongs && self.hung_until.max(self.slow_until).max(self.blocked_until) <= now
    }

    pub fn serves(&self) -> bool {
        self.process.as_ref().is_some_and(|it| it.status.serves)
    }

    /// Returns the label of the machine in a diagram, and a line that describes it.
    pub fn describe(&self, now: Duration) -> (LaneState, String) {
        let id = self.id;
        let state = self
            .process
            .as_ref()
            .and_then(|it| it.runtime.started_state());
        let (role, mut label) = match self.is_up().then(|| self.leader()) {
            None => (LaneRole::Down, "down".to_owned()),
            Some(None) => (LaneRole::Idle, "LOOKING".to_owned()),
            Some(Some(leader)) if leader == id => (LaneRole::Leads, "LEADING".to_owned()),
            Some(Some(leader)) => (LaneRole::Follows, format!("FOLLOWING {leader}")),
        };
        if now < self.paused_until {
            label += ", paused";
        } else if self.disk.corruption.is_some() {
            label += ", corrupt";
        } else if self.serves() {
            label += ", serving";
        }
        let disk = state.map_or(&self.disk, |state| state.zab().storage());
        let config = disk.voter_config(self.file.members.membership());
        let voters: Vec<_> = config
            .memberships()
            .map(|it| format!("{:?}", it.voters))
            .collect();
        let line = format!(
            "server {id}: {label}; epochs {}/{}; log to {}; disk {:?}; voters {}",
            disk.current_epoch,
            disk.accepted_epoch,
            disk.history.last_zxid(),
            disk.disk_state,
            voters.join(" and "),
        );
        (LaneState::new(role, label), line)
    }
}

/// Returns what a server recovers from an empty directory.
pub fn empty_disk(setup: &Setup) -> Disk {
    let mut disk = Disk {
        disk_state: DiskState::New,
        ..Disk::default()
    };
    let startup = Startup {
        autocreates: setup.autocreates,
        ..Startup::new(setup.ids[0], Some(setup.initial.membership()))
    };
    disk.disk_state = startup.disk_state(&disk);
    disk
}

/// Returns the real time in which a clock with this [rate](Machine::clock_rate) advances by
/// `duration`.
pub fn real_time(duration: Duration, rate: u32) -> Duration {
    (duration * MILLION + Duration::from_nanos((rate - 1).into())) / rate
}
