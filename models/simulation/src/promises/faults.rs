//! Generates, varies and shrinks schedules of faults.
//!
//! A schedule has no scenario. Its faults begin at random times and last for random durations, so
//! they overlap. A fault may also repeat, which turns a partition into a flapping link.
//!
//! Spec: `spec/promises.md`.

use keepright_types::rng::Rng;
use std::fmt::{self, Display, Formatter};
use std::str::FromStr;

/// A kind of fault.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize,
)]
pub enum FaultKind {
    /// The network loses, duplicates, delays and corrupts datagrams.
    DegradedNetwork,
    /// Random links fail, most of them in one direction.
    Links,
    /// One server is partitioned from the others.
    Isolation,
    /// A server process pauses.
    Pause,
    /// A process is killed.
    Kill,
    /// All processes are killed.
    KillAll,
    /// One machine loses power.
    Power,
    /// All machines lose power at the same time.
    PowerAll,
    /// A disk operation fails.
    DiskError,
    /// A disk is full.
    DiskFull,
    /// A server's fsyncs are slow.
    SlowDisk,
    /// A clock jumps.
    Clock,
    /// A machine restarts with an empty disk.
    EmptyDisk,
    /// The connections of a server's clients break.
    Connections,
    /// A client pauses for longer than its session timeout.
    SilentClient,
    /// A client dies, with or without closing its connection. Its successor opens a new session.
    DeadClient,
    /// The network delays the messages to and from a client.
    ClientDelay,
    /// A client is partitioned from all servers, or a server from all clients.
    ClientPartition,
    /// The network loses the closes of client connections.
    LostCloses,
    /// The operator restarts all servers, one at a time.
    RollingRestart,
    /// The directory of a server is copied, or replaced by an old copy.
    OldCopy,
    /// The operator changes the membership, with a reconfig request or by editing all files.
    Reconfiguration,
    /// A server runs standalone, and returns with a history that has diverged.
    ForeignData,
    /// Old datagrams are delivered again.
    Replay,
    /// A process without the ensemble key takes the place of a server.
    Forgery,
    /// The operator rotates the ensemble key.
    NewKey,
    /// A process runs out of file descriptors.
    Descriptors,
    /// A client stops reading its responses.
    NonReadingClient,
    /// A client stalls in the middle of a request.
    HalfRequest,
    /// A client floods its server with reads, and may not read the responses.
    GreedyClient,
    /// A server's fsyncs do not return.
    HungDisk,
    /// The links of a server have little bandwidth. It may also restart and have to catch up.
    NarrowLinks,
    /// A machine restarts with an empty disk and the configuration file of its installation.
    StaleFile,
    /// A quorum of the voters restarts with empty disks.
    EmptyQuorum,
    /// Up to 101 leaders in a row are killed, while one member is down.
    Elections,
    /// The operator changes the membership, and the leader dies once that is acknowledged.
    FatalReconfiguration,
    /// The operator moves the leadership to a server that has just failed.
    FailedSuccessor,
    /// A client writes a large value, and requests many copies of it right behind that write.
    GrowingResponses,
    /// The paths of one or all servers silently drop datagrams that passed before.
    MtuBlackHole,
    /// The NAT gateway forgets the flows of a server.
    NatRebinding,
    /// A machine gets a new address, with or without a restart. DNS follows later.
    AddressChange,
    /// A server is stopped cleanly, and starts again.
    Restart,
    /// The operator edits the configuration file of a server, and restarts it.
    EditedFile,
    /// A machine that was replaced returns with its disk, in place of its successor.
    OldDisk,
    /// The operator moves the leadership.
    MoveLeader,
    /// Several servers restart with unreadable records or snapshots. Each transaction that may be
    /// committed keeps one copy.
    Corruption,
    /// The files of a running server become corrupt, and its scrubber makes a pass.
    BitRot,
    /// A server finds that its memory is corrupt.
    CorruptMemory,
    /// A server restarts with missing, extra or wrong lines, until the operator corrects its file.
    WrongFile,
    /// A server restarts with the id of another machine, until the operator corrects it.
    WrongId,
    /// A server restarts with a copy of the directory of another server.
    WrongDirectory,
    /// A server restarts with a `dataLogDir` that lacks its logs, until the operator corrects it.
    WrongLogDirectory,
    /// The links of one server lose most packets, in one direction or in both.
    LossyLinks,
}

