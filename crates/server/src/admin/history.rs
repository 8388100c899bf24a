//! `/history/...`: sends the retained history to a superuser, or purges it.
//!
//! Blocking threads read the files. The event loop only reports how far they are committed.
//!
//! Spec: `spec/server/history.md`.

use super::browser::parameter;
use super::connections::Lease;
use super::stream::{AnyResponse, Sender, Stream};
use super::superuser::{self, Rejection, Requester};
use super::text;
use crate::port::ClientPort;
use crate::port::auth::audit;
use http_body_util::Either;
use hyper::body::Incoming;
use hyper::{Method, Request, StatusCode};
use keepright_service::stats::Mode;
use keepright_storage::Layout;
use keepright_storage::past::{Cursor, Depth, Past, PastError, Point, Scope};
use keepright_types::Zxid;
use keepright_wire::jute;
use keepright_wire::znode;
use serde_json::{Value, json};
use std::cell::Cell;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Semaphore, oneshot};
use tokio::task::{spawn_blocking, spawn_local};
use tokio::time::sleep;

/// The start of the paths of all endpoints.
pub(super) const PREFIX: &str = "/history/";
/// The number of concurrent listings and feeds. The other connections remain for probes.
const MAX_READERS: usize = 8;
/// The time for which a request may wait for the start of its response.
const WORK_TIMEOUT: Duration = Duration::from_secs(600);
/// The time after which a list of changes ends. The client then requests the rest.
const RESPONSE_DURATION: Duration = Duration::from_secs(20);
/// The interval at which a request checks for new transactions, or repeats a purge.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The number of such intervals for which a request waits for a leader, a flush or a purge.
const MAX_POLLS: usize = 50;
/// A batch of changes ends after this much output, or after this many transactions.
const MAX_BATCH_BYTES: usize = 1 << 20;
const MAX_BATCH_TXNS: usize = 200_000;

/// Takes a snapshot, and purges the files before the previous one. The result is whether all
/// transactions up to the given zxid are gone.
pub type PurgeHistory =
    Box<dyn Fn(Zxid) -> oneshot::Receiver<Result<bool, keepright_storage::StorageError>>>;

/// The history endpoints of one server.
pub(super) struct History {
    port: Arc<ClientPort>,
    purge: PurgeHistory,
    readers: Arc<Semaphore>,
    /// Has one permit, so that only one earlier subtree is in memory.
    subtrees: Arc<Semaphore>,
    last_warning: Cell<Option<Instant>>,
}

/// The parameters of a request.
struct Query {
    scope: Scope,
    point: Option<Point>,
    follows: bool,
    /// The id of the ensemble for which the request is meant.
    ensemble: Option<String>,
}

impl Query {
    fn parse(query: &str) -> Result<Self, Rejection> {
        let invalid = |problem: String| (StatusCode::BAD_REQUEST, problem);
        let get = |name| parameter(query, name);
        let path = get("path").unwrap_or_else(|| "/".to_owned());
        znode::path::validate(&path).map_err(|error| invalid(format!("invalid path: {error}")))?;
        let depth = get("depth").map_or(Some(Depth::All), |it| Depth::from_name(&it));
        let depth = depth.ok_or_else(|| invalid("depth must be znode, children or all".into()))?;
        let point = get("point").map(|it| it.parse::<Point>()).transpose();
        Ok(Self {
            scope: Scope { path, depth },
            point: point.map_err(|problem| invalid(problem.to_owned()))?,
            follows: get("follow").is_some_and(|it| it == "true"),
            ensemble: get("ensemble"),
        })
    }
}

impl History {
    pub(super) fn new(port: Arc<ClientPort>, purge: PurgeHistory) -> Self {
        Self {
            port,
            purge,
            readers: Arc::new(Semaphore::new(MAX_READERS)),
            subtrees: Arc::new(Semaphore::new(1)),
            last_warning: Cell::new(None),
        }
    }

    /// Responds to a request whose path starts with [`PREFIX`].
    pub(super) async fn respond(
        &self,
        request: &Request<Incoming>,
        requester: Requester,
        lease: &Lease,
    ) -> AnyResponse {
        let response = self.run(request, requester, lease).await;
        response.unwrap_or_else(|(status, reason)| text(status, reason + "\n").map(Either::Left))
    }

