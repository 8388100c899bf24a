//! Moves data between znodes and files: single values, and the command `export`.
//!
//! An export has one JSON object per line, parents before children. Paths are relative to the
//! exported znode, so that the subtree can be imported anywhere.

use super::output::{Output, failure};
use super::{NO_NODE, Shell, UsageError};
use crate::history::past::Point;
use crate::history::subtree::{self, Znode};
use anyhow::{Result, anyhow, bail, ensure};
use keepright_client::{RequestError, requests};
use keepright_data::jute::Response;
use keepright_data::znode::{Acl, Data, ErrorCode, Lifetime, path};
use keepright_platform::console;
use keepright_platform::errln;
use keepright_storage::inspect::dump::{acl_names, insert_data};
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;

/// The file name that stands for standard input or standard output.
const STANDARD_STREAM: &str = "-";
/// The size limit of an input. It stops the shell from reading an endless stream.
const MAX_INPUT_BYTES: u64 = 1 << 30;

impl Shell {
    /// Reads a file, or standard input for `-`.
    pub(super) fn read_input(&self, file: &Path) -> Result<Vec<u8>> {
        let failed = |error| anyhow!("cannot read {}: {error}", file.display());
        let source: Box<dyn Read> = if file != Path::new(STANDARD_STREAM) {
            Box::new(File::open(file).map_err(failed)?)
        } else if self.reads_commands {
            let problem = "standard input supplies the commands; name a file instead of -";
            bail!(UsageError(problem.to_owned()));
        } else {
            Box::new(io::stdin())
        };
        let mut bytes = Vec::new();
        let mut limited = source.take(MAX_INPUT_BYTES + 1);
        limited.read_to_end(&mut bytes).map_err(failed)?;
        ensure!(limited.limit() > 0, "{} exceeds 1 GiB", file.display());
        Ok(bytes)
    }

    pub(super) fn export(&self, root: &str, file: &Path, at: Option<Point>) -> Result<Output> {
        let full_root = self.path(root)?;
        let all = match at {
            Some(at) => self.subtree_at(root, at)?,
            None => {
                self.call(root, requests::exists(&full_root))?;
                self.reader().copy(&full_root)?
            }
        };
        let mut text = String::new();
        let mut exported = BTreeSet::new();
        let mut ephemerals = 0;
        let mut masked = 0;
        for (at, znode) in &all {
            if znode.lifetime == Lifetime::Ephemeral {
                ephemerals += 1;
                continue;
            }
            let relative = path::join("/", at[full_root.len()..].trim_start_matches('/'));
            // The parent was deleted during the export.
            if path::parent(&relative).is_some_and(|parent| !exported.contains(parent)) {
                continue;
            }
            masked += usize::from(znode.acl.iter().any(is_masked));
            text += &format!("{}\n", record(&relative, znode));
            exported.insert(relative);
        }
        if ephemerals > 0 {
            errln!("ephemeral znodes that were left out: {ephemerals}");
        }
        if masked > 0 {
            errln!(
                "ACLs that lack their password hashes, because reading those requires the ADMIN \
                 permission: {masked}; this export can be imported only with --no-acl"
            );
        }
        let count = exported.len();
        let summary = json!({"path": root, "exported": count});
        let summary = Output::new(format!("Exported {}", znodes(count)), summary);
        write_output(file, text.as_bytes(), summary)
    }

    /// Creates the missing ancestors of `full_path`, with null data and an open ACL.
    pub(super) fn create_parents(&self, full_path: &str) -> Result<()> {
        // Start at the deepest ancestor, because the higher ones may forbid even the attempt.
        let mut missing = Vec::from_iter(path::parent(full_path));
        let mut is_descending = false;
        while let Some(&at) = missing.last() {
            let result = match self.session.call(requests::exists(at)) {
                Err(NO_NODE) => self.session.call(requests::create(at, Data::NULL)),
                Err(RequestError::Rejected(ErrorCode::NoAuth)) => Ok(Response::Empty),
                result => result,
            };
            match (result, path::parent(at)) {
                (Err(NO_NODE), Some(parent)) if !is_descending => missing.push(parent),
                (Ok(_) | Err(RequestError::Rejected(ErrorCode::NodeExists)), _) => {
                    missing.pop();
                    is_descending = true;
                }
                (Err(error), _) => return Err(failure(&error, self.client_path(at))),
            }
        }
        Ok(())
    }
}

/// Writes `bytes` to standard output for `-`. Otherwise writes them to a new file that only its
/// owner may read, and returns `summary`.
pub(super) fn write_output(file: &Path, bytes: &[u8], summary: Output) -> Result<Output> {
    if file == Path::new(STANDARD_STREAM) {
        let mut out = io::stdout().lock();
        console::exit_on_write_error(out.write_all(bytes).and_then(|()| out.flush()));
        return Ok(Output::none());
    }
    let created = keepright_platform::fs::private_file().open(file);
    let written = created.and_then(|mut out| out.write_all(bytes).and_then(|()| out.sync_all()));
    written.map_err(|error| anyhow!("cannot write {}: {error}", file.display()))?;
    Ok(summary)
}

/// Formats a number of znodes.
pub(super) fn znodes(count: usize) -> String {
    format!("{count} znode{}", if count == 1 { "" } else { "s" })
}

/// Returns the line of an export for one znode.
pub(super) fn record(at: &str, znode: &Znode) -> Value {
    let mut record = Map::new();
    record.insert("path".into(), at.into());
    record.insert("acl".into(), acl_names(&znode.acl));
    insert_data(&mut record, &znode.data);
    if znode.lifetime != Lifetime::Persistent {
        record.insert("kind".into(), subtree::kind_name(znode.lifetime).into());
    }
    if let Lifetime::Ttl(ttl) = znode.lifetime {
        record.insert("ttl_ms".into(), ttl.ms().into());
    }
    if znode.sequence > 0 {
        record.insert("sequence".into(), znode.sequence.into());
    }
    if znode.version > 0 {
        record.insert("version".into(), znode.version.into());
    }
    record.into()
}

/// Returns whether a server has replaced the password hash of an ACL entry.
pub(super) fn is_masked(entry: &Acl) -> bool {
    entry.who.scheme == "digest" && entry.who.id.ends_with(":x")
}
