//! Shares the last part of the limit on data, so that one client cannot stop the others.
//!
//! The *reserve* is the last 32nd of the limit. A runaway client adds many znodes to one subtree, or
//! many ephemerals to one session. A lock adds a small znode to a parent with few children. In the
//! reserve, the leader therefore estimates the size of the *group* that a write joins, as if all its
//! members were like the new one. The group must stay within its [share](is_within_share).
//!
//! Spec: `spec/service/admission.md`.

use crate::capacity::{Capacity, MemoryPressure, is_within_share};
use keepright_data::znode::{Lifetime, SessionId, Tree, TxnBody, path};

/// The limit divided by the reserve.
const LIMIT_PER_RESERVE: u64 = 32;
/// The limit divided by the *excess*: the amount that a leader still shares if the data is at the
/// limit or above it, for example because a volume has become smaller.
const LIMIT_PER_EXCESS: u64 = 64;
/// The maximum of the excess, in bytes.
const MAX_EXCESS_BYTES: u64 = 1 << 20;
/// The excess divided by its last part, which only ephemeral znodes may use.
const EXCESS_PER_EPHEMERAL: u64 = 4;
/// The number of ancestors that the estimate of a group examines, apart from the parent.
const MAX_LEVELS: usize = 16;

/// Returns the logical size at which the reserve begins.
pub(super) fn start(limit: Capacity) -> u64 {
    let usable = usable_bytes(limit);
    usable - usable / LIMIT_PER_RESERVE
}

/// Returns the logical size to which the data may grow now, without the excess.
fn usable_bytes(limit: Capacity) -> u64 {
    match limit.pressure {
        MemoryPressure::Normal => limit.data_bytes,
        MemoryPressure::Short | MemoryPressure::Critical => 0,
    }
}

fn excess_bytes(limit: Capacity) -> u64 {
    MAX_EXCESS_BYTES.min(limit.data_bytes / LIMIT_PER_EXCESS)
}

/// A transaction of `session` that makes the logical size of `tree` grow to `size`.
pub(super) struct Growth<'a> {
    pub(super) tree: &'a Tree,
    pub(super) session: SessionId,
    pub(super) body: &'a TxnBody,
    pub(super) size: u64,
}

/// The end of the reserve under one leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Reserve {
    /// While less than the excess is free, the lowest logical size since that began. The excess
    /// counts from there.
    base: Option<u64>,
}

impl Reserve {
    /// Moves the end of the reserve to match the limit and the current logical size.
    pub(super) fn update(&mut self, limit: Capacity, size: u64) {
        let is_full = size.saturating_add(excess_bytes(limit)) > usable_bytes(limit);
        self.base = is_full.then(|| self.base.unwrap_or(size).min(size));
    }

    /// Returns whether the group that `growth` joins stays within its share of the reserve.
    pub(super) fn admits(self, limit: Capacity, growth: &Growth) -> bool {
        let excess = excess_bytes(limit);
        let mut end = self.base.map_or(usable_bytes(limit), |base| base + excess);
        let parts = match growth.body {
            TxnBody::Multi(parts) => parts,
            body => std::slice::from_ref(body),
        };
        let stores = Vec::from_iter(parts.iter().filter_map(Store::of));
        // Existing locks must work even beside a client that writes only to small groups.
        if !stores.iter().all(|it| it.is_ephemeral) {
            end = end.saturating_sub(excess / EXCESS_PER_EPHEMERAL);
        }
        let added = growth.size - growth.tree.logical_size();
        let members = stores.iter().map(|it| it.group_members(growth)).max();
        let existing = members.unwrap_or(0).saturating_mul(added) / stores.len().max(1) as u64;
        is_within_share(existing.saturating_add(added), growth.size, end)
    }
}

/// An operation that stores data or an ACL.
struct Store<'a> {
    path: &'a str,
    /// Whether it creates an ephemeral znode.
    is_ephemeral: bool,
}

impl<'a> Store<'a> {
    fn of(body: &'a TxnBody) -> Option<Self> {
        let (path, is_ephemeral) = match body {
            TxnBody::Create { path, lifetime, .. } => (path, *lifetime == Lifetime::Ephemeral),
            TxnBody::SetData { path, .. } | TxnBody::SetAcl { path, .. } => (path, false),
            TxnBody::Delete { .. }
            | TxnBody::Multi(_)
            | TxnBody::Check { .. }
            | TxnBody::CreateSession { .. }
            | TxnBody::CloseSession { .. }
            | TxnBody::Reconfigure { .. }
            | TxnBody::Activate
            | TxnBody::Error(_)
            | TxnBody::Noop
            | TxnBody::FailedMulti(_) => return None,
        };
        Some(Self { path, is_ephemeral })
    }

    /// Returns the number of members of the group.
    ///
    /// For an ephemeral znode, these are its siblings or the ephemerals of its session. For another
    /// one, they are the znodes at its depth in its top-level subtree. The product of the numbers of
    /// children along its path is an estimate of that. Source: Knuth, "Estimating the Efficiency of
    /// Backtrack Programs".
    fn group_members(&self, growth: &Growth) -> u64 {
        let children = |path| {
            growth
                .tree
                .node(path)
                .map_or(0, |it| it.num_children.into())
        };
        let mut ancestors = std::iter::successors(path::parent(self.path), |it| path::parent(it));
        let siblings: u64 = ancestors.next().map_or(0, children);
        if self.is_ephemeral {
            return siblings.max(growth.tree.owned_count(growth.session) as u64);
        }
        let below_root = ancestors.filter(|it| *it != "/").take(MAX_LEVELS);
        let factors = below_root.map(|it| children(it).max(1));
        factors.fold(siblings + 1, u64::saturating_mul) - 1
    }
}
