//! Prints the content of a data directory as text or JSON (`keepright dump`).
//!
//! A dump never changes the directory, and it stops at the first corrupt record. Transactions are
//! formatted through their `Serialize` implementation, so a new transaction type needs no code
//! here.
//!
//! Spec: `spec/6-server.md`.

use crate::error::StorageError;
use crate::format::Tail;
use crate::layout::Layout;
use crate::recovery::read_log;
use crate::zookeeper::ZooKeeperCodec;
use crate::{flushed, snapshots};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde_json::{Map, Value, json};
use service::ZooKeeper;
use std::io::{self, Write};
use std::path::Path;
use types::Zxid;
use znode::{Acl, AclList, Data, Node, SessionId, Stat, Txn};

/// The parts of a directory to print, and the output format.
#[derive(Clone, Copy, Debug)]
pub struct Selection {
    /// Whether to print the newest readable snapshot.
    pub snapshot: bool,
    /// Whether to print the transactions in the logs.
    pub log: bool,
    /// The first zxid to print, inclusive.
    pub from: Zxid,
    /// The last zxid to print, inclusive.
    pub to: Zxid,
    /// Whether to print one JSON object per line instead of text.
    pub json: bool,
}

/// The reason why a dump stopped.
#[derive(Debug, thiserror::Error)]
pub enum DumpError {
    /// A file is corrupt or unreadable.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The output cannot be written.
    #[error("cannot write the output: {0}")]
    Output(#[from] io::Error),
}

/// Writes the content of a data directory to `out`, up to the first corrupt record.
///
/// # Errors
/// Fails if a file is corrupt or unreadable, or if writing to `out` fails.
pub fn dump(layout: &Layout, selection: Selection, out: &mut dyn Write) -> Result<(), DumpError> {
    let mut show = |value: Value| {
        if selection.json {
            writeln!(out, "{value}")
        } else {
            writeln!(out, "{}", text(&value))
        }
    };
    let mut unreadable = None;
    if selection.snapshot {
        unreadable = dump_snapshot(layout, &mut show)?;
    }
    if selection.log {
        let flushed = flushed::read(layout);
        for (_, file) in layout.list_logs()? {
            match dump_log(&file, flushed, selection, &mut show) {
                // A running server may purge old logs during the dump.
                Err(DumpError::Storage(_)) if !file.exists() => {}
                shown => shown?,
            }
        }
    }
    unreadable.map_or(Ok(()), |error| Err(error.into()))
}

type Show<'a> = &'a mut dyn FnMut(Value) -> io::Result<()>;

/// Prints the newest readable snapshot. Returns the error of a newer snapshot that is unreadable.
fn dump_snapshot(layout: &Layout, show: Show<'_>) -> Result<Option<StorageError>, DumpError> {
    let mut unreadable = None;
    for (zxid, file) in layout.list_snapshots()?.into_iter().rev() {
        let tree = match snapshots::read::<ZooKeeper, _>(&ZooKeeperCodec::default(), zxid, &file) {
            Ok(tree) => tree,
            Err(error) => {
                let problem = error.to_string();
                unreadable.get_or_insert(StorageError::Unreadable { file, problem });
                continue;
            }
        };
        show(json!({
            "kind": "snapshot",
            "file": file.display().to_string(),
            "zxid": hex(zxid),
            "znodes": tree.znode_count(),
            "sessions": tree.sessions().len(),
            "digest": format!("0x{:x}", tree.digest()),
        }))?;
        for (session, timeout_ms) in tree.sessions() {
            let session = session_name(*session);
            show(json!({"kind": "session", "session": session, "timeout_ms": timeout_ms}))?;
        }
        for (path, node) in tree.walk() {
            show(znode(&path, &node))?;
        }
        break;
    }
    Ok(unreadable)
}

/// Converts a znode to JSON, with its stat as clients see it.
fn znode(path: &str, node: &Node<'_>) -> Value {
    let mut shown = Map::new();
    shown.insert("kind".into(), "znode".into());
    shown.insert("path".into(), path.into());
    insert_data(&mut shown, &node.data.into());
    shown.insert("acl".into(), acl_names(node.acl));
    insert_stat(&mut shown, &node.stat());
    shown.into()
}

/// Adds the fields of a stat to a JSON object.
pub fn insert_stat(shown: &mut Map<String, Value>, stat: &Stat) {
    for (name, value) in [
        ("czxid", hex(stat.czxid)),
        ("mzxid", hex(stat.mzxid)),
        ("pzxid", hex(stat.pzxid)),
        ("ephemeral_owner", session_name(stat.ephemeral_owner)),
    ] {
        shown.insert(name.into(), value.into());
    }
    for (name, value) in [
        ("ctime", stat.ctime),
        ("mtime", stat.mtime),
        ("version", stat.version.into()),
        ("cversion", stat.cversion.into()),
        ("aversion", stat.aversion.into()),
        ("num_children", stat.num_children.into()),
    ] {
        shown.insert(name.into(), value.into());
    }
}

fn dump_log(
    file: &Path,
    flushed: Option<Zxid>,
    selection: Selection,
    show: Show<'_>,
) -> Result<(), DumpError> {
    let log = read_log::<ZooKeeper, _>(file, &ZooKeeperCodec::default(), flushed)?;
    show(json!({
        "kind": "log",
        "file": file.display().to_string(),
        "transactions": log.entries.len(),
    }))?;
    for (offset, entry) in &log.entries {
        if (selection.from..=selection.to).contains(&entry.zxid) {
            show(transaction(*offset, entry.zxid, &entry.txn))?;
        }
    }
    match log.scan.tail {
        Tail::Clean => Ok(()),
        Tail::Torn(problem) => {
            let offset = log.scan.end;
            show(json!({"kind": "interrupted", "offset": offset, "problem": problem}))?;
            Ok(())
        }
        Tail::Corrupt(problem) => Err(DumpError::Storage(StorageError::Corrupt {
            file: file.to_owned(),
            offset: log.scan.end as u64,
            problem: problem.to_owned(),
        })),
    }
}

fn transaction(offset: usize, zxid: Zxid, txn: &Txn) -> Value {
    let mut shown = Map::new();
    shown.insert("kind".into(), "txn".into());
    shown.insert("offset".into(), offset.into());
    shown.insert("zxid".into(), hex(zxid).into());
    shown.insert("time".into(), txn.time.into());
    shown.insert("session".into(), session_name(txn.session).into());
    shown.insert("cxid".into(), txn.cxid.into());
    let body = serde_json::to_value(&txn.body).unwrap_or_default();
    shown.extend(body_fields(body));
    if let Some(digest) = txn.digest {
        shown.insert("digest".into(), format!("0x{digest:x}").into());
    }
    shown.into()
}

/// Flattens a serialized enum variant: `{"SetData": {"path": ..}}` becomes
/// `{"type": "SetData", "path": ..}`.
fn body_fields(body: Value) -> Map<String, Value> {
    let mut shown = Map::new();
    let (kind, fields) = match body {
        Value::Object(variant) => match variant.into_iter().next() {
            Some(variant) => variant,
            None => return shown,
        },
        other => (other.as_str().unwrap_or_default().to_owned(), Value::Null),
    };
    shown.insert("type".into(), kind.into());
    match fields {
        Value::Null => {}
        Value::Object(fields) => {
            for (name, value) in fields {
                insert_field(&mut shown, name, value);
            }
        }
        Value::Array(parts) if parts.iter().all(Value::is_object) => {
            let parts = parts.into_iter().map(|part| body_fields(part).into());
            shown.insert("operations".into(), Value::Array(parts.collect()));
        }
        other => {
            shown.insert("result".into(), other);
        }
    }
    shown
}

/// Adds a field of a transaction. Data and ACLs are formatted like those of a znode.
fn insert_field(shown: &mut Map<String, Value>, name: String, value: Value) {
    match name.as_str() {
        "data" => match serde_json::from_value::<Data>(value.clone()) {
            Ok(data) => insert_data(shown, &data),
            Err(_) => drop(shown.insert(name, value)),
        },
        "acl" => match serde_json::from_value::<AclList>(value.clone()) {
            Ok(acl) => drop(shown.insert(name, acl_names(&acl))),
            Err(_) => drop(shown.insert(name, value)),
        },
        _ => drop(shown.insert(name, value)),
    }
}

/// Adds znode data to a JSON object: printable text or null as `data`, other bytes as
/// `data_base64`.
pub fn insert_data(shown: &mut Map<String, Value>, data: &Data) {
    let printable = |text: &&str| !text.chars().any(|letter| letter.is_control());
    match std::str::from_utf8(data).ok().filter(printable) {
        _ if data.is_null() => shown.insert("data".into(), Value::Null),
        Some(text) => shown.insert("data".into(), text.into()),
        None => shown.insert("data_base64".into(), BASE64.encode(&**data).into()),
    };
}

/// Formats each entry of an ACL like ZooKeeper's command line does: `scheme:id:cdrwa`.
pub fn acl_names(acl: &[Acl]) -> Value {
    let names = acl.iter().map(|entry| {
        let perms = entry.perms.letters();
        Value::from(format!("{}:{}:{perms}", entry.who.scheme, entry.who.id))
    });
    Value::Array(names.collect())
}

fn hex(zxid: Zxid) -> String {
    format!("0x{:x}", zxid.0)
}

fn session_name(session: SessionId) -> String {
    format!("{session}")
}

/// Formats a JSON object as one line: the identifying values first, then `key=value` for the rest.
fn text(value: &Value) -> String {
    let Value::Object(fields) = value else {
        return value.to_string();
    };
    let plain = |name: &str| fields.get(name).map(plain_text);
    let mut tokens = Vec::new();
    let heads = ["kind", "zxid", "time", "type", "path"];
    for head in heads {
        match (head, plain(head)) {
            (_, None) => {}
            ("kind", Some(kind)) if kind == "txn" || kind == "znode" => {}
            ("time", Some(_)) => tokens.push(date(fields["time"].as_i64().unwrap_or_default())),
            ("path", Some(_)) => tokens.push(fields["path"].to_string()),
            (_, Some(text)) => tokens.push(text),
        }
    }
    for (name, value) in fields
        .iter()
        .filter(|(name, _)| !heads.contains(&name.as_str()))
    {
        let value = match (name.as_str(), value) {
            ("ctime" | "mtime", value) => date(value.as_i64().unwrap_or_default()),
            ("operations", Value::Array(parts)) => {
                let parts: Vec<String> = parts.iter().map(text).collect();
                format!("[{}]", parts.join("; "))
            }
            ("acl", Value::Array(names)) => {
                let names: Vec<String> = names.iter().map(plain_text).collect();
                names.join(",")
            }
            ("session" | "ephemeral_owner", value) => plain_text(value),
            ("czxid" | "mzxid" | "pzxid", value) => plain_text(value),
            (_, value) => value.to_string(),
        };
        tokens.push(format!("{name}={value}"));
    }
    tokens.join(" ")
}

/// Formats a JSON value, omitting the quotes of a string.
fn plain_text(value: &Value) -> String {
    value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned)
}

