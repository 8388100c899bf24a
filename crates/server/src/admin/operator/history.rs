//! The commands that send the retained history, or purge it.
//!
//! Blocking threads read the files. The event loop only reports how far they are committed.
//!
//! Spec: `spec/server/history.md`.

use super::output::{Parts, spawn_writer};
use crate::admin::Admin;
use crate::runtime::control::Control;
use keepright_client::operator::{Failure, FailureKind};
use keepright_data::znode;
use keepright_service::stats::Mode;
use keepright_storage::Layout;
use keepright_storage::archive::{Cursor, Depth, Past, PastError, Point, Scope};
use keepright_types::Zxid;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

/// The number of concurrent readers.
pub(super) const MAX_READERS: usize = 8;
/// The time after which a list of changes ends. The client then requests the rest.
const RESPONSE_DURATION: Duration = Duration::from_secs(20);
/// The interval at which a request checks for new transactions, or repeats a purge.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The number of such intervals for which a request waits for a leader, a flush or a purge.
const MAX_POLLS: usize = 50;
/// A batch of changes ends after this much output, or after this many transactions.
const MAX_BATCH_BYTES: usize = 1 << 20;
const MAX_BATCH_TXNS: usize = 200_000;

/// Validates the parameters that select a subtree.
pub(super) fn scope(path: String, depth: &str) -> Result<Scope, Failure> {
    let invalid = |error| Failure::other(format!("invalid path: {error}"));
    znode::path::validate(&path).map_err(invalid)?;
    let depth = Depth::from_name(depth).ok_or_else(|| Failure::other("invalid depth"))?;
    Ok(Scope { path, depth })
}

