//! Four-letter commands, with which scripts query a server's state.
//!
//! The output format is ZooKeeper's, so that existing parsers work. A command never waits for a
//! quorum, and changes nothing except statistics and the trace mask.
//!
//! Spec: `spec/server/monitoring.md`.
//!
//! Departs from ZooKeeper: D24 and D53 in `spec/deviations.toml`.

use crate::admin::Admin;
use crate::admin::commands::listings::{elapsed_ms, off_loop};
use crate::admin::commands::quorum::quor;
use crate::admin::monitoring::collector::collect_metrics;
use crate::admin::monitoring::status::{Status, links};
use crate::admin::{NOT_SERVING, VERSION, environment};
use crate::config::{LISTING_COMMANDS, all_commands};
use crate::port::ConnectionId;
use crate::port::connection::handle::Handle;
use keepright_client::status::{Alarm, Link};
use keepright_data::members;
use keepright_service::stats::Mode;
use keepright_storage::inspect::dump::date;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

/// The unsupported ZooKeeper commands. They are recognized so that they are not mistaken for a
/// message length.
const UNSUPPORTED: [&str; 3] = ["kill", "reqs", "lsnp"];

/// Parses the first four bytes of a connection as a command.
pub(crate) fn word(first: [u8; 4]) -> Option<&'static str> {
    let mut words = all_commands().into_iter().chain(UNSUPPORTED);
    words.find(|word| word.as_bytes() == first)
}

/// Returns whether `4lw.commands.whitelist` allows a command.
pub(crate) fn is_allowed(admin: &Admin, word: &str) -> bool {
    let allowed = &admin.clients.config.four_letter_commands;
    allowed.contains("*") || allowed.contains(word)
}

/// Runs a command for the connection `requester` and returns its output.
pub(crate) async fn run(admin: &Admin, requester: ConnectionId, word: &str) -> String {
    admin.clients.stats.lock().on_command();
    let text = match word {
        // Keep ZooKeeper's exact text, because scripts match on it.
        _ if !is_allowed(admin, word) => {
            format!("{word} is not executed because it is not in the whitelist.\n")
        }
        _ if UNSUPPORTED.contains(&word) => {
            let commands = all_commands().join(" ");
            format!("{word} is not supported by keepright; commands: {commands}\n")
        }
        "ruok" => "imok".to_owned(),
        "busy" => {
            // `dump` reveals paths too.
            let report = admin.sampler.report(admin, is_allowed(admin, "dump")).await;
            report.unwrap_or_else(|| NOT_SERVING.to_owned())
        }
        "envi" => envi(),
        "gtmk" | "stmk" => admin.clients.mask.get().to_string(),
        _ => {
            let text = run_with_status(admin, requester, word).await;
            text.unwrap_or_else(|| NOT_SERVING.to_owned())
        }
    };
    admin.clients.stats.lock().sent += 1;
    text
}

/// Runs a command that depends on the server's status. Returns `None` if the server is shutting
/// down, or if the command needs a server that serves clients and this one does not.
async fn run_with_status(admin: &Admin, requester: ConnectionId, word: &str) -> Option<String> {
    if LISTING_COMMANDS.contains(&word) {
        let fields = admin.command_fields(word).await.ok()?;
        let handles = (word == "dump").then(|| admin.handles());
        let word = word.to_owned();
        let connections = || handles.map(|it| dump_connections(&it)).unwrap_or_default();
        return Some(off_loop(move || fields.text(&word) + &connections()).await);
    }
    let status = admin.status().await?;
    let serves = status.stats.mode != Mode::Looking;
    Some(match word {
        "conf" => conf(admin, &status, admin.sizes().await),
        // This command shows the server's view of the quorum. ZooKeeper does not have it.
        "quor" => {
            quor(&status.quorum, &status.peers) + &history_line(&status) + &status.alarm_lines()
        }
        "isro" => match status.stats.mode {
            Mode::Looking => "null".to_owned(),
            Mode::ReadOnly => "ro".to_owned(),
            _ => "rw".to_owned(),
        },
        // After a digest mismatch, the metrics show why the server has stopped serving.
        "mntr" if serves || status.stats.digest_mismatches > 0 => {
            collect_metrics(admin, &status).mntr()
        }
        _ if !serves => return None,
        "crst" => {
            for handle in admin.clients.connections.lock().values() {
                handle.stats.lock().reset();
            }
            "Connection stats reset.\n".to_owned()
        }
        "srst" => {
            admin.clients.stats.lock().reset();
            "Server stats reset.\n".to_owned()
        }
        "cons" => {
            let handles = admin.handles();
            let created_at = admin.created_at;
            sessionless(admin, requester) + &off_loop(move || cons(&handles, created_at)).await
        }
        "stat" => {
            let handles = admin.handles();
            let lines = sessionless(admin, requester) + &off_loop(move || clients(&handles)).await;
            stat(admin, &status, &format!("Clients:\n{lines}\n"))
        }
        "srvr" if is_allowed(admin, "quor") => stat(admin, &status, ""),
        "srvr" => stat(admin, &status, "") + &problems_without_details(&status),
        _ => return None,
    })
}

