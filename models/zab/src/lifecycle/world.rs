//! The state of a life: the servers, their timers, the network and the clock.

use super::server::{Host, Input, Shared, is_repairing, new_disk};
use keepright_properties::invariants::Record;
use keepright_properties::{CrashOutcome, Envelope, Process, Writes};
use keepright_types::quorum::ServerSet;
use keepright_types::{Epoch, ServerId};
use keepright_zab::{State, Timer};
use smallvec::SmallVec;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// A duration, or a time since the start of the stage, in milliseconds.
pub type Millis = u32;

/// The time after which the goal must last. Until then, a heartbeat may still reveal a fault.
pub const GRACE: Millis = 1_000;

/// The number of events in one instant at which the servers count as responding to each other
/// forever. An election among five servers needs a few hundred.
pub const MAX_BUSY: u16 = 3_000;

pub fn millis(duration: Duration) -> Millis {
    // A timer without a duration must not stop the clock.
    Millis::try_from(duration.as_millis())
        .map_or(Millis::MAX / 2, |it| it.clamp(1, Millis::MAX / 2))
}

/// The running timers of a server with their deadlines, sorted by timer.
pub type Timers = SmallVec<(Timer, Millis), 6>;

/// The voters that a configuration file lists, with one bit for each id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct File(pub u8);

impl File {
    /// The file without server lines.
    pub const STANDALONE: Self = Self(0);

    pub fn listing(voters: ServerSet) -> Self {
        Self(voters.iter().map(|id| 1 << id.0).sum())
    }

    pub fn voters(self) -> ServerSet {
        (0..8)
            .filter(|id| self.0 >> id & 1 == 1)
            .map(ServerId)
            .collect()
    }
}

/// The state of the ensemble and its environment.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct World {
    /// The servers, indexed by id minus 1.
    pub members: Vec<Member>,
    /// The index of the stage. After the last stage, it is the number of stages.
    pub stage: usize,
    pub now: Millis,
    /// The events of this instant, in order.
    pub ready: VecDeque<Event>,
    /// The number of events that this instant has had so far.
    pub busy: u16,
    /// The faults and the ends of faults that are still to come, each with its time.
    pub later: Vec<(Millis, Event)>,
    pub requests: Requests,
    /// The number of deviations that the run may still take.
    pub deviations: u8,
    /// The time of the last fault, or of its end.
    pub last_fault: Millis,
    /// The goal of the stage, once the ensemble has reached it.
    pub settled: Option<Settled>,
    /// Whether a disk has been replaced or corrupted. Some invariants assume that none is.
    pub has_lost_disk: bool,
    /// Whether a disk or a file has been wrong in this stage. Zab tolerates one such fault at a time.
    pub has_had_mistake: bool,
    /// The server that has had the data of another ensemble, and whether it still has. The
    /// invariants treat it as empty meanwhile.
    pub foreign: Option<(ServerId, bool)>,
    /// The server that is down until the others have reached the goal.
    pub absent: Option<ServerId>,
    /// A server, and a copy of its disk.
    pub copy: Option<(ServerId, Shared<Host>)>,
    /// Whether the transfer of a snapshot takes longer than initLimit.
    pub has_slow_snapshots: bool,
    /// Whether the next server that gets the vote of a peer becomes silent.
    pub silences_candidate: bool,
    pub record: Shared<Record<u8>>,
    /// The violated invariants of safety, with one bit for each.
    pub violated: u64,
    pub failure: Option<Failure>,
}