/// All kinds of faults but the [`CLIENT_KINDS`]. The order determines which faults a seed selects.
pub const KINDS: [FaultKind; 49] = [
    FaultKind::DegradedNetwork,
    FaultKind::Links,
    FaultKind::Isolation,
    FaultKind::Pause,
    FaultKind::Kill,
    FaultKind::KillAll,
    FaultKind::Power,
    FaultKind::PowerAll,
    FaultKind::DiskError,
    FaultKind::DiskFull,
    FaultKind::SlowDisk,
    FaultKind::Clock,
    FaultKind::EmptyDisk,
    FaultKind::Connections,
    FaultKind::SilentClient,
    FaultKind::RollingRestart,
    FaultKind::OldCopy,
    FaultKind::Reconfiguration,
    FaultKind::ForeignData,
    FaultKind::Replay,
    FaultKind::Forgery,
    FaultKind::NewKey,
    FaultKind::Descriptors,
    FaultKind::NonReadingClient,
    FaultKind::HalfRequest,
    FaultKind::GreedyClient,
    FaultKind::HungDisk,
    FaultKind::NarrowLinks,
    FaultKind::StaleFile,
    FaultKind::EmptyQuorum,
    FaultKind::Elections,
    FaultKind::FatalReconfiguration,
    FaultKind::FailedSuccessor,
    FaultKind::GrowingResponses,
    FaultKind::MtuBlackHole,
    FaultKind::NatRebinding,
    FaultKind::AddressChange,
    FaultKind::Restart,
    FaultKind::EditedFile,
    FaultKind::OldDisk,
    FaultKind::MoveLeader,
    FaultKind::Corruption,
    FaultKind::BitRot,
    FaultKind::CorruptMemory,
    FaultKind::WrongFile,
    FaultKind::WrongId,
    FaultKind::WrongDirectory,
    FaultKind::WrongLogDirectory,
    FaultKind::LossyLinks,
];

/// The faults of the clients' machines and networks.
pub const CLIENT_KINDS: [FaultKind; 4] = [
    FaultKind::DeadClient,
    FaultKind::ClientDelay,
    FaultKind::ClientPartition,
    FaultKind::LostCloses,
];

/// The longest time for which a fault waits for its [`Trigger`].
pub const MAX_WAIT_MS: u64 = 1500;
/// The longest time that the text of a fault may contain: one hour.
const MAX_TIME_MS: u64 = 3_600_000;
/// The largest number of occurrences of one fault.
const MAX_TIMES: u64 = 24;

/// The shortest gap of a disturbance that [recurs](Fault::recurs).
const MIN_RECURRING_GAP_MS: u64 = 2000;

/// The event for which a fault waits. Few faults would otherwise occur in the milliseconds of an
/// election or a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trigger {
    /// The fault does not wait.
    Time,
    /// A server changes its role, its mode or its membership.
    Status,
    /// A leader has proposed a transaction, and has not committed it yet.
    Write,
    /// A server accepts or adopts an epoch, and has not saved it yet.
    Epoch,
    /// A whole server has queued output for a client, and has not written it yet.
    Response,
}

/// The servers that a fault affects. Each occurrence selects them again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Aim {
    /// The server that the seed selects.
    Any,
    /// The leader with the latest epoch.
    Leader,
    /// A server that does not lead. One that needs a large snapshot is preferred.
    Follower,
    /// The server with the longest round trip to the leader.
    Farthest,
    /// All servers at the site of the leader, as if they shared a storage system or a host.
    Site,
}

impl FaultKind {
    /// Draws the duration of a flush on a slow disk.
    pub fn draw_flush_ms(rng: &mut Rng) -> u64 {
        rng.pick(&[30, 200, 700, 1500])
    }

    /// Draws the lost shares of a server's outgoing and incoming packets, in percent.
    pub fn draw_heavy_loss(rng: &mut Rng) -> (u64, u64) {
        let share = 80 + rng.below(16);
        rng.pick(&[(share, 0), (0, share), (share - 20, share)])
    }

