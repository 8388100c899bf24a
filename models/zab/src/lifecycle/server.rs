//! One step of one server, and the caches of steps and of their effect on the invariants.
//!
//! Runs that differ in one deviation repeat most of their steps, and an idle server repeats the
//! same heartbeat. A handler is a pure function, so the caches hold for any handler.

use crate::bounded::explain::describe_crash_outcome;
use keepright_engine::search::intern::{fingerprint, mix};
use keepright_engine::search::panics::catch;
use keepright_properties::invariants::{Record, delivered};
use keepright_properties::prelude::*;
use keepright_properties::refinement::{self, Unrefined};
use keepright_properties::runtime::{self, Runtime, Step};
use keepright_properties::{CrashOutcome, Envelope, Process, Writes, corruption, transaction};
use keepright_types::quorum::ServerSet;
use keepright_types::{Epoch, EpochId, ServerId, Zxid};
use keepright_zab::{
    Contact, DiskHealth, DiskState, EpochRecord, History, Lineage, Msg, Out, RoundTrip, Snapshot,
    Startup, State, StepOutcome, Storage, Timer, Zab,
};
use std::borrow::Cow;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

/// An immutable value that many states share, with its hash.
#[derive(Debug, PartialEq, Eq)]
pub struct Shared<T>(Arc<(u64, T)>);

impl<T: Hash> Shared<T> {
    pub fn new(value: T) -> Self {
        Self(Arc::new((fingerprint(&value), value)))
    }

    pub fn fingerprint(&self) -> u64 {
        self.0.0
    }
}

impl<T> Clone for Shared<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> Deref for Shared<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0.1
    }
}

impl<T> Hash for Shared<T> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.0.0);
    }
}

/// A server and its disk.
#[derive(Debug, PartialEq, Eq)]
pub struct Host {
    pub process: Process,
    /// The hash of the process without its view of the election, which no invariant receives.
    pub observed: u64,
}

impl Host {
    pub fn shared(mut process: Process) -> Shared<Self> {
        let state = process.state.as_mut();
        let election = state.map(|it| std::mem::take(&mut it.election));
        let observed = fingerprint(&process);
        if let Some((state, election)) = process.state.as_mut().zip(election) {
            state.election = election;
        }
        Shared::new(Self { process, observed })
    }
}

impl Hash for Host {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let election = self.process.state.as_ref().map(|it| &it.election);
        (self.observed, election).hash(state);
    }
}

/// The cause of a step.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Input {
    /// The server starts, and draws this number as its incarnation id.
    Start(u64),
    Deliver(Shared<Envelope>),
    /// The oldest pending save becomes durable.
    Flush,
    Timeout(Timer),
    /// The transport reports its measurements.
    Network {
        links: ServerSet,
        /// The linked peers that have data.
        with_data: ServerSet,
        /// The linked peers with a long round trip.
        distant: ServerSet,
        /// The linked peers whose links lose many packets.
        lossy: ServerSet,
    },
    /// The transport reports the peers to which it sends a snapshot, and from which it receives one.
    Transfers {
        sending: ServerSet,
        receiving: ServerSet,
    },
    Disk(DiskHealth),
    Propose(Vec<u8>),
    Snapshot,
    TransferLeader(ServerId),
    Stopping,
    /// The service begins or ceases to decline leadership.
    Decline(bool),
    Crash(CrashOutcome),
    /// The server crashes, and its disk is replaced by an empty one.
    Wipe,
    /// The server crashes, and this part of its disk becomes unreadable.
    Corrupt(Part),
    /// The server crashes, and its disk is replaced by a copy of that of another server.
    Copy(ServerId, Shared<Host>),
    /// The server crashes, and its disk is replaced by that of a standalone server.
    Foreign(Shared<Host>),
}

/// A part of the history on a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Part {
    LastRecord,
    /// The snapshot, if there is one, and every second record that follows it.
    Scattered,
}

impl Part {
    /// Returns `disk` without this part, or `None` if the part is empty.
    pub fn lost_from(self, disk: &Storage<Writes>) -> Option<Storage<Writes>> {
        let snapshot = disk.history.snapshot().zxid;
        let records = disk.history.after(snapshot).map(|entry| entry.zxid);
        let (loses_snapshot, lost) = match self {
            Self::LastRecord => (false, Vec::from_iter(records.last())),
            Self::Scattered => (snapshot > Zxid::ZERO, records.step_by(2).collect()),
        };
        (loses_snapshot || !lost.is_empty()).then(|| corruption::apply(disk, loses_snapshot, &lost))
    }
}

