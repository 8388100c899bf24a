//! Prints the content of a data directory as text or JSON (`keepright dump`).
//!
//! A dump never changes the directory, and it stops at the first corrupt record. Transactions are
//! formatted through their `Serialize` implementation, so a new transaction type needs no code
//! here.
//!
//! Spec: `spec/server/tools.md`.

use crate::directory::layout::Layout;
use crate::directory::pairing;
use crate::error::StorageError;
use crate::log::log_reader::{Bounds, LogReader, Part};
use crate::retention::{AllFiles, retired};
use crate::zookeeper::ZooKeeperCodec;
use crate::{metadata, snapshots};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use keepright_data::znode::{Acl, AclList, Data, Node, Stat, Txn};
use keepright_service::TreePayload;
use keepright_types::Zxid;
use keepright_zab::Snapshot;
use serde_json::{Map, Value, json};
use std::io::{self, Write};
use std::path::Path;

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

/// Writes the content of a data directory to `out`. It continues after a corrupt record.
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
    if selection.log && layout.list_logs()?.is_empty() {
        pairing::ensure_logs_included(layout)?;
    }
    let mut unreadable = None;
    if selection.snapshot {
        unreadable = dump_snapshot(layout, &mut show)?;
    }
    if selection.log {
        let bounds = metadata::log_bounds(layout);
        let logs = AllFiles::list(layout)?.logs;
        for (index, (_, file)) in logs.iter().enumerate() {
            // The rest of a retired log may never have been committed.
            let to = selection.to.min(retired::end(file).unwrap_or(selection.to));
            let selection = Selection { to, ..selection };
            match dump_log(file, bounds.of_log(&logs, index), selection, &mut show) {
                // A running server may purge old logs during the dump.
                Err(DumpError::Storage(_)) if !file.exists() => {}
                Err(DumpError::Storage(error)) if error.is_corruption() => {
                    unreadable.get_or_insert(error);
                }
                shown => shown?,
            }
        }
    }
    unreadable.map_or(Ok(()), |error| Err(error.into()))
}

type Show<'a> = &'a mut dyn FnMut(Value) -> io::Result<()>;

/// Prints the newest readable snapshot. Returns the error of a newer snapshot that is unreadable.
fn dump_snapshot(layout: &Layout, show: Show<'_>) -> Result<Option<StorageError>, DumpError> {
    let newest = snapshots::read_newest::<TreePayload, _>(layout, &ZooKeeperCodec::default())?;
    if let Some((file, Snapshot { zxid, state: tree })) = newest.readable {
        show(json!({
            "kind": "snapshot",
            "file": file.display().to_string(),
            "zxid": hex(zxid),
            "znodes": tree.znode_count(),
            "sessions": tree.sessions().len(),
            "digest": format!("0x{:x}", tree.digest()),
        }))?;
        for (session, timeout_ms) in tree.sessions() {
            let session = session.to_string();
            show(json!({"kind": "session", "session": session, "timeout_ms": timeout_ms}))?;
        }
        for (path, node) in tree.walk() {
            show(znode(&path, &node))?;
        }
    }
    let unreadable = newest.unreadable.into_iter().next();
    Ok(unreadable.map(|(_, file, problem)| StorageError::Unreadable { file, problem }))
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
    let fields = [
        ("czxid", json!(hex(stat.czxid))),
        ("mzxid", json!(hex(stat.mzxid))),
        ("pzxid", json!(hex(stat.pzxid))),
        ("ephemeral_owner", json!(stat.ephemeral_owner.to_string())),
        ("ctime", json!(stat.ctime)),
        ("mtime", json!(stat.mtime)),
        ("version", json!(stat.version)),
        ("cversion", json!(stat.cversion)),
        ("aversion", json!(stat.aversion)),
        ("num_children", json!(stat.num_children)),
    ];
    shown.extend(fields.map(|(name, value)| (name.to_owned(), value)));
}

fn dump_log(
    file: &Path,
    bounds: Bounds,
    selection: Selection,
    show: Show<'_>,
) -> Result<(), DumpError> {
    let codec = ZooKeeperCodec::default();
    let mut log = LogReader::open(file, &codec, bounds)?;
    let parts: Vec<_> = std::iter::from_fn(|| log.next().transpose()).collect::<Result<_, _>>()?;
    show(json!({
        "kind": "log",
        "file": file.display().to_string(),
        "transactions": parts.iter().filter(|it| matches!(it, Part::Record(..))).count(),
    }))?;
    let mut result = Ok(());
    for part in parts {
        match part {
            Part::Record(bytes, entry) => {
                if (selection.from..=selection.to).contains(&entry.zxid) {
                    show(transaction(bytes.start, entry.zxid, &entry.txn))?;
                }
            }
            Part::Torn { offset, problem } => {
                show(json!({"kind": "interrupted", "offset": offset, "problem": problem}))?;
            }
            Part::Corrupt {
                offset, problem, ..
            } => {
                result = result.and(Err(StorageError::corrupt(file, offset, problem)));
            }
        }
    }
    Ok(result?)
}