/// Formats milliseconds since the Unix epoch as an RFC 3339 timestamp in UTC.
pub fn date(millis: i64) -> String {
    let (days, millis) = (millis.div_euclid(86_400_000), millis.rem_euclid(86_400_000));
    // Years start in March here, so that the leap day is the last day of a year.
    let days = days + 719_468;
    let (era, day) = (days.div_euclid(146_097), days.rem_euclid(146_097));
    let year = (day - day / 1_460 + day / 36_524 - day / 146_096) / 365;
    let day = day - (365 * year + year / 4 - year / 100);
    let month = (5 * day + 2) / 153;
    let day = day - (153 * month + 2) / 5 + 1;
    let month = if month < 10 { month + 3 } else { month - 9 };
    let year = year + era * 400 + i64::from(month <= 2);
    let (second, millis) = (millis / 1000, millis % 1000);
    let (hour, minute, second) = (second / 3600, second / 60 % 60, second % 60);
    format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{millis:03}Z")
}

#[cfg(test)]
mod tests {
    use super::*;
    use znode::{TxnBody, acl};

    #[test]
    fn time_is_formatted_as_a_date() {
        assert_eq!(date(0), "1970-01-01T00:00:00.000Z");
        assert_eq!(date(951_782_400_000), "2000-02-29T00:00:00.000Z");
        assert_eq!(date(1_700_000_000_123), "2023-11-14T22:13:20.123Z");
        assert_eq!(date(-1), "1969-12-31T23:59:59.999Z");
        assert_eq!(date(4_107_542_399_000), "2100-02-28T23:59:59.000Z");
    }

