//! The audit log (`audit.enable`), which records which client changed which znode.
//!
//! The lines have ZooKeeper's format and go to the process's log with the target `audit`. A request
//! whose connection closes before the reply is logged as `invoked`, because it may still take
//! effect. Control characters are replaced, so that a client cannot forge lines.
//!
//! Spec: `spec/6-server.md`.

use jute::{CreateMode, MultiResult, Reply, Request, Response};
use service::{ClientInput, ZooKeeper};
use std::collections::{BTreeSet, VecDeque};
use std::fmt::Write;
use std::net::IpAddr;
use types::Zxid;
use zab::History;
use znode::{Acl, AuthId, Perms, SessionId, TxnBody};

/// The audit state of one connection: its identities and its outstanding writes.
#[derive(Debug)]
pub struct AuditTrail {
    address: String,
    session: SessionId,
    /// The names under which the client has authenticated.
    users: BTreeSet<String>,
    pending: VecDeque<PendingWrite>,
}

/// An outstanding write request.
#[derive(Debug)]
struct PendingWrite {
    xid: i32,
    /// The client's identities at the time of the request.
    users: String,
    changes: Vec<Change>,
    is_multi: bool,
}

#[derive(Debug)]
struct Change {
    operation: &'static str,
    path: Option<String>,
    /// An additional key and value for the log line.
    detail: Option<(&'static str, String)>,
}

/// The result of a request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Success,
    Failure,
    /// The connection closed before the reply.
    Invoked,
}

