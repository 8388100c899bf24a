//! Derives the list of alarms from the state of a server, and logs its changes.
//!
//! `quor`, `keepright status`, the status page, the metric `alarm` and the log all show this list.
//! An alarm is never stored, so it ends as soon as its condition does.
//!
//! Spec: `spec/server/monitoring.md`, "Alarms".

use crate::config::Config;
use crate::state_log::{FORCE_NEW_CLUSTER, describe_members, list};
use keepright_client::status::{Alarm, AlarmKind};
use keepright_data::znode::{COUNTER_MARGIN, Counter, Tree};
use keepright_security::tls::Expiry;
use keepright_service::capacity::{ALARM_PERCENT, MemoryPressure, Resources};
use keepright_service::quorum::{FileRequest, QuorumStatus};
use keepright_types::quorum::ServerSet;
use keepright_zab::{DiskHealth, DiskState, Gap};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The maximum number of znodes whose counters are listed.
const MAX_ZNODES: usize = 8;
/// The length below which a history that the disk limits raises an alarm.
const MIN_HISTORY_SECONDS: i64 = 3600;
/// The interval at which the log repeats an alarm.
const REPEAT_INTERVAL: Duration = Duration::from_secs(3600);

/// The facts from which the alarms follow.
pub struct AlarmInputs<'a> {
    /// The state of the replica.
    pub quorum: &'a QuorumStatus,
    /// The data tree.
    pub tree: &'a Tree,
    /// Each address in this server's own line on which it cannot listen, with the error.
    pub listen_problems: Vec<String>,
    /// The ids under which two processes run.
    pub duplicates: ServerSet,
    /// A moved directory, or a file that is unreadable or not repaired yet.
    pub corrupt_file: Option<String>,
    /// Whether corruption was found in memory.
    pub is_memory_corrupt: bool,
    /// The error of the latest snapshot.
    pub snapshot_error: Option<String>,
    /// The first expiry in each store that the server has loaded.
    pub expiries: Vec<Expiry>,
    /// The start of the retained history.
    pub history: Option<keepright_storage::archive::Start>,
    /// The time since the Unix epoch.
    pub now: Duration,
}

impl AlarmInputs<'_> {
    /// Returns the alarms, most urgent first. The cost does not grow with the tree or the clients.
    pub fn alarms(&self, config: &Config) -> Vec<Alarm> {
        let mut alarms = of_replica(self.quorum);
        let mut raise = |kind, text: String| alarms.push(Alarm::new(kind, text));
        // A joiner lists itself before the operator sends the reconfig request, as ZooKeeper requires.
        let awaits_reconfig = config.service.reconfig && !is_member(self.quorum);
        if let Some(request) = self.quorum.request.as_ref().filter(|_| !awaits_reconfig) {
            raise(AlarmKind::Members, of_request(self.quorum, request));
        }
        if !self.quorum.moved.is_empty() {
            let text = format!(
                "the configuration has other addresses than the data for servers {}; the ensemble \
                 stores an address when the leader and that server both have it, so correct this \
                 file, or start the other servers with it",
                list(&self.quorum.moved)
            );
            raise(AlarmKind::Members, text);
        }
        for id in self.duplicates.iter() {
            let text = format!(
                "two processes run as server {id}, so a partition could split the ensemble; stop \
                 the copy and run `keepright reset-data` on it, or correct its myid"
            );
            raise(AlarmKind::Members, text);
        }
        for problem in &self.listen_problems {
            let text = format!(
                "the server cannot listen on its own address {problem}; correct server.{} before \
                 this server restarts, or free the port",
                self.quorum.sid
            );
            raise(AlarmKind::Members, text);
        }
        if let Some(problem) = &self.corrupt_file {
            let text = format!("a file is corrupt or unreadable: {problem}; check the disk");
            raise(AlarmKind::Corruption, text);
        }
        if self.is_memory_corrupt {
            let text = "memory is corrupt, so the server will restart; check this machine";
            raise(AlarmKind::Corruption, text.to_owned());
        } else if let Some(error) = &self.snapshot_error {
            let text = format!("the latest snapshot failed, so the log is not purged: {error}");
            raise(AlarmKind::Snapshot, text);
        }
        for Expiry { at, what } in &self.expiries {
            let seconds = at.saturating_sub_unsigned(self.now.as_secs());
            if seconds < 3600 * i64::from(config.certificate_alarm_hours) {
                let state = match seconds {
                    ..0 => "has expired".to_owned(),
                    _ => format!("expires in {}", duration(seconds)),
                };
                raise(
                    AlarmKind::Certificate,
                    format!("{what} {state}; renew or remove it"),
                );
            }
        }
        if let Some(start) = self.history.filter(|it| it.is_limited)
            && let seconds @ ..MIN_HISTORY_SECONDS = self.now.as_secs() as i64 - start.time / 1000
        {
            let text = format!(
                "the disk holds only the last {} of changes, so earlier states are lost; enlarge \
                 the volume, or raise history.diskPercent",
                duration(seconds.max(0))
            );
            raise(AlarmKind::History, text);
        }
        for (path, node) in self.tree.with_ending_counters().take(MAX_ZNODES) {
            alarms.extend(node.ending_counters().map(|it| of_counter(path, it)));
        }
        alarms.sort();
        alarms.dedup();
        alarms
    }
}