/// A server and its surroundings.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Member {
    pub host: Shared<Host>,
    pub timers: Timers,
    /// The file that the operator intends the server to have.
    pub file: File,
    /// The file that it has instead, until the operator corrects it.
    pub mistake: Option<File>,
    /// The number of times that the server has started.
    pub starts: u8,
    /// The peers whose links the script has cut.
    pub cut: ServerSet,
    /// The peers whose links a deviation has cut.
    pub interrupted: ServerSet,
    /// Whether the disk completes no save.
    pub hangs: bool,
    /// Whether the network drops the transactions that the server sends.
    pub loses_data: bool,
    /// Whether the network drops all messages from and to the server, and no link reports that.
    pub is_silent: bool,
    /// The peer whose slow snapshot the server is receiving.
    pub downloads_from: Option<ServerId>,
    /// Whether all round trips of the server are long.
    pub is_distant: bool,
    /// Whether all links of the server lose many packets, which the transport repeats.
    pub is_lossy: bool,
    /// The distinct messages that were sent to the server, while a deviation can repeat one.
    pub earlier: Arc<Vec<Shared<Envelope>>>,
}

impl Member {
    pub fn present_file(&self) -> File {
        self.mistake.unwrap_or(self.file)
    }
}

/// The results that the clients and the operator wait for in this stage.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Requests {
    /// The numbers of the writes. The end is the number of the next write.
    pub writes: Range<u8>,
    pub voters: Option<ServerSet>,
    /// The server to which the operator moves the leadership.
    pub successor: Option<ServerId>,
    /// The servers of which one must lead, if not every server may.
    pub leaders: Option<ServerSet>,
    /// The number of slow snapshots that have been sent, up to 2. One must be enough.
    pub slow_snapshots: u8,
}

/// An ensemble that has reached the goal of its stage.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Settled {
    pub since: Millis,
    pub leader: ServerId,
    pub epoch: Option<Epoch>,
    /// The servers that must serve.
    pub members: ServerSet,
}

impl Settled {
    /// Returns whether the server `id` has left its role, although the ensemble is idle.
    pub fn is_disturbed(&self, world: &World, id: ServerId) -> bool {
        let serves = |state: &State<Writes>| state.serving() && state.epoch() == self.epoch;
        world.now >= self.since + GRACE
            && self.members.contains(id)
            && !world.state(id).is_some_and(serves)
    }
}

/// An event of the schedule.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Event {
    /// A server receives an input, unless it is down or the link of a message has failed.
    Input(ServerId, Input),
    Start(ServerId),
    /// The operator gives a stopped server its intended file, or a new one.
    Edit(ServerId, Option<File>),
    /// The transport of a server measures its links.
    Detect(ServerId),
    /// The transport of a server reports its long transfers.
    DetectTransfers(ServerId),
    /// A server has received a slow snapshot.
    EndTransfer(ServerId),
    /// The clients and the operator send their requests to the leader, if there is one.
    Request,
    /// The link between two servers recovers from a deviation.
    Reconnect(ServerId, ServerId),
    /// The second server crashes, and gets the directory of the first one.
    MoveDisk(ServerId, ServerId),
    /// The network no longer drops messages or transactions.
    EndDrops,
    /// The disk of a server completes saves again.
    Resume(ServerId),
}

/// A violation that is not one of the invariants of safety.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Failure {
    /// The stage has not reached its goal in time.
    Stall,
    /// This server has left its role while the ensemble was idle.
    Disturbance(ServerId),
    Panic(String),
}

impl World {
    /// Returns servers that are down, and have these files and empty disks.
    pub fn new(files: impl Iterator<Item = File>, deviations: u8) -> Self {
        let member = |file| Member {
            file,
            mistake: None,
            loses_data: false,
            is_silent: false,
            downloads_from: None,
            host: Host::shared(Process::down(new_disk())),
            timers: Timers::new(),
            starts: 0,
            cut: ServerSet::EMPTY,
            interrupted: ServerSet::EMPTY,
            hangs: false,
            is_distant: false,
            is_lossy: false,
            earlier: Arc::default(),
        };
        Self {
            members: files.map(member).collect(),
            stage: 0,
            now: 0,
            ready: VecDeque::new(),
            busy: 0,
            later: Vec::new(),
            requests: Requests {
                writes: 1..1,
                ..Requests::default()
            },
            deviations,
            last_fault: 0,
            settled: None,
            has_lost_disk: false,
            has_had_mistake: false,
            foreign: None,
            absent: None,
            copy: None,
            has_slow_snapshots: false,
            silences_candidate: false,
            record: Shared::new(Record::default()),
            violated: 0,
            failure: None,
        }
    }

