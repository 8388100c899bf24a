//! The status page, which shows the health of the ensemble and of this server as HTML and JSON.
//!
//! The server queries the other members with four-letter commands, on demand and at most once a
//! second. An unknown state is never shown as healthy.
//!
//! Spec: `spec/server/monitoring.md`.

use super::rates::{Rates, SAMPLE_INTERVAL};
use super::response::Response;
use super::template;
use crate::admin::Admin;
use keepright_client::status::{EnsembleStatus, Member, ServerStatus};
use serde_json::{Value, json};
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;
use tokio::time::sleep;

/// The HTML template.
const PAGE: &str = include_str!("status_page.html");

/// The timeout for querying another member.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);
/// The time for which query results are cached.
const CACHE_TTL: Duration = Duration::from_secs(1);

/// The state that persists between page loads.
#[derive(Default)]
pub(super) struct StatusPage {
    rates: RefCell<Rates>,
    others: Mutex<Option<(Instant, Vec<ServerStatus>)>>,
}

impl StatusPage {
    /// Creates the page, and starts a task that samples the request counts. Must be called within a
    /// `LocalSet`.
    pub(super) fn start(admin: &Arc<Admin>) -> Rc<Self> {
        let page = Rc::<Self>::default();
        let weak = Rc::downgrade(&page);
        let admin = Arc::clone(admin);
        tokio::task::spawn_local(async move {
            while let Some(page) = weak.upgrade() {
                let requests = admin.request_counts();
                page.rates.borrow_mut().on_sample(Instant::now(), requests);
                drop(page);
                sleep(SAMPLE_INTERVAL).await;
            }
        });
        page
    }

    /// Returns the page's data, or `None` during shutdown.
    pub(super) async fn values(&self, admin: &Admin) -> Option<Value> {
        let members = admin.overview().await?.others;
        let mut servers = self.others(members).await;
        // Read the local state after the others, so that writes in between do not appear as lag.
        let overview = admin.overview().await?;
        let mut own = overview.own.clone();
        let goal = keepright_client::status::leader(&servers).and_then(|leader| leader.zxid);
        if let (None, Some(goal), Some(applied)) = (own.lag, goal, own.zxid) {
            own.lag = Some(keepright_client::status::lag(goal, applied));
        }
        servers.push(own);
        servers.sort_by_key(|server| server.id);
        for server in &mut servers {
            overview.complete(server);
        }
        let ensemble = EnsembleStatus::new(servers);
        let mut values = json!(ensemble);
        let alarms = ensemble.alarms();
        values["alarms"] = alarms
            .map(|(it, servers)| json!({"kind": it.kind, "text": it.text, "servers": servers}))
            .collect();
        values["server_id"] = json!(overview.own.id);
        values["metrics"] = overview.metrics;
        let metrics = &mut values["metrics"];
        let rates = self.rates.borrow();
        let both = rates.reads.iter().chain(&rates.writes);
        metrics["max_rate"] = json!(both.max().copied().unwrap_or(0));
        metrics["read_rate"] = json!(rates.reads.back());
        metrics["write_rate"] = json!(rates.writes.back());
        metrics["read_rates"] = json!(rates.reads);
        metrics["write_rates"] = json!(rates.writes);
        Some(values)
    }

    /// Queries the other members. Concurrent page loads share one round of queries.
    async fn others(&self, members: Vec<Member>) -> Vec<ServerStatus> {
        let mut last = self.others.lock().await;
        if let Some((at, servers)) = &*last
            && at.elapsed() < CACHE_TTL
        {
            return servers.clone();
        }
        let options = QUERY_TIMEOUT.into();
        let mut servers = keepright_client::status::query_all(members, &options).await;
        keepright_client::status::measure_lag(&mut servers, &options).await;
        *last = Some((Instant::now(), servers.clone()));
        servers
    }
}

/// Renders the page.
pub(super) fn html(values: &Value) -> Response {
    super::html::response(&template::fill(PAGE, values))
}