    /// Draws the loss in percent and the jitter in milliseconds of a degraded network.
    pub fn draw_degradation(rng: &mut Rng) -> (u64, u64) {
        (rng.pick(&[0, 3, 10, 30]), rng.pick(&[0, 5, 50, 300]))
    }

    /// Draws whether an isolated server can still send, and whether it can still receive.
    pub fn draw_directions(rng: &mut Rng) -> (bool, bool) {
        rng.pick(&[(false, false), (false, false), (true, false), (false, true)])
    }

    fn may_repeat(self) -> bool {
        use FaultKind::{Connections, HungDisk, Isolation, Kill, Links, Pause, Power, Restart};
        matches!(
            self,
            Links | Isolation | Pause | Kill | Power | Restart | HungDisk | Connections
        )
    }
}

/// One fault of a schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fault {
    /// What fails.
    pub kind: FaultKind,
    /// The time of the first occurrence, from the start of the schedule.
    pub at_ms: u64,
    /// The event for which each occurrence waits.
    pub trigger: Trigger,
    /// The affected servers.
    pub aim: Aim,
    /// The duration of each occurrence.
    pub lasts_ms: u64,
    /// The number of occurrences.
    pub times: u64,
    /// The time between the end of one occurrence and the start of the next.
    pub gap_ms: u64,
    /// Determines the affected servers and all other details. All occurrences use the same seed.
    pub seed: u64,
}

impl Fault {
    /// Returns whether the ensemble has time to recover between the occurrences.
    pub fn recurs(self) -> bool {
        self.gap_ms >= MIN_RECURRING_GAP_MS
    }

    /// Derives an aim from the seed.
    fn aimed(self) -> Self {
        use FaultKind::{HungDisk, Pause, Power, SlowDisk};
        let aim = match (self.seed % 8, self.kind) {
            (0 | 1, _) => Aim::Leader,
            (2, Pause | Power) | (2 | 3, SlowDisk | HungDisk) => Aim::Site,
            _ => Aim::Any,
        };
        Self { aim, ..self }
    }

    /// Returns each occurrence as a fault that does not repeat.
    pub fn occurrences(self) -> impl Iterator<Item = Self> {
        (0..self.times).map(move |number| Self {
            at_ms: self.at_ms + number * (self.lasts_ms + self.gap_ms),
            times: 1,
            ..self
        })
    }
}

/// Formats the fault as its kind and its other fields in order, such as `Pause,900,0,250,3,40,7`.
/// An aim follows the kind, as in `Pause@Leader`.
impl Display for Fault {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self {
            kind,
            at_ms,
            trigger,
            aim,
            lasts_ms,
            times,
            gap_ms,
            seed,
        } = *self;
        let trigger = trigger as u8;
        write!(f, "{kind:?}")?;
        if aim != Aim::Any {
            write!(f, "@{aim:?}")?;
        }
        write!(f, ",{at_ms},{trigger},{lasts_ms},{times},{gap_ms},{seed}")
    }
}

/// The error for text that is not a fault.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} is not a fault; write KIND[@AIM],AT_MS,TRIGGER,LASTS_MS,TIMES,GAP_MS,SEED, with \
     durations of at most an hour and at most {MAX_TIMES} occurrences, such as \
     Pause,900,0,250,3,40,7"
)]
pub struct ParseFaultError(String);

impl FromStr for Fault {
    type Err = ParseFaultError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = || {
            let mut fields = text.split(',');
            let name = fields.next()?;
            let (name, aim) = name.split_once('@').unwrap_or((name, "Any"));
            let aims = [
                Aim::Any,
                Aim::Leader,
                Aim::Follower,
                Aim::Farthest,
                Aim::Site,
            ];
            let triggers = [
                Trigger::Time,
                Trigger::Status,
                Trigger::Write,
                Trigger::Epoch,
                Trigger::Response,
            ];
            let mut number = |most: u64| fields.next()?.parse().ok().filter(|it| *it <= most);
            let fault = Self {
                kind: KINDS
                    .into_iter()
                    .chain(CLIENT_KINDS)
                    .find(|kind| format!("{kind:?}") == name)?,
                at_ms: number(MAX_TIME_MS)?,
                trigger: triggers[number(triggers.len() as u64 - 1)? as usize],
                aim: aims.into_iter().find(|it| format!("{it:?}") == aim)?,
                lasts_ms: number(MAX_TIME_MS)?,
                times: number(MAX_TIMES)?,
                gap_ms: number(MAX_TIME_MS)?,
                seed: number(u64::MAX)?,
            };
            fields.next().is_none().then_some(fault)
        };
        parse().ok_or_else(|| ParseFaultError(text.to_owned()))
    }
}

