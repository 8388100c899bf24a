//! The record of who has changed what (`audit.enable`): the lines of ZooKeeper's audit log, in the log of this process.
//!
//! Spec: `spec/6-server.md`, "The audit log". What it must never do: say that something was done which was not, leave out what may have been
//! done, or let a client write lines of its own.

use jute::{CreateMode, MultiResult, Reply, Request, Response};
use service::{ClientInput, ZooKeeper};
use std::collections::{BTreeSet, VecDeque};
use std::fmt::Write;
use std::net::IpAddr;
use types::Zxid;
use zab::History;
use znode::{Acl, AuthId, Perms, SessionId, TxnBody};

/// What one connection has asked for, until it is known what has come of it.
#[derive(Debug)]
pub struct Trail {
    address: String,
    session: SessionId,
    /// The names that the client has proved.
    users: BTreeSet<String>,
    waiting: VecDeque<Asked>,
}

/// A request that changes something.
#[derive(Debug)]
struct Asked {
    xid: i32,
    /// Who the client was when it asked.
    users: String,
    changes: Vec<Change>,
    is_multi: bool,
}

#[derive(Debug)]
struct Change {
    operation: &'static str,
    path: Option<String>,
    /// A field more.
    detail: Option<(&'static str, String)>,
}

/// What has come of a request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Success,
    Failure,
    /// The connection was gone before the answer.
    Invoked,
}

impl Trail {
    /// The trail of a client at an address, whose certificate has proved `ids`.
    pub fn new(address: IpAddr, ids: &[AuthId]) -> Self {
        let address = address.to_canonical().to_string();
        let users = [address.clone()].into();
        let mut trail = Self {
            address,
            session: SessionId::default(),
            users,
            waiting: VecDeque::new(),
        };
        trail.add(ids);
        trail
    }

    fn add(&mut self, ids: &[AuthId]) {
        let name = |id: &AuthId| match id.scheme.as_str() {
            "digest" => id.id.split(':').next().unwrap_or_default().to_owned(),
            _ => id.id.clone(),
        };
        let names = ids.iter().map(name).filter(|name| !name.is_empty());
        self.users.extend(names);
    }

    /// The client brings something.
    pub fn on_input(&mut self, input: &ClientInput) {
        match input {
            ClientInput::Auth { proved, .. } => self.add(proved),
            ClientInput::Request { xid, request } => {
                let changes = changes(request);
                if !changes.is_empty() {
                    let users: Vec<&str> = self.users.iter().map(String::as_str).collect();
                    self.waiting.push_back(Asked {
                        xid: *xid,
                        users: users.join(","),
                        changes,
                        is_multi: matches!(request, Request::Multi(_)),
                    });
                }
            }
            ClientInput::Connect { .. } | ClientInput::Disconnected => {}
        }
    }

    /// The client is answered.
    pub fn on_reply(&mut self, session: SessionId, reply: &Reply) {
        let (outcome, lines) = self.settle(session, reply);
        lines.iter().for_each(|line| write(outcome, line));
    }

    /// What has come of the request that is answered, and the lines about it.
    fn settle(&mut self, session: SessionId, reply: &Reply) -> (Outcome, Vec<String>) {
        self.session = session;
        let is_asked = self
            .waiting
            .front()
            .is_some_and(|asked| asked.xid == reply.xid);
        let (outcome, made) = match &reply.result {
            Err(_) => (Outcome::Failure, Vec::new()),
            Ok(Response::Multi(results)) => results_of(results),
            Ok(Response::Path(path) | Response::PathAndStat(path, _)) => {
                (Outcome::Success, vec![Some(path.clone())])
            }
            Ok(_) => (Outcome::Success, Vec::new()),
        };
        match is_asked.then(|| self.waiting.pop_front()).flatten() {
            Some(asked) => (outcome, self.lines(asked, outcome, made)),
            None => (outcome, Vec::new()), // It was about something else.
        }
    }

    /// The connection is gone. What it has asked for may still be done.
    pub fn close(&mut self) {
        for asked in std::mem::take(&mut self.waiting) {
            let lines = self.lines(asked, Outcome::Invoked, Vec::new());
            lines.iter().for_each(|line| write(Outcome::Invoked, line));
        }
    }

