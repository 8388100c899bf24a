//! Connects the event loop to a real machine: its sockets, its log and its metrics.
//!
//! Spec: `spec/server/server.md`.

use super::memory::{MemoryMonitor, Usage};
use super::{Event, EventLoop, Io};
use crate::admin::Admin;
use crate::admin::monitoring::alarms::{AlarmInputs, AlarmLog};
use crate::admin::monitoring::status::{StartupTimes, Status};
use crate::clock::Clock;
use crate::fsync::FsyncMonitor;
use crate::member_files::MemberFiles;
use crate::metrics::ProtocolTracker;
use crate::peer::network::Network;
use crate::peer::transport::Datagrams;
use crate::port::ClientPort;
use crate::port::auth::audit;
use crate::traces::WriteTracer;
use keepright_client::status::Alarm;
use keepright_data::members::{ClientPorts, PeerAddress, PortKind};
use keepright_data::znode::allocated_bytes;
use keepright_security::tls;
use keepright_service::capacity::MemoryPressure;
use keepright_service::clock::Time;
use keepright_service::quorum::QuorumStatus;
use keepright_service::replica::State;
use keepright_service::{Input, PeerMsg, Replica, TreePayload};
use keepright_storage::{LogWriter, Save};
use keepright_types::quorum::ServerSet;
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_zab::StepOutcome;
use stateright::actor::Out;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

/// The processor time that one iteration of a leader may use with an empty tree.
const ITERATION_CPU_LIMIT: Duration = Duration::from_secs(1);
/// The additional time for each znode, because one transaction can delete all of them.
const CPU_LIMIT_PER_ZNODE: Duration = Duration::from_micros(4);
/// The size up to which one unsaved transaction is far from filling the leader's window.
const SMALL_SAVE_BYTES: usize = 4 << 10;
/// The interval at which a server reads its memory limit, which an operator can change.
const MEMORY_INTERVAL: Duration = Duration::from_secs(5);

/// The real implementation of [`Io`].
pub(crate) struct Machine {
    pub(crate) network: Arc<Network>,
    pub(crate) files: Option<MemberFiles>,
    pub(crate) client_ports: ClientPorts,
    pub(crate) port: Arc<ClientPort>,
    pub(crate) admin: Arc<Admin>,
    /// See [`crate::process::Sockets::on_client_port`].
    pub(crate) on_client_port: Option<Box<dyn Fn(u16) + Send>>,
    pub(crate) admin_tls: crate::admin::Acceptors,
    pub(crate) log: LogWriter<TreePayload>,
    pub(crate) clock: Clock,
    pub(crate) flushes: FsyncMonitor,
    pub(crate) progress: ProtocolTracker,
    /// Traces writes, if tracing is enabled.
    pub(crate) writes: Option<WriteTracer>,
    pub(crate) start: StartupTimes,
    /// The zxid of the last transaction in the audit log, if that log is enabled.
    pub(crate) audited: Option<Zxid>,
    /// The last transaction that was applied in an earlier iteration.
    pub(crate) applied: Zxid,
    /// Whether the last iteration has queued a save with a single small transaction.
    pub(crate) has_queued_small_save: bool,
    pub(crate) alarm_log: AlarmLog,
    pub(crate) memory_read_at: Instant,
    pub(crate) memory: MemoryMonitor,
    /// Whether the server shares its process with a test.
    pub(crate) is_embedded: bool,
}

pub(crate) type Server = EventLoop<Machine>;

impl Io for Machine {
    fn now(&self) -> Instant {
        Instant::now()
    }

    fn read_clocks(&mut self) -> Time {
        self.clock.read(Instant::now(), self.time_of_day())
    }

    fn time_of_day(&self) -> Duration {
        UNIX_EPOCH.elapsed().unwrap_or_default()
    }