/// Draws the faults of a run.
pub struct Generator<'a> {
    /// The kinds to choose from. The list must not be empty.
    pub kinds: &'a [FaultKind],
    /// The time within which faults begin.
    pub duration_ms: u64,
    /// The mean time between the starts of two faults.
    pub interval_ms: u64,
}

impl Generator<'_> {
    /// Draws a schedule, in the order of time. A shorter duration gives a prefix of it.
    pub fn draw(&self, rng: &mut Rng) -> Vec<Fault> {
        let mut faults = Vec::new();
        let mut at_ms = 0;
        loop {
            // Faults come in bursts, so that the gaps between them are long enough to show a stall.
            at_ms += if rng.one_in(3) {
                self.interval_ms * 3 / 2 + rng.below(self.interval_ms)
            } else {
                rng.below(self.interval_ms)
            };
            if at_ms >= self.duration_ms {
                return faults;
            }
            faults.push(self.draw_one(rng, at_ms));
        }
    }

    /// Draws a fault that begins at `at_ms`.
    pub fn draw_one(&self, rng: &mut Rng, at_ms: u64) -> Fault {
        let kind = rng.pick(self.kinds);
        let repeats = kind.may_repeat() && rng.one_in(4);
        let mut duration = |scales: &[u64]| {
            let scale = rng.pick(scales);
            1 + rng.below(scale)
        };
        Fault {
            kind,
            at_ms,
            lasts_ms: if repeats {
                duration(&[400, 1500, 4000])
            } else {
                duration(&[100, 1500, 6000, 6000, 20_000])
            },
            gap_ms: duration(&[100, 400, 1500]),
            times: if repeats {
                duration(&[4, MAX_TIMES])
            } else {
                1
            },
            trigger: match rng.below(16) {
                0 | 4 | 8 | 12 => Trigger::Status,
                1 | 2 => Trigger::Write,
                3 | 5 => Trigger::Epoch,
                6 => Trigger::Response,
                // Only a pause can separate the event loop from the connections for long.
                9.. if kind == FaultKind::Pause => Trigger::Response,
                _ => Trigger::Time,
            },
            aim: Aim::Any,
            seed: rng.below(1 << 16),
        }
        .aimed()
    }

    /// Draws a short disturbance that recurs for the whole duration, such as a pause of 0.7 s
    /// every 8 s.
    pub fn draw_recurring(rng: &mut Rng, duration_ms: u64) -> Fault {
        use FaultKind::{HungDisk, Isolation, Pause, SlowDisk};
        let at_ms = 2000 + rng.below(4000);
        let lasts_ms = rng.pick(&[300, 700, 700, 1300, 2000, 2000]);
        let gap_ms = rng.pick(&[3000, 5000, 8000, 8000]);
        Fault {
            kind: rng.pick(&[Pause, Pause, Isolation, Isolation, HungDisk, SlowDisk]),
            at_ms,
            trigger: Trigger::Time,
            aim: rng.pick(&[Aim::Leader, Aim::Follower]),
            lasts_ms,
            times: ((duration_ms + gap_ms).saturating_sub(at_ms) / (lasts_ms + gap_ms))
                .min(MAX_TIMES),
            gap_ms,
            seed: rng.below(1 << 16),
        }
    }

    /// Draws two correlated faults: the disks or the links of the leader's site degrade, and the
    /// leader fails briefly meanwhile.
    pub fn draw_incident(rng: &mut Rng, at_ms: u64) -> [Fault; 2] {
        use FaultKind::{HungDisk, Isolation, Kill, NarrowLinks, Pause, Restart, SlowDisk};
        let lasts_ms = 2000 + rng.below(4000);
        let later_ms = at_ms + rng.below(lasts_ms);
        let brief_ms = rng.pick(&[100, 700, 2000]);
        [
            Self::draw_aimed(
                rng,
                &[SlowDisk, SlowDisk, HungDisk, NarrowLinks],
                Aim::Site,
                at_ms,
                lasts_ms,
            ),
            Self::draw_aimed(
                rng,
                &[Pause, Kill, Restart, Isolation],
                Aim::Leader,
                later_ms,
                brief_ms,
            ),
        ]
    }

    /// Draws a fault that occurs once, at a given time and with a given aim.
    pub fn draw_aimed(
        rng: &mut Rng,
        kinds: &[FaultKind],
        aim: Aim,
        at_ms: u64,
        lasts_ms: u64,
    ) -> Fault {
        Fault {
            kind: rng.pick(kinds),
            at_ms,
            trigger: Trigger::Time,
            aim,
            lasts_ms,
            times: 1,
            gap_ms: 0,
            seed: rng.below(1 << 16),
        }
    }

    /// Adds, removes, moves or changes one fault of a schedule.
    pub fn vary(&self, rng: &mut Rng, faults: &mut Vec<Fault>) {
        let at_ms = rng.below(self.duration_ms);
        let new = self.draw_one(rng, at_ms);
        if faults.is_empty() {
            return faults.push(new);
        }
        let index = rng.below(faults.len() as u64) as usize;
        let old = &mut faults[index];
        match rng.below(8) {
            0 => _ = faults.remove(index),
            1 => old.at_ms = (old.at_ms + rng.below(600)).saturating_sub(300),
            2 if !old.recurs() => old.lasts_ms = new.lasts_ms,
            3 => old.seed = new.seed,
            4 if old.kind.may_repeat() => {
                old.times = 1 + rng.below(MAX_TIMES);
                old.gap_ms = new.gap_ms;
            }
            5 => faults.push(new),
            _ => {
                // The new fault overlaps with the old one, or with the recovery from it.
                let at_ms = old.at_ms + rng.below(old.lasts_ms + 500);
                faults.push(Fault { at_ms, ..new });
            }
        }
        faults.retain(|fault| fault.at_ms < self.duration_ms);
        faults.sort_by_key(|fault| fault.at_ms);
    }
}

