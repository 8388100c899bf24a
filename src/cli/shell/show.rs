//! What the shell prints, and in which words it says what went wrong: those of `zkCli.sh`.

use super::super::session::Failure;
use jute::{EventType, WatchEvent};
use serde_json::{Map, Value};
use storage::dump::{date, insert_stat};
use znode::{Acl, AuthId, ErrorCode, Perms, Stat};

/// An answer, for people and for programs.
pub struct Shown {
    pub text: Vec<u8>,
    pub json: Value,
}

impl Shown {
    pub fn new(text: impl Into<Vec<u8>>, json: Value) -> Self {
        let text = text.into();
        Self { text, json }
    }
}

/// The stat in lines, as ZooKeeper's command line has them.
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

/// The same as fields, by the names that `keepright dump` has.
pub fn stat_fields(stat: &Stat) -> Map<String, Value> {
    let mut fields = Map::new();
    insert_stat(&mut fields, stat);
    fields
}

/// An event in ZooKeeper's words.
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

/// Why a request was not done.
pub fn failure(failure: &Failure, path: &str) -> String {
    let code = match failure {
        Failure::Refused(code) => *code,
        Failure::Lost => {
            return format!(
                "KeeperErrorCode = ConnectionLoss for {path}: it may have been done, or not"
            );
        }
        Failure::NotConnected(problem) => {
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
        ErrorCode::Unimplemented => format!("the server does not serve this, or its configuration forbids it: {path}"),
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

/// An ACL in lines, as ZooKeeper's command line has them.
pub fn acl(acl: &[Acl]) -> String {
    let entries = acl.iter().map(|Acl { perms, who }| {
        let letters = LETTERS.iter().filter(|(_, one)| perms.intersects(*one));
        let letters: String = letters.map(|(letter, _)| *letter).collect();
        format!("'{},'{}\n: {letters}", who.scheme, who.id)
    });
    entries.collect::<Vec<_>>().join("\n")
}

/// Reads `scheme:id:cdrwa,...`.
pub fn parse_acl(text: &str) -> Result<Vec<Acl>, String> {
    let entries = text.split(',').map(|entry| {
        let parts = entry.split_once(':');
        let parts = parts.and_then(|(scheme, rest)| Some((scheme, rest.rsplit_once(':')?)));
        let (scheme, (id, letters)) =
            parts.ok_or_else(|| format!("{entry} does not have the form scheme:id:perm"))?;
        let mut perms = Perms::default();
        for letter in letters.chars() {
            let known = LETTERS.iter().find(|(known, _)| *known == letter);
            let (_, one) =
                known.ok_or_else(|| format!("Unknown perm type: {letter}; there are c d r w a"))?;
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
    fn an_acl_is_read_and_shown() {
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
