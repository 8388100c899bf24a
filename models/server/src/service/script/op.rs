//! The operations of a script, and the requests that they stand for.
//!
//! Spec: `spec/verification/service-model.md`.

use super::{Access, WatchKind, privileged_id};
use keepright_data::jute;
use keepright_data::jute::{CreateMode, Reconfiguration, Request};
use keepright_data::znode::acl;
use keepright_types::ServerId;

/// One request of a script.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Op {
    /// Creates a znode.
    Create(&'static str, CreateMode),
    /// Sets the data if the znode has the given version. The version -1 matches any.
    Set(&'static str, i32),
    /// Deletes a znode if it has the given version.
    Delete(&'static str, i32),
    /// Sets the ACL, regardless of its version.
    Permit(&'static str, Access),
    /// Checks the version, inside a multi.
    Check(&'static str, i32),
    /// Reads the data, and sets a watch if the flag is true.
    Get(&'static str, bool),
    /// Reads the stat, and sets a watch if the flag is true.
    Exists(&'static str, bool),
    /// Lists the children, and sets a watch if the flag is true.
    Children(&'static str, bool),
    /// Adds a persistent watch.
    Watch(&'static str, WatchKind),
    /// Waits until the server has caught up with the leader.
    Sync(&'static str),
    /// Performs several operations atomically.
    Multi(&'static [Op]),
    /// Sends any other request.
    Other(&'static Request),
    /// Authenticates as a privileged client.
    Authenticate,
    /// Closes the session.
    Close,
    /// Changes the membership. The oracle does not support it.
    Reconfigure(&'static MembershipChange),
    /// Transfers leadership to the given server, or to any. The oracle does not support it.
    MoveLeader(Option<ServerId>),
}

/// A reconfig request. The fields other than `name` are those of [`Reconfiguration`].
#[derive(Debug, PartialEq, Eq, Hash)]
pub struct MembershipChange {
    /// A short description for traces.
    pub name: &'static str,
    /// The lines to add.
    pub joining: &'static str,
    /// The ids to remove.
    pub leaving: &'static str,
    /// The complete new list, or an empty string for an incremental change.
    pub members: &'static str,
    /// The expected version of the current list, or -1 for any version.
    pub version: i64,
}

impl Op {
    /// Returns whether the client's server handles the operation without a transaction.
    pub fn is_read(&self) -> bool {
        use Op::{Authenticate, Children, Exists, Get, Sync, Watch};
        match self {
            Get(..) | Exists(..) | Children(..) | Watch(..) | Sync(_) | Authenticate => true,
            Self::Other(request) => !is_write(request),
            _ => false,
        }
    }

    /// Builds the request. `data` is the value that a create or a set writes.
    pub fn request(&self, data: u8) -> Request {
        match *self {
            Self::Create(path, mode) => Request::Create {
                path: path.into(),
                data: vec![data].into(),
                acl: acl::open_unsafe().to_vec(),
                mode,
                with_stat: false,
            },
            Self::Set(path, version) => Request::SetData {
                path: path.into(),
                data: vec![data].into(),
                version,
            },
            Self::Delete(path, version) => Request::Delete {
                path: path.into(),
                version,
            },
            Self::Permit(path, access) => Request::SetAcl {
                path: path.into(),
                acl: access.acl().to_vec(),
                version: -1,
            },
            Self::Check(path, version) => Request::Check {
                path: path.into(),
                version,
            },
            Self::Get(path, watch) => Request::GetData {
                path: path.into(),
                watch,
            },
            Self::Exists(path, watch) => Request::Exists {
                path: path.into(),
                watch,
            },
            Self::Children(path, watch) => Request::GetChildren {
                path: path.into(),
                watch,
                with_stat: false,
            },
            Self::Watch(path, kind) => Request::AddWatch {
                path: path.into(),
                mode: i32::from(kind == WatchKind::Recursive),
            },
            Self::Sync(path) => Request::Sync {
                path: Some(path.into()),
            },
            Self::Multi(ops) => Request::Multi(ops.iter().map(|op| op.request(data)).collect()),
            Self::Other(request) => request.clone(),
            Self::Authenticate => Request::Auth {
                scheme: privileged_id().scheme,
                auth: Default::default(),
            },
            Self::Close => Request::CloseSession,
            Self::Reconfigure(change) => Request::Reconfig(Reconfiguration {
                joining: change.joining.into(),
                leaving: change.leaving.into(),
                members: change.members.into(),
                version: change.version,
            }),
            Self::MoveLeader(to) => Request::MoveLeader { to },
        }
    }
}

/// Returns whether `request` is valid and needs a transaction.
fn is_write(request: &Request) -> bool {
    use Request::{Check, CloseSession};
    let changes = |request: &Request| request.class() == jute::Class::TreeWrite;
    match request {
        Request::Multi(parts) => parts
            .iter()
            .all(|part| changes(part) || matches!(part, Check { .. })),
        _ => changes(request) || matches!(request, CloseSession),
    }
}