impl Input {
    /// Describes that the server `id` receives this input.
    pub fn describe(&self, id: ServerId) -> String {
        match self {
            Self::Start(_) => format!("server {id} starts"),
            Self::Deliver(envelope) => {
                let Envelope { src, message, .. } = &**envelope;
                format!("server {id} receives {message} from server {src}")
            }
            Self::Flush => format!("server {id}: its oldest pending save is durable"),
            Self::Timeout(timer) => format!("the timer {timer:?} of server {id} fires"),
            Self::Network { links, .. } if links.is_empty() => {
                format!("server {id} detects that no peer is reachable")
            }
            Self::Network { links, .. } => {
                let ids = Vec::from_iter(links.iter().map(|peer| peer.to_string()));
                format!("server {id} measures its links to {}", ids.join(", "))
            }
            Self::Foreign(_) => {
                format!("server {id} crashes, and gets the data of another ensemble")
            }
            Self::Corrupt(Part::LastRecord) => {
                format!("server {id} crashes, and its last record becomes unreadable")
            }
            Self::Corrupt(Part::Scattered) => format!(
                "server {id} crashes, and its snapshot and every second record become unreadable"
            ),
            Self::Transfers { .. } => format!("server {id} measures its long transfers"),
            Self::Copy(other, _) => {
                format!("server {id} crashes, and gets a copy of the directory of server {other}")
            }
            Self::Disk(health) => {
                let health = format!("{health:?}").to_lowercase();
                format!("server {id} detects that its disk is {health}")
            }
            Self::Propose(txns) => {
                let names = Vec::from_iter(txns.iter().copied().map(transaction::name));
                format!("a client sends {} to leader {id}", names.join(" "))
            }
            Self::Snapshot => format!("server {id} takes a snapshot"),
            Self::TransferLeader(to) => {
                format!("the operator asks server {id} to hand over to server {to}")
            }
            Self::Stopping => format!("server {id} is about to exit"),
            Self::Decline(true) => format!("the service of server {id} declines leadership"),
            Self::Decline(false) => format!("the service of server {id} accepts leadership again"),
            Self::Crash(left) => format!("server {id} crashes{}", describe_crash_outcome(*left)),
            Self::Wipe => format!("server {id} crashes, and its disk is replaced by an empty one"),
        }
    }

    /// Returns the inputs of the actor, in order. A start or a crash has none.
    fn for_actor(&self, id: ServerId, state: &State<Writes>) -> Vec<runtime::Input<'_>> {
        use runtime::Input::{Decline, Deliver, Local, Timeout};
        vec![match self {
            Self::Start(_)
            | Self::Crash(_)
            | Self::Wipe
            | Self::Corrupt(_)
            | Self::Copy(..)
            | Self::Foreign(_) => {
                return Vec::new();
            }
            Self::Deliver(envelope) => Deliver(envelope),
            Self::Flush => Local(Msg::Saved(1)),
            Self::Timeout(timer) => Timeout(*timer),
            Self::Network {
                links,
                with_data,
                distant,
                lossy,
            } => {
                let contacts = links.iter().filter(|_| state.search.is_some()).map(|peer| {
                    let has_data = with_data.contains(peer);
                    Msg::Contact(Contact { peer, has_data })
                });
                let time =
                    |peer| Duration::from_millis(if distant.contains(peer) { 50 } else { 1 });
                let measure = |peer| RoundTrip {
                    time: Some(time(peer)),
                    loss_percent: if lossy.contains(peer) { 40 } else { 0 },
                };
                let times = links.iter().map(|peer| (peer, measure(peer)));
                let times = times
                    .chain([(id, RoundTrip::lossless(Duration::ZERO))])
                    .collect();
                let reports = [Msg::Links(links.clone()), Msg::RoundTrips(times)];
                return contacts.chain(reports).map(Local).collect();
            }
            Self::Transfers { sending, receiving } => {
                let reports = [
                    Msg::Transferring(sending.union(receiving)),
                    Msg::Congested(sending.clone()),
                ];
                return reports.map(Local).into();
            }
            Self::Disk(health) => Local(Msg::Disk(*health)),
            Self::Propose(txns) => Local(Msg::Propose(txns.clone())),
            Self::Snapshot => Local(Msg::Snapshot(Snapshot {
                zxid: state.committed(),
                state: delivered(state).into_iter().cloned().collect(),
            })),
            Self::TransferLeader(to) => Local(Msg::TransferLeader(Some(*to))),
            Self::Stopping => Local(Msg::Stopping),
            Self::Decline(declines) => Decline(*declines),
        }]
    }

    /// Returns why the server ignores this input or steps down, if it does either.
    pub fn reason(&self, zab: &Zab<Writes>, id: ServerId, process: &Process) -> Option<String> {
        let before = process.state.as_ref()?;
        let mut state = Cow::Borrowed(before);
        let inputs = self.for_actor(id, before);
        let is_single = inputs.len() == 1;
        inputs.into_iter().find_map(|input| {
            match catch(|| input.run(zab, id, &mut state, &mut Out::new())).ok()? {
                StepOutcome::Handled => None,
                StepOutcome::Ignored(why) => is_single.then(|| format!("ignored: {why}")),
                StepOutcome::StartedElection(why) => Some(format!("server {id} is LOOKING: {why}")),
            }
        })
    }
}

