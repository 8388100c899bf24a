//! Reads the retained history of a server through its AdminServer.
//!
//! Spec: `spec/server/history.md`.

use crate::download;
use crate::kerberos_options::KerberosOptions;
use crate::tls_options::TlsOptions;
use anyhow::{Result, anyhow, bail};
use client::Connector;
use client::status::{QueryOptions, ServerStatus, query};
use jute::Request;
use members::Endpoint;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use std::io::{self, BufRead, BufReader, Read};
use std::time::Duration;
pub use storage::past::{Depth, Point};
use types::Zxid;
use znode::Tree;

/// The time limit for one response with changes, which a server ends after 20 s.
const CHANGES_TIMEOUT: Duration = Duration::from_secs(120);
/// The time limit for a subtree or a purge.
const TIMEOUT: Duration = Duration::from_secs(600);

/// The retained history of one server.
pub struct Archive {
    url: String,
    auth: Option<Request>,
    kerberos: KerberosOptions,
    tls: TlsOptions,
}

impl Archive {
    /// Prepares requests to the AdminServer at `url`.
    pub fn new(
        url: &str,
        auth: Option<Request>,
        kerberos: &KerberosOptions,
        tls: &TlsOptions,
    ) -> Result<Self> {
        if !url.starts_with("http://") && !url.starts_with("https://") {
            bail!("{url} is not the URL of an AdminServer; use http://HOST:PORT");
        }
        Ok(Self {
            url: url.to_owned(),
            auth,
            kerberos: kerberos.clone(),
            tls: tls.clone(),
        })
    }

    /// Returns an earlier state, as [`storage::past::Past::subtree`] describes it.
    pub fn subtree(&self, path: &str, at: Point, depth: Depth) -> Result<Tree> {
        let resource = format!("subtree?{}", parameters(path, depth, Some(at)));
        let mut body = self.request(&resource, None, TIMEOUT)?;
        let mut zxid = [0; 8];
        body.read_exact(&mut zxid)
            .map_err(|error| self.error(error))?;
        jute::read_snapshot(body, Zxid(u64::from_be_bytes(zxid))).map_err(|error| self.error(error))
    }

    /// Passes each transaction after `from` that changes the subtree to `visit`. The default is the
    /// start of the history. With `follow`, it waits for new transactions, and also reports its
    /// progress as transactions without changes. Returns the zxid up to which it has read.
    pub fn changes(
        &self,
        path: &str,
        depth: Depth,
        mut from: Option<Point>,
        follow: bool,
        visit: &mut dyn FnMut(&Value),
    ) -> Result<Point> {
        loop {
            let resource = format!("changes?{}&follow={follow}", parameters(path, depth, from));
            let body = self.request(&resource, None, CHANGES_TIMEOUT)?;
            let before = from;
            let mut lines = BufReader::new(body).lines();
            loop {
                let line = match lines
                    .next()
                    .unwrap_or(Err(io::ErrorKind::UnexpectedEof.into()))
                {
                    Ok(line) => line,
                    // The server closes the connection of a slow consumer.
                    Err(_) if from != before => break,
                    Err(error) => return Err(self.error(error)),
                };
                let txn: Value = serde_json::from_str(&line).map_err(|error| self.error(error))?;
                let Some(Ok(position)) = txn["zxid"].as_str().map(str::parse) else {
                    return Err(self.error(txn["error"].as_str().unwrap_or("invalid response")));
                };
                let is_current = txn["is_current"].as_bool();
                if from.replace(position) != Some(position) && (follow || is_current.is_none()) {
                    visit(&txn);
                }
                match is_current {
                    Some(true) if !follow => return Ok(position),
                    Some(_) => break,
                    None => {}
                }
            }
        }
    }

    /// Purges the whole history. Returns the zxid up to which all transactions are gone.
    pub fn purge(&self) -> Result<Point> {
        let body = self.request("purge", Some(String::new()), TIMEOUT)?;
        let text = io::read_to_string(body).map_err(|error| self.error(error))?;
        text.trim()
            .parse()
            .map_err(|_| self.error("invalid response"))
    }

    fn request(
        &self,
        resource: &str,
        body: Option<String>,
        timeout: Duration,
    ) -> Result<impl Read + use<>> {
        // A server accepts each Kerberos token only once.
        let header =
            download::credentials(&self.url, self.auth.clone(), self.kerberos.initiator()?)?;
        download::request(
            &self.url,
            &format!("/history/{resource}"),
            body,
            header,
            &self.tls,
            timeout,
        )
    }

    fn error(&self, problem: impl ToString) -> anyhow::Error {
        anyhow!(
            "{}: {}",
            self.url,
            problem.to_string().replace(char::is_control, " ")
        )
    }
}

fn parameters(path: &str, depth: Depth, point: Option<Point>) -> String {
    let path = utf8_percent_encode(path, NON_ALPHANUMERIC);
    let point = point.map(|it| format!("&point={it}")).unwrap_or_default();
    format!("path={path}&depth={}{point}", depth.name())
}

/// Returns the URL of the AdminServer of that server whose history reaches back farthest.
pub fn admin_url(servers: &[Endpoint], connector: &Connector) -> Result<String> {
    let runtime = crate::runtime()?;
    let options = query_options(connector);
    let all = servers
        .iter()
        .map(|it| runtime.block_on(query(it, &options)));
    let best = all.min_by_key(|it| {
        (
            it.admin_url.is_none(),
            !it.role.serves(),
            it.history_since.clone(),
        )
    });
    url_of(&best.unwrap_or_default())
}

/// Returns the settings for finding an AdminServer.
pub fn query_options(connector: &Connector) -> QueryOptions {
    QueryOptions {
        timeout: Duration::from_secs(3),
        connector: connector.clone(),
    }
}

/// Returns the URL of a server's AdminServer.
pub fn url_of(server: &ServerStatus) -> Result<String> {
    let problem = server
        .note
        .as_deref()
        .unwrap_or("it has none, or the command quor is disabled");
    server.admin_url.clone().ok_or_else(|| {
        anyhow!(
            "cannot find the AdminServer of {}: {problem}; specify its URL with --admin",
            server.name()
        )
    })
}