    /// The lines of a request. `made` are the paths that the answer names.
    fn lines(&self, asked: Asked, outcome: Outcome, made: Vec<Option<String>>) -> Vec<String> {
        let mut changes = asked.changes;
        if asked.is_multi && outcome == Outcome::Failure {
            changes = vec![change("multiOperation", None)];
        }
        for (change, made) in changes.iter_mut().zip(made) {
            change.path = made.or(change.path.take());
        }
        let line = |change: &Change| self.line(&asked.users, change, outcome);
        changes.iter().map(line).collect()
    }

    fn line(&self, users: &str, change: &Change, outcome: Outcome) -> String {
        let mut line = format!(
            "session=0x{:x}\tuser={}\tip={}\toperation={}",
            self.session.0,
            harmless(users),
            self.address,
            change.operation
        );
        let path = change.path.as_ref().map(|path| ("znode", path));
        let detail = change.detail.as_ref().map(|(key, value)| (*key, value));
        for (key, value) in path.into_iter().chain(detail) {
            // Writing to a string cannot fail.
            let _ = write!(line, "\t{key}={}", harmless(value));
        }
        line + "\tresult=" + word(outcome)
    }
}

/// What has come of a multi, and the paths of what it has made.
fn results_of(results: &[MultiResult]) -> (Outcome, Vec<Option<String>>) {
    let has_failed = results
        .iter()
        .any(|result| matches!(result, MultiResult::Error(_)));
    if has_failed {
        return (Outcome::Failure, Vec::new());
    }
    // A check changes nothing, so there is no line about it.
    let changed = results
        .iter()
        .filter(|result| !matches!(result, MultiResult::Check));
    let path = |result: &MultiResult| match result {
        MultiResult::Create(path) | MultiResult::Create2(path, _) => Some(path.clone()),
        _ => None,
    };
    (Outcome::Success, changed.map(path).collect())
}

fn word(outcome: Outcome) -> &'static str {
    match outcome {
        Outcome::Success => "success",
        Outcome::Failure => "failure",
        Outcome::Invoked => "invoked",
    }
}

fn write(outcome: Outcome, line: &str) {
    match outcome {
        Outcome::Success => tracing::info!(target: "audit", "{line}"),
        Outcome::Failure | Outcome::Invoked => tracing::error!(target: "audit", "{line}"),
    }
}

/// A text that stays within its field and its line, whatever a client has put into it.
fn harmless(text: &str) -> String {
    text.replace(char::is_control, "\u{fffd}")
}

fn change(operation: &'static str, path: Option<&String>) -> Change {
    Change {
        operation,
        path: path.cloned(),
        detail: None,
    }
}

/// What a request is to change; nothing for one that only reads.
fn changes(request: &Request) -> Vec<Change> {
    match request {
        Request::Create { path, mode, .. } => vec![Change {
            detail: Some(("znode_type", name(*mode).to_owned())),
            ..change("create", Some(path))
        }],
        Request::Delete { path, .. } => vec![change("delete", Some(path))],
        Request::SetData { path, .. } => vec![change("setData", Some(path))],
        Request::SetAcl { path, acl, .. } => vec![Change {
            detail: Some(("acl", acl.iter().map(entry).collect())),
            ..change("setAcl", Some(path))
        }],
        Request::Reconfig(_) => vec![change("reconfig", None)],
        Request::MoveLeader { .. } => vec![change("moveLeader", None)],
        Request::Multi(requests) => requests.iter().flat_map(changes).collect(),
        _ => Vec::new(),
    }
}

fn name(mode: CreateMode) -> &'static str {
    match mode {
        CreateMode::Persistent => "persistent",
        CreateMode::Ephemeral => "ephemeral",
        CreateMode::PersistentSequential => "persistent_sequential",
        CreateMode::EphemeralSequential => "ephemeral_sequential",
        CreateMode::Container | CreateMode::SequentialContainer => "container",
        CreateMode::Ttl(_) => "persistent_with_ttl",
        CreateMode::SequentialTtl(_) => "persistent_sequential_with_ttl",
        CreateMode::Other(_) => "unknown",
    }
}

/// An entry of an access control list, in ZooKeeper's short form.
fn entry(entry: &Acl) -> String {
    let letters = [
        (Perms::CREATE, 'c'),
        (Perms::DELETE, 'd'),
        (Perms::READ, 'r'),
        (Perms::WRITE, 'w'),
        (Perms::ADMIN, 'a'),
    ];
    let letters = letters.iter();
    let given: String = letters
        .filter(|(perm, _)| entry.perms.intersects(*perm))
        .map(|(_, letter)| letter)
        .collect();
    format!("{}:{}:{given}", entry.who.scheme, entry.who.id)
}

