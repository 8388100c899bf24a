//! The digest of a tree, which servers compare to detect diverged data.
//!
//! This is version 2 of the digest that ZooKeeper has written since 3.6, after each transaction in
//! a log and at the end of a snapshot. Equal trees have equal digests, regardless of their history.
//!
//! The digest is the sum of one checksum per znode, so an update costs time only for the znodes
//! that change. As in ZooKeeper, it excludes sessions, ACL entries (but not ACL versions), and the
//! znodes below `/zookeeper`, where each ZooKeeper server counts quota usage on its own.
//!
//! Spec: `spec/server/storage.md`.

use super::packed::MAX_INLINE_BYTES;
use super::{Node, pieces};

/// The version of the digest algorithm, which files store next to each digest.
pub const VERSION: i32 = 2;

/// The path of a znode whose bytes have changed in memory without a transaction.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the znode {0:?} does not match its digest")]
pub struct CorruptZnode(pub String);

/// Returns the contribution of the znode at `path` to the digest.
pub(super) fn of_node(path: &str, node: &Node<'_>) -> u32 {
    of_encoded(path.as_bytes(), node)
}

/// Like [`of_node`], for a path in any character set.
pub(super) fn of_encoded(path: &[u8], node: &Node<'_>) -> u32 {
    if is_excluded(path) {
        return 0;
    }
    let stat = encode_stat(node);
    let path = if path == b"/" { &[] } else { path };
    let parts = [path, &node.data, &stat];
    if node.data.len() <= MAX_INLINE_BYTES {
        // A checksum over one short buffer takes half as long as a checksum over three.
        return pieces::join::<{ pieces::TYPICAL_BYTES }, _>(&parts, crc32fast::hash);
    }
    let mut crc = crc32fast::Hasher::new();
    parts.iter().for_each(|part| crc.update(part));
    crc.finalize()
}

/// Returns the contribution of a znode whose data has not changed, given its `earlier` one.
///
/// A CRC is linear, so two inputs that differ only in their ends have checksums that differ like
/// those of the ends. Otherwise each new child of a large znode would read all of its data.
pub(super) fn with_new_stat(path: &str, earlier: u32, before: &Node<'_>, after: &Node<'_>) -> u32 {
    if after.data.len() <= MAX_INLINE_BYTES || is_excluded(path.as_bytes()) {
        return of_node(path, after);
    }
    earlier ^ crc32fast::hash(&encode_stat(before)) ^ crc32fast::hash(&encode_stat(after))
}

fn is_excluded(path: &[u8]) -> bool {
    path.starts_with(b"/zookeeper/")
}

#[inline(always)]
fn encode_stat(node: &Node<'_>) -> [u8; 60] {
    let mut stat = [0; 60];
    let mut rest = &mut stat[..];
    let mut put = |bytes: &[u8]| {
        let (field, after) = std::mem::take(&mut rest).split_at_mut(bytes.len());
        field.copy_from_slice(bytes);
        rest = after;
    };
    for zxid in [node.czxid, node.mzxid, node.pzxid] {
        put(&zxid.0.to_be_bytes());
    }
    for time in [node.ctime, node.mtime] {
        put(&time.to_be_bytes());
    }
    for count in [node.version, node.cversion, node.aversion] {
        put(&count.to_be_bytes());
    }
    put(&node.ephemeral_owner.0.to_be_bytes());
    stat
}

#[cfg(test)]
mod tests {
    use crate::znode::{Lifetime, SessionId, Tree, Txn, TxnBody, acl};
    use keepright_types::Zxid;

    /// Another program computed the expected values from ZooKeeper's definition.
    #[test]
    fn the_digest_is_zookeepers() {
        let mut tree = Tree::default();
        assert_eq!(tree.digest(), 0x51c6_d660);
        let txn = Txn {
            session: SessionId(5),
            cxid: 1,
            time: 77,
            body: TxnBody::Create {
                path: "/a".into(),
                data: b"hi".as_slice().into(),
                acl: acl::open_unsafe(),
                lifetime: Lifetime::Ephemeral,
                parent_cversion: 1,
            },
            digest: None,
        };
        assert!(tree.apply(Zxid(0x1_0000_0001), &txn).outcome.is_ok());
        assert_eq!(tree.digest(), 0x1_0bf7_37c0);
    }

    #[test]
    fn new_stat_gives_the_same_digest_without_reading_long_data() {
        let data = [[1; 2000], [2; 2000]];
        let [before, other] = data.each_ref().map(|data| crate::znode::Node {
            data: data.as_slice().into(),
            ..crate::znode::Node::initial()
        });
        let [after, other_after] = [before, other].map(|mut node| {
            node.cversion = 7;
            node
        });
        for path in ["/", "/a", "/zookeeper/a"] {
            let earlier = super::of_node(path, &before);
            let updated = super::with_new_stat(path, earlier, &other, &other_after);
            assert_eq!(updated, super::of_node(path, &after));
        }
    }
}
