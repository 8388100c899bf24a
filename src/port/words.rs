//! Four-letter words: how scripts ask a server how it is.
//!
//! Spec: `spec/6-server.md`, "Four-letter words". What it must never do: change anything but its own counts, or wait for
//! a quorum. The form of the answers is ZooKeeper's, so that what parses those parses these.
//!
//! Departs from ZooKeeper: D24 and D53 in `spec/deviations.toml`.

use super::figures::figures;
use super::listings;
use super::quorum::quor;
use super::status::Status;
use super::{ClientPort, ConnectionId, VERSION};
use config::{LISTINGS, MASKS, RESETS, all_words};
use members::Members;
use service::stats::Mode;
use std::fmt;
use znode::CONFIG;

pub(super) const NOT_SERVING: &str = "This ZooKeeper instance is not currently serving requests\n";

/// A word of ours.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Word {
    Ruok,
    Srvr,
    Stat,
    Mntr,
    Conf,
    Cons,
    Envi,
    Isro,
    /// What the server knows of the quorum: a word that ZooKeeper does not have.
    Quor,
    /// One that tells of znodes and sessions: see [`listings`].
    Listing(&'static str),
    /// One that begins to count anew.
    Reset(&'static str),
    /// One that tells or sets [which lines the log has](super::mask).
    Mask(&'static str),
    /// One of ZooKeeper's that is not served.
    Other([u8; 4]),
}

/// ZooKeeper's words that are not served here: they must not be taken for the length of a message.
const OTHERS: [&[u8; 4]; 3] = [b"kill", b"reqs", b"lsnp"];

/// The word that a connection begins with, if it does.
pub(super) fn word(first: [u8; 4]) -> Option<Word> {
    let mut listings = LISTINGS.into_iter();
    if let Some(word) = listings.find(|word| word.as_bytes() == first) {
        return Some(Word::Listing(word));
    }
    if let Some(word) = RESETS.into_iter().find(|word| word.as_bytes() == first) {
        return Some(Word::Reset(word));
    }
    if let Some(word) = MASKS.into_iter().find(|word| word.as_bytes() == first) {
        return Some(Word::Mask(word));
    }
    Some(match &first {
        b"ruok" => Word::Ruok,
        b"srvr" => Word::Srvr,
        b"stat" => Word::Stat,
        b"mntr" => Word::Mntr,
        b"conf" => Word::Conf,
        b"cons" => Word::Cons,
        b"envi" => Word::Envi,
        b"isro" => Word::Isro,
        b"quor" => Word::Quor,
        other if OTHERS.contains(&other) => Word::Other(first),
        _ => return None,
    })
}

impl fmt::Display for Word {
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

/// Whether the configuration lets a word be answered.
pub(super) fn is_allowed(port: &ClientPort, word: Word) -> bool {
    let allowed = &port.config.four_letter_words;
    allowed.contains("*") || allowed.contains(&word.to_string())
}

/// The answer to a word.
pub(super) async fn answer(port: &ClientPort, asker: ConnectionId, word: Word) -> String {
    port.stats.lock().on_word();
    let text = text(port, asker, word).await;
    port.stats.lock().sent += 1;
    text
}

async fn text(port: &ClientPort, asker: ConnectionId, word: Word) -> String {
    if !is_allowed(port, word) {
        // ZooKeeper's sentence, word for word: scripts look for it.
        return format!("{word} is not executed because it is not in the whitelist.\n");
    }
    if let Word::Other(_) = word {
        return format!(
            "{word} is not served by keepright; there are {}\n",
            all_words().join(" ")
        );
    }
    match word {
        Word::Ruok => return "imok".to_owned(),
        Word::Envi => return envi(),
        Word::Mask(_) => return port.mask.get().to_string(),
        Word::Listing(word) => {
            let told = port.told(word).await;
            return told.map_or(NOT_SERVING.to_owned(), |told| listings::text(word, &told));
        }
        _ => {}
    }
    let Some(status) = port.status().await else {
        return NOT_SERVING.to_owned(); // It is just stopping.
    };
    let serves = status.stats.mode != Mode::Looking;
    match word {
        Word::Conf => conf(port, &status, port.sizes().await),
        Word::Quor => quor(&status.quorum, &status.links),
        Word::Isro => match status.stats.mode {
            Mode::Looking => "null".to_owned(),
            Mode::ReadOnly => "ro".to_owned(),
            _ => "rw".to_owned(),
        },
        // Why it does not serve.
        Word::Mntr if status.stats.digest_mismatches > 0 => metrics::mntr(&figures(port, &status)),
        _ if !serves => NOT_SERVING.to_owned(),
        Word::Reset("crst") => {
            let connections = port.connections.lock();
            let all = connections.values();
            all.for_each(|handle| handle.stats.lock().reset());
            "Connection stats reset.\n".to_owned()
        }
        Word::Reset(_) => {
            port.stats.lock().reset();
            "Server stats reset.\n".to_owned()
        }
        Word::Stat => stat(port, &status, Some(asker)),
        Word::Mntr => metrics::mntr(&figures(port, &status)),
        Word::Cons => cons(port, asker),
        Word::Srvr
        | Word::Ruok
        | Word::Envi
        | Word::Listing(_)
        | Word::Mask(_)
        | Word::Other(_) => stat(port, &status, None),
    }
}

/// Everything at once, for the log: the quorum, the figures of `mntr`, queues and threads.
pub(super) fn report(port: &ClientPort, status: &Status) -> String {
    let waiting = port.turns.lock().waiting();
    let queues = format!(
        "Requests that wait: {waiting}\nSaves that are not durable: {}\n",
        status.unsaved
    );
    let (quorum, figures) = (
        quor(&status.quorum, &status.links),
        metrics::mntr(&figures(port, status)),
    );
    quorum + &queues + &threads() + &figures
}

/// The names of this process's threads, and whether each runs (R) or waits (S, D for a disk), as far as the system tells.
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

fn stat(port: &ClientPort, status: &Status, asker: Option<ConnectionId>) -> String {
    let mut text = format!("Zookeeper version: {VERSION}\n");
    if let Some(asker) = asker {
        text += "Clients:\n";
        text += &newcomers(port, asker);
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
        latency.least,
        metrics::decimal(latency.average()),
        latency.most,
        stats.received,
        stats.sent,
        port.connection_count(),
        stats.outstanding,
        status.stats.applied.0,
        status.stats.mode.name(),
        status.stats.znodes,
    );
    if status.stats.mode == Mode::Leader {
        let [last, least, most] = status.seen.proposals.shown();
        text += &format!("Proposal sizes last/min/max: {last}/{least}/{most}\n");
    }
    text
}

/// Lines of those that have not asked for a session. The one that asks now waits for its answer, and is not listened to.
fn newcomers(port: &ClientPort, asker: ConnectionId) -> String {
    let newcomers = port.newcomers.lock();
    let lines = newcomers.iter().map(|(id, address)| {
        let asks = u8::from(*id == asker);
        let listens = 1 - asks;
        format!(" /{address}[{listens}](queued=0,recved={asks},sent=0)\n")
    });
    lines.collect()
}

/// The configuration in effect, with what both directories hold.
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
    // Who has left the ensemble still knows who is in it.
    let configured = config.members.as_ref().map(Members::servers);
    let configured = configured.and_then(|servers| servers.get(&config.my_id));
    if let Some(own) = servers.get(&config.my_id).or(configured) {
        text += &format!(
            "initLimit={}\nsyncLimit={}\nelectionAlg=3\nelectionPort={}\nquorumPort={}\n\
             peerType={}\nmembership: \n",
            config.init_limit,
            config.sync_limit,
            own.places[0].election_port,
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

fn cons(port: &ClientPort, asker: ConnectionId) -> String {
    let mut text = newcomers(port, asker);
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
            latency.least,
            latency.average(),
            latency.most,
        );
    }
    text + "\n"
}

fn envi() -> String {
    let lines = environment().map(|(name, value)| format!("{name}={value}\n"));
    "Environment:\n".to_owned() + &lines.concat()
}

/// Where the server runs, by ZooKeeper's names.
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
