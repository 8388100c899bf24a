//! Reads the retained history of an ensemble through its AdminServers.
//!
//! Each server has its own range and its own gaps, so a request that fails goes to the next one.
//!
//! Spec: `spec/server/history.md`.

use crate::data::download::{self, Rejection};
use crate::options::kerberos_options::KerberosOptions;
use crate::options::tls_options::TlsOptions;
use anyhow::{Error, Result, anyhow, bail, ensure};
use keepright_client::status::{QueryOptions, Role, ServerStatus, discover, query};
use keepright_platform::errln;
pub use keepright_storage::past::{Depth, Point};
use keepright_types::Zxid;
use keepright_wire::jute;
use keepright_wire::jute::Request;
use keepright_wire::members::Endpoint;
use keepright_wire::znode::Tree;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use std::io::{self, BufRead, BufReader, Read};
use std::time::{Duration, Instant};
use ureq::http::StatusCode;

/// The time limit for one response with changes, which a server ends after 20 s.
const CHANGES_TIMEOUT: Duration = Duration::from_secs(30);
/// The time limit for a subtree or a purge.
const TIMEOUT: Duration = Duration::from_secs(600);
const STATUS_TIMEOUT: Duration = Duration::from_secs(3);
/// The time for which a feed waits while no server can continue it, and the pause between attempts.
const MAX_OUTAGE: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// The length at which a response with an ensemble id is truncated.
const MAX_ID_BYTES: u64 = 64;

/// The retained history of an ensemble.
pub struct Archive {
    /// The servers, starting with those that the user has named. One without a client address is
    /// known only by its URL, or not at all.
    servers: Vec<ServerStatus>,
    /// The id that each AdminServer must report, unless the user has named only a URL.
    ensemble: Option<String>,
    /// The named servers that have reported this id. A tool may write the past only to them.
    pub verified: Vec<Endpoint>,
    options: QueryOptions,
    auth: Option<Request>,
    kerberos: KerberosOptions,
    tls: TlsOptions,
}

/// The state of a listing or a feed.
struct Listing<'a> {
    path: &'a str,
    depth: Depth,
    follows: bool,
    /// The point up to which all changes have been visited.
    position: Option<Point>,
    /// Whether a server has accepted a request.
    has_started: bool,
    visit: &'a mut dyn FnMut(&Value),
}

impl Archive {
    /// Finds the members of the ensemble of the `named` servers. With `admin`, it uses only the
    /// AdminServer at that URL, and `named` may be empty.
    pub fn find(
        admin: Option<&str>,
        named: &[Endpoint],
        auth: Option<Request>,
        kerberos: &KerberosOptions,
        tls: &TlsOptions,
    ) -> Result<Self> {
        let mut options = QueryOptions::from(STATUS_TIMEOUT);
        if !named.is_empty() {
            options.connector = tls.connector()?.with_kerberos(kerberos.initiator()?);
        }
        let mut servers = match admin {
            Some(url) if url.starts_with("http://") || url.starts_with("https://") => {
                vec![ServerStatus {
                    admin_url: Some(url.to_owned()),
                    ..ServerStatus::default()
                }]
            }
            Some(url) => bail!("{url} is not the URL of an AdminServer; use http://HOST:PORT"),
            None => discover(named, &options)?.servers,
        };
        let (ensemble, verified) = identify(named, &options)?;
        servers.sort_by_key(|it| {
            let index = named.iter().position(|at| it.address.as_ref() == Some(at));
            index.unwrap_or(usize::MAX)
        });
        Ok(Self {
            servers,
            ensemble,
            verified,
            options,
            auth,
            kerberos: kerberos.clone(),
            tls: tls.clone(),
        })
    }

    /// Returns an earlier state, as [`keepright_storage::past::Past::subtree`] describes it.
    pub fn subtree(&self, path: &str, at: Point, depth: Depth) -> Result<Tree> {
        let resource = format!("subtree?{}", parameters(path, depth, Some(at)));
        let read = |url: &str| {
            let mut body = self.request(url, &resource, None, TIMEOUT)?;
            let mut zxid = [0; 8];
            body.read_exact(&mut zxid).map_err(|it| error(url, it))?;
            jute::read_snapshot(body, Zxid(u64::from_be_bytes(zxid))).map_err(|it| error(url, it))
        };
        self.on_any(&mut self.candidates(), read)
            .map_err(|it| combine(&it))
    }