impl Admin {
    /// Returns a diagnostic report for the log: quorum state, queues, threads and metrics.
    pub fn report(&self, status: &Status) -> String {
        let waiting = self.clients.scheduler.lock().waiting();
        let unsaved = status.unsaved;
        let queues = format!("Queued requests: {waiting}\nPending saves: {unsaved}\n");
        let metrics = collect_metrics(self, status).mntr();
        quor(&status.quorum, &status.peers)
            + &status.alarm_lines()
            + &queues
            + &threads()
            + &metrics
    }
}

/// Lists the process's threads with their [states](keepright_platform::usage::ThreadStatus::state).
fn threads() -> String {
    let all = keepright_platform::usage::Thread::all().filter_map(|thread| thread.status());
    let stats = Vec::from_iter(all.map(|it| format!("{} {}", it.name, it.state)));
    format!("Threads: {}\n", stats.join(", "))
}

/// Formats the alarms and the failed links for a server that does not allow `quor`. The server would
/// otherwise look healthy, because only `srvr` is always enabled.
fn problems_without_details(status: &Status) -> String {
    const HINT: &str = "to see the details, add quor to 4lw.commands.whitelist";
    let kinds = BTreeSet::from_iter(status.alarms.iter().map(|alarm| alarm.kind));
    let alarms = kinds.into_iter().map(|kind| Alarm::new(kind, HINT));
    let failed = links(&status.peers).filter(|link| !link.is_up);
    let failed = failed.map(|link| Link {
        problem: Some(HINT.to_owned()),
        ..link
    });
    let lines = alarms.map(|alarm| format!("{alarm}\n"));
    lines
        .chain(failed.map(|link| format!("{link}\n")))
        .collect()
}

/// Formats the line of `quor` that shows how far back the history reaches.
fn history_line(status: &Status) -> String {
    let line = |it: keepright_storage::archive::Start| {
        format!("Retained since: {}, zxid {:#x}\n", date(it.time), it.zxid.0)
    };
    status.history.map(line).unwrap_or_default()
}

/// Formats the end of `dump`, which names the client of each session. ZooKeeper groups the
/// connections by the time at which they expire, and this server has one such group.
fn dump_connections(handles: &[Arc<Handle>]) -> String {
    let count = handles.len();
    let mut text = format!(
        "Connections dump:\nConnections Sets (1)/({count}):\n{count} expire with their sessions:\n"
    );
    for handle in handles {
        let session = handle.stats.lock().session.0;
        text += &format!("\tip: /{} sessionId: {session:#x}\n", handle.address);
    }
    text
}

/// Formats the connections for `stat`.
fn clients(handles: &[Arc<Handle>]) -> String {
    let mut text = String::new();
    for handle in handles {
        let stats = handle.stats.lock();
        let queued = stats.queued();
        let received = stats.received;
        let sent = stats.sent;
        let address = handle.address;
        text += &format!(" /{address}[1](queued={queued},recved={received},sent={sent})\n");
    }
    text
}

