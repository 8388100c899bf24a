//! Formats results and errors. The wording follows `zkCli.sh`, because scripts depend on it.

use client::RequestError;
use jute::{EventType, WatchEvent};
use serde_json::{Map, Value};
use storage::dump::{date, insert_stat};
use znode::{Acl, AuthId, ErrorCode, Perms, Stat};

/// The output of a command, as text and as JSON.
pub struct Output {
    pub text: Vec<u8>,
    pub json: Value,
}

impl Output {
    pub fn new(text: impl Into<Vec<u8>>, json: Value) -> Self {
        let text = text.into();
        Self { text, json }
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
    let kind = match event.kind {
        EventType::Created => "NodeCreated",
        EventType::Deleted => "NodeDeleted",
        EventType::DataChanged => "NodeDataChanged",
        EventType::ChildrenChanged => "NodeChildrenChanged",
    };
    format!(
        "WATCHER::\nWatchedEvent state:SyncConnected type:{kind} path:{}",
        event.path
    )
}

/// Describes why a request for `path` failed.
pub fn failure(failure: &RequestError, path: &str) -> String {
    let code = match failure {
        RequestError::Rejected(code) => *code,
        RequestError::ConnectionLoss => {
            return format!("KeeperErrorCode = ConnectionLoss for {path}: the outcome is unknown");
        }
        RequestError::NotConnected(problem) => {
            return format!("not connected: {problem}");
        }
    };
    match code {
        ErrorCode::NoNode => format!("Node does not exist: {path}"),
        ErrorCode::NoChildrenForEphemerals => format!("Ephemerals cannot have children: {path}"),
        ErrorCode::NodeExists => format!("Node already exists: {path}"),
        ErrorCode::NotEmpty => format!("Node not empty: {path}"),
        ErrorCode::NotReadOnly => format!("Not a read-only call: {path}"),
        ErrorCode::InvalidAcl => format!("Acl is not valid : {path}"),
        ErrorCode::NoAuth => format!("Insufficient permission : {path}"),
        ErrorCode::BadArguments => format!("Arguments are not valid : {path}"),
        ErrorCode::BadVersion => format!("version No is not valid : {path}"),
        ErrorCode::ReconfigInProgress => {
            "Another reconfiguration is in progress -- concurrent reconfigs not supported (yet)".to_owned()
        }
        ErrorCode::NewConfigNoQuorum => {
            "No quorum of new config is connected and up-to-date with the leader of last commmitted config - try invoking \
             reconfiguration after new servers are connected and synced"
                .to_owned()
        }
        ErrorCode::Unimplemented => format!("operation unsupported or disabled: {path}"),
        ErrorCode::ReconfigDisabled => "KeeperErrorCode = Reconfig is disabled".to_owned(),
        ErrorCode::QuotaExceeded => format!("KeeperErrorCode = Quota has exceeded for {path}"),
        code => format!("KeeperErrorCode = {code:?} for {path}"),
    }
}

const LETTERS: [(char, Perms); 5] = [
    ('c', Perms::CREATE),
    ('d', Perms::DELETE),
    ('r', Perms::READ),
    ('w', Perms::WRITE),
    ('a', Perms::ADMIN),
];

/// Formats an ACL as `zkCli.sh` does.
pub fn acl(acl: &[Acl]) -> String {
    let entries = acl.iter().map(|Acl { perms, who }| {
        let letters = LETTERS.iter().filter(|(_, one)| perms.intersects(*one));
        let letters: String = letters.map(|(letter, _)| *letter).collect();
        format!("'{},'{}\n: {letters}", who.scheme, who.id)
    });
    entries.collect::<Vec<_>>().join("\n")
}

/// Parses an ACL of the form `scheme:id:cdrwa,...`.
pub fn parse_acl(text: &str) -> Result<Vec<Acl>, String> {
    let entries = text.split(',').map(|entry| {
        let parts = entry.split_once(':');
        let parts = parts.and_then(|(scheme, rest)| Some((scheme, rest.rsplit_once(':')?)));
        let (scheme, (id, letters)) =
            parts.ok_or_else(|| format!("{entry} does not have the form scheme:id:perm"))?;
        let mut perms = Perms::default();
        for letter in letters.chars() {
            let known = LETTERS.iter().find(|(known, _)| *known == letter);
            let (_, one) = known
                .ok_or_else(|| format!("Unknown perm type: {letter}; expected one of cdrwa"))?;
            perms = Perms(perms.0 | one.0);
        }
        let who = AuthId::new(scheme, id);
        Ok(Acl { perms, who })
    });
    entries.collect()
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
        assert!(
            parse_acl("world:anyone")
                .unwrap_err()
                .contains("scheme:id:perm")
        );
        assert!(
            parse_acl("world:anyone:rx")
                .unwrap_err()
                .contains("type: x")
        );
    }
}
