//! `keepright limit`: shows and changes the limits of identities and subtrees.

use crate::ensemble::status::{cell, format_table};
use crate::options::{Global, Hosts};
use anyhow::{Result, anyhow, bail};
use keepright_client::{RequestError, Session, requests};
use keepright_data::jute::{Request, Response};
use keepright_data::znode::ErrorCode;
use keepright_platform::outln;
use keepright_service::tenants::{LIMITS_PATH, Limits, Resource, Tenant};
use serde_json::Value;

const HELP: &str = "\
The limits apply at once, and the tenant's other limits stay. All clients of a tenant share its
limits. A limit delays requests, and never rejects one.

The command needs the credentials of a superuser.

Examples:
  keepright limit set one.example.org /storm --writes 200 --auth super.txt
  keepright limit set one.example.org ip:10.1.0.0/16 --requests 5000 --auth super.txt";

#[derive(clap::Subcommand)]
pub enum Command {
    /// Show all limits.
    List(Hosts),
    /// Set limits for an identity or a subtree.
    #[command(after_help = HELP, allow_missing_positional = true)]
    Set {
        #[command(flatten)]
        values: Values,
        #[command(flatten)]
        target: Target,
    },
    /// Remove all limits of an identity or a subtree.
    #[command(allow_missing_positional = true)]
    Remove(Target),
}

#[derive(clap::Args)]
pub struct Target {
    #[command(flatten)]
    hosts: Hosts,
    /// A path, ip:ADDRESS, ip:ADDRESS/BITS, digest:USER, sasl:USER, x509:SUBJECT or world:anyone.
    tenant: Tenant,
}

impl Target {
    /// Returns the tenant. A path is relative to the chroot of the connect string.
    fn tenant(&self, global: &Global) -> Tenant {
        let chroot = self.hosts.or(global).chroot;
        match &self.tenant {
            Tenant::Subtree(path) if !chroot.is_empty() => {
                Tenant::Subtree(chroot + path.trim_end_matches('/'))
            }
            tenant => tenant.clone(),
        }
    }
}

#[derive(clap::Args)]
#[group(required = true, multiple = true)]
pub struct Values {
    /// The reads and writes per second on each server.
    #[arg(long, value_name = "N")]
    requests: Option<u64>,
    /// The writes per second on each server.
    #[arg(long, value_name = "N")]
    writes: Option<u64>,
    /// The bytes of writes per second on each server.
    #[arg(long, value_name = "N")]
    write_bytes: Option<u64>,
}

/// Makes the change, if there is one, and prints all limits.
pub fn run(command: &Command, global: &Global) -> Result<()> {
    let limits = match command {
        Command::List(hosts) => global.login()?.run(&hosts.or(global).servers, read)?.0,
        Command::Set { target, values } => change(target, global, &|limits| {
            let values = [values.requests, values.writes, values.write_bytes];
            let given = Resource::ALL
                .into_iter()
                .zip(values)
                .filter_map(|(it, value)| Some((it, value?)));
            limits
                .0
                .entry(target.tenant(global))
                .or_default()
                .extend(given);
            Ok(())
        })?,
        Command::Remove(target) => change(target, global, &|limits| match limits
            .0
            .remove(&target.tenant(global))
        {
            Some(_) => Ok(()),
            None => bail!(
                "{} has no limits; run `keepright limit list`",
                target.tenant(global)
            ),
        })?,
    };
    if global.json {
        let tenants = limits.0.iter().map(|(tenant, own)| {
            let names = ["requests", "writes", "write_bytes"];
            let values = Resource::ALL.map(|it| own.get(&it));
            (
                tenant.to_string(),
                Value::from_iter(names.into_iter().zip(values.map(|it| it.copied()))),
            )
        });
        outln!("{}", Value::from_iter(tenants));
        return Ok(());
    } else if limits.0.is_empty() {
        outln!("there are no limits");
        return Ok(());
    }
    let header = ["TENANT", "REQUESTS/S", "WRITES/S", "WRITE BYTES/S"];
    let rows = limits.0.iter().map(|(tenant, own)| {
        let [requests, writes, bytes] = Resource::ALL.map(|it| cell(own.get(&it)));
        [tenant.to_string(), requests, writes, bytes]
    });
    outln!("{}", format_table(header, rows));
    Ok(())
}

/// Returns the limits, and the version of their znode if it exists.
fn read(session: &Session) -> Result<(Limits, Option<i32>)> {
    match session.call(requests::get_data(LIMITS_PATH)) {
        Ok(Response::Data(data, stat)) => {
            let invalid = |error| anyhow!("{LIMITS_PATH}: {error}; correct or delete this znode");
            Ok((Limits::parse(&data).map_err(invalid)?, Some(stat.version)))
        }
        Ok(_) | Err(RequestError::Rejected(ErrorCode::NoNode)) => Ok((Limits::default(), None)),
        Err(error) => Err(error.into()),
    }
}

/// Edits the limits, and returns the result. Starts again if another operator has changed them.
fn change(
    target: &Target,
    global: &Global,
    edit: &dyn Fn(&mut Limits) -> Result<()>,
) -> Result<Limits> {
    global
        .login()?
        .run(&target.hosts.or(global).servers, |session| {
            loop {
                let (mut limits, version) = read(session)?;
                edit(&mut limits)?;
                let data = limits.to_string().into_bytes();
                // The leader would report only an error code.
                Limits::parse(&data)?;
                let request = match version {
                    Some(version) => Request::SetData {
                        path: LIMITS_PATH.to_owned(),
                        data: data.into(),
                        version,
                    },
                    None => requests::create(LIMITS_PATH, data),
                };
                match session.call(request) {
                    Ok(_) => return Ok(limits),
                    Err(RequestError::Rejected(ErrorCode::BadVersion | ErrorCode::NodeExists)) => {}
                    Err(error) => return Err(error.into()),
                }
            }
        })
}