fn stat(admin: &Admin, status: &Status, clients: &str) -> String {
    let mut text = format!("Zookeeper version: {VERSION}\n{clients}");
    let stats = admin.clients.stats.lock();
    let latency = &stats.latency;
    text += &format!(
        "Latency min/avg/max: {}/{}/{}\nReceived: {}\nSent: {}\n\
         Connections: {}\nOutstanding: {}\nZxid: 0x{:x}\nMode: {}\nNode count: {}\n",
        latency.min,
        crate::metrics::decimal(latency.average()),
        latency.max,
        stats.received,
        stats.sent,
        admin.connection_count(),
        stats.outstanding,
        status.stats.applied.0,
        status.stats.mode.name(),
        status.stats.znodes,
    );
    if status.stats.mode == Mode::Leader {
        let [last, min, max] = status.protocol.proposals.shown();
        text += &format!("Proposal sizes last/min/max: {last}/{min}/{max}\n");
    }
    text
}

/// Lists the connections without a session. The requesting connection has interest set `[0]`,
/// because the server is not reading from it.
fn sessionless(admin: &Admin, requester: ConnectionId) -> String {
    let sockets = admin.clients.sockets.lock();
    let lines = sockets.sessionless.iter().map(|(id, address)| {
        let received = u8::from(*id == requester);
        let listens = 1 - received;
        format!(" /{address}[{listens}](queued=0,recved={received},sent=0)\n")
    });
    lines.collect()
}

/// Formats the active configuration, with the sizes of both data directories.
fn conf(admin: &Admin, status: &Status, [data_size, log_size]: [u64; 2]) -> String {
    let config = &admin.clients.config;
    let servers = &status.servers;
    let shown = |kind| {
        status
            .client_endpoint(kind)
            .map_or(-1, |it| i32::from(it.port))
    };
    let mut text = format!(
        "clientPort={}\nsecureClientPort={}\ndataDir={}\ndataDirSize={data_size}\n\
         dataLogDir={}\ndataLogSize={log_size}\ntickTime={}\nmaxClientCnxns={}\n\
         minSessionTimeout={}\nmaxSessionTimeout={}\nclientPortListenBacklog={}\nserverId={}\n",
        shown(members::PortKind::Plain),
        shown(members::PortKind::Secure),
        config.data_dir.join("version-2").display(),
        config.data_log_dir.join("version-2").display(),
        config.tick_time.as_millis(),
        config.max_client_cnxns,
        config.service.min_session_timeout_ms,
        config.service.max_session_timeout_ms,
        config.listen_backlog,
        config.my_id,
    );
    // A server that was removed from the ensemble uses its line in the configuration file.
    let members = config.members.as_ref();
    let configured = members.and_then(|members| members.servers().get(&config.my_id));
    if let Some(own) = servers.get(&config.my_id).or(configured) {
        text += &format!(
            "initLimit={}\nsyncLimit={}\nelectionAlg=3\nelectionPort={}\nquorumPort={}\n\
             peerType={}\nmembership: \n",
            config.init_limit,
            config.sync_limit,
            own.addresses[0].election_port,
            own.peer().port,
            u8::from(own.observer),
        );
        for (id, server) in servers {
            text += &format!("server.{id}={server}\n");
        }
        if let Some(list) = keepright_service::reconfig::published(&status.tree) {
            let shown = String::from_utf8_lossy(list);
            let version = shown.lines().rfind(|line| line.starts_with("version="));
            text += version.unwrap_or_default();
        }
    }
    text
}

fn cons(handles: &[Arc<Handle>], created_at: Instant) -> String {
    let mut text = String::new();
    for handle in handles {
        let stats = handle.stats.lock();
        let latency = stats.latency;
        text += &format!(
            " /{}[1](queued={},recved={},sent={},sid={},lop={},est={},to={},lcxid=0x{:x},lzxid=0x{:x},\
             lresp={},llat={},minlat={},avglat={:.0},maxlat={})\n",
            handle.address,
            stats.queued(),
            stats.received,
            stats.sent,
            stats.session,
            stats.last_operation(),
            handle.established,
            stats.timeout_ms,
            stats.last_xid,
            stats.last_zxid.0,
            elapsed_ms(created_at, stats.last_response),
            stats.last_latency,
            latency.min,
            latency.average(),
            latency.max,
        );
    }
    text + "\n"
}

fn envi() -> String {
    let lines = environment().map(|(name, value)| format!("{name}={value}\n"));
    "Environment:\n".to_owned() + &lines.concat()
}
