//! Four-letter commands, with which scripts query a server's state.
//!
//! The output format is ZooKeeper's, so that existing parsers work. A command never waits for a
//! quorum, and changes nothing except statistics and the trace mask.
//!
//! Spec: `spec/6-server.md`.
//!
//! Departs from ZooKeeper: D24 and D53 in `spec/deviations.toml`.

use super::collector::collect_metrics;
use super::listings;
use super::quorum::quor;
use super::status::Status;
use super::{ClientPort, ConnectionId, VERSION};
use config::{LISTING_COMMANDS, RESET_COMMANDS, TRACE_MASK_COMMANDS, all_commands};
use members::Members;
use service::stats::Mode;
use std::fmt;
use znode::CONFIG;

pub(super) const NOT_SERVING: &str = "This ZooKeeper instance is not currently serving requests\n";

/// A four-letter command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FourLetterCommand {
    Ruok,
    Srvr,
    Stat,
    Mntr,
    Conf,
    Cons,
    Envi,
    Isro,
    /// Shows the server's view of the quorum. ZooKeeper does not have this command.
    Quor,
    /// Lists znodes or sessions. See [`listings`].
    Listing(&'static str),
    /// Resets statistics.
    Reset(&'static str),
    /// Gets or sets the trace mask.
    Mask(&'static str),
    /// A ZooKeeper command that keepright does not support.
    Other([u8; 4]),
}

/// The unsupported ZooKeeper commands. They are recognized so that they are not mistaken for a
/// message length.
const UNSUPPORTED: [&[u8; 4]; 3] = [b"kill", b"reqs", b"lsnp"];

/// Parses the first four bytes of a connection as a command.
pub(super) fn word(first: [u8; 4]) -> Option<FourLetterCommand> {
    let mut listings = LISTING_COMMANDS.into_iter();
    if let Some(word) = listings.find(|word| word.as_bytes() == first) {
        return Some(FourLetterCommand::Listing(word));
    }
    if let Some(word) = RESET_COMMANDS
        .into_iter()
        .find(|word| word.as_bytes() == first)
    {
        return Some(FourLetterCommand::Reset(word));
    }
    if let Some(word) = TRACE_MASK_COMMANDS
        .into_iter()
        .find(|word| word.as_bytes() == first)
    {
        return Some(FourLetterCommand::Mask(word));
    }
    Some(match &first {
        b"ruok" => FourLetterCommand::Ruok,
        b"srvr" => FourLetterCommand::Srvr,
        b"stat" => FourLetterCommand::Stat,
        b"mntr" => FourLetterCommand::Mntr,
        b"conf" => FourLetterCommand::Conf,
        b"cons" => FourLetterCommand::Cons,
        b"envi" => FourLetterCommand::Envi,
        b"isro" => FourLetterCommand::Isro,
        b"quor" => FourLetterCommand::Quor,
        other if UNSUPPORTED.contains(&other) => FourLetterCommand::Other(first),
        _ => return None,
    })
}

impl fmt::Display for FourLetterCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ruok => "ruok",
            Self::Srvr => "srvr",
            Self::Stat => "stat",
            Self::Mntr => "mntr",
            Self::Conf => "conf",
            Self::Cons => "cons",
            Self::Envi => "envi",
            Self::Isro => "isro",
            Self::Quor => "quor",
            Self::Listing(word) | Self::Reset(word) | Self::Mask(word) => word,
            Self::Other(word) => return f.write_str(&String::from_utf8_lossy(word)),
        })
    }
}

/// Returns whether `4lw.commands.whitelist` allows a command.
pub(super) fn is_allowed(port: &ClientPort, word: FourLetterCommand) -> bool {
    let allowed = &port.config.four_letter_commands;
    allowed.contains("*") || allowed.contains(&word.to_string())
}

/// Runs a command for the connection `requester` and returns its output.
pub(super) async fn run(
    port: &ClientPort,
    requester: ConnectionId,
    word: FourLetterCommand,
) -> String {
    port.stats.lock().on_command();
    let text = text(port, requester, word).await;
    port.stats.lock().sent += 1;
    text
}

