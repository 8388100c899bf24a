//! What a znode has beside its own piece of memory, and most often shares with its siblings: the path of their parent, and an ACL.
//!
//! Spec: `spec/5-service.md`, "The tree". What it must never do: let it be seen whether two that are equal are shared.

use super::AclList;
use bytes::Bytes;
use std::hash::{Hash, Hasher};
use triomphe::ThinArc;

/// One allocation, which ends with the prefix. A clone shares it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Beside(ThinArc<Header, u8>);

#[derive(Debug, PartialEq, Eq, Hash)]
struct Header {
    acl: AclList,
    /// Those of one znode, if they are long. Then it shares nothing.
    data: Option<Box<Bytes>>,
}

impl Beside {
    /// For the znodes with this ACL whose paths are `prefix`, which ends with a slash, and a name.
    pub(super) fn new(prefix: &str, acl: AclList) -> Self {
        let header = Header { acl, data: None };
        Self(ThinArc::from_header_and_slice(header, prefix.as_bytes()))
    }

    /// Whether it is what [`Self::new`] would make of these.
    pub(super) fn is_for(&self, prefix: &str, acl: &AclList) -> bool {
        self.data().is_none() && self.prefix() == prefix.as_bytes() && self.acl() == acl
    }

    /// The same with the long data of a znode, or without any.
    pub(super) fn with(&self, data: Option<Bytes>) -> Self {
        // To compare a megabyte would take as long as to copy it.
        let place = |data: &Bytes| data.as_ptr_range();
        if data.as_ref().map(place) == self.data().map(place) {
            return self.clone();
        }
        let (acl, data) = (self.acl().clone(), data.map(Box::new));
        Self(ThinArc::from_header_and_slice(
            Header { acl, data },
            self.prefix(),
        ))
    }

    pub(super) fn prefix(&self) -> &[u8] {
        &self.0.slice
    }

    pub(super) fn acl(&self) -> &AclList {
        &self.0.header.header.acl
    }

    pub(super) fn data(&self) -> Option<&Bytes> {
        self.0.header.header.data.as_deref()
    }
}

impl Hash for Beside {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.header.header.hash(state);
        self.prefix().hash(state); // With its length.
    }
}
