//! Serves the [commands for a superuser](keepright_client::operator) on a client connection.
//!
//! The connection has no session, so it also works without a quorum. It authenticates like any
//! other. Blocking threads read the files, and pass the response through a short queue.
//!
//! Spec: `spec/server/operator.md`. Differs from ZooKeeper: D321 in `spec/deviations.toml`.

mod history;
mod output;
mod writers;

pub(crate) use history::catch_up;
pub(crate) use output::{Parts, spawn_writer};

use crate::admin::Admin;
use crate::port::auth::{AUTH_FAILURE_DELAY, Admission, Authenticator, EnsembleMatch, audit};
use crate::port::socket::Messages;
use crate::runtime::control::Control;
use keepright_client::operator::{Command, Failure, FailureKind, Greeting, frame};
use keepright_data::jute::{self, Reply, Response};
use keepright_data::znode::{AuthId, ErrorCode, Identities};
use keepright_storage::Layout;
use keepright_storage::backup::{self, Source};
use keepright_types::Zxid;
use parking_lot::Mutex;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Instant;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::{sleep, timeout};

/// The size limit of each message from the client.
const MAX_MESSAGE_BYTES: usize = 256 << 10;
/// The number of requests with which a client may authenticate.
const MAX_LOGIN_REQUESTS: usize = 8;

/// The state that the commands of one server share.
pub(crate) struct Operator {
    /// Has one permit for each concurrent reader of the history.
    readers: Arc<Semaphore>,
    /// Has one permit, so that backups cannot occupy the disk and all blocking threads.
    backup: Arc<Semaphore>,
    last_backup: Mutex<Option<Instant>>,
    pub(crate) writers: writers::Writers,
}

impl Operator {
    pub(crate) fn new() -> Self {
        Self {
            readers: Arc::new(Semaphore::new(history::MAX_READERS)),
            backup: Arc::new(Semaphore::new(1)),
            last_backup: Mutex::default(),
            writers: writers::Writers::default(),
        }
    }
}

/// Serves a connection that starts with the magic bytes. `ids` are the identities of its certificate.
pub(crate) async fn serve(
    admin: &Admin,
    from: SocketAddr,
    mut ids: Vec<AuthId>,
    messages: &mut Messages<impl AsyncRead + Unpin>,
    write: &mut (impl AsyncWrite + Unpin),
) -> io::Result<()> {
    // The magic bytes are in the place of a length, so they are consumed like an empty message.
    messages.take(0).await?;
    let status = admin.status().await.ok_or(ErrorKind::Interrupted)?;
    let greeting = Greeting {
        server: admin.clients.config.my_id.0,
        ensemble: status.quorum.ensemble.map(|it| it.to_string()),
    };
    drop(status);
    let command = timeout(admin.clients.config.sessionless_timeout, async {
        send(write, &frame(&[&serde_json::to_vec(&greeting)?])).await?;
        log_in(admin, from, &mut ids, messages, write).await?;
        next_message(messages).await
    });
    let command = serde_json::from_slice(&command.await??);
    let (parts, receiver) = mpsc::channel(output::MAX_QUEUED_PARTS);
    let work = async move {
        let command = command.map_err(|it| Failure::other(format!("unknown command: {it}")))?;
        authorize(admin, from, &ids, &command).await?;
        run(admin, from.ip(), command, &parts).await
    };
    output::respond(write, work, receiver).await
}