/// Sends batches of changes for [`RESPONSE_DURATION`]. Stops at the present, unless it `follows`.
pub(super) async fn changes(
    admin: &Admin,
    scope: &Scope,
    from: Option<&str>,
    follows: bool,
    parts: &Parts,
) -> Result<(), Failure> {
    let point = from.map(str::parse).transpose().map_err(Failure::other)?;
    let send = async |lines: String| parts.send(lines.into()).await.map_err(Failure::other);
    let permit = admit_reader(admin)?;
    let requested_end = readable_end(admin).await?;
    let resolve = move |past: Past| point.map_or(Ok(past.start.zxid), |it| past.resolve(it));
    let from = with_past(admin, &permit, requested_end, resolve).await?;
    // A client that continues elsewhere needs a zxid, because `now` would have moved.
    send(format!("{}\n", position(from))).await?;
    let mut cursor = Cursor::after(from);
    let mut end = requested_end;
    let start = Instant::now();
    while start.elapsed() < RESPONSE_DURATION {
        if cursor.zxid >= end {
            if !follows {
                break;
            }
            sleep(POLL_INTERVAL).await;
            end = readable_end(admin).await?;
            continue;
        }
        let scope = scope.clone();
        let mut next = cursor;
        let (lines, next, read) = with_past(admin, &permit, end, move |past| {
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
        send(lines).await?;
        cursor = next;
        match read {
            Ok(()) => {}
            // The next request gets the error, and another server then needs only the rest.
            Err(_) if cursor.zxid > from => break,
            Err(error) => return Err(failure(error)),
        }
    }
    let mut last = position(cursor.zxid);
    last["is_current"] = (cursor.zxid >= requested_end).into();
    send(format!("{last}\n")).await
}

/// Sends an earlier state of a subtree.
pub(super) async fn subtree(
    admin: &Admin,
    Scope { path, depth }: Scope,
    at: &str,
    parts: &Parts,
) -> Result<(), Failure> {
    let at = at.parse().map_err(Failure::other)?;
    let permit = admit_reader(admin)?;
    let end = readable_end(admin).await?;
    let layout = Layout::from(admin.config());
    let sent = spawn_writer(parts, move |out| {
        let _permit = permit;
        let past = Past::open(&layout, end).map_err(failure)?;
        past.send_subtree(&path, at, depth, out).map_err(failure)
    });
    sent.await
}

/// Purges all history after this server has applied `at_least`. Returns the last purged zxid.
pub(super) async fn purge(admin: &Admin, at_least: Zxid) -> Result<Zxid, Failure> {
    catch_up(admin).await?;
    let mut through = readable_end(admin).await?;
    // The snapshot of a lagging server would still contain the deleted data.
    let mut polls = 0..MAX_POLLS;
    while at_least > through {
        let lags = || Failure::other("this server lags behind; try again");
        polls.next().ok_or_else(lags)?;
        sleep(POLL_INTERVAL).await;
        through = readable_end(admin).await?;
    }
    // A log that continues after one snapshot becomes obsolete only with the next one.
    for _ in 0..MAX_POLLS {
        let purged = admin.control(|reply| Control::PurgeHistory(through, reply));
        let purged = purged.await.unwrap_or(Ok(false));
        if purged.map_err(Failure::other)? {
            return Ok(through);
        }
        sleep(POLL_INTERVAL).await;
    }
    Err(Failure::other("the history was not purged; try again"))
}

/// Returns the permit of a reader. A blocking thread shares it, because it outlives its client.
fn admit_reader(admin: &Admin) -> Result<Arc<OwnedSemaphorePermit>, Failure> {
    let permit = Arc::clone(&admin.operator.readers).try_acquire_owned();
    permit.map(Arc::new).map_err(|_| {
        Failure::other(format!(
            "{MAX_READERS} clients are reading the history; use another server"
        ))
    })
}

/// Returns the line that states that all changes up to `zxid` have been sent.
fn position(zxid: Zxid) -> Value {
    json!({"zxid": Point::Zxid(zxid).to_string(), "changes": []})
}

/// Waits until this server has applied every write that was acknowledged before the call.
pub(crate) async fn catch_up(admin: &Admin) -> Result<(), Failure> {
    let has_leader = admin
        .status()
        .await
        .is_some_and(|it| it.quorum.has_quorum());
    has_leader.then_some(()).ok_or_else(not_serving)?;
    let round = admin.control(Control::Sync).await.ok_or_else(not_serving)?;
    for _ in 0..MAX_POLLS {
        let status = admin.status().await.ok_or_else(not_serving)?;
        if status.quorum.synced_round >= round {
            return Ok(());
        }
        drop(status);
        sleep(POLL_INTERVAL).await;
    }
    let problem = "no quorum has confirmed that this server is up to date; use another server";
    Err(Failure::other(problem))
}

/// Returns the last applied zxid, as soon as it is also in this server's files.
pub(super) async fn readable_end(admin: &Admin) -> Result<Zxid, Failure> {
    let mut applied = None;
    for _ in 0..MAX_POLLS {
        let status = admin.status().await.ok_or_else(not_serving)?;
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
    admin: &Admin,
    permit: &Arc<OwnedSemaphorePermit>,
    end: Zxid,
    work: impl FnOnce(Past) -> Result<T, PastError> + Send + 'static,
) -> Result<T, Failure> {
    let layout = Layout::from(admin.config());
    let permit = Arc::clone(permit);
    let result = spawn_blocking(move || {
        let _permit = permit;
        Past::open(&layout, end).and_then(work)
    });
    result.await.map_err(Failure::other)?.map_err(failure)
}

fn failure(error: PastError) -> Failure {
    let kind = match error {
        PastError::Purged(..) | PastError::Gap { .. } | PastError::Fuzzy(_) => FailureKind::Gone,
        PastError::Future(..)
        | PastError::Unknown(..)
        | PastError::Stream(_)
        | PastError::Storage(_)
        | PastError::Empty => FailureKind::Other,
    };
    let message = error.to_string();
    Failure { kind, message }
}

pub(super) fn not_serving() -> Failure {
    Failure::other("this server has no leader, or its disk is stalled; use another server")
}