    /// Passes each transaction after `from` that changes the subtree to `visit`, exactly once. The
    /// default is the start of the longest history. If it `follows`, it waits for new transactions,
    /// and also reports its progress as transactions without changes. Returns the zxid up to which
    /// it has read.
    pub fn changes(
        &self,
        path: &str,
        depth: Depth,
        from: Option<Point>,
        follows: bool,
        visit: &mut dyn FnMut(&Value),
    ) -> Result<Point> {
        let mut servers = self.candidates();
        if from.is_none() {
            servers.sort_by_key(|it| (!it.role.serves(), &it.history_since));
        }
        let mut listing = Listing {
            path,
            depth,
            follows,
            position: from,
            has_started: false,
            visit,
        };
        let mut outage = None;
        loop {
            let before = listing.position;
            match self.on_any(&mut servers, |url| self.read_changes(url, &mut listing)) {
                Ok(Some(end)) => return Ok(end),
                // A server that has failed may have the changes after the new position.
                Err(errors) if listing.position == before => {
                    let is_gone = errors.iter().all(|it| has_status(it, StatusCode::GONE));
                    let error = combine(&errors);
                    ensure!(follows && listing.has_started && !is_gone, error);
                    let since = outage.get_or_insert_with(|| {
                        errln!("warning: retrying for {} s: {error}", MAX_OUTAGE.as_secs());
                        Instant::now()
                    });
                    ensure!(since.elapsed() < MAX_OUTAGE, error);
                    std::thread::sleep(RETRY_PAUSE);
                }
                Ok(None) | Err(_) => outage = None,
            }
        }
    }

    /// Purges the history of each server. Yields its URL, and the zxid up to which all transactions
    /// are gone.
    pub fn purge(&self) -> impl Iterator<Item = Result<(String, Point)>> {
        // The leader has the latest deletion, and the others wait until they have it too.
        let mut servers = Vec::from_iter(&self.servers);
        servers.sort_by_key(|it| it.role != Role::Leader);
        let mut through = Point::Now;
        servers.into_iter().map(move |server| {
            let url = self.url_of(server)?;
            let resource = format!("purge?point={through}");
            let body = self.request(&url, &resource, Some(String::new()), TIMEOUT)?;
            let text = io::read_to_string(body).map_err(|it| error(&url, it))?;
            through = text
                .trim()
                .parse()
                .map_err(|_| error(&url, "invalid response"))?;
            Ok((url, through))
        })
    }

    /// Reads one response. Returns the end of the listing if it is complete.
    fn read_changes(&self, url: &str, listing: &mut Listing) -> Result<Option<Point>> {
        let Listing {
            path,
            depth,
            follows,
            position,
            ..
        } = *listing;
        let resource = format!(
            "changes?{}&follow={follows}",
            parameters(path, depth, position)
        );
        let body = self.request(url, &resource, None, CHANGES_TIMEOUT)?;
        listing.has_started = true;
        for line in BufReader::new(body).lines() {
            let line = line.map_err(|it| error(url, it))?;
            let txn: Value = serde_json::from_str(&line).map_err(|it| error(url, it))?;
            let Some(Ok(position)) = txn["zxid"].as_str().map(str::parse) else {
                let error = error(url, txn["error"].as_str().unwrap_or("invalid response"));
                ensure!(txn["resume"].is_string(), error);
                bail!(Rejection {
                    status: StatusCode::GONE,
                    message: error.to_string()
                });
            };
            let is_new = listing.position.replace(position) != Some(position);
            if is_new && (follows || txn["changes"][0].is_object()) {
                (listing.visit)(&txn);
            }
            if let Some(is_current) = txn["is_current"].as_bool() {
                return Ok((is_current && !follows).then_some(position));
            }
        }
        Err(error(url, "the response is incomplete"))
    }

    /// Returns the servers whose addresses are known, in the order in which to try them.
    fn candidates(&self) -> Vec<&ServerStatus> {
        let mut servers = Vec::from_iter(&self.servers);
        servers.retain(|it| it.address.is_some() || it.admin_url.is_some());
        servers.sort_by_key(|it| !it.role.serves());
        servers
    }