fn is_member(quorum: &QuorumStatus) -> bool {
    let stored = &quorum.membership;
    stored.voters.contains(quorum.sid) || stored.observers.contains(quorum.sid)
}

/// Describes a configuration file that differs from the stored membership, and what will happen.
fn of_request(quorum: &QuorumStatus, request: &FileRequest) -> String {
    let (stored, file) = (&quorum.membership, &request.membership);
    let listed = file.voters.union(&file.observers);
    let next_step = if !stored.is_quorum(&listed) {
        "too few of the old voters are in this list to agree to it, so correct this file, or first \
         make the leaving voters observers"
            .to_owned()
    } else if stored.is_quorum(&request.requesters) && file.is_quorum(&request.requesters) {
        if quorum.has_quorum() {
            "enough servers have this list, and the ensemble adopts it when they are up to date"
        } else {
            "enough servers have this list, but only a leader can adopt it; the warning \"not \
             serving clients\" in the log of each server shows why there is none"
        }
        .to_owned()
    } else {
        let voters = stored.voters.union(&file.voters).intersection(&listed);

        format!(
            "{}the ensemble adopts this list when a quorum of its old and of its new voters have \
             it; correct this file, or, if its list is the intended one, give it to more of the \
             servers {}",
            if is_member(quorum) {
                ""
            } else {
                "stop this server if it was removed; otherwise "
            },
            list(&voters.difference(&request.requesters))
        )
    };
    let mut text = format!(
        "the configuration lists {}, but the data has {}; {next_step}",
        describe_members(file),
        describe_members(stored)
    );
    if !quorum.has_quorum() {
        text += &format!("; if the old voters are permanently lost, {FORCE_NEW_CLUSTER}");
    }
    text
}

pub(crate) fn of_replica(quorum: &QuorumStatus) -> Vec<Alarm> {
    let mut alarms = Vec::new();
    let mut raise = |kind, text: &str| alarms.push(Alarm::new(kind, text));
    if !quorum.lost.is_empty() {
        let lost = Gap::list(&quorum.lost);
        let text = format!("the history is corrupt; no server has an intact copy of zxid {lost}");
        raise(AlarmKind::Corruption, &text);
    } else if !quorum.missing.is_empty() {
        let missing = Gap::list(&quorum.missing);
        let text = format!("the history is corrupt; the server waits for a copy of zxid {missing}");
        raise(AlarmKind::Corruption, &text);
    }
    if let Some(mismatch) = quorum.mismatch {
        let text = format!(
            "the tree has differed from the ensemble's since zxid {:#x}; stop this server, and run \
             `keepright reset-data`",
            mismatch.zxid.0
        );
        raise(AlarmKind::DigestMismatch, &text);
    }
    for (peer, reason) in &quorum.diverged {
        let text = format!("the history has diverged from server {peer}: {reason}");
        raise(AlarmKind::Diverged, &text);
    }

    if quorum.disk_health == DiskHealth::Stalled {
        let text = "the disk is stalled; check the devices of dataDir and dataLogDir, or raise \
                    diskStallThresholdMs";
        raise(AlarmKind::DiskStalled, text);
    }
    match quorum.disk_state {
        DiskState::Intact => {}
        DiskState::New => raise(
            AlarmKind::DiskEmpty,
            "the disk is empty; the server counts toward a quorum only if no server has data",
        ),
        DiskState::Wiped if quorum.last.0 > 0 || !quorum.missing.is_empty() => raise(
            AlarmKind::DiskEmpty,
            "the disk has data, but lost its metadata or was replaced; the server does not count \
             toward a quorum until it has caught up",
        ),
        DiskState::Wiped => raise(
            AlarmKind::DiskEmpty,
            "the disk was empty; the server does not count toward a quorum until it has caught up",
        ),
    }
    of_capacity(quorum, &mut raise);
    // Clients read a zxid as a signed number.
    if quorum.accepted_epoch.0 >= i32::MAX as u32 - COUNTER_MARGIN {
        let text = format!(
            "the epoch is {}, and clients accept at most {}; export the data to a new ensemble",
            quorum.accepted_epoch,
            i32::MAX
        );
        raise(AlarmKind::Counter, &text);
    }
    alarms
}

