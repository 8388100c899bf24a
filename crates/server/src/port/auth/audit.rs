//! The audit log (`audit.enable`), which records which client changed which znode.
//!
//! The lines have ZooKeeper's format and go to the process's log with the target `audit`. A request
//! whose connection closes before the reply is logged as `invoked`, because it may still take
//! effect. Control characters are replaced, so that a client cannot forge lines.
//!
//! Spec: `spec/server/monitoring.md`.

use keepright_data::jute::{CreateMode, KeeperWrite, MultiResult, Reply, Request, Response};
use keepright_data::znode::{Acl, AuthId, SessionId, TxnBody};
use keepright_service::{ClientInput, TreePayload};
use keepright_types::Zxid;
use keepright_zab::History;
use std::collections::{BTreeSet, VecDeque};
use std::net::IpAddr;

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
    /// The change of each operation, or `None` for an operation that changes nothing. A request
    /// other than a multi has one operation.
    changes: Vec<Option<Change>>,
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
                let operations = match request {
                    Request::Multi(operations) => operations,
                    request => std::slice::from_ref(request),
                };
                if operations.iter().any(|request| change(request).is_some()) {
                    let users: Vec<&str> = self.users.iter().map(String::as_str).collect();
                    self.pending.push_back(PendingWrite {
                        xid: *xid,
                        users: users.join(","),
                        changes: operations.iter().map(change).collect(),
                        is_multi: matches!(request, Request::Multi(_)),
                    });
                }
            }
            ClientInput::Connect { .. } | ClientInput::Disconnected => {}
        }
    }

    /// Logs the result of the request that `reply` completes, if it was a write.
    pub fn on_reply(&mut self, session: SessionId, reply: &Reply) {
        if let Some((outcome, lines)) = self.complete(session, reply) {
            lines.iter().for_each(|line| write(outcome, line));
        }
    }

    /// Returns the outcome and the log lines for a reply, or `None` if the request was not a write.
    fn complete(&mut self, session: SessionId, reply: &Reply) -> Option<(Outcome, Vec<String>)> {
        self.session = session;
        if self.pending.front()?.xid != reply.xid {
            return None;
        }
        let mut request = self.pending.pop_front()?;
        let is_error = |result: &MultiResult| matches!(result, MultiResult::Error(_));
        let (outcome, created) = match &reply.result {
            Err(_) => (Outcome::Failure, vec![]),
            Ok(Response::Multi(results)) if results.iter().any(is_error) => {
                (Outcome::Failure, vec![])
            }
            Ok(Response::Multi(results)) => {
                (Outcome::Success, results.iter().map(created_path).collect())
            }
            Ok(Response::Path(path) | Response::PathAndStat(path, _)) => {
                (Outcome::Success, vec![Some(path)])
            }
            Ok(_) => (Outcome::Success, vec![]),
        };
        // The created path of a sequential znode differs from the requested path.
        for (change, created) in request.changes.iter_mut().zip(created) {
            if let (Some(change), Some(created)) = (change, created) {
                change.path = Some(created.clone());
            }
        }
        if request.is_multi && outcome == Outcome::Failure {
            request.changes = vec![Some(Change::new("multiOperation", None))];
        }
        Some((outcome, self.lines(&request, outcome)))
    }

    /// Logs the outstanding writes of a closed connection as `invoked`. They may still take effect.
    pub fn close(&mut self) {
        for request in std::mem::take(&mut self.pending) {
            let lines = self.lines(&request, Outcome::Invoked);
            lines.iter().for_each(|line| write(Outcome::Invoked, line));
        }
    }

    /// Formats one line for each change of a request.
    fn lines(&self, request: &PendingWrite, outcome: Outcome) -> Vec<String> {
        let session = self.session.0;
        let address = &self.address;
        let users = sanitize(&request.users);
        let result = match outcome {
            Outcome::Success => "success",
            Outcome::Failure => "failure",
            Outcome::Invoked => "invoked",
        };
        let lines = request.changes.iter().flatten().map(|change| {
            let mut line = format!("session=0x{session:x}\tuser={users}\tip={address}");
            line += &format!("\toperation={}", change.operation);
            if let Some(path) = &change.path {
                line += &format!("\tznode={}", sanitize(path));
            }
            if let Some((key, value)) = &change.detail {
                line += &format!("\t{key}={}", sanitize(value));
            }
            line + "\tresult=" + result
        });
        lines.collect()
    }
}

