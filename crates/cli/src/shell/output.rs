//! Formats results and errors. The wording follows `zkCli.sh`, because scripts depend on it.

use super::arguments::UsageError;
use anyhow::anyhow;
use keepright_client::RequestError;
use keepright_data::jute::{EventType, WatchEvent};
use keepright_data::znode::{Acl, AuthId, ErrorCode, Perms, Stat};
use keepright_platform::console;
use keepright_storage::inspect::dump::{date, insert_stat};
use serde_json::{Map, Value};
use std::io::{self, Write};

/// The message for an expired session.
pub const EXPIRED: &str = "the session expired; its ephemeral znodes are deleted";

/// The output of a command, as text and as JSON.
pub struct Output {
    pub text: Vec<u8>,
    pub json: Value,
}

impl Output {
    pub fn new(text: impl Into<Vec<u8>>, json: impl Into<Value>) -> Self {
        let text = text.into();
        let json = json.into();
        Self { text, json }
    }

    /// Returns the output of a command that has already printed its results.
    pub fn none() -> Self {
        Self::new("", Value::Null)
    }

    /// Prints the text or the JSON, followed by a newline, unless it is empty.
    pub fn print(&self, as_json: bool) {
        let mut out = io::stdout().lock();
        let written = if as_json && !self.json.is_null() {
            writeln!(out, "{}", self.json)
        } else if self.text.is_empty() {
            Ok(())
        } else {
            out.write_all(&self.text)
                .and_then(|()| out.write_all(b"\n"))
        };
        console::exit_on_write_error(written.and_then(|()| out.flush()));
    }

    /// Appends a stat to the text if `is_shown` is set.
    pub fn with_stat(mut self, is_shown: bool, shown: &Stat) -> Self {
        if is_shown {
            self.text.extend(format!("\n{}", stat(shown)).bytes());
        }
        self
    }
}

/// Formats a stat as `zkCli.sh` does.
pub fn stat(stat: &Stat) -> String {
    let [ctime, mtime] = [stat.ctime, stat.mtime].map(date);
    format!(
        "cZxid = 0x{:x}\nctime = {ctime}\nmZxid = 0x{:x}\nmtime = {mtime}\npZxid = 0x{:x}\ncversion = {}\ndataVersion = {}\n\
         aclVersion = {}\nephemeralOwner = 0x{:x}\ndataLength = {}\nnumChildren = {}",
        stat.czxid.0,
        stat.mzxid.0,
        stat.pzxid.0,
        stat.cversion,
        stat.version,
        stat.aversion,
        stat.ephemeral_owner.0,
        stat.data_length,
        stat.num_children
    )
}

/// Returns a stat as JSON fields, with the names that `keepright dump` uses.
pub fn stat_fields(stat: &Stat) -> Map<String, Value> {
    let mut fields = Map::new();
    insert_stat(&mut fields, stat);
    fields
}

/// Formats a watch event as `zkCli.sh` does.
pub fn event(event: &WatchEvent) -> String {
    let kind = event_name(event);
    let path = &event.path;
    format!("WATCHER::\nWatchedEvent state:SyncConnected type:{kind} path:{path}")
}

/// Returns ZooKeeper's name for the type of an event.
pub fn event_name(event: &WatchEvent) -> &'static str {
    match event.kind {
        EventType::Created => "NodeCreated",
        EventType::Deleted => "NodeDeleted",
        EventType::DataChanged => "NodeDataChanged",
        EventType::ChildrenChanged => "NodeChildrenChanged",
    }
}

/// Describes why a request for `path` failed.
pub fn failure(failure: &RequestError, path: &str) -> anyhow::Error {
    let code = match failure {
        RequestError::Rejected(code) => *code,
        RequestError::ConnectionLoss => {
            return anyhow!("KeeperErrorCode = ConnectionLoss for {path}: the outcome is unknown");
        }
        RequestError::NotConnected(_) => return failure.clone().into(),
    };
    match code {
        ErrorCode::NoNode => anyhow!("Node does not exist: {path}"),
        ErrorCode::NoChildrenForEphemerals => anyhow!("Ephemerals cannot have children: {path}"),
        ErrorCode::NodeExists => anyhow!("Node already exists: {path}"),
        ErrorCode::NotEmpty => anyhow!("Node not empty: {path}"),
        ErrorCode::NotReadOnly => anyhow!("Not a read-only call: {path}"),
        ErrorCode::InvalidAcl => anyhow!("Acl is not valid : {path}"),
        ErrorCode::NoAuth => anyhow!("Insufficient permission : {path}"),
        ErrorCode::BadArguments => anyhow!("Arguments are not valid : {path}"),
        ErrorCode::BadVersion => anyhow!("version No is not valid : {path}"),
        ErrorCode::ReconfigInProgress => anyhow!(
            "Another reconfiguration is in progress -- concurrent reconfigs not supported (yet)"
        ),
        ErrorCode::NewConfigNoQuorum => anyhow!(
            "No quorum of new config is connected and up-to-date with the leader of last \
     commmitted config - try invoking reconfiguration after new servers are connected and \
     synced"
        ),
        ErrorCode::Unimplemented => anyhow!("operation unsupported or disabled: {path}"),
        ErrorCode::ReconfigDisabled => anyhow!("KeeperErrorCode = Reconfig is disabled"),
        ErrorCode::QuotaExceeded => anyhow!("KeeperErrorCode = Quota has exceeded for {path}"),
        ErrorCode::SystemError => anyhow!(
            "KeeperErrorCode = SystemError for {path}: the ensemble is full; see \
             `keepright status`"
        ),
        code => anyhow!("KeeperErrorCode = {code:?} for {path}"),
    }
}

/// Formats an ACL as `zkCli.sh` does.
pub fn acl(acl: &[Acl]) -> String {
    let entries = acl
        .iter()
        .map(|Acl { perms, who }| format!("'{},'{}\n: {}", who.scheme, who.id, perms.letters()));
    entries.collect::<Vec<_>>().join("\n")
}

/// Parses an ACL of the form `scheme:id:cdrwa,...`.
pub fn parse_acl(text: &str) -> Result<Vec<Acl>, UsageError> {
    text.split(',').map(parse_acl_entry).collect()
}

/// Parses one entry of an ACL, `scheme:id:cdrwa`. The id may contain commas and colons.
pub fn parse_acl_entry(entry: &str) -> Result<Acl, UsageError> {
    let parts = entry.split_once(':');
    let parts = parts.and_then(|(scheme, rest)| Some((scheme, rest.rsplit_once(':')?)));
    let malformed = || UsageError(format!("{entry} does not have the form scheme:id:perm"));
    let (scheme, (id, letters)) = parts.ok_or_else(malformed)?;
    let mut perms = Perms::default();
    for letter in letters.chars() {
        let known = Perms::LETTERS.iter().find(|(known, _)| *known == letter);
        let unknown = || format!("Unknown perm type: {letter}; expected one of cdrwa");
        let (_, one) = known.ok_or_else(|| UsageError(unknown()))?;
        perms.0 |= one.0;
    }
    let who = AuthId::new(scheme, id);
    Ok(Acl { perms, who })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_and_formats_an_acl() {
        let read = parse_acl("world:anyone:r,digest:ann:c2VjcmV0=:cdrwa").unwrap();
        assert_eq!(
            acl(&read),
            "'world,'anyone\n: r\n'digest,'ann:c2VjcmV0=\n: cdrwa"
        );
        let problem = |text| parse_acl(text).unwrap_err().to_string();
        assert!(problem("world:anyone").contains("scheme:id:perm"));
        assert!(problem("world:anyone:rx").contains("type: x"));
    }
}
