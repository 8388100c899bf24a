//! The read-only commands of ZooKeeper's AdminServer.
//!
//! The JSON format is ZooKeeper's, without the fields that have no meaning in keepright. Commands
//! change nothing and reveal no secrets. A blocking thread builds, formats and frees every list of
//! connections, sessions or watches, so that they do not stall the event loop.
//!
//! Spec: `spec/server/monitoring.md`.
//!
//! Departs from ZooKeeper: D54 in `spec/deviations.toml`.

use crate::admin::Admin;
use crate::admin::commands::listings::{Fields, elapsed_ms, off_loop};
use crate::admin::commands::watch_listing::WatchListing;
use crate::admin::monitoring::collector::collect_metrics;
use crate::admin::monitoring::status::Status;
use crate::admin::{NOT_SERVING, VERSION, environment};
use crate::metrics::Sizes;
use crate::port::connection::handle::Handle;
use keepright_data::members::{Endpoint, PeerAddress};
use keepright_data::znode;
use keepright_service::quorum::ServerRole;
use keepright_service::stats::Mode;
use keepright_storage::Layout;
use serde::Serialize;
use serde_json::{Map, Value, json};
use stateright::actor::Id;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

/// The names of each command. Responses use the first name.
const COMMANDS: [&[&str]; 20] = [
    &["configuration", "conf", "config"],
    &["connections", "cons"],
    &["dirs"],
    &["dump"],
    &["environment", "env", "envi"],
    &["get_trace_mask", "gtmk"],
    &["hash"],
    &["is_read_only", "isro"],
    &["last_snapshot", "lsnp"],
    &["leader", "lead"],
    &["monitor", "mntr"],
    &["observers", "obsr"],
    &["ruok"],
    &["server_stats", "srvr"],
    &["stats", "stat"],
    &["voting_view"],
    &["watch_summary", "wchs"],
    &["watches", "wchc"],
    &["watches_by_path", "wchp"],
    &["zabstate"],
];

/// Returns the first name of a command, or `None` if `name` is not a name of any command.
fn primary_name(name: &str) -> Option<&'static str> {
    Some(COMMANDS.iter().find(|names| names.contains(&name))?[0])
}

/// The reason why a command failed. The text appears in the response's `error` field.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CommandError {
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
#[derive(Serialize)]
struct CommandResponse {
    #[serde(flatten)]
    fields: Option<Fields>,
    command: String,
    error: Option<String>,
}

