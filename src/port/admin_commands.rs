//! The read-only commands of ZooKeeper's AdminServer.
//!
//! The JSON format is ZooKeeper's, without the fields that have no meaning in keepright. Commands
//! change nothing and reveal no secrets. Commands that traverse the tree or all watches run on a
//! blocking thread, so that they do not stall the event loop.
//!
//! Spec: `spec/6-server.md`.
//!
//! Departs from ZooKeeper: D54 in `spec/deviations.toml`.

use super::collector::{collect_metrics, uptime};
use super::four_letter::{NOT_SERVING, environment};
use super::stats::ConnectionStats;
use super::status::Status;
use super::{ClientPort, VERSION};
use members::PeerAddress;
use metrics::Sizes;
use serde::ser::{Serialize, SerializeMap, Serializer};
use serde_json::{Map, Value, json};
use service::quorum::ServerRole;
use service::stats::Mode;
use stateright::actor::Id;
use std::collections::{BTreeMap, BTreeSet};
use storage::Layout;
use tokio::task::spawn_blocking;
use types::ServerId;
use znode::SessionId;

/// A supported command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Command {
    Configuration,
    Connections,
    Dirs,
    Dump,
    Environment,
    Hash,
    IsReadOnly,
    LastSnapshot,
    Leader,
    Monitor,
    Observers,
    Ruok,
    ServerStats,
    Stats,
    TraceMask,
    VotingView,
    WatchSummary,
    Watches,
    WatchesByPath,
    ZabState,
}

/// Each command with its names. Responses use the first name.
const COMMANDS: [(Command, &[&str]); 20] = [
    (Command::Configuration, &["configuration", "conf", "config"]),
    (Command::Connections, &["connections", "cons"]),
    (Command::Dirs, &["dirs"]),
    (Command::Dump, &["dump"]),
    (Command::Environment, &["environment", "env", "envi"]),
    (Command::TraceMask, &["get_trace_mask", "gtmk"]),
    (Command::Hash, &["hash"]),
    (Command::IsReadOnly, &["is_read_only", "isro"]),
    (Command::LastSnapshot, &["last_snapshot", "lsnp"]),
    (Command::Leader, &["leader", "lead"]),
    (Command::Monitor, &["monitor", "mntr"]),
    (Command::Observers, &["observers", "obsr"]),
    (Command::Ruok, &["ruok"]),
    (Command::ServerStats, &["server_stats", "srvr"]),
    (Command::Stats, &["stats", "stat"]),
    (Command::VotingView, &["voting_view"]),
    (Command::WatchSummary, &["watch_summary", "wchs"]),
    (Command::Watches, &["watches", "wchc"]),
    (Command::WatchesByPath, &["watches_by_path", "wchp"]),
    (Command::ZabState, &["zabstate"]),
];

/// The fields of a response.
pub(super) type Fields = Map<String, Value>;

/// The reason why a command failed. The text appears in the response's `error` field.
#[derive(Debug, thiserror::Error)]
enum CommandError {
    #[error("Unknown command: {0}")]
    Unknown(String),
    #[error("{}", NOT_SERVING.trim())]
    NotServing,
    #[error("there is no snapshot")]
    NoSnapshot,
    #[error("server is not initialized")]
    NoLeader,
}

/// A response. As in ZooKeeper, `command` and `error` are serialized last.
struct CommandResponse {
    fields: Fields,
    command: String,
    error: Option<String>,
}

impl Serialize for CommandResponse {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        for (name, value) in &self.fields {
            map.serialize_entry(name, value)?;
        }
        map.serialize_entry("command", &self.command)?;
        map.serialize_entry("error", &self.error)?;
        map.end()
    }
}