fn created_path(result: &MultiResult) -> Option<&String> {
    match result {
        MultiResult::Create(path)
        | MultiResult::Create2(path, _)
        | MultiResult::CreateIfNotExists(path) => Some(path),
        _ => None,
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

impl Change {
    fn new(operation: &'static str, path: Option<&str>) -> Self {
        Self {
            operation,
            path: path.map(str::to_owned),
            detail: None,
        }
    }

    fn with(self, key: &'static str, value: String) -> Self {
        let detail = Some((key, value));
        Self { detail, ..self }
    }
}

/// Returns the change to log for one operation. Reads, checks and `closeSession` have none.
///
/// ZooKeeper does not have the writes of ClickHouse Keeper, so they are logged under their own
/// names.
fn change(request: &Request) -> Option<Change> {
    let of = |operation, path| Change::new(operation, Some(path));
    let create = |operation, path, mode| of(operation, path).with("znode_type", name(mode).into());
    Some(match request {
        Request::Create { path, mode, .. } => create("create", path, *mode),
        Request::SetAcl { path, acl, .. } => {
            of("setAcl", path).with("acl", acl.iter().map(entry).collect())
        }
        Request::KeeperWrite(write) => match write {
            KeeperWrite::CreateIfNotExists { path, mode, .. } => {
                create("createIfNotExists", path, *mode)
            }
            KeeperWrite::RemoveRecursive { path, .. } => of("removeRecursive", path),
            KeeperWrite::TryRemove { path, .. } => of("tryRemove", path),
            KeeperWrite::CheckNotExists { .. } | KeeperWrite::CheckStat { .. } => return None,
        },
        Request::CloseSession => return None,
        Request::EndSession { session } => {
            Change::new("endSession", None).with("target", session.to_string())
        }
        _ if request.class().is_write() => Change::new(request.description().name, request.path()),
        _ => return None,
    })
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
fn entry(Acl { perms, who }: &Acl) -> String {
    format!("{}:{}:{}", who.scheme, who.id, perms.letters())
}

/// Logs the ephemeral znodes that closed sessions deleted in the transactions with
/// `after < zxid <= through`.
pub fn on_applied(history: &History<TreePayload>, after: Zxid, through: Zxid) {
    for entry in crate::metrics::between(history, after, through) {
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

/// Logs an operator's command from `address` that concerns `path`. `user` is the superuser, unless
/// the command was rejected.
pub fn on_command(address: IpAddr, user: Option<&str>, operation: &str, path: &str) {
    let request = format!(
        "ip={address}\toperation={operation}\tznode={}",
        sanitize(path)
    );
    match user.map(sanitize) {
        Some(user) => write(
            Outcome::Success,
            &format!("user={user}\t{request}\tresult=invoked"),
        ),
        None => write(Outcome::Failure, &format!("{request}\tresult=failure")),
    }
}

/// Returns the operating system user that runs the server.
fn owner() -> String {
    keepright_platform::process::user_name().unwrap_or_else(|| "root".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use keepright_data::znode::{ErrorCode, Perms, acl};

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
        let xid = 1;
        let zxid = Zxid(7);
        let completed = trail.complete(SessionId(0x10), &Reply { xid, zxid, result });
        let lines = completed.into_iter().flat_map(|(_, lines)| lines);
        lines.map(|line| line.replace('\t', " ")).collect()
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
        let path = "/m".to_owned();
        let version = -1;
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
    fn keeper_writes_are_logged_and_do_not_shift_the_paths_of_a_multi() {
        let who = "session=0x10 user=127.0.0.1,ann ip=127.0.0.1";
        let path = || "/k".to_owned();
        let version = -1;
        let remove = Request::KeeperWrite(KeeperWrite::RemoveRecursive {
            path: path(),
            limit: 9,
        });
        assert_eq!(
            lines(remove, Ok(Response::Empty)),
            [format!(
                "{who} operation=removeRecursive znode=/k result=success"
            )]
        );
        let writes = [
            KeeperWrite::CheckNotExists {
                path: path(),
                version,
            },
            KeeperWrite::TryRemove {
                path: path(),
                version,
            },
            KeeperWrite::CreateIfNotExists {
                path: path(),
                data: Default::default(),
                acl: Vec::new(),
                mode: CreateMode::PersistentSequential,
            },
        ];
        let results = vec![
            MultiResult::Done(writes[0].opcode()),
            MultiResult::Done(writes[1].opcode()),
            MultiResult::CreateIfNotExists("/k1".into()),
            MultiResult::Create("/m2".into()),
        ];
        let mut requests = writes.map(Request::KeeperWrite).to_vec();
        requests.push(create("/m", CreateMode::PersistentSequential));
        let created = "znode_type=persistent_sequential result=success";
        assert_eq!(
            lines(Request::Multi(requests), Ok(Response::Multi(results))),
            [
                format!("{who} operation=tryRemove znode=/k result=success"),
                format!("{who} operation=createIfNotExists znode=/k1 {created}"),
                format!("{who} operation=create znode=/m2 {created}"),
            ]
        );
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