/// Returns a disk that has never been used.
pub fn new_disk() -> Storage<Writes> {
    Storage {
        disk_state: DiskState::New,
        ..Storage::default()
    }
}

/// Returns the directory of a ZooKeeper server that has logged this number of writes.
pub fn imported_disk(writes: u8) -> Storage<Writes> {
    let mut disk = Storage {
        accepted_epoch: Epoch(1),
        current_epoch: Epoch(1),
        ..Storage::default()
    };
    for txn in 1..=writes {
        disk.history.append(Zxid::new(Epoch(1), txn.into()), txn);
    }
    disk
}

/// Returns the directory that an operator has created from a backup, for the server `id`.
pub fn restored_disk(id: ServerId) -> Storage<Writes> {
    let mut backup = imported_disk(1).history;
    let (epoch, after) = (Epoch(3), backup.last_zxid());
    let zxid = Zxid::new(epoch, 1);
    backup.append(zxid, transaction::NOOP);
    let state = backup.entries().clone();
    let id = EpochId {
        leader: id,
        incarnation: 1,
    };
    Storage {
        accepted_epoch: epoch,
        current_epoch: epoch,
        history: History::from_snapshot(Snapshot { zxid, state }),
        lineage: Lineage::new_ensemble(EpochRecord { epoch, id, after }).restored(),
        ..Storage::default()
    }
}

/// The result of one input at one server.
pub struct Transition {
    pub after: Shared<Host>,
    pub sent: Vec<Shared<Envelope>>,
    /// See [`Step::timers`].
    pub timers: Vec<(Timer, Option<Duration>)>,
    /// The rules that the step has broken, as the flags of an otherwise empty record.
    pub findings: Option<Box<Record<u8>>>,
    /// The description of a panic. The step then has no other effect.
    pub panic: Option<String>,
    /// Whether the step changes the server or breaks a rule. A trace omits the other steps.
    pub is_visible: bool,
    /// Whether the step can change the record.
    pub updates_record: bool,
}

impl Transition {
    /// Runs the handlers of the server `id`.
    pub fn of(zab: &Zab<Writes>, id: ServerId, before: &Shared<Host>, input: &Input) -> Self {
        let mut transition = Self {
            after: before.clone(),
            sent: Vec::new(),
            timers: Vec::new(),
            findings: None,
            panic: None,
            is_visible: false,
            updates_record: false,
        };
        match catch(|| run(zab, id, &before.process, input)) {
            Ok(Some(step)) => transition.apply(id, step),
            Ok(None) => {}
            Err(panic) => transition.panic = Some(format!("in server {id}, {panic}")),
        }
        transition.is_visible |= transition.findings.is_some() || transition.panic.is_some();
        transition
    }

    fn apply(&mut self, id: ServerId, step: Step) {
        let findings = Record {
            sent_before_durable: step.sent_before_durable,
            broke_promise: step.broke_promise,
            left_behind: step.left_behind,
            unrefined: step.unrefined,
            ..Record::default()
        };
        self.findings = (findings != Record::default()).then(|| Box::new(findings));
        self.updates_record = self.findings.is_some();
        self.sent = step.sent.into_iter().map(Shared::new).collect();
        self.timers = step.timers.into_vec();
        if step.process != self.after.process {
            let old = self.after.process.state.as_ref();
            let new = step.process.state.as_ref();
            self.updates_record |= new.is_some_and(|new| Record::may_change(id, old, new));
            self.after = Host::shared(step.process);
            self.is_visible = true;
        }
    }