impl ClientPort {
    /// Returns the primary name of each AdminServer command.
    pub fn commands() -> impl Iterator<Item = &'static str> {
        COMMANDS
            .iter()
            .filter_map(|(_, names)| names.first().copied())
    }

    /// Runs an AdminServer command and returns its JSON response. A failure is reported in the
    /// `error` field.
    pub async fn command(&self, name: &str) -> String {
        let known = COMMANDS.iter().find(|(_, names)| names.contains(&name));
        let (command, outcome) = match known {
            Some((command, names)) => (names[0], self.outcome(*command).await),
            None => (name, Err(CommandError::Unknown(name.to_owned()))),
        };
        let (fields, error) = match outcome {
            Ok(fields) => (fields, None),
            Err(error) => (Fields::new(), Some(error.to_string())),
        };
        let response = CommandResponse {
            fields,
            command: command.to_owned(),
            error,
        };
        // Serializing strings, numbers and maps with string keys cannot fail.
        serde_json::to_string_pretty(&response).unwrap_or_default()
    }

    /// Runs a command on behalf of the four-letter command of the same name. Returns `None` if the
    /// server is not serving.
    pub(super) async fn command_fields(&self, name: &str) -> Option<Fields> {
        let known = COMMANDS.iter().find(|(_, names)| names.contains(&name));
        self.outcome(known?.0).await.ok()
    }

    async fn outcome(&self, command: Command) -> Result<Fields, CommandError> {
        let status = self.status().await.ok_or(CommandError::NotServing)?;
        let is_always_available = matches!(
            command,
            Command::Environment | Command::ZabState | Command::TraceMask
        );
        if status.stats.mode == Mode::Looking && !is_always_available {
            return Err(CommandError::NotServing);
        }
        let value = match command {
            Command::Configuration => self.configuration(),
            Command::Connections => self.connections(true),
            Command::Dirs => {
                let [data, log] = self.sizes().await;
                json!({"datadir_size": data, "logdir_size": log})
            }
            Command::Dump => ephemerals(status).await,
            Command::Environment => json!(environment().into_iter().collect::<BTreeMap<_, _>>()),
            Command::Hash => digests(&status),
            Command::IsReadOnly => json!({"read_only": status.stats.mode == Mode::ReadOnly}),
            Command::LastSnapshot => self.last_snapshot().await?,
            Command::Leader => leader(&status)?,
            Command::Monitor => Value::Object(metrics::object(&collect_metrics(self, &status))),
            Command::Observers => observers(&status),
            Command::Ruok => json!({}),
            Command::ServerStats => self.server_stats(&status).await,
            Command::Stats => {
                let mut stats = self.server_stats(&status).await;
                if let (Value::Object(stats), Value::Object(connections)) =
                    (&mut stats, self.connections(false))
                {
                    stats.extend(connections);
                }
                stats
            }
            Command::TraceMask => json!({"tracemask": self.mask.get()}),
            Command::VotingView => voting_view(&status),
            Command::WatchSummary | Command::Watches | Command::WatchesByPath => {
                self.watches(command, status).await
            }
            Command::ZabState => zab_state(&status),
        };
        match value {
            Value::Object(fields) => Ok(fields),
            _ => Ok(Fields::new()),
        }
    }

    fn configuration(&self) -> Value {
        let config = &self.config;
        json!({
            "client_port": config.client_port.map_or(-1, i32::from),
            "data_dir": config.data_dir.join("version-2"),
            "data_log_dir": config.data_log_dir.join("version-2"),
            "tick_time": config.tick_time.as_millis() as u64,
            "max_client_cnxns": config.max_client_cnxns,
            "min_session_timeout": config.min_session_timeout.as_millis() as u64,
            "max_session_timeout": config.max_session_timeout.as_millis() as u64,
            "client_port_listen_backlog": -1,
            "server_id": config.my_id.0,
        })
    }

    /// Lists the connections of both ports, with session details if `is_detailed` is set.
    fn connections(&self, is_detailed: bool) -> Value {
        let connections = self.connections.lock();
        let shown = |is_secure: bool| -> Vec<Value> {
            let all = connections.values().map(|handle| handle.stats.lock());
            let own = all.filter(|stats| stats.is_secure == is_secure);
            own.map(|stats| self.connection(&stats, is_detailed))
                .collect()
        };
        json!({"connections": shown(false), "secure_connections": shown(true)})
    }

    fn connection(&self, stats: &ConnectionStats, is_detailed: bool) -> Value {
        let mut shown = json!({
            "remote_socket_address": stats.address.to_string(),
            "interest_ops": 1,
            "outstanding_requests": stats.queued(),
            "packets_received": stats.received,
            "packets_sent": stats.sent,
        });
        if let Value::Object(shown) = &mut shown
            && is_detailed
        {
            let latency = stats.latency;
            let more = [
                ("session_id", json!(stats.session.0)),
                ("last_operation", json!(stats.last_operation)),
                ("established", json!(stats.established)),
                ("session_timeout", json!(stats.timeout_ms)),
                ("last_cxid", json!(stats.last_xid)),
                ("last_zxid", json!(stats.last_zxid.0)),
                (
                    "last_response_time",
                    json!(self.elapsed(stats.last_response) as u64),
                ),
                ("last_latency", json!(stats.last_latency)),
                ("min_latency", json!(latency.min)),
                ("avg_latency", json!(latency.average().round() as u64)),
                ("max_latency", json!(latency.max)),
            ];
            shown.extend(more.map(|(name, value)| (name.to_owned(), value)));
        }
        shown
    }

    /// Returns the total file sizes of `dataDir` and `dataLogDir`, in bytes.
    pub(super) async fn sizes(&self) -> [u64; 2] {
        let layout = Layout::from(&self.config);
        // The task fails only during shutdown.
        spawn_blocking(move || layout.sizes())
            .await
            .unwrap_or_default()
    }

    async fn last_snapshot(&self) -> Result<Value, CommandError> {
        let layout = Layout::from(&self.config);
        let newest = spawn_blocking(move || layout.newest_snapshot()).await;
        let (zxid, seconds) = newest.ok().flatten().ok_or(CommandError::NoSnapshot)?;
        Ok(json!({"zxid": format!("{:x}", zxid.0), "timestamp": seconds}))
    }

    async fn server_stats(&self, status: &Status) -> Value {
        let [data, log] = self.sizes().await;
        let stats = self.stats.lock();
        let (connects, latency) = (&stats.connects, stats.latency);
        let responses = buffer(&stats.response_sizes);
        let mut shown = json!({
            "version": VERSION,
            "read_only": status.stats.mode == Mode::ReadOnly,
            "server_stats": {
                "packets_sent": stats.sent,
                "packets_received": stats.received,
                "fsync_threshold_exceed_count": status.slow_flushes,
                "client_response_stats": responses,
                "data_dir_size": data,
                "log_dir_size": log,
                "last_processed_zxid": status.stats.applied.0,
                "outstanding_requests": stats.outstanding,
                "server_state": status.stats.mode.name(),
                "avg_latency": metrics::rounded(latency.average()),
                "max_latency": latency.max,
                "min_latency": latency.min,
                "num_alive_client_connections": self.connection_count(),
                "auth_failed_count": connects.auth_failures,
                "non_mtlsremote_conn_count": connects.plaintext_remote,
                "non_mtlslocal_conn_count": connects.plaintext_local,
                "uptime": uptime(status),
            },
            "client_response": responses,
            "node_count": status.stats.znodes,
        });
        if status.stats.mode == Mode::Leader {
            shown["proposal_stats"] = buffer(&status.protocol.proposals);
        }
        shown
    }

    /// Returns the session of each connection.
    fn sessions(&self) -> BTreeMap<Id, SessionId> {
        let connections = self.connections.lock();
        let sessions = connections.iter();
        sessions
            .map(|(id, handle)| (Id::from(*id), handle.stats.lock().session))
            .collect()
    }

    /// Groups the watches by session or by path, or counts them, depending on `command`.
    async fn watches(&self, command: Command, status: Status) -> Value {
        let sessions = self.sessions();
        let sorted = spawn_blocking(move || {
            let watches = status.watches.iter();
            let watches = watches.filter_map(|(path, id)| Some((path, sessions.get(&id)?.0)));
            let watches: BTreeSet<(&str, i64)> = watches.collect();
            match command {
                Command::Watches => {
                    let mut by_session = BTreeMap::<i64, Vec<&str>>::new();
                    for (path, session) in watches {
                        by_session.entry(session).or_default().push(path);
                    }
                    json!({"session_id_to_watched_paths": by_session})
                }
                Command::WatchesByPath => {
                    let mut by_path = BTreeMap::<&str, Vec<i64>>::new();
                    for (path, session) in watches {
                        by_path.entry(path).or_default().push(session);
                    }
                    json!({"path_to_session_ids": by_path})
                }
                _ => {
                    let paths: BTreeSet<&str> = watches.iter().map(|(path, _)| *path).collect();
                    let sessions: BTreeSet<i64> = watches.iter().map(|(_, id)| *id).collect();
                    json!({
                        "num_connections": sessions.len(),
                        "num_paths": paths.len(),
                        "num_total_watches": watches.len(),
                    })
                }
            }
        });
        sorted.await.unwrap_or_default()
    }
}