async fn text(port: &ClientPort, requester: ConnectionId, word: FourLetterCommand) -> String {
    if !is_allowed(port, word) {
        // Keep ZooKeeper's exact text, because scripts match on it.
        return format!("{word} is not executed because it is not in the whitelist.\n");
    }
    if let FourLetterCommand::Other(_) = word {
        return format!(
            "{word} is not supported by keepright; commands: {}\n",
            all_commands().join(" ")
        );
    }
    match word {
        FourLetterCommand::Ruok => return "imok".to_owned(),
        FourLetterCommand::Envi => return envi(),
        FourLetterCommand::Mask(_) => return port.mask.get().to_string(),
        FourLetterCommand::Listing(word) => {
            let fields = port.command_fields(word).await;
            return fields.map_or(NOT_SERVING.to_owned(), |fields| {
                listings::text(word, &fields)
            });
        }
        _ => {}
    }
    let Some(status) = port.status().await else {
        return NOT_SERVING.to_owned(); // The server is shutting down.
    };
    let serves = status.stats.mode != Mode::Looking;
    match word {
        FourLetterCommand::Conf => conf(port, &status, port.sizes().await),
        FourLetterCommand::Quor => quor(&status.quorum, &status.links),
        FourLetterCommand::Isro => match status.stats.mode {
            Mode::Looking => "null".to_owned(),
            Mode::ReadOnly => "ro".to_owned(),
            _ => "rw".to_owned(),
        },
        // After a digest mismatch, the metrics show why the server has stopped serving.
        FourLetterCommand::Mntr if status.stats.digest_mismatches > 0 => {
            metrics::mntr(&collect_metrics(port, &status))
        }
        _ if !serves => NOT_SERVING.to_owned(),
        FourLetterCommand::Reset("crst") => {
            let connections = port.connections.lock();
            let all = connections.values();
            all.for_each(|handle| handle.stats.lock().reset());
            "Connection stats reset.\n".to_owned()
        }
        FourLetterCommand::Reset(_) => {
            port.stats.lock().reset();
            "Server stats reset.\n".to_owned()
        }
        FourLetterCommand::Stat => stat(port, &status, Some(requester)),
        FourLetterCommand::Mntr => metrics::mntr(&collect_metrics(port, &status)),
        FourLetterCommand::Cons => cons(port, requester),
        FourLetterCommand::Srvr
        | FourLetterCommand::Ruok
        | FourLetterCommand::Envi
        | FourLetterCommand::Listing(_)
        | FourLetterCommand::Mask(_)
        | FourLetterCommand::Other(_) => stat(port, &status, None),
    }
}

/// Returns a diagnostic report for the log: quorum state, queues, threads and metrics.
pub(super) fn report(port: &ClientPort, status: &Status) -> String {
    let waiting = port.scheduler.lock().waiting();
    let queues = format!(
        "Queued requests: {waiting}\nPending saves: {}\n",
        status.unsaved
    );
    let (quorum, metrics) = (
        quor(&status.quorum, &status.links),
        metrics::mntr(&collect_metrics(port, status)),
    );
    quorum + &queues + &threads() + &metrics
}

/// Lists the process's threads with their states from `/proc`: R is running, S is sleeping, and D
/// is waiting for a disk.
fn threads() -> String {
    let tasks = std::fs::read_dir("/proc/self/task").into_iter().flatten();
    let stats = tasks.flatten().filter_map(|task| {
        let stat = std::fs::read_to_string(task.path().join("stat")).ok()?;
        let (name, rest) = stat.split_once('(')?.1.rsplit_once(')')?;
        let state = rest.split_whitespace().next()?;
        Some(format!("{name} {state}"))
    });
    let stats: Vec<String> = stats.collect();
    format!("Threads: {}\n", stats.join(", "))
}