async fn send(write: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<()> {
    write.write_all(bytes).await?;
    write.flush().await
}

async fn next_message(
    messages: &mut Messages<impl AsyncRead + Unpin>,
) -> io::Result<bytes::BytesMut> {
    match u32::from_be_bytes(messages.peek().await?) as usize {
        length @ ..=MAX_MESSAGE_BYTES => messages.take(length).await,
        _ => Err(ErrorKind::InvalidData.into()),
    }
}

/// Handles requests up to the first that is no authentication, and adds the identities to `ids`.
async fn log_in(
    admin: &Admin,
    from: SocketAddr,
    ids: &mut Vec<AuthId>,
    messages: &mut Messages<impl AsyncRead + Unpin>,
    write: &mut (impl AsyncWrite + Unpin),
) -> io::Result<()> {
    let mut authenticator = Authenticator::new(&admin.clients.auth, from, ids);
    for _ in 0..MAX_LOGIN_REQUESTS {
        let request = jute::decode_request_in(
            admin.clients.config.dialect(),
            &next_message(messages).await?,
        );
        let (xid, request) = request.map_err(io::Error::other)?;
        let admission = authenticator.admit(request);
        let is_last = matches!(admission, Admission::Request(_));
        let result = match admission {
            Admission::Ensemble(EnsembleMatch::Other) => Err(ErrorCode::AuthFailed),
            Admission::Request(_) | Admission::Ensemble(_) => Ok(Response::Empty),
            Admission::Authentication { auth_ids, result } => {
                ids.extend(auth_ids);
                result
            }
        };
        let has_failed = result.is_err();
        if has_failed {
            on_denied(admin).await;
        }
        let zxid = Zxid::ZERO;
        send(write, &jute::encode_reply(&Reply { xid, zxid, result })).await?;
        match (has_failed, is_last) {
            (true, _) => break,
            (_, true) => return Ok(()),
            _ => {}
        }
    }
    Err(ErrorKind::PermissionDenied.into())
}

async fn on_denied(admin: &Admin) {
    admin.clients.stats.lock().connects.auth_failures += 1;
    sleep(AUTH_FAILURE_DELAY).await;
}

/// Checks that the client may run the command, and logs the decision before it has any effect.
async fn authorize(
    admin: &Admin,
    from: SocketAddr,
    ids: &[AuthId],
    command: &Command,
) -> Result<(), Failure> {
    let (operation, path, reads_data) = match command {
        Command::Backup { .. } => ("backup", "/", true),
        Command::Changes { path, .. } => ("readChanges", path.as_str(), true),
        Command::Subtree { path, .. } => ("readPast", path.as_str(), true),
        Command::Writers => ("readWriters", "/", false),
        Command::Members => ("readMembers", "/", false),
        Command::Purge { .. } => ("purgeHistory", "/", false),
        Command::Shed { .. } => ("shedConnections", "/", false),
    };
    let ids = Identities::from_iter(ids.iter().cloned());
    let result = if !ids.is_superuser() {
        on_denied(admin).await;
        Err(Failure {
            kind: FailureKind::Denied,
            message: "this command needs a superuser; use --auth, --tls-cert or --kerberos. On \
                      the server's host, pass the file keepright.auth in its dataDir to --auth"
                .to_owned(),
        })
    } else if reads_data && admin.clients.config.monitoring.backup_interval.is_none() {
        let problem = "admin.snapshot.enabled=false disables backups and reads of the history";
        Err(Failure::other(problem))
    } else {
        Ok(())
    };
    let user = writers::names(&ids, &admin.clients.config.security).join(",");
    if admin.clients.config.audit {
        let user = result.is_ok().then_some(&*user);
        audit::on_command(from.ip(), user, operation, path);
    } else if let Err(reason) = &result {
        warn_limited!(admin.clients, from, "operator" => operation, %reason, "rejected an operator's command");
    } else {
        tracing::info!(client = %from, user, operation, path, "accepted an operator's command");
    }
    result
}

async fn run(
    admin: &Admin,
    client: IpAddr,
    command: Command,
    parts: &Parts,
) -> Result<(), Failure> {
    let response = match command {
        Command::Backup {
            has_history,
            may_be_stale,
        } => {
            let mut committed = Zxid::ZERO;
            if !may_be_stale {
                catch_up(admin).await?;
                committed = history::readable_end(admin).await?;
            }
            return send_backup(admin, client, has_history, committed, parts).await;
        }
        Command::Changes {
            path,
            depth,
            from,
            follows,
        } => {
            let scope = history::scope(path, &depth)?;
            return history::changes(admin, &scope, from.as_deref(), follows, parts).await;
        }
        Command::Subtree { path, depth, at } => {
            return history::subtree(admin, history::scope(path, &depth)?, &at, parts).await;
        }
        Command::Writers => serde_json::to_vec(&writers::all(admin)),
        Command::Members => serde_json::to_vec(&members(admin).await?),
        Command::Purge { through } => {
            serde_json::to_vec(&history::purge(admin, Zxid(through)).await?.0)
        }
        Command::Shed { percentage } => {
            serde_json::to_vec(&admin.clients.shed_connections(percentage.into()))
        }
    };
    let sent = parts.send(response.map_err(Failure::other)?.into()).await;
    sent.map_err(Failure::other)
}

/// Sends a backup that reaches at least the zxid `committed`. The server does not load the tree, so
/// the client verifies the digests.
async fn send_backup(
    admin: &Admin,
    client: IpAddr,
    has_history: bool,
    committed: Zxid,
    parts: &Parts,
) -> Result<(), Failure> {
    let permit = admin.admit_backup().map_err(Failure::other)?;
    let layout = Layout::from(&admin.clients.config);
    let sent = spawn_writer(parts, move |out| {
        let _permit = permit;
        let layout = &layout;
        backup::send(
            Source {
                layout,
                has_history,
            },
            committed,
            out,
        )
        .map_err(Failure::other)
    });
    (sent.await).inspect_err(|error| tracing::warn!(%client, %error, "cannot send backup"))
}

/// Returns the ids of all members, including those of a reconfiguration in progress.
async fn members(admin: &Admin) -> Result<Vec<u64>, Failure> {
    let quorum = admin
        .status()
        .await
        .ok_or_else(history::not_serving)?
        .quorum;
    let lists = [&quorum.membership]
        .into_iter()
        .chain(&quorum.next_membership);
    let members = lists.flat_map(|it| it.voters.iter().chain(it.observers.iter()));
    Ok(members.map(|it| it.0).collect())
}

impl Admin {
    /// Sends a request to the event loop, and returns its reply. Returns `None` if it has ended.
    pub(super) async fn control<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<T>) -> Control,
    ) -> Option<T> {
        let (reply, response) = oneshot::channel();
        self.controls.send(request(reply)).ok()?;
        response.await.ok()
    }

    /// Applies the limits on concurrent and frequent backups. The permit marks a running one.
    pub(crate) fn admit_backup(&self) -> Result<OwnedSemaphorePermit, &'static str> {
        let permit = Arc::clone(&self.operator.backup).try_acquire_owned();
        let permit = permit.or(Err("another backup is in progress; try again later"))?;
        let interval = self
            .clients
            .config
            .monitoring
            .backup_interval
            .unwrap_or_default();
        let mut last = self.operator.last_backup.lock();
        if last.is_some_and(|it| it.elapsed() < interval) {
            return Err("admin.rateLimiterIntervalInMS has not passed; try again later");
        }
        *last = Some(Instant::now());
        Ok(permit)
    }
}