fn buffer(sizes: &Sizes) -> Value {
    let [last, min, max] = sizes.shown();
    json!({"last_buffer_size": last, "min_buffer_size": min, "max_buffer_size": max})
}

/// Lists the tree digests that the server records at every 128th zxid.
fn digests(status: &Status) -> Value {
    let shown = status.digests.iter().map(|(zxid, digest)| {
        json!({"zxid": zxid.0, "digest": digest, "digest_version": znode::digest::VERSION})
    });
    json!({"digests": shown.collect::<Vec<_>>()})
}

/// Lists the timeout and the ephemeral znodes of each session.
async fn ephemerals(status: Status) -> Value {
    let found = spawn_blocking(move || {
        let sessions = status.tree.sessions().keys();
        let owned = sessions.map(|session| (session.0, status.tree.ephemerals(*session)));
        let owned = owned.filter(|(_, paths)| !paths.is_empty());
        let timeouts = status.tree.sessions().iter();
        let timeouts = timeouts.map(|(session, timeout_ms)| (session.0, timeout_ms));
        json!({
            "session_id_to_timeout_ms": timeouts.collect::<BTreeMap<_, _>>(),
            "session_id_to_ephemeral_paths": owned.collect::<BTreeMap<_, _>>(),
        })
    });
    found.await.unwrap_or_default()
}