    /// Returns `record` after this step of the server `id`.
    pub fn recorded(&self, record: &Record<u8>, id: ServerId, before: &Process) -> Record<u8> {
        let mut record = record.clone();
        if let Some(findings) = &self.findings {
            record.sent_before_durable |= findings.sent_before_durable;
            record.broke_promise |= findings.broke_promise;
            record.left_behind |= findings.left_behind;
            record.unrefined.add(&findings.unrefined);
        }
        if let Some(after) = &self.after.process.state {
            record.observe(id, before.state.as_ref(), after);
            if let Some(before) = &before.state {
                record.observe_reconfiguration(before, after);
            }
        }
        record
    }
}

/// Returns whether the history of a server is corrupt, or its repair has not ended.
pub fn is_repairing(process: &Process) -> bool {
    let state = process.state.as_ref();
    process.disk.corruption.is_some() || state.is_some_and(|it| it.repair().is_some())
}

/// Returns the step for `input`, or `None` if the input does not apply to the server.
fn run(zab: &Zab<Writes>, id: ServerId, process: &Process, input: &Input) -> Option<Step> {
    // To the specification, a server with a corrupt disk is down.
    let checks_refinement = !is_repairing(process);
    let runtime = Runtime {
        zab,
        id,
        pending_saves: true,
        checks_refinement,
        on_handled: &|_, _, _| {},
    };
    let replaced = |disk| Some(Step::of(Process::down(disk)));
    match input {
        Input::Wipe => return replaced(new_disk()),
        Input::Corrupt(part) => return replaced(part.lost_from(&process.disk)?),
        Input::Copy(_, host) | Input::Foreign(host) => return replaced(host.process.disk.clone()),
        _ => {}
    }
    let Some(state) = &process.state else {
        return match input {
            Input::Start(random) => {
                // Only a standalone server does not search for an ensemble.
                let members = zab.config.bootstrap.map(|_| &zab.config.membership);
                let startup = Startup {
                    may_have_had_peers: process.disk.current_epoch > Epoch(0),
                    ..Startup::new(id, members)
                };
                let admission = startup.admit(&process.disk);
                let history = &process.disk.history;
                let (entries, snapshot) = (
                    history.entries().iter().cloned().collect(),
                    history.snapshot().clone(),
                );
                let disk = Storage {
                    // A server reads the parts of its history from its files.
                    history: History::from_parts(history.start(), entries, snapshot)?,
                    disk_state: admission.ok().filter(|it| it.id == id)?.disk_state,
                    ..process.disk.clone()
                };
                runtime.start(&disk.for_process(*random))
            }
            _ => None,
        };
    };
    let handle = |process: &Process, earlier: Unrefined| {
        let (mut step, _) = runtime.handle(process, &input.for_actor(id, state))?;
        step.check_omissions(zab, state);
        Some(if checks_refinement {
            step.preceded_by(earlier)
        } else {
            step
        })
    };
    match input {
        Input::Start(_) => None,
        Input::Crash(left) => {
            let disk = process.disk_after(zab.mutant(), *left);
            let found = checks_refinement.then(|| process.check_crash(id, *left, &disk));
            Some(Step::of(Process::down(disk)).preceded_by(found.unwrap_or_default()))
        }
        Input::Flush => {
            let save = process.unsaved.first()?;
            let found = refinement::check_flush(zab.mutant(), id, Some(state), &process.disk, save);
            let mut process = process.clone();
            let save = process.unsaved.remove(0);
            process.persist(zab.mutant(), save);
            handle(&process, found)
        }
        _ => handle(process, Unrefined::default()),
    }
}

/// A cache of fixed size, in which a new result may replace an old one.
pub struct Recent<T> {
    slots: OnceLock<Box<[Slot<T>]>>,
    /// Whether each result is computed again, so that no result depends on a hash.
    pub is_disabled: bool,
}

type Slot<T> = Mutex<Option<(u64, T)>>;

/// The number of results in a cache. A step takes about 3 KB.
const SLOTS: usize = 1 << 16;

impl<T> Default for Recent<T> {
    fn default() -> Self {
        Self {
            slots: OnceLock::new(),
            is_disabled: false,
        }
    }
}

impl<T: Clone> Recent<T> {
    /// Returns the result for the inputs with these hashes, and computes it if necessary.
    pub fn get(&self, hashes: impl IntoIterator<Item = u64>, compute: impl FnOnce() -> T) -> T {
        if self.is_disabled {
            return compute();
        }
        let key = hashes.into_iter().fold(0, mix);
        let empty = || (0..SLOTS).map(|_| Mutex::default()).collect();
        let slot = &self.slots.get_or_init(empty)[key as usize % SLOTS];
        let lock = || slot.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, result)) = lock().as_ref().filter(|(known, _)| *known == key) {
            return result.clone();
        }
        let result = compute();
        *lock() = Some((key, result.clone()));
        result
    }
}