impl AuditTrail {
    /// Creates the state for a client at `address` whose TLS certificate established `ids`.
    pub fn new(address: IpAddr, ids: &[AuthId]) -> Self {
        let address = address.to_canonical().to_string();
        let users = [address.clone()].into();
        let mut trail = Self {
            address,
            session: SessionId::default(),
            users,
            pending: VecDeque::new(),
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

    /// Records a new identity or a write request.
    pub fn on_input(&mut self, input: &ClientInput) {
        match input {
            ClientInput::Auth { auth_ids, .. } => self.add(auth_ids),
            ClientInput::Request { xid, request } => {
                let changes = changes(request);
                if !changes.is_empty() {
                    let users: Vec<&str> = self.users.iter().map(String::as_str).collect();
                    self.pending.push_back(PendingWrite {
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

    /// Logs the result of the request that `reply` completes, if it was a write.
    pub fn on_reply(&mut self, session: SessionId, reply: &Reply) {
        let (outcome, lines) = self.complete(session, reply);
        lines.iter().for_each(|line| write(outcome, line));
    }

    /// Returns the outcome and the log lines for a reply.
    fn complete(&mut self, session: SessionId, reply: &Reply) -> (Outcome, Vec<String>) {
        self.session = session;
        let is_pending = self
            .pending
            .front()
            .is_some_and(|request| request.xid == reply.xid);
        let (outcome, created) = match &reply.result {
            Err(_) => (Outcome::Failure, Vec::new()),
            Ok(Response::Multi(results)) => results_of(results),
            Ok(Response::Path(path) | Response::PathAndStat(path, _)) => {
                (Outcome::Success, vec![Some(path.clone())])
            }
            Ok(_) => (Outcome::Success, Vec::new()),
        };
        match is_pending.then(|| self.pending.pop_front()).flatten() {
            Some(request) => (outcome, self.lines(request, outcome, created)),
            None => (outcome, Vec::new()), // The request was not a write.
        }
    }

    /// Logs the outstanding writes of a closed connection as `invoked`. They may still take effect.
    pub fn close(&mut self) {
        for request in std::mem::take(&mut self.pending) {
            let lines = self.lines(request, Outcome::Invoked, Vec::new());
            lines.iter().for_each(|line| write(Outcome::Invoked, line));
        }
    }

    /// Formats the lines of a request. `created` holds the created paths from the reply.
    fn lines(
        &self,
        request: PendingWrite,
        outcome: Outcome,
        created: Vec<Option<String>>,
    ) -> Vec<String> {
        let mut changes = request.changes;
        if request.is_multi && outcome == Outcome::Failure {
            changes = vec![change("multiOperation", None)];
        }
        for (change, created) in changes.iter_mut().zip(created) {
            change.path = created.or(change.path.take());
        }
        let line = |change: &Change| self.line(&request.users, change, outcome);
        changes.iter().map(line).collect()
    }

    fn line(&self, users: &str, change: &Change, outcome: Outcome) -> String {
        let mut line = format!(
            "session=0x{:x}\tuser={}\tip={}\toperation={}",
            self.session.0,
            sanitize(users),
            self.address,
            change.operation
        );
        let path = change.path.as_ref().map(|path| ("znode", path));
        let detail = change.detail.as_ref().map(|(key, value)| (*key, value));
        for (key, value) in path.into_iter().chain(detail) {
            // Writing to a string cannot fail.
            let _ = write!(line, "\t{key}={}", sanitize(value));
        }
        line + "\tresult=" + outcome_name(outcome)
    }
}

/// Returns the outcome of a multi, and the created path for each operation that has a line.
fn results_of(results: &[MultiResult]) -> (Outcome, Vec<Option<String>>) {
    let has_failed = results
        .iter()
        .any(|result| matches!(result, MultiResult::Error(_)));
    if has_failed {
        return (Outcome::Failure, Vec::new());
    }
    // A check changes nothing, so it has no line.
    let changed = results
        .iter()
        .filter(|result| !matches!(result, MultiResult::Check));
    let path = |result: &MultiResult| match result {
        MultiResult::Create(path) | MultiResult::Create2(path, _) => Some(path.clone()),
        _ => None,
    };
    (Outcome::Success, changed.map(path).collect())
}

fn outcome_name(outcome: Outcome) -> &'static str {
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

/// Replaces control characters, so that client text cannot start a new field or line.
fn sanitize(text: &str) -> String {
    text.replace(char::is_control, "\u{fffd}")
}

fn change(operation: &'static str, path: Option<&String>) -> Change {
    Change {
        operation,
        path: path.cloned(),
        detail: None,
    }
}

/// Returns the changes to log for a request. The list is empty for a read, for `closeSession`, and
/// for the extension requests of ClickHouse Keeper.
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

/// Formats an ACL entry in ZooKeeper's short form.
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

/// Logs the ephemeral znodes that closed sessions deleted in the transactions with
/// `after < zxid <= through`.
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
                    sanitize(path)
                );
                write(Outcome::Success, &line);
            }
        }
    }
}

/// Logs that the server starts or stops. `operation` is ZooKeeper's name for the event.
pub fn on_server(operation: &str) {
    let line = format!("user={}\toperation={operation}\tresult=success", owner());
    write(Outcome::Success, &line);
}

/// Returns the operating system user that runs the server.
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

    /// Returns the lines for a request and its result, with spaces instead of tabs.
    fn lines(request: Request, result: Result<Response, ErrorCode>) -> Vec<String> {
        let mut trail = AuditTrail::new([127, 0, 0, 1].into(), &[AuthId::digest(b"ann:secret")]);
        trail.on_input(&ClientInput::Request { xid: 1, request });
        let (xid, zxid) = (1, Zxid(7));
        let (_, lines) = trail.complete(SessionId(0x10), &Reply { xid, zxid, result });
        lines.iter().map(|line| line.replace('\t', " ")).collect()
    }

    /// The expected lines come from ZooKeeper 3.9.5 with `audit.enable=true`. Only the order of
    /// users differs, which is hash order in ZooKeeper.
    #[test]
    fn lines_match_zookeeper() {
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
    fn a_client_cannot_forge_lines() {
        let path = "/a\nsession=0x1\tuser=root";
        let logged = lines(
            create(path, CreateMode::Persistent),
            Err(ErrorCode::BadArguments),
        );
        assert!(logged[0].contains("znode=/a\u{fffd}session=0x1\u{fffd}user=root znode_type"));
    }
}
