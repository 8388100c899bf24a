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
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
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
    /// The operator changes the membership.
    Reconfiguration,
    /// A server starts with the data of another ensemble.
    ForeignData,
    /// Old datagrams are delivered again.
    Replay,
    /// An attacker without the ensemble key sends datagrams from the members' addresses.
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
    /// The leader restarts more than 100 times, while one member is down.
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
}

/// All kinds of faults but the [`CLIENT_KINDS`]. The order determines which faults a seed selects.
pub const KINDS: [FaultKind; 42] = [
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
];

/// The faults of the clients' machines and networks.
pub const CLIENT_KINDS: [FaultKind; 4] = [
    FaultKind::DeadClient,
    FaultKind::ClientDelay,
    FaultKind::ClientPartition,
    FaultKind::LostCloses,
];

/// The longest time for which a fault [waits](Fault::waits) for a server to change its state.
pub const MAX_WAIT_MS: u64 = 1500;
/// The longest time that the text of a fault may contain: one hour.
const MAX_TIME_MS: u64 = 3_600_000;
/// The largest number of occurrences of one fault.
const MAX_TIMES: u64 = 24;

impl FaultKind {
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
    /// Whether the fault waits until any server changes its role, its mode or its membership. Few
    /// faults would otherwise occur in the milliseconds of an election.
    pub waits: bool,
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
impl Display for Fault {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self {
            kind,
            at_ms,
            waits,
            lasts_ms,
            times,
            gap_ms,
            seed,
        } = *self;
        let waits = u8::from(waits);
        write!(
            f,
            "{kind:?},{at_ms},{waits},{lasts_ms},{times},{gap_ms},{seed}"
        )
    }
}

/// The error for text that is not a fault.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} is not a fault; write KIND,AT_MS,WAITS,LASTS_MS,TIMES,GAP_MS,SEED, with durations of at \
     most an hour and at most {MAX_TIMES} occurrences, such as Pause,900,0,250,3,40,7"
)]
pub struct ParseFaultError(String);

impl FromStr for Fault {
    type Err = ParseFaultError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = || {
            let mut fields = text.split(',');
            let name = fields.next()?;
            let mut number = |most: u64| fields.next()?.parse().ok().filter(|it| *it <= most);
            let fault = Self {
                kind: KINDS
                    .into_iter()
                    .chain(CLIENT_KINDS)
                    .find(|kind| format!("{kind:?}") == name)?,
                at_ms: number(MAX_TIME_MS)?,
                waits: number(1)? == 1,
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
            waits: rng.one_in(4),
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
            2 => old.lasts_ms = new.lasts_ms,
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