    fn send(&mut self, datagrams: Datagrams<'_>) {
        self.network.send(datagrams);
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

    fn save(&mut self, saves: Vec<Save<TreePayload>>) {
        let now = Instant::now();
        saves.iter().for_each(|_| self.flushes.on_save(now));
        self.has_queued_small_save = matches!(&saves[..], [Save::Append(entries)]
            if matches!(&entries[..], [entry] if entry.txn.body.weight() <= SMALL_SAVE_BYTES));
        self.log.save_all(saves);
    }

    fn can_restart(&self) -> bool {
        !self.is_embedded
    }

    fn on_step_outcome(&mut self, outcome: StepOutcome) {
        self.progress.on_step_outcome(outcome);
    }

    fn on_peer_message_sent(&mut self, to: ServerId, message: &PeerMsg) {
        self.progress.on_send(to, message);
    }

    fn on_iteration_end(&mut self, replica: &Replica, state: &State) {
        if let Some(files) = &mut self.files {
            files.on_iteration(state);
        }
        // Until a server is synchronized, its disk may have another history than its memory.
        if state.zab().serving() {
            self.log.set_committed(state.zab().committed());
        }
        let applied = state.service().applied();
        self.applied = applied;
        let now = Instant::now();
        let time = self.time_of_day();
        let advance = self.progress.on_iteration(now, time, replica, state);
        if let Some(writes) = &mut self.writes {
            writes.on_iteration(&state.zab().storage().history, advance);
        }
        if let Some(audited) = self.audited {
            audit::on_applied(&state.zab().storage().history, audited, applied);
            self.audited = Some(applied.max(audited));
        }
    }

    fn set_peers(&mut self, me: ServerId, servers: &BTreeMap<ServerId, PeerAddress>) {
        self.network.watch(servers);
        let Some(own) = servers.get(&me) else { return };
        if own.secure_client.is_some() && self.port.config().security.tls.is_none() {
            tracing::error!(
                hint = "set secureClientPort and the ssl keys, and restart this server",
                "cannot open the TLS port in the member list: TLS is not configured"
            );
        }
        let ports = &mut self.client_ports;
        ports.follow(own);
        let proxy = |kind| {
            self.on_client_port
                .as_ref()
                .filter(|_| kind == PortKind::Plain)
        };
        // Closing comes first, because the other port may take the same number.
        for kind in PortKind::ALL.into_iter().filter(|it| ports.was_closed(*it)) {
            if proxy(kind).is_none() {
                self.port.close(kind);
            }
        }
        for kind in PortKind::ALL {
            if let Some(address) = kind.in_line(own).and(ports.get(kind)) {
                match proxy(kind) {
                    Some(notify) => notify(address.port),
                    None => self.port.move_to(kind, address.clone()),
                }
            }
        }
    }
}

impl Server {
    /// Warns about a slow disk, which is the most common cause of a slow ensemble.
    pub(super) fn on_flush(&mut self, at: Instant, count: usize) {
        if let Some(elapsed) = self.io.flushes.on_saved(at, count) {
            tracing::warn!(
                duration_ms = elapsed.as_millis() as u64,
                threshold_ms = self.io.flushes.threshold.as_millis() as u64,
                dir = %self.io.port.config().data_log_dir.display(),
                "slow fsync of transaction log"
            );
        }
    }

    /// Returns whether the pending saves can have no effect before the next message from a peer.
    /// Their completion then does not wake the loop. Call it once after each iteration.
    ///
    /// A leader that has just sent its only unsaved proposal needs an acknowledgement in any case.
    pub(super) fn may_delay_saved(&mut self) -> bool {
        if !std::mem::take(&mut self.io.has_queued_small_save) {
            return false;
        }
        let zab = self.replica().zab();
        let state = self.state().zab();
        let alone = ServerSet::of(self.replica().config().sid);
        state.is_leading()
            && state.pending_saves() == 1
            && !zab.is_quorum(zab.voter_config(state), &alone)
    }

    /// Measures the memory if that is due, and reacts to the result. Call it before an iteration
    /// ends.
    pub(super) fn review_memory(&mut self, now: Instant) {
        // A server that does not serve may be receiving a whole tree.
        let service = self.state().service();
        let is_busy = service.applied() != self.io.applied || !service.is_serving();
        // An embedded server shares its process with others.
        if self.io.is_embedded || !self.io.memory.take_due(now, is_busy) {
            return;
        }
        let Some(resident) = keepright_platform::usage::anonymous_memory_bytes() else {
            return;
        };
        let service = self.state().service();
        let usage = Usage {
            resident,
            all_trees: allocated_bytes(),
            logical_size: service.tree().logical_size(),
        };
        let verdict = self.io.memory.judge(service.resources(), usage);
        // The writes of clients do not affect a server that is still receiving a snapshot.
        let pressure = if service.is_serving() {
            verdict.pressure
        } else {
            MemoryPressure::Normal
        };
        self.io.log.set_urgent(verdict.must_release);
        self.clients.set_must_release(verdict.must_release);
        if verdict.must_release {
            self.link_layer.assembly.release();
        }
        self.on_event(Event::MemoryPressure(pressure));
    }

