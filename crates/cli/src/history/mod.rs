//! `keepright history` and `keepright purge-history`.

pub(crate) mod past;
pub(crate) mod subtree;

use crate::history::past::{Archive, Depth, Point};
use crate::options::Global;
use crate::tenants::end_session::parse_session;
use anyhow::{Result, anyhow, ensure};
use keepright_client::ConnectString;
use keepright_client::operator::Writer;
use keepright_data::znode;
use keepright_platform::outln;
use serde_json::{Value, json};
use std::collections::BTreeMap;

pub const HELP: &str = "\
The command needs the credentials of a superuser. It prints the time, zxid, session, operation and
path of each change, and the client's address and users if a server remembers them. It reads from
any member that has the requested history, or fails.

A JSON line has one transaction, including its data and ACLs. If a server fails, a feed continues on
another one. To resume a feed later, pass the position in the last line to --from. It names the
ensemble and the zxid. A line without changes only advances the position.

Examples:
  keepright history /app --server one --from 10m --auth super.txt
  keepright history /app --server one,two --follow --from 0x100000002 --auth super.txt";

pub const PURGE_HELP: &str = "\
Each server writes a snapshot and deletes its older snapshots and logs. Earlier changes can then not
be listed or read. The command needs the credentials of a superuser. It finds all members of the
ensemble, and fails if one of them keeps its history.

Example:
  keepright purge-history --server one.example.org --auth super.txt";

#[derive(clap::Args)]
pub struct Options {
    /// The znode at the top of the subtree. It does not have to exist.
    path: String,
    /// List the changes after this position of a feed, zxid, RFC 3339 time, or age such as 10m
    /// [default: all that are retained].
    #[arg(long, value_name = "POINT", value_parser = parse_position)]
    from: Option<(Option<String>, Point)>,
    /// Omit the changes of descendants.
    #[arg(long)]
    no_descendants: bool,
    /// Keep printing new changes, as JSON lines.
    #[arg(long)]
    follow: bool,
}

/// Parses a point, which may follow the id of an ensemble and `@`.
fn parse_position(text: &str) -> Result<(Option<String>, Point), &'static str> {
    match text.split_once('@') {
        Some((ensemble, point)) => Ok((Some(ensemble.to_owned()), point.parse()?)),
        None => Ok((None, text.parse()?)),
    }
}

/// Returns the history of the ensemble that the global options name.
fn archive(global: &Global) -> Result<Archive> {
    let ConnectString { servers, chroot } = global.hosts();
    ensure!(
        chroot.is_empty(),
        "the history has absolute paths; remove {chroot} from --server"
    );
    Archive::find(&servers, global.login()?)
}

/// Formats the address and the users of a client.
fn describe(writer: &Writer) -> String {
    let names = [format!("ip:{}", writer.address)]
        .into_iter()
        .chain(writer.users.clone());
    Vec::from_iter(names)
        .join(" ")
        .replace(char::is_control, " ")
}

/// Prints the changes.
pub fn run(options: &Options, global: &Global) -> Result<()> {
    let path = &options.path;
    znode::path::validate(path).map_err(|error| anyhow!("{path}: {error}"))?;
    let archive = archive(global)?;
    let (expected, from) = options.from.clone().unzip();
    if let Some(expected) = expected.flatten() {
        ensure!(
            archive.ensemble.as_ref() == Some(&expected),
            "the position belongs to ensemble {expected}, but these servers do not; after a restore, \
             read the present state again"
        );
    }
    let depth = if options.no_descendants {
        Depth::Znode
    } else {
        Depth::All
    };
    let writers = if options.follow {
        BTreeMap::new()
    } else {
        archive.writers()
    };
    let mut print = |mut txn: Value| {
        let text = |it: &Value| it.as_str().unwrap_or("-").replace(char::is_control, " ");
        let [time, zxid, session] = ["time", "zxid", "session"].map(|name| text(&txn[name]));
        let writer = parse_session(&session).ok().and_then(|it| writers.get(&it));
        if global.json || options.follow {
            let prefix = archive.ensemble.iter().map(|it| format!("{it}@"));
            txn["position"] = (String::from_iter(prefix) + &zxid).into();
            if let Some(writer) = writer {
                txn["address"] = json!(writer.address);
                txn["users"] = json!(writer.users);
            }
            return outln!("{txn}");
        }
        let client = writer
            .map(|it| format!("  by {}", describe(it)))
            .unwrap_or_default();
        for change in txn["changes"].as_array().into_iter().flatten() {
            let [operation, path] = ["operation", "path"].map(|name| text(&change[name]));
            outln!("{time}  {zxid}  session {session:18}  {operation:7}  {path}{client}");
        }
    };
    archive.changes(path, depth, from, options.follow, &mut print)
}

/// Purges the history of each server, or only of the first one. Continues after a failure.
pub fn purge(only_first: bool, global: &Global) -> Result<()> {
    archive(global)?.purge(only_first, |id, zxid| {
        let zxid = Point::Zxid(zxid).to_string();
        let text = format!("server {id}: purged the history up to zxid {zxid}");
        global.print(text, json!({"server": id, "zxid": zxid}));
    })
}