/// Tells of the ephemerals that went with their sessions, in the transactions after one up to another.
pub fn on_applied(history: &History<ZooKeeper>, after: Zxid, through: Zxid) {
    let applied = history
        .after(after)
        .take_while(|entry| entry.zxid <= through);
    for entry in applied {
        if let TxnBody::CloseSession { ephemerals } = &entry.txn.body {
            for path in ephemerals {
                let line = format!(
                    "session=0x{:x}\tuser={}\toperation=ephemeralZNodeDeletionOnSessionCloseOrExpire\tznode={}\tresult=success",
                    entry.txn.session.0,
                    owner(),
                    harmless(path)
                );
                write(Outcome::Success, &line);
            }
        }
    }
}

/// Tells that the server starts or stops.
pub fn on_server(operation: &str) {
    let line = format!("user={}\toperation={operation}\tresult=success", owner());
    write(Outcome::Success, &line);
}

/// The user of the operating system that runs the server.
fn owner() -> String {
    std::env::var("USER").unwrap_or_else(|_| "root".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use znode::{ErrorCode, acl};

    fn create(path: &str, mode: CreateMode) -> Request {
        Request::Create {
            path: path.into(),
            data: Default::default(),
            acl: acl::open_unsafe().to_vec(),
            mode,
            with_stat: false,
        }
    }

    /// The lines of a request and its answer, with blanks for the tabs.
    fn lines(request: Request, result: Result<Response, ErrorCode>) -> Vec<String> {
        let mut trail = Trail::new([127, 0, 0, 1].into(), &[AuthId::digest(b"ann:secret")]);
        trail.on_input(&ClientInput::Request { xid: 1, request });
        let (xid, zxid) = (1, Zxid(7));
        let (_, lines) = trail.settle(SessionId(0x10), &Reply { xid, zxid, result });
        lines.iter().map(|line| line.replace('\t', " ")).collect()
    }

    /// Got from 3.9.5 with `audit.enable=true`, the order of the users apart: there it is that of a hash.
    #[test]
    fn the_lines_are_those_of_zookeeper() {
        let who = "session=0x10 user=127.0.0.1,ann ip=127.0.0.1";
        let sequential = create("/c-", CreateMode::EphemeralSequential);
        assert_eq!(
            lines(sequential, Ok(Response::Path("/c-0000000003".into()))),
            [format!(
                "{who} operation=create znode=/c-0000000003 znode_type=ephemeral_sequential result=success"
            )]
        );
        let set_acl = Request::SetAcl {
            path: "/c".into(),
            acl: vec![
                Acl {
                    perms: Perms::READ,
                    who: AuthId::anyone(),
                },
                Acl {
                    perms: Perms::ALL,
                    who: AuthId::new("digest", "u:x"),
                },
            ],
            version: -1,
        };
        assert_eq!(
            lines(set_acl, Err(ErrorCode::NoNode)),
            [format!(
                "{who} operation=setAcl znode=/c acl=world:anyone:rdigest:u:x:cdrwa result=failure"
            )]
        );
        let (path, version) = ("/m".to_owned(), -1);
        let check = Request::Check {
            path: path.clone(),
            version,
        };
        let multi = Request::Multi(vec![
            create("/m", CreateMode::Persistent),
            check,
            Request::Delete { path, version },
        ]);
        let done = vec![
            MultiResult::Create("/m".into()),
            MultiResult::Check,
            MultiResult::Delete,
        ];
        assert_eq!(
            lines(multi.clone(), Ok(Response::Multi(done))),
            [
                format!("{who} operation=create znode=/m znode_type=persistent result=success"),
                format!("{who} operation=delete znode=/m result=success"),
            ]
        );
        let failed = vec![MultiResult::Error(Some(ErrorCode::NoNode))];
        assert_eq!(
            lines(multi, Ok(Response::Multi(failed))),
            [format!("{who} operation=multiOperation result=failure")]
        );
        let read = Request::GetAcl { path: "/m".into() };
        assert_eq!(lines(read, Ok(Response::Empty)), [""; 0]);
    }

    #[test]
    fn no_client_writes_lines_of_its_own() {
        let path = "/a\nsession=0x1\tuser=root";
        let told = lines(
            create(path, CreateMode::Persistent),
            Err(ErrorCode::BadArguments),
        );
        assert!(told[0].contains("znode=/a\u{fffd}session=0x1\u{fffd}user=root znode_type"));
    }
}
