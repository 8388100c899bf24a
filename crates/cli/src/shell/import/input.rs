//! Parses and checks the lines of an export.

use super::acls;
use crate::history::subtree::{Subtree, Znode};
use crate::shell::output::parse_acl_entry;
use crate::shell::transfer::is_masked;
use anyhow::{Result, anyhow, bail, ensure};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use keepright_data::znode::{Data, Lifetime, Stat, Ttl, acl, path};
use serde_json::Value;
use std::collections::BTreeSet;

/// Parses an export, and places its paths below `root`. An absent or ignored ACL is empty.
pub(super) fn parse_export(input: &[u8], root: &str, ignores_acls: bool) -> Result<Subtree> {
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

const FIELDS: [&str; 8] = [
    "path",
    "acl",
    "data",
    "data_base64",
    "kind",
    "ttl_ms",
    "sequence",
    "version",
];

fn parse_record(line: &[u8], ignores_acls: bool) -> Result<(String, Znode)> {
    let json: Value = serde_json::from_slice(line).map_err(|_| anyhow!("invalid JSON"))?;
    let at = json["path"].as_str();
    let at = at.ok_or_else(|| anyhow!("the field path is missing"))?;
    path::validate(at)?;
    // A misspelled field would otherwise import a znode without its data or its ACL.
    for name in json.as_object().iter().flat_map(|it| it.keys()) {
        ensure!(
            FIELDS.contains(&name.as_str()),
            "the field {name:?} is unknown; use {}",
            FIELDS.join(", ")
        );
    }
    let data = match (&json["data"], &json["data_base64"]) {
        (Value::Null, Value::Null) => Data::NULL,
        (Value::String(text), Value::Null) => text.clone().into_bytes().into(),
        (Value::Null, Value::String(encoded)) => BASE64_STANDARD.decode(encoded)?.into(),
        _ => bail!("expected a string in either data or data_base64"),
    };
    let acl = match &json["acl"] {
        names if ignores_acls || names.is_null() => Vec::new(),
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
    // A repeated import could not compare such an entry with the stored ones.
    ensure!(
        acl.iter().all(|it| it.who.scheme != "auth"),
        "the ACL has the scheme auth; name the users instead"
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
    let counter = |name: &str| {
        let number = json.get(name).map_or(Some(0), Value::as_u64);
        let number = number.and_then(|it| i32::try_from(it).ok());
        number.ok_or_else(|| anyhow!("expected a number from 0 to {} in {name}", i32::MAX))
    };
    let znode = Znode {
        data,
        acl: acl::shared(acls::permanent(&acl).to_vec()),
        lifetime,
        sequence: counter("sequence")?,
        version: counter("version")?,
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
            (r#"{"path":"/a","dta":""}"#, "is unknown"),
            (r#"{"path":"/"}"#, "appears twice"),
            (r#"{"path":"/a/b"}"#, "the parent of /a/b"),
            (r#"{"path":"/../a"}"#, "must not contain"),
            (r#"{"path":"/a","data":1}"#, "expected a string"),
            (r#"{"path":"/a","kind":"ephemeral"}"#, "is not persistent"),
            (r#"{"path":"/a","kind":"ttl"}"#, "ttl_ms"),
            (r#"{"path":"/a","sequence":-1}"#, "in sequence"),
            (r#"{"path":"/a","version":"1"}"#, "in version"),
            (r#"{"path":"/a","acl":["auth::r"]}"#, "name the users"),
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