impl Admin {
    /// Returns the primary name of each AdminServer command.
    pub fn commands() -> impl Iterator<Item = &'static str> {
        COMMANDS.iter().map(|names| names[0])
    }

    /// Runs an AdminServer command and returns its JSON response. A failure is reported in the
    /// `error` field.
    pub async fn command(&self, name: &str) -> String {
        let outcome = self.command_fields(name).await;
        let response = CommandResponse {
            error: outcome.as_ref().err().map(CommandError::to_string),
            fields: outcome.ok(),
            command: primary_name(name).unwrap_or(name).to_owned(),
        };
        // Serializing strings, numbers and maps with string keys cannot fail.
        off_loop(move || serde_json::to_string_pretty(&response).unwrap_or_default()).await
    }

    /// Runs a command and returns the fields of its response.
    pub(crate) async fn command_fields(&self, name: &str) -> Result<Fields, CommandError> {
        let unknown = || CommandError::Unknown(name.to_owned());
        let command = primary_name(name).ok_or_else(unknown)?;
        let status = self.status().await.ok_or(CommandError::NotServing)?;
        Ok(Fields::Json(match command {
            "environment" => json!(BTreeMap::from(environment())),
            "get_trace_mask" => json!({"tracemask": self.clients.mask.get()}),
            "zabstate" => zab_state(&status),
            _ if status.stats.mode == Mode::Looking => return Err(CommandError::NotServing),
            "configuration" => self.configuration(),
            "connections" => self.connections(true).await,
            "dirs" => {
                let [data, log] = self.sizes().await;
                json!({"datadir_size": data, "logdir_size": log})
            }
            "dump" => ephemerals(status).await,
            "hash" => digests(&status),
            "is_read_only" => json!({"read_only": status.stats.mode == Mode::ReadOnly}),
            "last_snapshot" => self.last_snapshot().await?,
            "leader" => leader(&status)?,
            "monitor" => collect_metrics(self, &status).json(),
            "observers" => observers(&status),
            "ruok" => json!({}),
            "server_stats" => self.server_stats(&status).await,
            "stats" => merged(
                self.server_stats(&status).await,
                self.connections(false).await,
            ),
            "voting_view" => voting_view(&status),
            "watch_summary" => json!({
                "num_connections": status.watches.connection_count(),
                "num_paths": status.watches.path_count(),
                "num_total_watches": status.watches.len(),
            }),
            "watches" | "watches_by_path" => return Ok(self.watches(command, status)),
            _ => return Err(unknown()),
        }))
    }

    fn configuration(&self) -> Value {
        let config = &self.clients.config;
        json!({
            "client_port": config.client_port.map_or(-1, i32::from),
            "data_dir": config.data_dir.join("version-2"),
            "data_log_dir": config.data_log_dir.join("version-2"),
            "tick_time": config.tick_time.as_millis() as u64,
            "max_client_cnxns": config.max_client_cnxns,
            "min_session_timeout": config.service.min_session_timeout_ms,
            "max_session_timeout": config.service.max_session_timeout_ms,
            "client_port_listen_backlog": config.listen_backlog,
            "server_id": config.my_id.0,
        })
    }

    /// Lists the connections of both ports, with session details if `is_detailed` is set.
    async fn connections(&self, is_detailed: bool) -> Value {
        let handles = self.handles();
        let created_at = self.created_at;
        let shown = move |is_secure: bool| -> Value {
            let own = handles
                .iter()
                .filter(|handle| handle.is_secure == is_secure);
            own.map(|handle| Self::connection(handle, created_at, is_detailed))
                .collect()
        };
        off_loop(move || {
            Value::from_iter([
                ("connections", shown(false)),
                ("secure_connections", shown(true)),
            ])
        })
        .await
    }

    /// Returns the connections that have requested a session.
    pub(crate) fn handles(&self) -> Vec<Arc<Handle>> {
        self.clients.connections.lock().values().cloned().collect()
    }

    fn connection(handle: &Handle, created_at: Instant, is_detailed: bool) -> Value {
        let stats = handle.stats.lock();
        let summary = json!({
            "remote_socket_address": handle.address.to_string(),
            "interest_ops": 1,
            "outstanding_requests": stats.queued(),
            "packets_received": stats.received,
            "packets_sent": stats.sent,
        });
        if !is_detailed {
            return summary;
        }
        let details = json!({
            "session_id": stats.session.0,
            "last_operation": stats.last_operation(),
            "established": handle.established,
            "session_timeout": stats.timeout_ms,
            "last_cxid": stats.last_xid,
            "last_zxid": stats.last_zxid.0,
            "last_response_time": elapsed_ms(created_at, stats.last_response),
            "last_latency": stats.last_latency,
            "min_latency": stats.latency.min,
            "avg_latency": stats.latency.average().round() as u64,
            "max_latency": stats.latency.max,
        });
        merged(summary, details)
    }

    /// Returns the total file sizes of `dataDir` and `dataLogDir`, in bytes.
    pub(crate) async fn sizes(&self) -> [u64; 2] {
        let layout = Layout::from(&self.clients.config);
        off_loop(move || layout.sizes()).await
    }

    async fn last_snapshot(&self) -> Result<Value, CommandError> {
        let layout = Layout::from(&self.clients.config);
        let newest = off_loop(move || layout.newest_snapshot()).await;
        let (zxid, seconds) = newest.ok_or(CommandError::NoSnapshot)?;
        Ok(json!({"zxid": format!("{:x}", zxid.0), "timestamp": seconds}))
    }

    async fn server_stats(&self, status: &Status) -> Value {
        let [data, log] = self.sizes().await;
        let stats = self.clients.stats.lock();
        let connects = &stats.connects;
        let latency = stats.latency;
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
                "avg_latency": crate::metrics::rounded(latency.average()),
                "max_latency": latency.max,
                "min_latency": latency.min,
                "num_alive_client_connections": self.connection_count(),
                "auth_failed_count": connects.auth_failures,
                "non_mtlsremote_conn_count": connects.plaintext_remote,
                "non_mtlslocal_conn_count": connects.plaintext_local,
                "uptime": status.uptime(),
            },
            "client_response": responses,
            "node_count": status.stats.znodes,
        });
        if status.stats.mode == Mode::Leader {
            shown["proposal_stats"] = buffer(&status.protocol.proposals);
        }
        shown
    }

    /// Groups the watches by session or by path, depending on `command`.
    fn watches(&self, command: &str, status: Status) -> Fields {
        let mut sessions = BTreeMap::new();
        for (id, handle) in self.clients.connections.lock().iter() {
            sessions.insert(Id::from(*id), handle.stats.lock().session.0);
        }
        Fields::Watches(Box::new(WatchListing {
            watches: status.watches,
            sessions,
            is_by_path: command == "watches_by_path",
        }))
    }
}

/// Returns an object with the fields of two objects.
fn merged(mut object: Value, more: Value) -> Value {
    if let (Value::Object(object), Value::Object(more)) = (&mut object, more) {
        object.extend(more);
    }
    object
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
    let found = off_loop(move || {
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
    found.await
}

fn leader(status: &Status) -> Result<Value, CommandError> {
    let leader = status
        .leader()
        .filter(|_| status.stats.mode != Mode::Standalone);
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
    let shown = status.observers().map(|observer| {
        let server = status.servers.get(&observer);
        let address = server.map(|server| server.peer().to_string());
        json!({"sid": observer.0, "remote_socket_address": address})
    });
    let shown: Vec<Value> = shown.collect();
    json!({"synced_observers": shown.len(), "observers": shown})
}

/// Returns the quorum addresses and the election addresses of a server.
fn addresses(server: &PeerAddress) -> (Vec<String>, Vec<String>) {
    let pairs = server.addresses.iter().map(|address| {
        let host = address.peer.host.clone();
        let port = address.election_port;
        let election = Endpoint { host, port };
        (address.peer.to_string(), election.to_string())
    });
    pairs.unzip()
}

fn client_address(server: &PeerAddress) -> Option<String> {
    let mut client = server.client.clone()?;
    if client.host.is_empty() {
        client.host = "0.0.0.0".to_owned();
    }
    Some(client.to_string())
}

fn voting_view(status: &Status) -> Value {
    let voters = status.servers.iter().filter(|(_, server)| !server.observer);
    let shown = voters.map(|(id, server)| {
        let (peers, elections) = addresses(server);
        let view = json!({
            "server_addresses": peers,
            "election_addresses": elections,
            "client_address": client_address(server).unwrap_or_default(),
            "learner_type": "participant",
        });
        (id.to_string(), view)
    });
    json!({"current_config": Map::from_iter(shown)})
}

fn zab_state(status: &Status) -> Value {
    let quorum = &status.quorum;
    let Some(own) = status.servers.get(&quorum.sid) else {
        return json!({"voting": false, "zabstate": ""});
    };
    let zxid = quorum.last;
    let (peers, elections) = addresses(own);
    json!({
        "myid": quorum.sid.0,
        "is_leader": status.leader() == Some(quorum.sid),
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