    /// Passes the URL of one server after another to `attempt` until that succeeds. A server that
    /// fails moves to the end of `servers`.
    fn on_any<T>(
        &self,
        servers: &mut [&ServerStatus],
        mut attempt: impl FnMut(&str) -> Result<T>,
    ) -> Result<T, Vec<Error>> {
        let mut errors = Vec::new();
        while errors.len() < servers.len() {
            match self.url_of(servers[0]).and_then(|url| attempt(&url)) {
                Ok(result) => return Ok(result),
                Err(error) if has_status(&error, StatusCode::UNAUTHORIZED) => {
                    return Err(vec![error]);
                }
                Err(error) => errors.push(error),
            }
            servers.rotate_left(1);
        }
        Err(errors)
    }

    /// Requests the URL of a server's AdminServer, because the server may have restarted.
    fn url_of(&self, server: &ServerStatus) -> Result<String> {
        let name = server.name();
        let current = match &server.address {
            Some(address) => &crate::runtime()?.block_on(query(address, &self.options)),
            None => server,
        };
        let Some(url) = &current.admin_url else {
            let problem = current
                .note
                .as_deref()
                .unwrap_or("it has none, or the command quor is disabled");
            bail!("cannot find the AdminServer of {name}: {problem}; specify its URL with --admin");
        };
        Ok(url.clone())
    }

    fn request(
        &self,
        url: &str,
        resource: &str,
        body: Option<String>,
        timeout: Duration,
    ) -> Result<impl Read + use<>> {
        let mut path = format!("/history/{resource}");
        if let Some(ensemble) = &self.ensemble {
            self.verify(url, ensemble)?;
            path += &format!("&ensemble={ensemble}");
        }
        // A server accepts each Kerberos token only once.
        let header = download::credentials(url, self.auth.clone(), self.kerberos.initiator()?)?;
        download::request(url, &path, body, header, &self.tls, timeout)
    }

    /// Checks that an AdminServer belongs to `ensemble`, without sending credentials. Behind a
    /// tunnel, its URL can lead to another ensemble, which has other data at the same zxids.
    fn verify(&self, url: &str, ensemble: &str) -> Result<()> {
        let path = "/history/ensemble";
        let body = download::request(url, path, None, None, &self.tls, STATUS_TIMEOUT)?;
        let found = io::read_to_string(body.take(MAX_ID_BYTES)).map_err(|it| error(url, it))?;
        ensure!(
            found == ensemble,
            "{url} does not belong to ensemble {ensemble} of the named servers; specify the URL \
             of one of their AdminServers with --admin"
        );
        Ok(())
    }
}

/// Returns the ensemble id that the `named` client ports report, and those that report it. There
/// is no id only if `named` is empty.
fn identify(named: &[Endpoint], options: &QueryOptions) -> Result<(Option<String>, Vec<Endpoint>)> {
    let mut ensemble = None;
    let mut verified = Vec::new();
    let mut errors = Vec::new();
    for address in named {
        let server = crate::runtime()?.block_on(query(address, options));
        let Some(id) = server.ensemble else {
            let unknown = "it reports no ensemble id; check that 4lw.commands.whitelist has quor";
            let problem = server.note.as_deref().unwrap_or(unknown);
            let error = anyhow!("cannot identify the ensemble of {address}: {problem}");
            // The shell may have its session on any server that serves.
            ensure!(!server.role.serves(), error);
            errors.push(error);
            continue;
        };
        ensure!(
            *ensemble.get_or_insert_with(|| id.clone()) == id,
            "{} and {address} belong to different ensembles; check their addresses",
            verified[0]
        );
        verified.push(address.clone());
    }
    ensure!(ensemble.is_some() || named.is_empty(), combine(&errors));
    Ok((ensemble, verified))
}

fn parameters(path: &str, depth: Depth, point: Option<Point>) -> String {
    let path = utf8_percent_encode(path, NON_ALPHANUMERIC);
    let point = point.map(|it| format!("&point={it}")).unwrap_or_default();
    format!("path={path}&depth={}{point}", depth.name())
}

fn error(url: &str, problem: impl ToString) -> Error {
    anyhow!(
        "{url}: {}",
        problem.to_string().replace(char::is_control, " ")
    )
}

fn has_status(error: &Error, status: StatusCode) -> bool {
    error
        .downcast_ref::<Rejection>()
        .is_some_and(|it| it.status == status)
}

fn combine(errors: &[Error]) -> Error {
    let lines = Vec::from_iter(errors.iter().map(Error::to_string));
    match &lines[..] {
        [only] => anyhow!("{only}"),
        _ => anyhow!(
            "the request failed on all servers:\n  {}",
            lines.join("\n  ")
        ),
    }
}