    /// Runs the periodic checks, about once per second.
    pub(super) fn on_housekeeping(&mut self) {
        let now = Instant::now();
        if let Some(problem) = self.io.log.corruption() {
            self.on_event(Event::CorruptMemory(problem.clone()));
        }
        let alarms = alarms(self, &quorum(self));
        let io = &mut self.io;
        io.alarm_log.update(now, &alarms);
        if now - io.memory_read_at >= MEMORY_INTERVAL {
            io.memory_read_at = now;
            // A process without a free file descriptor cannot read the limit, and keeps the last
            // one.
            io.memory.system_limit = keepright_platform::memory::limit().or(io.memory.system_limit);
            if let Some(bytes) = memory_limit(io.port.config().memory_bytes) {
                self.on_event(Event::MemoryLimit(bytes));
            }
        }
    }

    /// Returns the processor time after which the next iteration counts as stalled, or `None` if
    /// the heartbeats should continue for syncLimit.
    ///
    /// Limits only a leader. A learner delays no other server, and may be installing a snapshot.
    pub(super) fn cpu_limit(&self) -> Option<Duration> {
        let service = self.state().service();
        let znodes = u32::try_from(service.tree().znode_count()).unwrap_or(u32::MAX);
        let leads = service.proposed().is_some() && self.servers().len() > 1;
        leads.then(|| ITERATION_CPU_LIMIT + CPU_LIMIT_PER_ZNODE * znodes)
    }
}

fn quorum(server: &Server) -> QuorumStatus {
    let mut quorum = server.replica().quorum(server.state());
    quorum.last_election = server.last_election();
    quorum.ignored_file = server.ignored_file();
    quorum
}

/// Returns the first expiry in each store for peers, clients and HTTPS.
fn expiries(server: &Server) -> Vec<tls::Expiry> {
    let io = &server.io;
    let mut all = io.port.expiries();
    all.extend(io.admin_tls.iter().flat_map(|tls| tls.expiries()));
    all.extend_from_slice(&server.link_layer.transport().identity.expiries);
    all
}

fn alarms(server: &Server, quorum: &QuorumStatus) -> Vec<Alarm> {
    let io = &server.io;
    let duplicates = server.link_layer.transport().duplicates();
    let inputs = AlarmInputs {
        quorum,
        duplicates,
        tree: server.state().service().tree(),
        listen_problems: (io.network.listen_problem().into_iter())
            .chain(io.port.listen_problems())
            .collect(),
        corrupt_file: io.log.file_problem(),
        is_memory_corrupt: server.is_memory_corrupt(),
        snapshot_error: io.log.last_snapshot_error(),
        expiries: expiries(server),
        history: io.log.history_start(),
        now: io.time_of_day(),
    };
    inputs.alarms(io.port.config())
}

/// Collects the server's status for four-letter commands, metrics and the AdminServer.
pub(super) fn status(server: &Server) -> Status {
    let replica = server.replica();
    let state = server.state();
    let quorum = quorum(server);
    let alarms = alarms(server, &quorum);
    let valid_until = expiries(server).iter().map(|it| it.at).min();
    let transport = server.link_layer.transport();
    Status {
        flushes: server.io.flushes.times.clone(),
        queued_saves: server.io.flushes.queued.clone(),
        slow_flushes: server.io.flushes.slow,
        snapshot_errors: server.io.log.snapshot_errors(),
        history: server.io.log.history_start(),
        scrub: server.io.log.scrub_report(),
        start: server.io.start,
        alarms,
        valid_until,
        snapshots: server.io.log.snapshot_times(),
        protocol: server.io.progress.metrics().clone(),
        unsaved: server.io.flushes.pending(),
        stats: replica.stats(state),
        quorum,
        epoch: state.zab().epoch().unwrap_or(Epoch(0)),
        datagrams: transport.counters,
        peers: transport.status(),
        servers: server.servers().clone(),
        client_endpoints: PortKind::ALL.map(|kind| server.io.port.endpoint(kind)),
        tree: state.service().tree().clone(),
        digests: state.service().digests().clone(),
        watches: state.service().watches().clone(),
    }
}

/// Returns the limit in bytes for a value of `admission.memoryBytes`, in which 0 means no limit.
pub(crate) fn memory_limit(configured: Option<u64>) -> Option<u64> {
    let limit = configured.or_else(keepright_platform::memory::limit);
    limit.filter(|bytes| *bytes > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn configured_memory_limit_applies_and_zero_disables_it() {
        assert_eq!([Some(0), Some(7)].map(memory_limit), [None, Some(7)]);
    }
}
