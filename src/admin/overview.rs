//! The status page: how the ensemble and this server are, as a page and as JSON.
//!
//! Spec: `spec/6-server.md`, "AdminServer". The others are asked by four-letter words, when somebody looks and at most once a second.
//! What it must never do: show what it does not know as if it was well.

use super::pace::{PERIOD, Pace};
use super::{Response, page, template};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use client::survey::{self, Ensemble, Known, Server};
use hyper::StatusCode;
use hyper::header::{CONTENT_SECURITY_POLICY, HeaderValue};
use port::ClientPort;
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;
use tokio::time::sleep;

/// The page without its values.
const PAGE: &str = include_str!("overview.html");

/// How long another server may take to answer.
const PATIENCE: Duration = Duration::from_secs(1);
/// How long its answer is good for all who look.
const FRESH: Duration = Duration::from_secs(1);

/// What is kept from one look to the next.
#[derive(Default)]
pub(super) struct StatusPage {
    pace: RefCell<Pace>,
    others: Mutex<Option<(Instant, Vec<Server>)>>,
}

impl StatusPage {
    /// Counts what clients ask for, as long as the server runs. Runs on a `LocalSet`.
    pub(super) fn start(self: &Rc<Self>, port: &Arc<ClientPort>) {
        let (page, port) = (Rc::downgrade(self), Arc::clone(port));
        tokio::task::spawn_local(async move {
            while let Some(page) = page.upgrade() {
                let requests = port.requests_so_far();
                page.pace.borrow_mut().on_count(Instant::now(), requests);
                drop(page);
                sleep(PERIOD).await;
            }
        });
    }

    /// The page; `None` if the server is just stopping.
    pub(super) async fn html(&self, port: &ClientPort) -> Option<String> {
        Some(template::fill(PAGE, &self.values(port).await?))
    }

    /// What the page shows, for its script and for others.
    pub(super) async fn json(&self, port: &ClientPort) -> Option<String> {
        let values = self.values(port).await?;
        // Text, numbers and maps with text for keys can always be written.
        Some(serde_json::to_string_pretty(&values).unwrap_or_default())
    }

    async fn values(&self, port: &ClientPort) -> Option<Value> {
        let members = port.overview().await?.others;
        let mut servers = self.others(members).await;
        // After the others: what has happened meanwhile must not make this server look as if it was behind.
        let overview = port.overview().await?;
        let mut own = overview.own.clone();
        let goal = survey::leader(&servers).and_then(|leader| leader.zxid);
        if let (None, Some(goal), Some(applied)) = (own.lag, goal, own.zxid) {
            own.lag = Some(survey::lag(goal, applied));
        }
        servers.push(own);
        servers.sort_by_key(|server| server.id);
        for server in &mut servers {
            overview.complete(server);
        }
        let asked = overview.own.id;
        let mut values = json!(Ensemble::new(servers));
        values["asked"] = json!(asked);
        values["figures"] = overview.figures;
        let (figures, pace) = (&mut values["figures"], self.pace.borrow());
        let both = pace.reads.iter().chain(&pace.writes);
        figures["greatest_rate"] = json!(both.max().copied().unwrap_or(0));
        figures["read_rate"] = json!(pace.reads.back());
        figures["write_rate"] = json!(pace.writes.back());
        figures["read_rates"] = json!(pace.reads);
        figures["write_rates"] = json!(pace.writes);
        Some(values)
    }

    /// How the others are. Whoever looks at the same time waits for the same answers.
    async fn others(&self, members: Vec<Known>) -> Vec<Server> {
        let mut last = self.others.lock().await;
        if let Some((at, servers)) = &*last
            && at.elapsed() < FRESH
        {
            return servers.clone();
        }
        let manner = PATIENCE.into();
        let mut servers = survey::ask_all(members, &manner).await;
        survey::measure_lag(&mut servers, &manner).await;
        *last = Some((Instant::now(), servers.clone()));
        servers
    }
}

/// An answer with the page. A browser may run its script, use its style and ask this server, and nothing else.
pub(super) fn response(html: String) -> Response {
    let script = PAGE.split_once("<script>");
    let script = script.and_then(|(_, rest)| rest.split_once("</script>"));
    let hash = digest(&SHA256, script.map_or("", |(script, _)| script).as_bytes());
    let hash = BASE64_STANDARD.encode(hash);
    let policy = format!(
        "default-src 'none'; connect-src 'self'; style-src 'unsafe-inline'; img-src data:; script-src 'sha256-{hash}'; base-uri 'none'; \
         form-action 'none'; frame-ancestors 'none'"
    );
    let mut response = page(StatusCode::OK, "text/html; charset=utf-8", html);
    if let Ok(policy) = HeaderValue::from_str(&policy) {
        response
            .headers_mut()
            .insert(CONTENT_SECURITY_POLICY, policy);
    }
    response
}