fn stat(port: &ClientPort, status: &Status, requester: Option<ConnectionId>) -> String {
    let mut text = format!("Zookeeper version: {VERSION}\n");
    if let Some(requester) = requester {
        text += "Clients:\n";
        text += &sessionless(port, requester);
        for handle in port.connections.lock().values() {
            let stats = handle.stats.lock();
            let (queued, received, sent) = (stats.queued(), stats.received, stats.sent);
            let address = stats.address;
            text += &format!(" /{address}[1](queued={queued},recved={received},sent={sent})\n");
        }
        text += "\n";
    }
    let stats = port.stats.lock();
    let latency = &stats.latency;
    text += &format!(
        "Latency min/avg/max: {}/{}/{}\nReceived: {}\nSent: {}\n\
         Connections: {}\nOutstanding: {}\nZxid: 0x{:x}\nMode: {}\nNode count: {}\n",
        latency.min,
        metrics::decimal(latency.average()),
        latency.max,
        stats.received,
        stats.sent,
        port.connection_count(),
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
fn sessionless(port: &ClientPort, requester: ConnectionId) -> String {
    let sessionless = port.sessionless.lock();
    let lines = sessionless.iter().map(|(id, address)| {
        let received = u8::from(*id == requester);
        let listens = 1 - received;
        format!(" /{address}[{listens}](queued=0,recved={received},sent=0)\n")
    });
    lines.collect()
}

/// Formats the active configuration, with the sizes of both data directories.
fn conf(port: &ClientPort, status: &Status, [data_size, log_size]: [u64; 2]) -> String {
    let (config, servers) = (&port.config, &status.servers);
    let shown = |port: Option<u16>| port.map_or(-1, i32::from);
    let mut text = format!(
        "clientPort={}\nsecureClientPort={}\ndataDir={}\ndataDirSize={data_size}\n\
         dataLogDir={}\ndataLogSize={log_size}\ntickTime={}\nmaxClientCnxns={}\n\
         minSessionTimeout={}\nmaxSessionTimeout={}\nclientPortListenBacklog=-1\nserverId={}\n",
        shown(config.client_port),
        shown(config.security.tls.as_ref().map(|tls| tls.port)),
        config.data_dir.join("version-2").display(),
        config.data_log_dir.join("version-2").display(),
        config.tick_time.as_millis(),
        config.max_client_cnxns,
        config.min_session_timeout.as_millis(),
        config.max_session_timeout.as_millis(),
        config.my_id,
    );
    // A server that was removed from the ensemble uses its line in the configuration file.
    let configured = config.members.as_ref().map(Members::servers);
    let configured = configured.and_then(|servers| servers.get(&config.my_id));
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
        let shown = status.tree.node(CONFIG);
        let shown = shown.map_or(String::new(), |node| {
            String::from_utf8_lossy(&node.data).into_owned()
        });
        let version = shown.lines().rfind(|line| line.starts_with("version="));
        text += version.unwrap_or_default();
    }
    text
}

fn cons(port: &ClientPort, requester: ConnectionId) -> String {
    let mut text = sessionless(port, requester);
    for handle in port.connections.lock().values() {
        let stats = handle.stats.lock();
        let latency = stats.latency;
        text += &format!(
            " /{}[1](queued={},recved={},sent={},sid={},lop={},est={},to={},lcxid=0x{:x},lzxid=0x{:x},\
             lresp={},llat={},minlat={},avglat={:.0},maxlat={})\n",
            stats.address,
            stats.queued(),
            stats.received,
            stats.sent,
            stats.session,
            stats.last_operation,
            stats.established,
            stats.timeout_ms,
            stats.last_xid,
            stats.last_zxid.0,
            port.elapsed(stats.last_response),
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

/// Describes the server's environment, with ZooKeeper's property names.
pub(super) fn environment() -> [(&'static str, String); 5] {
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname");
    let directory = std::env::current_dir().unwrap_or_default();
    [
        ("zookeeper.version", VERSION.to_owned()),
        (
            "host.name",
            host.map_or("unknown".into(), |host| host.trim().to_owned()),
        ),
        ("os.name", std::env::consts::OS.to_owned()),
        ("os.arch", std::env::consts::ARCH.to_owned()),
        ("user.dir", directory.display().to_string()),
    ]
}