/// Raises the alarms of this server's own resources. A quorum may have more.
fn of_capacity(quorum: &QuorumStatus, raise: &mut dyn FnMut(AlarmKind, &str)) {
    let resources = quorum.capacities.resources;
    if resources.pressure > MemoryPressure::Normal {
        let text = "the process uses so much memory that new data is refused; delete znodes, \
                    enlarge the memory, or restart this server to defragment it";
        raise(AlarmKind::Memory, text);
    }
    let memory = Resources {
        disk: None,
        ..resources
    };
    let disk = Resources::new(None, resources.disk);
    for (kind, place, part) in [
        (AlarmKind::Memory, "memory", memory),
        (AlarmKind::DiskSpace, "volume of dataDir", disk),
    ] {
        let capacity = part.capacity();
        if !capacity.has_log_space {
            let text = "the volume of the log is nearly full, so writes may be rejected; free some \
                        space, and check that snapshots and purges work";
            raise(kind, text);
            continue;
        }
        for (used, most, what, remedy) in [
            (
                quorum.logical_size,
                capacity.data_bytes,
                "bytes of data",
                "delete znodes",
            ),
            (
                quorum.sessions,
                capacity.sessions,
                "sessions",
                "stop the client that opens them",
            ),
            (
                quorum.watch_bytes,
                part.watch_bytes(quorum.logical_size),
                "bytes of watches",
                "stop the client that `keepright top --sort watches` shows",
            ),
        ] {
            if used >= most / 100 * ALARM_PERCENT {
                let text = format!(
                    "there are {used} {what}, and the {place} allows {most}; {remedy}, or enlarge \
                     the {place}"
                );
                raise(kind, &text);
            }
        }
    }
}

fn of_counter(path: &str, (counter, value): (Counter, i32)) -> Alarm {
    let name = match counter {
        Counter::Sequence => "sequence counter",
        Counter::Version => "version",
        Counter::AclVersion => "ACL version",
    };
    let consequence = match (counter, value) {
        (Counter::Sequence, _) => "sequential creates fail",
        (_, 0..) => "it becomes negative",
        (_, ..0) => "it repeats",
    };
    let percent = 100 * i64::from(value & i32::MAX) / i64::from(i32::MAX);
    let text = format!(
        "the {name} of a znode has used {percent} % of its range, after which {consequence}; \
         recreate the znode that the log names"
    );
    Alarm {
        znode: Some(path.to_owned()),
        ..Alarm::new(AlarmKind::Counter, text)
    }
}

/// Formats a duration with at most two units, such as `3 h 20 min`.
pub(crate) fn duration(seconds: i64) -> String {
    match (seconds / 86_400, seconds / 3600 % 24, seconds / 60 % 60) {
        (0, 0, 0) => format!("{seconds} s"),
        (0, 0, minutes) => format!("{minutes} min"),
        (0, hours, minutes) => format!("{hours} h {minutes} min"),
        (days, hours, _) => format!("{days} d {hours} h"),
    }
}

/// Logs the alarms of a kind when one is added or removed, and once an hour while they last.
#[derive(Default)]
pub struct AlarmLog {
    /// For each raised kind, the time of its last lines, and the znode of each alarm. The texts are
    /// not compared, because they contain numbers that change.
    logged: BTreeMap<AlarmKind, (Instant, Vec<Option<String>>)>,
}

impl AlarmLog {
    /// Logs the changes since the last call.
    pub fn update(&mut self, now: Instant, alarms: &[Alarm]) {
        for kind in AlarmKind::ALL {
            let raised = alarms.iter().filter(|alarm| alarm.kind == kind);
            let znodes = Vec::from_iter(raised.clone().map(|alarm| alarm.znode.clone()));
            let is_due =
                |(at, before): &(Instant, _)| now >= *at + REPEAT_INTERVAL || *before != znodes;
            if znodes.is_empty() {
                if self.logged.remove(&kind).is_some() {
                    tracing::info!(kind = %kind.name(), "alarm cleared");
                }
            } else if self.logged.get(&kind).is_none_or(is_due) {
                self.logged.insert(kind, (now, znodes));
                raised.for_each(log);
            }
        }
    }
}

fn log(alarm: &Alarm) {
    let kind = alarm.kind.name();
    // Every new server starts with an empty disk.
    if alarm.kind == AlarmKind::DiskEmpty {
        tracing::info!(%kind, problem = alarm.text, "alarm raised");
    } else {
        tracing::warn!(%kind, znode = alarm.znode, problem = alarm.text, "alarm raised");
    }
}
