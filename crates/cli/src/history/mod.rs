//! `keepright history` and `keepright purge-history`.

pub(crate) mod past;
pub(crate) mod subtree;
pub(crate) mod undo;

use crate::history::past::{Archive, Depth, Point};
use crate::tenants::credentials::Credentials;
use anyhow::{Result, anyhow, bail};
use keepright_client::ConnectString;
use keepright_platform::{errln, outln};
use keepright_wire::jute;
use keepright_wire::members::Endpoint;
use keepright_wire::znode;
use serde_json::Value;

pub const HELP: &str = "\
The command needs the credentials of a superuser. It prints the time, zxid, session, operation and
path of each change. It reads from any member that has the requested history, or fails.

A JSON line has one transaction, including its data and ACLs. If a server fails, a feed continues on
another one. To resume a feed later, pass the zxid of the last line to --from. A line without
changes only advances that zxid.

Examples:
  keepright history /app --server one --from 10m --auth super.txt
  keepright history /app --server one,two --follow --from 0x100000002 --auth super.txt";

pub const PURGE_HELP: &str = "\
Each server writes a snapshot and deletes its older snapshots and logs. Earlier changes can then not
be listed or undone. The command needs the credentials of a superuser. It finds all members of the
ensemble, and fails if one of them keeps its history. With --admin, it purges only that server.

Example:
  keepright purge-history --server one.example.org --auth super.txt";

#[derive(clap::Args)]
pub struct Options {
    /// The znode at the top of the subtree. It does not have to exist.
    path: String,
    /// List the changes after this zxid, RFC 3339 time, or age such as 10m [default: all that are
    /// retained].
    #[arg(long, value_name = "POINT")]
    from: Option<Point>,
    /// Omit the changes of descendants.
    #[arg(long)]
    no_descendants: bool,
    /// Keep printing new changes, as JSON lines.
    #[arg(long)]
    follow: bool,
    /// Print JSON lines.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    source: Source,
}

#[derive(clap::Args)]
pub struct Source {
    /// One or more servers, as HOST or HOST:PORT, separated by commas [default: the local server].
    #[arg(long, value_name = "HOSTS")]
    server: Option<ConnectString>,
    /// The only AdminServer to use, such as `http://HOST:8080`. It must belong to the ensemble of
    /// --server.
    #[arg(long, value_name = "URL")]
    admin: Option<String>,
    #[command(flatten)]
    pub credentials: Credentials,
}

impl Source {
    /// Returns the client addresses of the servers.
    pub fn servers(&self) -> Result<Vec<Endpoint>> {
        let ConnectString { servers, chroot } = self.server.clone().unwrap_or_default();
        if !chroot.is_empty() {
            bail!("the history has absolute paths; remove {chroot} from --server");
        }
        Ok(servers)
    }

    /// Returns the history of the ensemble of `servers`. `auth` is the content of `--auth`.
    pub fn archive_of(&self, servers: &[Endpoint], auth: Option<jute::Request>) -> Result<Archive> {
        let Credentials { kerberos, tls, .. } = &self.credentials;
        Archive::find(self.admin.as_deref(), servers, auth, kerberos, tls)
    }

    /// Returns the history for a tool without a session, for which `--admin` alone is enough.
    fn archive(&self) -> Result<Archive> {
        let servers = match (&self.server, &self.admin) {
            (None, Some(_)) => Vec::new(),
            _ => self.servers()?,
        };
        self.archive_of(&servers, self.credentials.auth()?)
    }
}

/// Prints the changes.
pub fn run(options: &Options) -> Result<()> {
    let path = &options.path;
    znode::path::validate(path).map_err(|error| anyhow!("{path}: {error}"))?;
    let archive = options.source.archive()?;
    let depth = if options.no_descendants {
        Depth::Znode
    } else {
        Depth::All
    };
    let mut print = |txn: &Value| {
        if options.json || options.follow {
            return outln!("{txn}");
        }
        let text = |it: &Value| it.as_str().unwrap_or("-").replace(char::is_control, " ");
        let [time, zxid, session] = ["time", "zxid", "session"].map(|name| text(&txn[name]));
        for change in txn["changes"].as_array().into_iter().flatten() {
            let [operation, path] = ["operation", "path"].map(|name| text(&change[name]));
            outln!("{time}  {zxid}  session {session:18}  {operation:7}  {path}");
        }
    };
    archive.changes(path, depth, options.from, options.follow, &mut print)?;
    Ok(())
}

/// Purges the history of each server, and continues after a failure.
pub fn purge(source: &Source) -> Result<()> {
    let archive = source.archive()?;
    let print = |(url, zxid)| outln!("{url}: purged the history up to zxid {zxid}");
    let errors = archive.purge().filter_map(|it| it.map(print).err());
    match errors.inspect(|error| errln!("{error}")).count() {
        0 => Ok(()),
        count => bail!("servers that still have their history: {count}"),
    }
}
