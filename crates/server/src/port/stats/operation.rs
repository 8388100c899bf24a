//! Classifies and names client requests for metrics, traces and the `cons` command.
//!
//! Spec: `spec/server/monitoring.md`.

use keepright_data::jute::{Class, KeeperWrite, Request};
use keepright_data::znode::Acl;
use keepright_service::ClientInput;

/// The type of a request, without its arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Operation {
    pub(crate) kind: Kind,
    /// ZooKeeper's four-letter abbreviation.
    pub(crate) name: &'static str,
    /// The full name, which traces use.
    pub(crate) full: &'static str,
}

/// The category under which the metrics count a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A request that asks for a change, such as a write, or the opening or closing of a session.
    Update,
    /// Any other request except `sync`, including pings and authentication.
    Read,
    /// A `sync`, which waits for the leader but changes nothing. Its latency counts as a read's.
    Sync,
}

impl Operation {
    pub(crate) fn of(input: &ClientInput) -> Self {
        let (kind, name, full) = match input {
            ClientInput::Connect { .. } => (Kind::Update, "SESS", "connect"),
            ClientInput::Auth { .. } => (Kind::Read, "AUTH", "auth"),
            ClientInput::Disconnected => (Kind::Read, "NA", "disconnect"),
            ClientInput::Request { request, .. } => {
                let description = request.description();
                let kind = match description.class {
                    Class::TreeWrite | Class::OtherWrite => Kind::Update,
                    Class::Sync => Kind::Sync,
                    Class::SmallRead | Class::LargeRead | Class::Local => Kind::Read,
                };
                (kind, description.abbreviation, description.name)
            }
        };
        Self { kind, name, full }
    }
}

/// Returns the operations of a multi or a multiRead. Any other request is one operation, and so is
/// an empty multi.
pub(crate) fn operations(request: &Request) -> &[Request] {
    match request {
        Request::Multi(parts) | Request::MultiRead(parts) if !parts.is_empty() => parts,
        request => std::slice::from_ref(request),
    }
}

/// Returns the size of the path, the data and the ACL of one operation.
pub(crate) fn request_bytes(operation: &Request) -> usize {
    let of_acl = |acl: &[Acl]| {
        acl.iter()
            .map(|it| it.who.scheme.len() + it.who.id.len())
            .sum::<usize>()
    };
    let contents = match operation {
        Request::Create { data, acl, .. }
        | Request::KeeperWrite(KeeperWrite::CreateIfNotExists { data, acl, .. }) => {
            data.len() + of_acl(acl)
        }
        Request::SetData { data, .. } => data.len(),
        Request::SetAcl { acl, .. } => of_acl(acl),
        _ => 0,
    };
    operation.path().map_or(0, str::len) + contents
}
