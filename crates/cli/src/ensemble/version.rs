//! `keepright upgrade`: shows and raises the ensemble version.

use crate::ensemble::status::{self, cell, format_table};
use crate::options::{Global, Hosts, NOT_SUPERUSER};
use anyhow::{Result, anyhow, bail, ensure};
use keepright_client::status::versions::Versions;
use keepright_client::status::{QueryOptions, discover};
use keepright_client::{RequestError, Session};
use keepright_data::jute::Request;
use keepright_data::members::Endpoint;
use keepright_data::znode::ErrorCode;
use keepright_platform::outln;
use keepright_types::version::EnsembleVersion;
use serde_json::json;

const FINALIZE_HELP: &str = "\
This command cannot be undone, but it is safe to repeat. It raises the ensemble version with one
transaction, and clients stay connected. The leader rejects it unless all voters and observers are
up to date and support the new version.

The command needs the credentials of a superuser.

Exit codes:
  0  the ensemble has the new version
  1  the version was not raised, or the outcome is unknown";

#[derive(clap::Subcommand)]
pub enum Command {
    /// Show the ensemble version, and the latest version that each server supports.
    Status(status::Options),
    /// Raise the ensemble version after all servers are upgraded. This rules out a downgrade.
    #[command(after_help = FINALIZE_HELP)]
    Finalize(Options),
}

#[derive(clap::Args)]
pub struct Options {
    #[command(flatten)]
    hosts: Hosts,
    /// How long to wait for each response.
    #[arg(long, value_name = "SECONDS", default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..))]
    timeout: u16,
}

/// Prints the versions of each server.
pub fn status(options: &status::Options, global: &Global) -> Result<()> {
    let (ensemble, query) = options.discover(global)?;
    let versions = crate::runtime()?.block_on(Versions::query(&ensemble.servers, &query));
    let all = ensemble.servers.iter().zip(&versions);
    if global.json {
        let all = all.map(|(server, it)| json!({ "id": server.id, "versions": it }));
        outln!("{}", serde_json::to_string_pretty(&Vec::from_iter(all))?);
    } else {
        let rows = all.map(|(server, versions)| {
            [
                cell(server.id),
                cell(server.address.as_ref()),
                cell(server.version.as_ref()),
                cell(versions.map(|it| it.ensemble)),
                cell(versions.map(|it| it.latest)),
            ]
        });
        let header = ["SERVER", "ADDRESS", "RUNS", "ENSEMBLE VERSION", "SUPPORTS"];
        outln!("{}", format_table(header, rows));
    }
    ensure!(
        versions.iter().all(Option::is_some),
        "not all servers reported their versions; they must be running, and allow the command quor"
    );
    Ok(())
}

/// Raises the ensemble version to the latest one that any server supports.
pub fn finalize_upgrade(options: &Options, global: &Global) -> Result<()> {
    let target = Target::find(options, global)?;
    target.raise(global)?;
    let version = target.latest;
    global.print(
        format!("The ensemble version is {version}."),
        json!({ "version": version }),
    );
    Ok(())
}

/// The ensemble whose version is raised.
struct Target {
    /// The addresses at which a session can be opened, in the order of preference.
    serving: Vec<Endpoint>,
    query: QueryOptions,
    /// The highest version that a server supports.
    latest: EnsembleVersion,
}

impl Target {
    fn find(options: &Options, global: &Global) -> Result<Self> {
        let query = global.query(options.timeout)?;
        let named = options.hosts.or(global).servers;
        let ensemble = discover(&named, &query)?;
        ensure!(
            ensemble.servers.iter().any(|it| it.role.serves()),
            "{}",
            ensemble.summary
        );
        let versions = crate::runtime()?.block_on(Versions::query(&ensemble.servers, &query));
        let latest = versions.iter().flatten().map(|it| it.latest).max();
        let Some(latest) = latest else {
            bail!("no server reported its versions; run keepright, and allow the command quor");
        };
        Ok(Self {
            serving: ensemble.serving_addresses(&named),
            query,
            latest,
        })
    }

    fn raise(&self, global: &Global) -> Result<()> {
        let auth = global.login()?.auth;
        let connector = self.query.connector.clone();
        let session = Session::open(&self.serving, connector, self.query.timeout, Box::new(drop))?;
        let mut requests = auth
            .into_iter()
            .chain([Request::RaiseVersion { to: self.latest }]);
        let result = requests.try_for_each(|request| session.call(request).map(drop));
        session.close();
        result.map_err(|error| explain(error, self.latest))
    }
}

/// Explains why the version was not raised. The leader's log names the servers.
fn explain(error: RequestError, to: EnsembleVersion) -> anyhow::Error {
    let RequestError::Rejected(code) = error else {
        return anyhow!("the outcome is unknown ({error}); repeat the command");
    };
    let problem = match code {
        ErrorCode::NoAuth => NOT_SUPERUSER,
        ErrorCode::BadVersion => "a member does not support it; run `keepright upgrade status`",
        ErrorCode::NewConfigNoQuorum => "a member is not up to date; run `keepright status`",
        ErrorCode::DataInconsistency => "the trees of the servers differ; see the leader's log",
        ErrorCode::ReconfigInProgress => "a reconfiguration is in progress; try again",
        _ => return error.into(),
    };
    anyhow!("cannot raise the ensemble version to {to}: {problem}")
}
