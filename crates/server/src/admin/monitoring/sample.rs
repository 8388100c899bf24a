//! The four-letter command `busy`, which measures the load of sessions and subtrees for one second.

use crate::admin::Admin;
use crate::admin::monitoring::status::Status;
use crate::port::ConnectionId;
use crate::port::connection::handle::Handle;
use crate::port::stats::usage::Sample;
use keepright_client::status::top::{Load, MAX_ROWS, Order, Report, Row, SAMPLE_TIME};
use keepright_data::znode;
use keepright_data::znode::AuthId;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

/// The maximum number of identities that are shown for a session.
const MAX_IDENTITIES: usize = 3;
/// The maximum number of characters that are shown of each.
const MAX_IDENTITY_CHARS: usize = 200;

/// The last report, and the time at which it was complete. Concurrent commands share one report.
#[derive(Default)]
pub(crate) struct Sampler(Mutex<Option<(Instant, String)>>);

impl Sampler {
    /// Returns a [`Report`] as JSON, or `None` during shutdown. Unless `is_detailed` is set, it has
    /// no identities and no paths below the namespaces.
    pub(crate) async fn report(&self, admin: &Admin, is_detailed: bool) -> Option<String> {
        let requested = Instant::now();
        let mut last = self.0.lock().await;
        if let Some((_, report)) = last.as_ref().filter(|(at, _)| *at >= requested) {
            return Some(report.clone());
        }
        let start = Instant::now();
        admin.clients.stats.lock().usage.sample = Some(Box::default());
        tokio::time::sleep(SAMPLE_TIME).await;
        let sample = admin.clients.stats.lock().usage.sample.take()?;
        let seconds = start.elapsed().as_secs_f64();
        let status = admin.status().await?;
        let connections = admin.clients.connections.lock().clone();
        let build = move || {
            let mut report = Report {
                subtrees: subtrees(&sample, is_detailed),
                sessions: sessions(*sample, &status, connections.into_iter(), is_detailed),
                is_detailed,
            };
            for row in report.sessions.iter_mut().chain(&mut report.subtrees) {
                row.load = row.load.per_second(seconds);
            }
            serde_json::to_string(&report)
        };
        let report = spawn_blocking(build).await.ok()?.ok()? + "\n";
        *last = Some((Instant::now(), report.clone()));
        Some(report)
    }
}

fn subtrees(sample: &Sample, is_detailed: bool) -> Vec<Row> {
    let rows = sample.subtrees.iter().map(|(path, load)| Row {
        name: printable(path),
        load: *load,
        ..Row::default()
    });
    busiest(rows.filter(|row| is_detailed || row.depth() == 1).collect())
}

fn sessions(
    mut sample: Sample,
    status: &Status,
    connections: impl Iterator<Item = (ConnectionId, Arc<Handle>)>,
    is_detailed: bool,
) -> Vec<Row> {
    let row = |session: znode::SessionId, load| Row {
        name: session.to_string(),
        server: Some(status.quorum.sid.0),
        ephemerals: Some(status.tree.owned_count(session) as u64),
        load,
        ..Row::default()
    };
    let mut rows = Vec::new();
    let mut others = BTreeSet::from_iter(status.tree.sessions().keys().copied());
    for (id, handle) in connections {
        let session = handle.stats.lock().session;
        others.remove(&session);
        let identities = handle.identities.lock();
        let shown = identities
            .iter()
            .take(if is_detailed { MAX_IDENTITIES } else { 0 });
        rows.push(Row {
            address: Some(handle.address),
            identities: shown.map(identity).collect(),
            watches: Some(status.watches.count_of(id.into()) as u64),
            ..row(
                session,
                sample.sessions.remove(&session).unwrap_or_default(),
            )
        });
    }
    // A session keeps its ephemerals without a connection. Another server may report it too.
    others.retain(|it| status.tree.owned_count(*it) > 0 && !sample.sessions.contains_key(it));
    rows.extend(others.into_iter().map(|session| Row {
        server: None,
        ..row(session, Load::default())
    }));
    // These sessions have disconnected during the sample.
    rows.extend(
        sample
            .sessions
            .into_iter()
            .map(|(session, load)| row(session, load)),
    );
    busiest(rows)
}

/// Formats an identity without the hash of a password.
pub(crate) fn identity(AuthId { scheme, id }: &AuthId) -> String {
    let user = id.split(':').next().filter(|_| scheme == "digest");
    printable(&format!(
        "{scheme}:{:.MAX_IDENTITY_CHARS$}",
        user.unwrap_or(id)
    ))
}

/// Replaces the characters that a terminal would interpret.
fn printable(text: &str) -> String {
    text.replace(char::is_control, "?")
}

/// Returns the rows that are among the first in any order.
fn busiest(mut rows: Vec<Row>) -> Vec<Row> {
    let mut kept = Vec::new();
    for order in Order::ALL {
        rows.sort_by_key(|row| Reverse(row.value(order)));
        kept.extend(rows.drain(..MAX_ROWS.min(rows.len())));
    }
    kept
}