/// Removes items for as long as the rest `fails`, in large groups first. No single item can be
/// removed from the result.
pub fn shrink<T: Clone>(items: &mut Vec<T>, mut fails: impl FnMut(&[T]) -> bool) {
    let mut size = items.len().div_ceil(2);
    while size > 0 {
        let before = items.len();
        let mut first = 0;
        while first < items.len() {
            let mut fewer = items.clone();
            fewer.drain(first..items.len().min(first + size));
            if fails(&fewer) {
                *items = fewer;
            } else {
                first += size;
            }
        }
        if size > 1 || items.len() == before {
            size /= 2;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn schedule(duration_ms: u64) -> Vec<Fault> {
        let generator = Generator {
            kinds: &KINDS,
            duration_ms,
            interval_ms: 500,
        };
        generator.draw(&mut Rng::new(1))
    }

    #[test]
    fn faults_repeat_and_overlap() {
        let faults = schedule(100_000);
        assert!(faults.iter().any(|fault| fault.occurrences().count() > 4));
        let overlap = |pair: &[Fault]| pair[1].at_ms < pair[0].at_ms + pair[0].lasts_ms;
        assert!(faults.windows(2).any(overlap));
        assert!(faults.starts_with(&schedule(10_000)));
    }

    #[test]
    fn text_of_a_fault_gives_the_same_fault() {
        for fault in schedule(100_000) {
            assert_eq!(fault.to_string().parse(), Ok(fault));
        }
        for text in [
            "",
            "Pause",
            "Nap,1,0,1,1,1,1",
            "Pause,1,0,1,99,1,1",
            "Pause,1,0,1,1,1,1,1",
        ] {
            assert!(text.parse::<Fault>().is_err(), "{text}");
        }
    }

    #[test]
    fn shrinking_keeps_only_the_necessary_items() {
        let mut items: Vec<u8> = (0..40).collect();
        shrink(&mut items, |rest| rest.contains(&3) && rest.contains(&31));
        assert_eq!(items, [3, 31]);
    }
}
