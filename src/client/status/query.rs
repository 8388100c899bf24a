//! Sends four-letter commands to servers. Every query has a time limit and a size limit.

use super::parse::{Member, parse_epoch, parse_problem, parse_server_id, parse_srvr};
use super::report::{Role, ServerStatus, lag, leader};
use crate::Connector;
use crate::wire::{send, with_timeout};
use members::Endpoint;
use std::io::{self, ErrorKind};
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::task::JoinSet;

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
        stream
            .take(MAX_RESPONSE_BYTES)
            .read_to_end(&mut response)
            .await?;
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
                let quor = four_letter_command(address, "quor", options).await;
                let quor = quor.unwrap_or_default();
                server.note = parse_problem(&quor);
                server.epoch = parse_epoch(&quor).or(server.epoch);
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
        None => {
            let conf = four_letter_command(address, "conf", options).await;
            conf.is_ok_and(|conf| parse_server_id(&conf).is_some())
        }
    }
}

/// Queries all members concurrently and returns their status, ordered by server id.
pub async fn query_all(members: Vec<Member>, options: &QueryOptions) -> Vec<ServerStatus> {
    let addresses: Vec<Endpoint> = members
        .iter()
        .map(|member| member.address.clone())
        .collect();
    let mut queries = JoinSet::new();
    for member in members {
        let sharing = addresses
            .iter()
            .filter(|address| **address == member.address);
        let is_shared = sharing.count() > 1;
        let options = options.clone();
        queries.spawn(async move {
            let has_address =
                !member.is_guessed || (!is_shared && guess_is_plausible(&member, &options).await);
            let mut server = if has_address {
                query(&member.address, &options).await
            } else {
                ServerStatus {
                    note: Some("its server.N line does not specify a client port".to_owned()),
                    ..ServerStatus::default()
                }
            };
            server.id = Some(member.id);
            server
        });
    }
    let mut servers = queries.join_all().await;
    servers.sort_by_key(|server| server.id);
    servers
}

/// Returns false if a different server responds at the guessed address of `member`.
async fn guess_is_plausible(member: &Member, options: &QueryOptions) -> bool {
    let conf = four_letter_command(&member.address, "conf", options).await;
    let found = conf.ok().and_then(|conf| parse_server_id(&conf));
    found.is_none_or(|found| found == member.id)
}

/// Sets the `lag` of each server relative to the leader.
///
/// A server that appears to be behind is queried again and compared with the leader's earlier zxid.
/// Otherwise no follower of a busy ensemble would ever appear caught up.
pub async fn measure_lag(servers: &mut [ServerStatus], options: &QueryOptions) {
    let Some(leader_zxid) = leader(servers).and_then(|leader| leader.zxid) else {
        return;
    };
    let mut queries = JoinSet::new();
    for (index, server) in servers.iter_mut().enumerate() {
        server.lag = server.zxid.map(|zxid| lag(leader_zxid, zxid));
        if server.lag > Some(0)
            && let Some(address) = server.address.clone()
        {
            let options = options.clone();
            queries.spawn(async move { (index, query(&address, &options).await.zxid) });
        }
    }
    for (index, zxid) in queries.join_all().await {
        if let Some(zxid) = zxid {
            servers[index].lag = Some(lag(leader_zxid, zxid));
        }
    }
}
