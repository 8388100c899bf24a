//! `GET /commands/snapshot`: sends a snapshot of the tree to a superuser, as ZooKeeper does.
//!
//! Spec: `spec/server/monitoring.md`. Differs from ZooKeeper: D54 in `spec/deviations.toml`.

use super::authorization::{Rejection, Requester, authorize};
use super::browser::parameter;
use super::connections::Lease;
use super::response::page;
use crate::admin::Admin;
use crate::admin::operator::{catch_up, spawn_writer};
use hyper::body::{Body, Bytes, Frame, Incoming};
use hyper::{Method, Request, StatusCode};
use keepright_client::operator::Failure;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::task::spawn_local;

/// The names of the command.
const NAMES: [&str; 2] = ["/snapshot", "/snap"];
/// The time after which a download that makes no progress is aborted.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns whether a request is this command. `prefix` is `admin.commandURL`.
pub(super) fn is_requested(request: &Request<Incoming>, prefix: &str) -> bool {
    let name = request.uri().path().strip_prefix(prefix);
    let streams = parameter(request.uri().query().unwrap_or_default(), "streaming");
    request.method() == Method::GET
        && name.is_some_and(|it| NAMES.contains(&it))
        && streams.is_none_or(|it| it.eq_ignore_ascii_case("true"))
}

/// Starts to send a snapshot of the committed tree.
pub(super) async fn get(
    admin: &Admin,
    request: &Request<Incoming>,
    requester: Requester,
    lease: &Lease,
) -> Result<hyper::Response<Download>, Rejection> {
    let unavailable = |problem: &str| (StatusCode::SERVICE_UNAVAILABLE, problem.to_owned());
    if admin.config().monitoring.backup_interval.is_none() {
        return Err(unavailable(
            "admin.snapshot.enabled=false disables this command",
        ));
    }
    authorize(admin, request.headers(), requester, "snapshot").await?;
    catch_up(admin)
        .await
        .map_err(|it| unavailable(&it.message))?;
    let status = admin.status().await;
    let tree = status
        .ok_or_else(|| unavailable("this server is stopping"))?
        .tree;
    let permit = admin.admit_backup();
    let permit = permit.map_err(|it| (StatusCode::TOO_MANY_REQUESTS, it.to_owned()))?;
    let mut response = page(StatusCode::OK, "application/octet-stream", "");
    response
        .headers_mut()
        .insert("last_zxid", tree.last_zxid().0.into());
    let (sender, written) = mpsc::channel(1);
    let writer = spawn_writer(&sender, move |out| {
        let _permit = permit;
        keepright_data::jute::write_snapshot(&tree, true, out).map_err(Failure::other)
    });
    let (sender, parts) = mpsc::channel(1);
    let relay = spawn_local(relay(
        written,
        sender,
        admin.clients.must_release.subscribe(),
    ));
    let result = Box::pin(async {
        relay.await.map_err(Failure::other)??;
        writer.await
    });
    Ok(response.map(|_| Download {
        parts,
        result,
        lease: lease.clone(),
    }))
}

/// Passes parts on until the server needs the memory of their tree. The writer then fails and drops
/// that tree, even while the client does not read.
async fn relay(
    mut from: mpsc::Receiver<Bytes>,
    to: mpsc::Sender<Bytes>,
    mut must_release: watch::Receiver<bool>,
) -> Result<(), Failure> {
    let forward = async {
        while let Some(part) = from.recv().await {
            to.send(part).await.map_err(Failure::other)?;
        }
        Ok(())
    };
    tokio::select! {
        result = forward => result,
        _ = must_release.wait_for(|it| *it) => {
            tracing::warn!("aborted a download of the snapshot: memory is short");
            Err(Failure::other("memory is short"))
        }
    }
}

/// The body of the response. An error closes the connection without completing it.
pub(super) struct Download {
    parts: mpsc::Receiver<Bytes>,
    result: Pin<Box<dyn Future<Output = Result<(), Failure>>>>,
    lease: Lease,
}

impl Body for Download {
    type Data = Bytes;
    type Error = Failure;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Failure>>> {
        let part = ready!(self.parts.poll_recv(context));
        self.lease.extend(STALL_TIMEOUT);
        match part {
            Some(part) => Poll::Ready(Some(Ok(Frame::data(part)))),
            None => self
                .result
                .as_mut()
                .poll(context)
                .map(|it| it.err().map(Err)),
        }
    }
}