    #[test]
    fn a_transaction_is_shown_with_all_its_fields() {
        let body = TxnBody::Multi(vec![
            TxnBody::SetAcl {
                path: "/a b".to_owned(),
                acl: acl::open_unsafe(),
                version: 3,
            },
            TxnBody::SetData {
                path: "/c".to_owned(),
                data: vec![0, 255].into(),
                version: 7,
            },
        ]);
        let txn = Txn {
            session: SessionId(0x1f),
            cxid: 5,
            time: 0,
            body,
            digest: None,
        };
        let shown = transaction(16, Zxid(0x1_0000_0002), &txn);
        assert_eq!(
            text(&shown),
            "0x100000002 1970-01-01T00:00:00.000Z Multi cxid=5 offset=16 operations=[SetAcl \"/a b\" \
             acl=world:anyone:cdrwa version=3; SetData \"/c\" \
             data_base64=\"AP8=\" version=7] session=0x1f"
        );
        let parsed: Value = serde_json::from_str(&shown.to_string()).unwrap();
        assert_eq!(parsed["operations"][0]["acl"][0], "world:anyone:cdrwa");
    }

    #[test]
    fn a_failed_request_and_a_sync_are_shown_with_their_result() {
        use znode::ErrorCode;
        let shown = |body: &TxnBody| body_fields(serde_json::to_value(body).unwrap());
        let failed = shown(&TxnBody::Error(Some(ErrorCode::NoNode)));
        assert_eq!(failed["result"], "NoNode");
        let sync = shown(&TxnBody::Error(None));
        assert_eq!(sync["type"], "Error");
        let multi = shown(&TxnBody::FailedMulti(vec![None, Some(ErrorCode::NoNode)]));
        assert_eq!(multi["result"], json!([null, "NoNode"]));
    }
}