/// Returns the leader, if this server knows one.
fn leader_of(status: &Status) -> Option<ServerId> {
    match status.quorum.role {
        ServerRole::Looking { .. } => None,
        ServerRole::Following { leader, .. } => Some(leader),
        ServerRole::Leading { .. } => Some(status.quorum.sid),
    }
}

fn leader(status: &Status) -> Result<Value, CommandError> {
    let leader = leader_of(status).filter(|_| status.stats.mode != Mode::Standalone);
    let leader = leader.ok_or(CommandError::NoLeader)?;
    let host = status.servers.get(&leader);
    Ok(json!({
        "is_leader": leader == status.quorum.sid,
        "leader_id": leader.0,
        "leader_ip": host.map(|server| &server.peer().host),
    }))
}

/// Lists the observers that have synchronized with this leader.
fn observers(status: &Status) -> Value {
    let learners = status.stats.synced_learners.iter();
    let observers =
        learners.filter(|learner| status.quorum.membership.observers.contains(**learner));
    let shown = observers.map(|observer| {
        let address = status.servers.get(observer);
        let address = address.map(|server| endpoint(&server.peer().host, server.peer().port));
        json!({"sid": observer.0, "remote_socket_address": address})
    });
    let shown: Vec<Value> = shown.collect();
    json!({"synced_observers": shown.len(), "observers": shown})
}

fn endpoint(host: &str, port: u16) -> String {
    if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

/// Returns the quorum addresses and the election addresses of a server.
fn addresses(server: &PeerAddress) -> [Vec<String>; 2] {
    let all = || server.addresses.iter();
    let of_peers = all().map(|address| endpoint(&address.peer.host, address.peer.port));
    let of_elections = all().map(|address| endpoint(&address.peer.host, address.election_port));
    [of_peers.collect(), of_elections.collect()]
}

fn client_address(server: &PeerAddress) -> Option<String> {
    let client = server.client.as_ref()?;
    let host = if client.host.is_empty() {
        "0.0.0.0"
    } else {
        &client.host
    };
    Some(endpoint(host, client.port))
}

fn voting_view(status: &Status) -> Value {
    let voters = status.servers.iter().filter(|(_, server)| !server.observer);
    let shown = voters.map(|(id, server)| {
        let [peers, elections] = addresses(server);
        let view = json!({
            "server_addresses": peers,
            "election_addresses": elections,
            "client_address": client_address(server).unwrap_or_default(),
            "learner_type": "participant",
        });
        (id.0.to_string(), view)
    });
    json!({"current_config": shown.collect::<Fields>()})
}

fn zab_state(status: &Status) -> Value {
    let quorum = &status.quorum;
    let Some(own) = status.servers.get(&quorum.sid) else {
        return json!({"voting": false, "zabstate": ""});
    };
    let zxid = quorum.last;
    let [peers, elections] = addresses(own);
    json!({
        "myid": quorum.sid.0,
        "is_leader": leader_of(status) == Some(quorum.sid),
        "quorum_address": {"all_addresses": peers},
        "election_address": {"all_addresses": elections},
        "client_address": client_address(own),
        "voting": quorum.membership.voters.contains(quorum.sid),
        "last_zxid": format!("0x{:x}", zxid.0),
        "zab_epoch": zxid.0 >> 32,
        "zab_counter": zxid.0 as u32,
        "zabstate": match &quorum.role {
            ServerRole::Looking { .. } => "election",
            _ if quorum.has_quorum() => "broadcast",
            ServerRole::Following { .. } | ServerRole::Leading { .. } => "synchronization",
        },
    })
}
