//! Sends four-letter commands to servers. Every query has a time limit and a size limit.

use super::alarm::Alarm;
use super::link::Link;
use super::parse::{
    Member, NOT_ALLOWED, Origin, parse_epoch, parse_history, parse_server_id, parse_srvr,
};
use super::report::{Role, ServerStatus, lag, leader};
use crate::Connector;
use crate::wire::{send, with_timeout};
use futures_util::future::join_all;
use keepright_data::members::Endpoint;
use std::io::{self, ErrorKind};
use std::time::Duration;
use tokio::io::AsyncReadExt;

/// The size at which a response is truncated.
const MAX_RESPONSE_BYTES: u64 = 1 << 20;

/// The settings for status queries.
#[derive(Clone, Default)]
pub struct QueryOptions {
    /// How long a server may take to respond.
    pub timeout: Duration,
    /// Opens the plaintext or TLS connections.
    pub connector: Connector,
}

/// Creates options for plaintext connections with the given timeout.
impl From<Duration> for QueryOptions {
    fn from(timeout: Duration) -> Self {
        Self {
            timeout,
            connector: Connector::default(),
        }
    }
}

/// Sends a four-letter command and returns the response.
pub(super) async fn four_letter_command(
    address: &Endpoint,
    command: &str,
    options: &QueryOptions,
) -> io::Result<String> {
    let exchange = async {
        let mut stream = options.connector.connect(address).await?;
        send(&mut stream, command.as_bytes()).await?;
        let mut response = Vec::new();
        let mut limited = stream.take(MAX_RESPONSE_BYTES);
        limited.read_to_end(&mut response).await?;
        Ok(String::from_utf8_lossy(&response).into_owned())
    };
    with_timeout(options.timeout, exchange).await
}

/// Returns the status of the server at `address`.
pub async fn query(address: &Endpoint, options: &QueryOptions) -> ServerStatus {
    let mut server = ServerStatus {
        address: Some(address.clone()),
        ..ServerStatus::default()
    };
    match four_letter_command(address, "srvr", options).await {
        Ok(response) => {
            parse_srvr(&mut server, &response);
            if server.note.is_none() && is_keepright(&server, address, options).await {
                server.version.get_or_insert_with(|| "keepright".to_owned());
                let quor = four_letter_command(address, "quor", options).await;
                let quor = quor.unwrap_or_default();
                if !quor.starts_with("Server: ") && !quor.contains(NOT_ALLOWED) {
                    let note = "its alarms are unknown, because it did not respond to quor";
                    server.note = Some(note.to_owned());
                }
                // A server that does not allow `quor` reports its problems in the response to `srvr`.
                let lines = || quor.lines().chain(response.lines());
                server.alarms = lines().filter_map(Alarm::parse).collect();
                server.links = lines().filter_map(Link::parse).collect();
                let field = |name| quor.lines().find_map(|line| line.strip_prefix(name));
                server.id = field("Server: ").and_then(|id| id.parse().ok());
                server.repairs = field("Repaired files: ").map(str::to_owned);
                server.ensemble = field("Ensemble: ").map(str::to_owned);
                server.epoch = parse_epoch(&quor).or(server.epoch);
                parse_history(&mut server, &quor);
            }
        }
        Err(error) => {
            server.role = Role::NoResponse;
            server.note = Some(match error.kind() {
                ErrorKind::ConnectionRefused => "connection refused".to_owned(),
                ErrorKind::TimedOut => {
                    format!("no response within {} s", options.timeout.as_secs_f32())
                }
                _ => error.to_string(),
            });
        }
    }
    server
}

/// Returns whether the server is keepright and therefore supports `quor`. ZooKeeper would complain
/// about the unknown command.
///
/// A server without a quorum reports no version. In that state, only keepright responds to `conf`.
async fn is_keepright(server: &ServerStatus, address: &Endpoint, options: &QueryOptions) -> bool {
    match &server.version {
        Some(version) => version.starts_with("keepright"),
        None => server_id(address, options).await.is_some(),
    }
}

/// Returns the id that the server at `address` reports in its response to `conf`.
async fn server_id(address: &Endpoint, options: &QueryOptions) -> Option<u64> {
    parse_server_id(&four_letter_command(address, "conf", options).await.ok()?)
}

/// Queries all members concurrently and returns their status, ordered by server id.
pub async fn query_all(members: Vec<Member>, options: &QueryOptions) -> Vec<ServerStatus> {
    let queries = members.iter().map(async |member| {
        let mut server = query(&member.address, options).await;
        if let Some(note) = doubt_address(member, &server, &members, options).await {
            server = ServerStatus {
                note: Some(note),
                ..ServerStatus::default()
            };
        }
        server.id = Some(member.id);
        server
    });
    let mut servers = join_all(queries).await;
    servers.sort_by_key(|server| server.id);
    servers
}

/// Returns the reason why `found`, the result of a query at the address of `member`, may describe
/// another server.
async fn doubt_address(
    member: &Member,
    found: &ServerStatus,
    all: &[Member],
    options: &QueryOptions,
) -> Option<String> {
    if member.origin == Origin::Named {
        return None;
    }
    let address = &member.address;
    let mut id = found.id;
    if id.is_none() && found.role != Role::NoResponse {
        id = server_id(address, options).await;
    }
    let has_same_address = |it: &&Member| it.id != member.id && it.address == *address;
    let other = id.or_else(|| Some(all.iter().find(has_same_address)?.id));
    let other = other.filter(|other| *other != member.id)?;
    Some(match member.origin {
        Origin::Guessed => "its server.N line does not specify a client port".to_owned(),
        Origin::Listed | Origin::Named => format!(
            "server {other} also has its client address, {address}; correct its server.N line, or \
             name another address"
        ),
    })
}

/// Sets the `lag` of each server relative to the leader.
///
/// A server that appears to be behind is queried again and compared with the leader's earlier zxid.
/// Otherwise no follower of a busy ensemble would ever appear caught up.
pub async fn measure_lag(servers: &mut [ServerStatus], options: &QueryOptions) {
    let Some(leader_zxid) = leader(servers).and_then(|leader| leader.zxid) else {
        return;
    };
    let queries = servers.iter_mut().map(async |server| {
        server.lag = server.zxid.map(|zxid| lag(leader_zxid, zxid));
        if server.lag > Some(0)
            && let Some(address) = &server.address
            && let Some(zxid) = query(address, options).await.zxid
        {
            server.lag = Some(lag(leader_zxid, zxid));
        }
    });
    join_all(queries).await;
}
