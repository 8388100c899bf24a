//! The data for the status page: this server's state, and its own knowledge of the other members.
//!
//! Spec: `spec/server/monitoring.md`.

use super::status::Status;
use crate::admin::Admin;
use crate::admin::VERSION;
use crate::admin::monitoring::alarms::duration;
use crate::admin::monitoring::status::links;
use crate::metrics::Distribution;
use keepright_client::status::{Member, Role, ServerStatus};
use keepright_data::members;
use keepright_data::members::Endpoint;
use keepright_data::znode::SessionId;
use keepright_service::quorum::ServerRole;
use keepright_service::stats::Mode;
use keepright_types::ServerId;
use serde_json::{Value, json};
use stateright::actor::Id;
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// The number of requests that the server has completed since it started.
#[derive(Clone, Copy, Debug, Default)]
pub struct RequestCounts {
    /// All requests that are not counted in `writes`, including pings and `sync`.
    pub reads: u64,
    /// Requests that ask for a change, including connect requests and the closing of sessions.
    pub writes: u64,
}

/// A server's view of its ensemble.
pub struct Overview {
    /// The status of this server.
    pub own: ServerStatus,
    /// The other members, with the addresses at which to query them.
    pub others: Vec<Member>,
    /// The metrics that the status page shows.
    pub metrics: Value,
    /// This server's own knowledge of the other members.
    status: Status,
}

/// A client connection that has a session.
#[derive(Clone, Copy, Debug)]
pub struct SessionConnection {
    /// The id of the session.
    pub session: SessionId,
    /// The negotiated session timeout.
    pub timeout_ms: i32,
    /// The address of the client.
    pub address: SocketAddr,
}

impl Overview {
    /// Adds this server's own knowledge to the result of querying another member.
    pub fn complete(&self, server: &mut ServerStatus) {
        let quorum = &self.status.quorum;
        let me = self.status.quorum.sid;
        let Some(id) = server.id.map(ServerId).filter(|id| *id != me) else {
            return;
        };
        let peer = self.status.peers.get(&id);
        let is_in_contact = peer.is_some_and(|peer| peer.receives_from.is_some());
        // A leader knows its learners, and the last zxid that each of them has acknowledged.
        let learner = match &quorum.role {
            ServerRole::Leading { active, .. } => active.get(&id),
            _ => None,
        };
        if server.role == Role::Unknown {
            server.role = match learner {
                Some(Some(_)) if quorum.membership.observers.contains(id) => Role::Observer,
                Some(Some(_)) => Role::Follower,
                Some(None) => Role::NotServing,
                None if self.status.leader() == Some(id) => Role::Leader,
                None if is_in_contact => Role::Running,
                None => Role::NoResponse,
            };
            let is_silent = server.role == Role::NoResponse;
            server.note = is_silent.then(|| format!("server {me} has no contact with it"));
        } else if server.role == Role::NoResponse {
            let note = server.note.take().unwrap_or_default();
            server.note = Some(if is_in_contact {
                format!("{note}, but server {me} receives its messages")
            } else {
                format!("{note}, and server {me} has no contact with it")
            });
        }
        if self.status.is_non_member(id) {
            server.mark_as_non_member();
        }
        if let Some(Some(acknowledged)) = learner {
            server.lag = Some(keepright_client::status::lag(quorum.last, *acknowledged));
        }
        if quorum.diverged.contains_key(&id) {
            server.note = Some(format!("its history has diverged from server {me}"));
        }
    }
}

impl Admin {
    /// Returns the number of reads and writes that the server has completed.
    pub fn request_counts(&self) -> RequestCounts {
        let stats = self.clients.stats.lock();
        RequestCounts {
            reads: stats.reads.all.count,
            writes: stats.updates.all.count,
        }
    }