    async fn run(
        &self,
        request: &Request<Incoming>,
        requester: Requester,
        lease: &Lease,
    ) -> Result<AnyResponse, Rejection> {
        let query = Query::parse(request.uri().query().unwrap_or_default())?;
        // A load balancer can send this request to another server than the tool has verified.
        if let Some(expected) = &query.ensemble
            && *expected != self.ensemble().await?
        {
            let problem = "this server belongs to another ensemble";
            return Err((StatusCode::CONFLICT, problem.to_owned()));
        }
        let authorize = |operation| {
            self.authorize(request, requester, operation, &query.scope.path)
                .inspect(|()| lease.extend(WORK_TIMEOUT))
        };
        match (request.method(), &request.uri().path()[PREFIX.len()..]) {
            (&Method::GET, "ensemble") => {
                Ok(text(StatusCode::OK, self.ensemble().await?).map(Either::Left))
            }
            (&Method::GET, "changes") => {
                authorize("readChanges")?;
                self.changes(query, lease).await
            }
            (&Method::GET, "subtree") => {
                authorize("readPast")?;
                self.subtree(query, lease).await
            }
            (&Method::POST, "purge") => {
                authorize("purgeHistory")?;
                self.purge(query.point).await
            }
            _ => Err((StatusCode::NOT_FOUND, "page not found".to_owned())),
        }
    }

    async fn ensemble(&self) -> Result<String, Rejection> {
        let status = self.port.status().await.ok_or_else(not_serving)?;
        let id = status.quorum.ensemble.map(|id| id.to_string());
        id.ok_or_else(|| unavailable("this server has no ensemble id yet"))
    }

    /// Checks the credentials, and logs the decision before the request has any effect.
    fn authorize(
        &self,
        request: &Request<Incoming>,
        requester: Requester,
        operation: &str,
        path: &str,
    ) -> Result<(), Rejection> {
        let config = self.port.config();
        let user = if request.method() == Method::GET && config.monitoring.backup_interval.is_none()
        {
            superuser::forbid("reading the history is disabled by admin.snapshot.enabled=false")
        } else {
            superuser::authenticate(&self.port, request.headers(), requester)
        };
        let client = requester.address;
        match &user {
            _ if config.audit => audit::on_history(client, user.as_deref().ok(), operation, path),
            Ok(user) => tracing::info!(%client, user, operation, path, "accepted history request"),
            Err((_, reason)) if superuser::may_warn(&self.last_warning) => {
                tracing::warn!(%client, reason, "rejected history request");
            }
            Err(_) => {}
        }
        user.map(drop)
    }

    async fn changes(&self, query: Query, lease: &Lease) -> Result<AnyResponse, Rejection> {
        let permit = Arc::clone(&self.readers).try_acquire_owned().map_err(|_| {
            let problem = format!("{MAX_READERS} clients are reading changes; use another server");
            (StatusCode::TOO_MANY_REQUESTS, problem)
        })?;
        let port = Arc::clone(&self.port);
        let end = readable_end(&port).await?;
        let point = query.point;
        // The thread owns the permit, because it continues if the client disconnects.
        let (from, permit) = with_past(&port, end, move |past| {
            let from = point.map_or(Ok(past.start.zxid), |it| past.resolve(it))?;
            Ok((from, permit))
        })
        .await?;
        let (sender, stream) = Stream::channel(lease);
        spawn_local(async move {
            // A client that continues elsewhere needs a zxid, because `now` would have moved.
            let _ = sender
                .send(Ok(format!("{}\n", position(from)).into()))
                .await;
            let last = send_changes(&port, &query, from, end, &sender).await;
            let last = last.unwrap_or_else(|(_, reason)| json!({ "error": reason }));
            let _ = sender.send(Ok(format!("{last}\n").into())).await;
            drop(permit);
        });
        Ok(stream.into_response("application/jsonl"))
    }

    async fn subtree(&self, query: Query, lease: &Lease) -> Result<AnyResponse, Rejection> {
        let permit = Arc::clone(&self.subtrees).acquire_owned().await;
        let status = self.port.status().await.ok_or_else(not_serving)?;
        let capacity = status.quorum.capacities.resources.data_bytes_in_memory();
        drop(status);
        let end = readable_end(&self.port).await?;
        let (tree, permit) = with_past(&self.port, end, move |mut past| {
            past.max_bytes = capacity.map_or(u64::MAX, |bytes| bytes / 2);
            let Scope { path, depth } = query.scope;
            Ok((
                past.subtree(&path, query.point.unwrap_or(Point::Now), depth)?,
                permit,
            ))
        })
        .await?;
        let write = move |out: &mut dyn io::Write| {
            let _permit = permit;
            out.write_all(&tree.last_zxid().0.to_be_bytes())?;
            jute::write_snapshot(&tree, true, out)
        };
        let stream = Stream::spawn(lease, write).await.map_err(unavailable)?;
        Ok(stream.into_response("application/octet-stream"))
    }