    pub fn ids(&self) -> impl Iterator<Item = ServerId> + use<> {
        (1..=self.members.len() as u64).map(ServerId)
    }

    pub fn member(&self, id: ServerId) -> &Member {
        &self.members[id.0 as usize - 1]
    }

    pub fn member_mut(&mut self, id: ServerId) -> &mut Member {
        &mut self.members[id.0 as usize - 1]
    }

    pub fn process(&self, id: ServerId) -> &Process {
        &self.member(id).host.process
    }

    /// Returns the state of a server, or `None` if it is down.
    pub fn state(&self, id: ServerId) -> Option<&State<Writes>> {
        self.process(id).state.as_ref()
    }

    pub fn running(&self) -> impl Iterator<Item = (ServerId, &State<Writes>)> {
        self.ids().filter_map(|id| Some((id, self.state(id)?)))
    }

    /// Returns the established leader of the latest epoch that has one.
    pub fn leader(&self) -> Option<(ServerId, &State<Writes>)> {
        let leaders = self.running();
        let leaders = leaders.filter(|(_, it)| it.leading().is_some_and(|it| it.established()));
        leaders.max_by_key(|(_, state)| state.epoch())
    }

    /// Returns whether the link between two servers works.
    pub fn is_connected(&self, one: ServerId, other: ServerId) -> bool {
        let member = self.member(one);
        let has_peers = |id| self.member(id).present_file() != File::STANDALONE;
        !member.cut.contains(other)
            && !member.interrupted.contains(other)
            && has_peers(one)
            && has_peers(other)
    }

    /// Returns the running peers to which a server has a working link.
    pub fn links(&self, id: ServerId) -> ServerSet {
        let peers = self.running().map(|(peer, _)| peer);
        let linked = peers.filter(|peer| *peer != id && self.is_connected(id, *peer));
        linked.collect()
    }

    pub fn is_foreign(&self, id: ServerId) -> bool {
        self.foreign == Some((id, true))
    }

    /// Returns whether the invariants treat a server as empty and down.
    pub fn is_apart(&self, id: ServerId) -> bool {
        self.is_foreign(id) || is_repairing(self.process(id))
    }

    pub fn is_violated(&self) -> bool {
        self.violated != 0 || self.failure.is_some()
    }

    /// Schedules an event for the end of this instant.
    pub fn push(&mut self, id: ServerId, input: Input) {
        self.ready.push_back(Event::Input(id, input));
    }

    /// Schedules a fault or the end of one.
    pub fn after(&mut self, delay: Millis, event: Event) {
        let time = self.now + delay;
        let index = self.later.partition_point(|(due, _)| *due <= time);
        self.later.insert(index, (time, event));
    }

    /// Schedules an event for the end of this instant, or for a later one.
    pub fn schedule(&mut self, delay: Millis, event: Event) {
        match delay {
            0 => self.ready.push_back(event),
            _ => self.after(delay, event),
        }
    }

    /// Restarts a server after `delay`, with a new file or else with its intended one.
    pub fn restart_with(&mut self, delay: Millis, id: ServerId, file: Option<File>) {
        let stop = Event::Input(id, Input::Crash(CrashOutcome::default()));
        for event in [stop, Event::Edit(id, file), Event::Start(id)] {
            self.schedule(delay, event);
        }
    }

    /// Lets each server measure its links after `delay`.
    pub fn detect_after(&mut self, delay: Millis) {
        for id in self.ids() {
            self.schedule(delay, Event::Detect(id));
        }
    }
}
