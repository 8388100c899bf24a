//! Moves data between znodes and files: single values, and the commands `export` and `import`.
//!
//! An export has one JSON object per line, parents before children. Paths are relative to the
//! exported znode, so that the subtree can be imported anywhere.

use super::arguments::Import;
use super::commands::BATCH_SIZE;
use super::output::{Output, failure, parse_acl_entry};
use super::{NO_NODE, Shell, UsageError};
use anyhow::{Result, anyhow, bail, ensure};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use client::{RequestError, requests};
use console::errln;
use jute::{CreateMode, Request, Response};
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;
use storage::dump::{acl_names, insert_data};
use znode::{Acl, AuthId, Data, ErrorCode, Identities, Perms, SessionId, acl, path};

/// The file name that stands for standard input or standard output.
const STANDARD_STREAM: &str = "-";
/// The size limit of an input. It stops the shell from reading an endless stream.
const MAX_INPUT_BYTES: u64 = 1 << 30;
/// The subtree that the servers manage themselves.
const RESERVED: &str = "/zookeeper";

/// One znode of an export.
struct Record {
    path: String,
    data: Data,
    acl: Vec<Acl>,
}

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

    pub(super) fn export(&self, root: &str, file: &Path) -> Result<Output> {
        let full_root = self.path(root)?;
        self.call(root, requests::exists(&full_root))?;
        let mut paths = self.subtree(full_root.clone())?;
        paths.retain(|at| full_root != "/" || !is_reserved(at));
        let mut text = String::new();
        let mut exported = BTreeSet::new();
        let mut ephemerals = 0;
        let mut masked = 0;
        for batch in paths.chunks(BATCH_SIZE) {
            let reads =
                |at: &String| [requests::get_data(at), Request::GetAcl { path: at.clone() }];
            let results = self.session.call_all(batch.iter().flat_map(reads));
            for (at, results) in batch.iter().zip(results.chunks(2)) {
                let (data, stat, acl) = match results {
                    [Ok(Response::Data(data, stat)), Ok(Response::Acl(acl, _))] => {
                        (data, stat, acl)
                    }
                    // The znode was deleted during the export.
                    [Err(NO_NODE), _] | [_, Err(NO_NODE)] => continue,
                    [Err(error), _] | [_, Err(error)] => {
                        return Err(failure(error, self.client_path(at)));
                    }
                    _ => bail!("unexpected response for {}", self.client_path(at)),
                };
                if stat.ephemeral_owner != SessionId(0) {
                    ephemerals += 1;
                    continue;
                }
                let relative = path::join("/", at[full_root.len()..].trim_start_matches('/'));
                if path::parent(&relative).is_some_and(|parent| !exported.contains(parent)) {
                    continue;
                }
                masked += usize::from(acl.iter().any(is_masked));
                let mut record = Map::new();
                record.insert("path".into(), relative.as_str().into());
                record.insert("acl".into(), acl_names(acl));
                insert_data(&mut record, data);
                text += &format!("{}\n", Value::from(record));
                exported.insert(relative);
            }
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
        let records = parse_export(&input, &root, options.no_acl)
            .map_err(|error| anyhow!("{}: {error}", options.file.display()))?;
        // Find conflicts first, so that they do not leave a partial import behind.
        let mut new = Vec::new();
        let mut existing = Vec::new();
        for batch in records.chunks(BATCH_SIZE) {
            let checks = batch.iter().map(|record| requests::exists(&record.path));
            for (record, result) in batch.iter().zip(self.session.call_all(checks)) {
                let shown = self.client_path(&record.path);
                match result {
                    Err(NO_NODE) => new.push(record),
                    Err(error) => return Err(failure(&error, shown)),
                    Ok(_) if options.overwrite => existing.push(record),
                    // The root always exists.
                    Ok(_) if shown == "/" => {}
                    Ok(_) => bail!("Node already exists: {shown}; use --overwrite to replace data"),
                }
            }
        }
        if new.first().is_some_and(|record| record.path == root) {
            self.create_parents(&root)?;
        }
        self.create_all(&new)?;
        self.write_all(&existing, |record| {
            requests::set_data(&record.path, record.data.clone())
        })?;
        for parent in parents_with_low_counters(&new) {
            errln!(
                "warning: {} has a new sequence counter that is not above the numbers of its \
                 children; a sequential create may fail, or sort before them",
                self.client_path(parent)
            );
        }
        let created = new.len();
        let replaced = existing.len();
        Ok(Output::new(
            format!("Created {} and replaced {replaced}", znodes(created)),
            json!({"path": options.path, "created": created, "replaced": replaced}),
        ))
    }

    /// Creates znodes, parents first.
    ///
    /// The ACL of a parent may forbid creating its children. It then gets an additional entry for
    /// the identities of this session until the children exist. Starting with an open ACL instead
    /// would briefly expose the data to every client.
    fn create_all(&self, records: &[&Record]) -> Result<()> {
        let parents = records
            .iter()
            .filter_map(|record| path::parent(&record.path));
        let parents = BTreeSet::from_iter(parents);
        let is_restricted = |record: &Record| {
            parents.contains(record.path.as_str())
                && !acl::permits(&record.acl, Perms::CREATE, &Identities::default())
        };
        let mut restricted = records.to_vec();
        restricted.retain(|record| is_restricted(record));
        if !restricted.is_empty() && !self.is_authenticated() {
            bail!(
                "the ACL of {} restricts who may create its children; run addauth first, or import \
                 with --no-acl",
                self.client_path(&restricted[0].path)
            );
        }
        let own_entry = Acl {
            perms: Perms(Perms::CREATE.0 | Perms::ADMIN.0),
            who: AuthId::new("auth", ""),
        };
        let created = self.write_all(records, |record| {
            let mut acl = record.acl.clone();
            acl.extend(is_restricted(record).then(|| own_entry.clone()));
            Request::Create {
                path: record.path.clone(),
                data: record.data.clone(),
                acl,
                mode: CreateMode::Persistent,
                with_stat: false,
            }
        });
        // Remove the additional entries after a failure too.
        let restored = self.write_all(&restricted, |record| Request::SetAcl {
            path: record.path.clone(),
            acl: record.acl.clone(),
            version: 0,
        });
        created.and(restored)
    }

    /// Pipelines one write per record, and stops after the first batch that has a failure.
    fn write_all(&self, records: &[&Record], request: impl Fn(&Record) -> Request) -> Result<()> {
        for batch in records.chunks(BATCH_SIZE) {
            let results = self.session.call_all(batch.iter().map(|one| request(one)));
            for (record, result) in batch.iter().zip(results) {
                if let Err(error) = result {
                    let error = failure(&error, self.client_path(&record.path));
                    bail!("{error}; the import is incomplete");
                }
            }
        }
        Ok(())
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
    let created = platform::fs::private_file().open(file);
    let written = created.and_then(|mut out| out.write_all(bytes).and_then(|()| out.sync_all()));
    written.map_err(|error| anyhow!("cannot write {}: {error}", file.display()))?;
    Ok(summary)
}

fn znodes(count: usize) -> String {
    format!("{count} znode{}", if count == 1 { "" } else { "s" })
}

fn is_reserved(at: &str) -> bool {
    let rest = at.strip_prefix(RESERVED);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Returns whether a server has replaced the password hash of an ACL entry.
fn is_masked(entry: &Acl) -> bool {
    entry.who.scheme == "digest" && entry.who.id.ends_with(":x")
}

/// Parses an export, and places its paths below `root`.
fn parse_export(input: &[u8], root: &str, ignores_acls: bool) -> Result<Vec<Record>> {
    let mut records = Vec::new();
    let mut seen = BTreeSet::new();
    for (number, line) in (1..).zip(input.split(|byte| *byte == b'\n')) {
        if line.trim_ascii().is_empty() {
            continue;
        }
        let parsed = parse_record(line, ignores_acls).and_then(|record| {
            let at = &record.path;
            let has_parent = path::parent(at).is_none_or(|parent| seen.contains(parent));
            ensure!(has_parent, "no earlier line has the parent of {at}");
            ensure!(seen.insert(at.clone()), "{at} appears twice");
            Ok(record)
        });
        let mut record = parsed.map_err(|error| anyhow!("line {number}: {error}"))?;
        record.path = match &record.path[1..] {
            "" => root.to_owned(),
            relative => path::join(root, relative),
        };
        records.push(record);
    }
    ensure!(!records.is_empty(), "the export contains no znode");
    Ok(records)
}

fn parse_record(line: &[u8], ignores_acls: bool) -> Result<Record> {
    let json: Value = serde_json::from_slice(line).map_err(|_| anyhow!("invalid JSON"))?;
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
    let path = at.to_owned();
    Ok(Record { path, data, acl })
}

/// Returns the new znodes that have a child with a sequence number which their counter has not
/// passed. The counter of a new znode equals its number of children, and no request can set it.
fn parents_with_low_counters<'a>(new: &[&'a Record]) -> Vec<&'a str> {
    let mut children = BTreeMap::<_, (u64, Option<u64>)>::new();
    children.extend(new.iter().map(|record| (record.path.as_str(), (0, None))));
    for Record { path, .. } in new {
        if let Some((count, highest)) = path::parent(path).and_then(|it| children.get_mut(it)) {
            let suffix = path.get(path.len().saturating_sub(10)..);
            *count += 1;
            *highest = (*highest).max(suffix.and_then(|digits| digits.parse().ok()));
        }
    }
    children.retain(|_, (count, highest)| *highest >= Some(*count));
    children.into_keys().collect()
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
