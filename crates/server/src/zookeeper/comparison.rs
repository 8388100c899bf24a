//! Downloads the tree of a ZooKeeper leader and compares it with this server's, whenever the
//! [audit](keepright_service::migration::audit) has no evidence that they are equal.
//!
//! Spec: `spec/server/migration.md`.

use super::AuditView;
use super::ports::{Context, READ_BYTES, Report, limit, malformed, read};
use keepright_service::digest::Comparison;
use keepright_service::migration::audit::{self, Download, Progress};
use keepright_service::migration::wire::{self, Decoder, Frame};
use keepright_storage::{Layout, StorageError};
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_wire::znode::Tree;
use keepright_zab::Snapshot;
use std::io;
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::io::AsyncWriteExt;
use tokio::sync::oneshot;
use tokio::task::{spawn_blocking, spawn_local};
use tokio::time::sleep;

/// The interval at which the task checks whether a comparison is needed.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The pause after a comparison, as a multiple of its duration. It limits the load on the leader.
const PAUSE_FACTOR: u32 = 10;
/// The limits of an additional pause, which doubles while the comparisons do not succeed.
const MIN_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(300);

/// Restores the alarm of the previous process, and starts the tasks.
pub(super) fn start(context: &Rc<Context>, layout: Layout) -> Result<(), StorageError> {
    let stored = layout.tree_alarm()?;
    if let Some(zxid) = stored {
        tracing::warn!(
            hint = "see the alert KeeprightDiffersFromZooKeeper in the book",
            "data tree may have differed from ZooKeeper's before the restart"
        );
        // Status requests use the same queue, so none of them misses the alarm.
        drop(context.report(Report::StoredAlarm(zxid)));
    }
    spawn_local(store_alarm(Rc::clone(context), layout, stored));
    spawn_local(run(Rc::clone(context)));
    Ok(())
}

/// Records each start and end of the alarm in the data directory, also during a long comparison.
async fn store_alarm(
    context: Rc<Context>,
    layout: Layout,
    mut stored: Option<Zxid>,
) -> io::Result<()> {
    loop {
        let alarm = inspect(&context).await?.alarm;
        if alarm.is_some() != stored.is_some() {
            let layout = layout.clone();
            match spawn_blocking(move || layout.store_tree_alarm(alarm)).await? {
                Ok(()) => stored = alarm,
                Err(error) => {
                    tracing::warn!(%error, "cannot store the alarm about ZooKeeper's tree");
                    sleep(MIN_BACKOFF).await;
                }
            }
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// Runs the comparisons of one server, one at a time.
async fn run(context: Rc<Context>) {
    let mut previous = None;
    let mut backoff = MIN_BACKOFF;
    let mut not_before = Instant::now();
    // The rest of the view would keep an old tree in memory during a comparison.
    let select = |it: AuditView| it.leader.zip(it.comparison);
    while let Ok(found) = inspect(&context).await.map(select) {
        if let Some(((leader, epoch), comparison)) = found {
            if previous.replace(epoch) != Some(epoch) {
                // The first digest of a new leader may arrive before the next check.
                backoff = MIN_BACKOFF;
                not_before = Instant::now();
            } else if comparison != Comparison::Agrees && not_before <= Instant::now() {
                if let Comparison::DigestDiffers(zxid) = comparison {
                    let zxid = format!("{:#x}", zxid.0);
                    tracing::warn!(%leader, %zxid, "digest differs from ZooKeeper's; comparing the trees");
                }
                let begin = Instant::now();
                let is_equal = compare(&context, leader, epoch)
                    .await
                    .unwrap_or_else(|error| {
                        tracing::warn!(%leader, %error, "cannot compare the tree with ZooKeeper's");
                        false
                    });
                backoff = if is_equal {
                    MIN_BACKOFF
                } else {
                    MAX_BACKOFF.min(2 * backoff)
                };
                not_before = Instant::now() + PAUSE_FACTOR * begin.elapsed() + backoff;
            }
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// Compares the trees once, reports the result to the audit, and returns whether they are equal.
async fn compare(context: &Context, leader: ServerId, epoch: Epoch) -> io::Result<bool> {
    let theirs = download(context, leader, epoch).await?;
    let zxid = theirs.zxid;
    let own = loop {
        let own = inspect(context).await?;
        if own.leader != Some((leader, epoch)) {
            return Err(io::Error::other("the leader has changed"));
        }
        if own.history.start() > zxid {
            return Err(io::Error::other("the log was compacted meanwhile"));
        }
        // No transaction has the zxid of the start of an epoch.
        if own.history.last_zxid() >= zxid || zxid.counter() == 0 {
            break own;
        }
        sleep(CHECK_INTERVAL).await;
    };
    let result = spawn_blocking(move || audit::compare(&own.history, own.tree, theirs)).await?;
    match &result {
        Ok(()) => tracing::info!(%leader, "data tree equals ZooKeeper's"),
        Err(difference) => tracing::error!(
            %leader,
            %difference,
            hint = "see the alert KeeprightDiffersFromZooKeeper in the book",
            "data tree differs from ZooKeeper's; do not continue the migration"
        ),
    }
    let is_equal = result.is_ok();
    let compared = Report::Compared(epoch, zxid, is_equal);
    context.report(compared).await;
    Ok(is_equal)
}

async fn download(context: &Context, leader: ServerId, epoch: Epoch) -> io::Result<Snapshot<Tree>> {
    let address = context.address(leader, false)?;
    let connecting = tokio::net::TcpStream::connect((address.host.as_str(), address.port));
    let socket = limit(context.read_timeout, connecting).await?;
    let mut stream = limit(
        context.read_timeout,
        context.security.connect(&address, socket),
    )
    .await?;
    let mut decoder = Decoder::default();
    let mut buffer = vec![0; READ_BYTES];
    let (mut download, first) = Download::new(epoch);
    let mut progress = Progress::Send(first);
    loop {
        match progress {
            Progress::Wait => {}
            Progress::Send(packet) => {
                stream.write_all(&wire::packet(&packet)).await?;
                stream.flush().await?;
            }
            Progress::Done(tree) => return Ok(*tree),
            Progress::Failed => return Err(io::Error::other("the leader has sent no snapshot")),
        }
        progress = match decoder.frame(true).map_err(malformed)? {
            Some(Frame::Packet(packet)) => download.on_packet(packet),
            Some(Frame::Snapshot(it)) => {
                download.on_packet(spawn_blocking(|| it.decode()).await?.map_err(malformed)?)
            }
            Some(Frame::Ignored) => Progress::Wait,
            None => {
                // The event loop shares this thread, and must run between two reads.
                tokio::task::yield_now().await;
                let more = read(&mut stream, &mut decoder, &mut buffer);
                limit(context.read_timeout, more).await?;
                Progress::Wait
            }
        };
    }
}

/// Requests the current state from the event loop. Fails if the server stops.
async fn inspect(context: &Context) -> io::Result<AuditView> {
    let (sender, receiver) = oneshot::channel();
    context.report(Report::Inspect(sender)).await;
    receiver.await.map_err(io::Error::other)
}