    async fn purge(&self, at_least: Option<Point>) -> Result<AnyResponse, Rejection> {
        let mut through = readable_end(&self.port).await?;
        // The snapshot of a lagging server would still contain the deleted data.
        let mut polls = 0..MAX_POLLS;
        while matches!(at_least, Some(Point::Zxid(zxid)) if zxid > through) {
            polls
                .next()
                .ok_or_else(|| unavailable("this server lags behind; try again"))?;
            sleep(POLL_INTERVAL).await;
            through = readable_end(&self.port).await?;
        }
        // A log that continues after one snapshot becomes obsolete only with the next one.
        for _ in 0..MAX_POLLS {
            let purged = (self.purge)(through).await.unwrap_or(Ok(false));
            if purged.map_err(unavailable)? {
                return Ok(text(StatusCode::OK, format!("{:#x}\n", through.0)).map(Either::Left));
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(unavailable("the history was not purged; try again"))
    }
}

/// Sends batches of changes for [`RESPONSE_DURATION`]. Stops at `end`, unless the query is a feed.
/// Returns the last line.
async fn send_changes(
    port: &ClientPort,
    query: &Query,
    from: Zxid,
    mut end: Zxid,
    sender: &Sender,
) -> Result<Value, Rejection> {
    let mut cursor = Cursor::after(from);
    let requested_end = end;
    let start = Instant::now();
    while start.elapsed() < RESPONSE_DURATION && !sender.is_closed() {
        if cursor.zxid >= end {
            if !query.follows {
                break;
            }
            sleep(POLL_INTERVAL).await;
            end = readable_end(port).await?;
            continue;
        }
        let scope = query.scope.clone();
        let mut next = cursor;
        let (lines, next, read) = with_past(port, end, move |past| {
            let mut lines = String::new();
            let mut count = 0;
            let read = past.read(&mut next, end, &mut |zxid, txn| {
                lines.extend(scope.describe(zxid, txn).map(|it| format!("{it}\n")));
                count += 1;
                count < MAX_BATCH_TXNS && lines.len() < MAX_BATCH_BYTES
            });
            Ok((lines, next, read))
        })
        .await?;
        let _ = sender.send(Ok(lines.into())).await;
        cursor = next;
        match read {
            Ok(()) => {}
            // The next request gets the error, and another server then needs only the rest.
            Err(_) if cursor.zxid > from => break,
            Err(error @ PastError::Gap { resume, .. }) => {
                let resume = Point::Zxid(resume).to_string();
                return Ok(json!({"error": error.to_string(), "resume": resume}));
            }
            Err(error) => return Err(reject(error)),
        }
    }
    let mut last = position(cursor.zxid);
    last["is_current"] = (cursor.zxid >= requested_end).into();
    Ok(last)
}

/// Returns the line that states that all changes up to `zxid` have been sent.
fn position(zxid: Zxid) -> Value {
    json!({"zxid": Point::Zxid(zxid).to_string(), "changes": []})
}

/// Returns the last applied zxid, as soon as it is also in this server's files.
async fn readable_end(port: &ClientPort) -> Result<Zxid, Rejection> {
    let mut applied = None;
    for _ in 0..MAX_POLLS {
        let status = port.status().await.ok_or_else(not_serving)?;
        // Until a server is synchronized, its files may have transactions that will be discarded.
        if status.quorum.has_quorum() && status.stats.mode != Mode::ReadOnly {
            let end = *applied.get_or_insert(status.quorum.applied.min(status.quorum.committed));
            if end <= status.quorum.durable {
                return Ok(end);
            }
        }
        drop(status);
        sleep(POLL_INTERVAL).await;
    }
    Err(not_serving())
}

/// Runs `work` with the history up to `end` on a blocking thread.
async fn with_past<T: Send + 'static>(
    port: &ClientPort,
    end: Zxid,
    work: impl FnOnce(Past) -> Result<T, PastError> + Send + 'static,
) -> Result<T, Rejection> {
    let layout = Layout::from(port.config());
    let result = spawn_blocking(move || Past::open(&layout, end).and_then(work)).await;
    result.map_err(unavailable)?.map_err(reject)
}

fn reject(error: PastError) -> Rejection {
    let status = match error {
        PastError::Purged(..) | PastError::Gap { .. } | PastError::Fuzzy(_) => StatusCode::GONE,
        PastError::Future(..) | PastError::TooLarge(_) => StatusCode::BAD_REQUEST,
        PastError::Storage(_) | PastError::Empty => return unavailable(error),
    };
    (status, error.to_string())
}

fn unavailable(problem: impl ToString) -> Rejection {
    (StatusCode::SERVICE_UNAVAILABLE, problem.to_string())
}

fn not_serving() -> Rejection {
    unavailable("this server has no leader, or its disk is stalled; use another server")
}