    /// Returns the connections that have a session, by the ids that the watch table uses.
    pub fn session_connections(&self) -> BTreeMap<Id, SessionConnection> {
        let connections = self.clients.connections.lock();
        let with_session = connections.iter().filter_map(|(id, handle)| {
            let stats = handle.stats.lock();
            let connection = SessionConnection {
                session: stats.session,
                timeout_ms: stats.timeout_ms,
                address: handle.address,
            };
            (stats.session != SessionId(0)).then_some((Id::from(*id), connection))
        });
        with_session.collect()
    }

    /// Returns this server's view of the ensemble, or `None` during shutdown.
    pub async fn overview(&self) -> Option<Overview> {
        let status = self.status().await?;
        let mut others = status.servers.clone();
        others.remove(&status.quorum.sid);
        let others = others.into_iter().map(|(id, line)| (id.0, line));
        let own = status.client_endpoint(members::PortKind::Plain);
        let usual_port = own.map_or(2181, |it| it.port);
        Some(Overview {
            own: self.own(&status),
            others: keepright_client::status::locate_members(others, usual_port),
            metrics: self.page_metrics(&status),
            status,
        })
    }

    fn own(&self, status: &Status) -> ServerStatus {
        let quorum = &status.quorum;
        let stats = self.clients.stats.lock();
        let mut own = ServerStatus {
            id: Some(quorum.sid.0),
            address: self.client_address(status),
            role: match status.stats.mode {
                Mode::Looking => Role::NotServing,
                Mode::Follower => Role::Follower,
                Mode::Leader => Role::Leader,
                Mode::Observer => Role::Observer,
                Mode::Standalone => Role::Standalone,
                Mode::ReadOnly => Role::ReadOnly,
            },
            version: Some(keepright_client::status::short_version(VERSION)),
            connections: Some(self.connection_count()),
            outstanding: Some(stats.outstanding),
            avg_latency_ms: Some(keepright_client::status::round_to_tenths(
                stats.latency.average(),
            )),
            max_latency_ms: Some(stats.latency.max),
            alarms: status.alarms.clone(),
            history_since: status
                .history
                .map(|it| keepright_storage::inspect::dump::date(it.time)),
            repairs: status.repairs(),
            links: links(&status.peers).collect(),
            lag: matches!(status.stats.mode, Mode::Leader | Mode::Standalone).then_some(0),
            ..ServerStatus::default()
        };
        own.set_applied(status.stats.applied);
        // The last transaction may belong to an older epoch.
        own.epoch = Some(quorum.current_epoch.0.into());
        if status.is_non_member(quorum.sid) {
            own.mark_as_non_member();
        }
        own
    }

    /// Returns the address at which clients reach this server.
    fn client_address(&self, status: &Status) -> Option<Endpoint> {
        let mut endpoint = status.client_endpoint(members::PortKind::Plain)?.clone();
        if ["", "0.0.0.0", "::"].contains(&endpoint.host.as_str()) {
            endpoint.host = match status.servers.get(&status.quorum.sid) {
                Some(own) => own.peer().host.clone(),
                None => "localhost".to_owned(),
            };
        }
        Some(endpoint)
    }

    fn page_metrics(&self, status: &Status) -> Value {
        const MEBIBYTE: f64 = 1_048_576.0;
        let stats = &status.stats;
        let clients = self.clients.stats.lock();
        let p99 = |samples: &Distribution| samples.quantiles([990]).map(|[p99]| p99);
        json!({
            "sessions": stats.sessions,
            "local_sessions": stats.local_sessions,
            "watches": stats.watches,
            "connections": self.connection_count(),
            "outstanding": clients.outstanding,
            "znodes": stats.znodes,
            "data_mebibytes": keepright_client::status::round_to_tenths(stats.data_size as f64 / MEBIBYTE),
            "read_p99": p99(&clients.reads),
            "write_p99": p99(&clients.updates),
            "flush_p99": p99(&status.flushes),
            "uptime": status.uptime().map(|millis| duration(millis / 1000)),
        })
    }
}