fn transaction(offset: usize, zxid: Zxid, txn: &Txn) -> Value {
    let mut shown = Map::new();
    shown.insert("kind".into(), "txn".into());
    shown.insert("offset".into(), offset.into());
    shown.insert("zxid".into(), hex(zxid).into());
    shown.insert("time".into(), txn.time.into());
    shown.insert("session".into(), txn.session.to_string().into());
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
    let (kind, fields) = match body {
        Value::Object(variant) => variant.into_iter().next().unwrap_or_default(),
        other => (plain_text(&other), Value::Null),
    };
    let mut shown = Map::from_iter([("type".to_owned(), kind.into())]);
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
    if name == "data"
        && let Ok(data) = serde_json::from_value(value.clone())
    {
        insert_data(shown, &data);
    } else if name == "acl"
        && let Ok(acl) = serde_json::from_value::<AclList>(value.clone())
    {
        shown.insert(name, acl_names(&acl));
    } else {
        shown.insert(name, value);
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

/// Formats a JSON object as one line: the identifying values first, then `key=value` for the rest.
fn text(value: &Value) -> String {
    let heads = ["kind", "zxid", "time", "type", "path"];
    let mut tokens = Vec::new();
    for head in heads {
        match value.get(head) {
            Some(kind) if head == "kind" && (kind == "txn" || kind == "znode") => {}
            field => tokens.extend(field.map(|field| field_text(head, field))),
        }
    }
    for (name, field) in value.as_object().into_iter().flatten() {
        if !heads.contains(&name.as_str()) {
            tokens.push(format!("{name}={}", field_text(name, field)));
        }
    }
    tokens.join(" ")
}

/// Formats the value of the field `name` for a line of text.
fn field_text(name: &str, value: &Value) -> String {
    match (name, value) {
        ("time" | "ctime" | "mtime", _) => date(value.as_i64().unwrap_or_default()),
        ("operations", Value::Array(parts)) => {
            let parts: Vec<String> = parts.iter().map(text).collect();
            format!("[{}]", parts.join("; "))
        }
        ("acl", Value::Array(names)) => names.iter().map(plain_text).collect::<Vec<_>>().join(","),
        ("kind" | "type" | "session" | "ephemeral_owner", _) => plain_text(value),
        ("zxid" | "czxid" | "mzxid" | "pzxid", _) => plain_text(value),
        _ => value.to_string(),
    }
}

/// Formats a JSON value, omitting the quotes of a string.
fn plain_text(value: &Value) -> String {
    let text = value.as_str();
    text.map_or_else(|| value.to_string(), str::to_owned)
}

/// Formats milliseconds since the Unix epoch as an RFC 3339 timestamp in UTC.
pub fn date(millis: i64) -> String {
    let days = millis.div_euclid(86_400_000);
    let millis = millis.rem_euclid(86_400_000);
    // Years start in March here, so that the leap day is the last day of a year.
    let days = days + 719_468;
    let era = days.div_euclid(146_097);
    let day = days.rem_euclid(146_097);
    let year = (day - day / 1_460 + day / 36_524 - day / 146_096) / 365;
    let day = day - (365 * year + year / 4 - year / 100);
    let month = (5 * day + 2) / 153;
    let day = day - (153 * month + 2) / 5 + 1;
    let month = if month < 10 { month + 3 } else { month - 9 };
    let year = year + era * 400 + i64::from(month <= 2);
    let second = millis / 1000;
    let millis = millis % 1000;
    let hour = second / 3600;
    let minute = second / 60 % 60;
    let second = second % 60;
    format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{millis:03}Z")
}

#[cfg(test)]
mod tests {
    use super::*;
    use keepright_data::znode::{SessionId, TxnBody, acl};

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
        use keepright_data::znode::ErrorCode;
        let shown = |body: &TxnBody| body_fields(serde_json::to_value(body).unwrap());
        let failed = shown(&TxnBody::Error(ErrorCode::NoNode));
        assert_eq!(failed["result"], "NoNode");
        let sync = shown(&TxnBody::Noop);
        assert_eq!(sync["type"], "Noop");
        let multi = shown(&TxnBody::FailedMulti(vec![None, Some(ErrorCode::NoNode)]));
        assert_eq!(multi["result"], json!([null, "NoNode"]));
    }
}
