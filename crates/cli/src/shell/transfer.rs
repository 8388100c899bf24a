//! Moves data between znodes and files: single values, and the commands `export` and `import`.
//!
//! An export has one JSON object per line, parents before children. Paths are relative to the
//! exported znode, so that the subtree can be imported anywhere.

use super::arguments::Import;
use super::output::{Output, failure, parse_acl_entry};
use super::{NO_NODE, Shell, UsageError};
use crate::history::past::Point;
use crate::history::subtree::apply::apply;
use crate::history::subtree::{self, Subtree, Znode};
use anyhow::{Result, anyhow, bail, ensure};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use keepright_client::{RequestError, requests};
use keepright_platform::console;
use keepright_platform::errln;
use keepright_storage::inspect::dump::{acl_names, insert_data};
use keepright_wire::jute::{Request, Response};
use keepright_wire::znode::{
    Acl, AuthId, Data, ErrorCode, Identities, Lifetime, Perms, Stat, Ttl, acl, path,
};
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

    pub(super) fn import(&self, options: &Import) -> Result<Output> {
        let root = self.path(&options.path)?;
        let input = self.read_input(&options.file)?;
        let mut wanted = parse_export(&input, &root, options.no_acl)
            .map_err(|error| anyhow!("{}: {error}", options.file.display()))?;
        // Find conflicts first, so that they do not leave a partial import behind.
        let present = self
            .reader()
            .read_all(&Vec::from_iter(wanted.keys().cloned()))?;
        for (at, new) in &mut wanted {
            let Some(old) = present.get(at) else { continue };
            new.acl = old.acl.clone();
            new.lifetime = old.lifetime;
            match self.client_path(at) {
                _ if options.overwrite => {}
                // The root always exists.
                "/" => new.data = old.data.clone(),
                shown => bail!("Node already exists: {shown}; use --overwrite to replace data"),
            }
        }
        let revocations = self.grant_creates(&mut wanted, &present)?;
        if !present.contains_key(&root) {
            self.create_parents(&root)?;
        }
        let applied = apply(&self.session, &subtree::changes(&present, &wanted));
        // Remove the additional entries after a failure too.
        let revoked = self.session.call_all(revocations.clone());
        applied.map_err(|error| anyhow!("{error}; use --overwrite to complete the import"))?;
        for (request, result) in revocations.iter().zip(revoked) {
            let at = self.client_path(request.path().unwrap_or_default());
            result.map_err(|error| anyhow!("cannot restore an ACL: {}", failure(&error, at)))?;
        }
        let created = wanted.len() - present.len();
        let replaced = if options.overwrite { present.len() } else { 0 };
        Ok(Output::new(
            format!("Created {} and replaced {replaced}", znodes(created)),
            json!({"path": options.path, "created": created, "replaced": replaced}),
        ))
    }

    /// Adds an entry for the identities of this session to the ACL of each new parent that may
    /// forbid creating its children. Returns the requests that remove these entries again.
    ///
    /// Starting with an open ACL instead would briefly expose the data to every client.
    fn grant_creates(&self, wanted: &mut Subtree, present: &Subtree) -> Result<Vec<Request>> {
        let parents = wanted.keys().filter_map(|at| path::parent(at));
        let parents = BTreeSet::from_iter(parents.map(str::to_owned));
        let own_entry = [Acl {
            perms: Perms(Perms::CREATE.0 | Perms::ADMIN.0),
            who: AuthId::new("auth", ""),
        }];
        let mut revocations = Vec::new();
        for (at, znode) in wanted {
            if !parents.contains(at)
                || present.contains_key(at)
                || acl::permits(&znode.acl, Perms::CREATE, &Identities::default())
            {
                continue;
            }
            ensure!(
                !revocations.is_empty() || self.is_authenticated(),
                "the ACL of {} restricts who may create its children; run addauth first, or import \
                 with --no-acl",
                self.client_path(at)
            );
            revocations.push(Request::SetAcl {
                path: at.clone(),
                acl: znode.acl.to_vec(),
                version: 0,
            });
            znode.acl = [&znode.acl[..], &own_entry].concat().into();
        }
        Ok(revocations)
    }

    /// Returns whether the session has an identity that the ACL scheme `auth` stands for.
    fn is_authenticated(&self) -> bool {
        match self.session.call(Request::WhoAmI) {
            Ok(Response::WhoAmI(ids)) => {
                let mut schemes = ids.iter().map(|id| id.scheme.as_str());
                schemes.any(|scheme| matches!(scheme, "digest" | "sasl" | "x509"))
            }
            // ZooKeeper before 3.7 lacks this request. The first write will decide.
            _ => true,
        }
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

fn znodes(count: usize) -> String {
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
    record.into()
}

/// Returns whether a server has replaced the password hash of an ACL entry.
fn is_masked(entry: &Acl) -> bool {
    entry.who.scheme == "digest" && entry.who.id.ends_with(":x")
}

/// Parses an export, and places its paths below `root`.
fn parse_export(input: &[u8], root: &str, ignores_acls: bool) -> Result<Subtree> {
    let mut records = Subtree::new();
    let mut seen = BTreeSet::new();
    for (number, line) in (1..).zip(input.split(|byte| *byte == b'\n')) {
        if line.trim_ascii().is_empty() {
            continue;
        }
        let parsed = parse_record(line, ignores_acls).and_then(|record| {
            let (at, _) = &record;
            let has_parent = path::parent(at).is_none_or(|parent| seen.contains(parent));
            ensure!(has_parent, "no earlier line has the parent of {at}");
            ensure!(seen.insert(at.clone()), "{at} appears twice");
            Ok(record)
        });
        let (at, znode) = parsed.map_err(|error| anyhow!("line {number}: {error}"))?;
        let at = match &at[1..] {
            "" => root.to_owned(),
            relative => path::join(root, relative),
        };
        // A file from another source may have sequential znodes, but no counters.
        if let Some(parent) = path::parent(&at).and_then(|parent| records.get_mut(parent))
            && let Some(number) = sequence_number(&at)
        {
            parent.sequence = parent.sequence.max(number + 1);
        }
        records.insert(at, znode);
    }
    ensure!(!records.is_empty(), "the export contains no znode");
    Ok(records)
}

fn parse_record(line: &[u8], ignores_acls: bool) -> Result<(String, Znode)> {
    let json: Value = serde_json::from_slice(line).map_err(|_| anyhow!("invalid JSON"))?;
    znode_of(&json, ignores_acls)
}

/// Converts a line of an export, or a change from the history, to a path and a znode.
pub(crate) fn znode_of(json: &Value, ignores_acls: bool) -> Result<(String, Znode)> {
    let at = json["path"].as_str();
    let at = at.ok_or_else(|| anyhow!("the field path is missing"))?;
    path::validate(at)?;
    let data = match (&json["data"], &json["data_base64"]) {
        (Value::Null, Value::Null) => Data::NULL,
        (Value::String(text), Value::Null) => text.clone().into_bytes().into(),
        (Value::Null, Value::String(encoded)) => BASE64_STANDARD.decode(encoded)?.into(),
        _ => bail!("expected a string in either data or data_base64"),
    };
    let acl = match &json["acl"] {
        names if ignores_acls || names.is_null() => acl::open_unsafe().to_vec(),
        names => {
            let names: Vec<String> = serde_json::from_value(names.clone())?;
            let entries = names.iter().map(|name| parse_acl_entry(name));
            entries.collect::<Result<_, _>>()?
        }
    };
    ensure!(
        !acl.iter().any(is_masked),
        "the ACL lacks its password hash; export with the ADMIN permission, or use --no-acl"
    );
    let lifetime = match &json["kind"] {
        kind if kind.is_null() || kind == "persistent" => Lifetime::Persistent,
        kind if kind == "container" => Lifetime::Container,
        kind if kind == "ttl" => {
            let ttl = json["ttl_ms"].as_i64().and_then(Ttl::new);
            Lifetime::Ttl(ttl.ok_or_else(|| anyhow!("expected a valid TTL in ttl_ms"))?)
        }
        kind => bail!("the kind {kind} is not persistent, container or ttl"),
    };
    let sequence = json.get("sequence").map_or(Some(0), Value::as_u64);
    let Some(sequence) = sequence.and_then(|it| i32::try_from(it).ok()) else {
        bail!("expected a number from 0 to {} in sequence", i32::MAX);
    };
    let znode = Znode {
        data,
        acl: acl::shared(acl),
        lifetime,
        sequence,
        version: 0,
        acl_version: 0,
        stat: Stat::default(),
    };
    Ok((at.to_owned(), znode))
}

/// Returns the number at the end of a sequential name. Ten digits without a leading zero are more
/// likely to be a time.
fn sequence_number(at: &str) -> Option<i32> {
    let digits = at.get(at.len().checked_sub(10)?..)?;
    digits.parse().ok().filter(|_| digits.starts_with('0'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_export_is_rejected_with_its_line_number() {
        for (line, problem) in [
            ("{", "invalid JSON"),
            ("{}", "path is missing"),
            (r#"{"path":"/"}"#, "appears twice"),
            (r#"{"path":"/a/b"}"#, "the parent of /a/b"),
            (r#"{"path":"/../a"}"#, "must not contain"),
            (r#"{"path":"/a","data":1}"#, "expected a string"),
            (r#"{"path":"/a","kind":"ephemeral"}"#, "is not persistent"),
            (r#"{"path":"/a","kind":"ttl"}"#, "ttl_ms"),
            (r#"{"path":"/a","sequence":-1}"#, "in sequence"),
            (r#"{"path":"/a","acl":["world"]}"#, "scheme:id:perm"),
            (r#"{"path":"/a","acl":["digest:ann:x:r"]}"#, "--no-acl"),
        ] {
            let input = format!("{{\"path\":\"/\"}}\n{line}\n");
            let error = parse_export(input.as_bytes(), "/to", false).err().unwrap();
            let error = error.to_string();
            assert!(error.starts_with("line 2: "), "{error}");
            assert!(error.contains(problem), "{error}");
        }
    }
}
