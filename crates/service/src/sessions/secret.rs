//! The ensemble's secret, and the session passwords that are derived from it.
//!
//! The secret is the data of a znode that is hidden from all clients. It is therefore replicated
//! and durable without any change to the log or snapshot formats. A leader that finds no secret
//! creates one from random bytes, before it proposes any other transaction. The same znode stores
//! the [ensemble version](crate::version).
//!
//! Spec: `spec/service/service.md`. Deviations from ZooKeeper: D41 in `spec/deviations.toml`.

use crate::sessions::tracker;
use bytes::Bytes;
use hmac::{Hmac, KeyInit, Mac};
use keepright_data::znode;
use keepright_data::znode::{Acl, AuthId, Lifetime, Perms, SessionId, Tree, TxnBody};
use keepright_types::version::EnsembleVersion;
use sha2::Sha256;
use subtle::ConstantTimeEq;

/// The path of the znode that stores the secret.
pub const PATH: &str = crate::requests::visible::SECRET_PATH;
/// The length of the secret. In the znode, the ids of imported sessions follow it, with
/// eight bytes each. From version 2 on, four bytes with the ensemble version come last.
pub const SECRET_BYTES: usize = 32;
/// Maximum number of imported session ids, chosen to fit in a znode of 1 MB.
pub(crate) const MAX_IMPORTED_SESSIONS: usize = 100_000;

/// The secret of an ensemble.
#[derive(Clone, Copy)]
pub struct Secret<'a> {
    tree: &'a Tree,
    key: &'a [u8; SECRET_BYTES],
    /// The sorted ids of the sessions that were open when the secret was created. These sessions
    /// were imported from a ZooKeeper data directory.
    imported: &'a [[u8; 8]],
    pub(crate) version: EnsembleVersion,
}

/// Returns the password of a session. Without a secret, that is the one that ZooKeeper gives it.
pub(crate) fn password_in(tree: &Tree, session: SessionId) -> Bytes {
    Secret::of(tree).map_or_else(|| imported_password(session), |it| it.password(session))
}

/// Returns whether `given` is the password of `session`. The comparison takes constant time.
pub(crate) fn verify(tree: &Tree, session: SessionId, given: &[u8]) -> bool {
    password_in(tree, session).ct_eq(given).into()
}

impl<'a> Secret<'a> {
    /// Returns the secret stored in `tree`.
    pub fn of(tree: &'a Tree) -> Option<Self> {
        let (key, ids) = read_private(tree, PATH)?.split_first_chunk()?;
        let (imported, rest) = ids.as_chunks();
        let number = rest.first_chunk().copied().map(u32::from_be_bytes);
        let version = number.map_or(EnsembleVersion::FIRST, EnsembleVersion);
        Some(Self {
            tree,
            key,
            imported,
            version,
        })
    }

    /// Returns the password of a session.
    pub(crate) fn password(&self, session: SessionId) -> Bytes {
        let id = session.0;
        let imported = self.imported;
        match imported.binary_search_by_key(&id, |bytes| i64::from_be_bytes(*bytes)) {
            Ok(_) => imported_password(session),
            // ZooKeeper has opened this session after a rollback, when the secret already existed.
            Err(_)
                if tracker::is_foreign(session) && self.tree.sessions().contains_key(&session) =>
            {
                imported_password(session)
            }
            Err(_) => password(self.key, session),
        }
    }

    /// Returns whether `given` is the password of `session`. The comparison takes constant time.
    pub(crate) fn verify(&self, session: SessionId, given: &[u8]) -> bool {
        self.password(session).ct_eq(given).into()
    }
}

/// Returns whether the secret in `tree` has replaced an earlier one. That happens when an operator
/// starts a new ensemble from the data of an old one.
pub(crate) fn was_replaced(tree: &Tree) -> bool {
    tree.node(PATH).is_some_and(|node| node.version > 0)
}

/// Returns the transaction that creates the secret, or `None` if the tree already has one.
pub fn creation(tree: &Tree, entropy: &[u8; SECRET_BYTES]) -> Option<TxnBody> {
    if Secret::of(tree).is_some() {
        return None;
    }
    write(tree, entropy, EnsembleVersion::FIRST)
}

/// Returns the transaction that sets the ensemble version. It also creates the secret from
/// `entropy`, unless the tree already has one.
pub fn write(
    tree: &Tree,
    entropy: &[u8; SECRET_BYTES],
    version: EnsembleVersion,
) -> Option<TxnBody> {
    let number = version.0.to_be_bytes();
    let suffix: &[u8] = if version > EnsembleVersion::FIRST {
        &number
    } else {
        &[]
    };
    if let Some(Secret { key, imported, .. }) = Secret::of(tree) {
        return Some(TxnBody::SetData {
            path: PATH.to_owned(),
            data: [key, imported.as_flattened(), suffix].concat().into(),
            version: tree.node(PATH)?.version, // It counts only the replacements of the secret.
        });
    }
    let mut data = entropy.to_vec();
    let ids = tree.sessions().keys().take(MAX_IMPORTED_SESSIONS);
    data.extend(ids.flat_map(|session| session.0.to_be_bytes()));
    data.extend(suffix);
    write_private(tree, PATH, data)
}

/// Returns the data of the hidden znode at `path`. A znode with a different ACL is ignored, because
/// a client of ZooKeeper could have created it.
pub(crate) fn read_private<'a>(tree: &'a Tree, path: &str) -> Option<&'a [u8]> {
    let node = tree.node(path).filter(|node| **node.acl == private_acl())?;
    Some(node.data.bytes())
}

/// Returns the transaction that creates or overwrites the hidden znode at `path`, or `None` if its
/// parent does not exist.
pub(crate) fn write_private(tree: &Tree, path: &str, data: Vec<u8>) -> Option<TxnBody> {
    let path = path.to_owned();
    let data = data.into();
    let acl = private_acl().into();
    let Some(node) = tree.node(&path) else {
        return Some(TxnBody::Create {
            parent_cversion: tree.next_parent_cversion(znode::path::parent(&path)?)?,
            path,
            data,
            acl,
            lifetime: Lifetime::Persistent,
        });
    };
    let version = znode::version_after(node.version);
    let set_data = TxnBody::SetData {
        path: path.clone(),
        data,
        version,
    };
    if *node.acl == acl {
        return Some(set_data);
    }
    // A client created a znode at this path, so its ACL must be replaced too.
    let version = znode::version_after(node.aversion);
    let set_acl = TxnBody::SetAcl { path, acl, version };
    Some(TxnBody::Multi(vec![set_data, set_acl]))
}

/// Returns an ACL that matches only the superuser. Clients cannot set it, because `super` is not a
/// valid scheme in the ACL of a request.
fn private_acl() -> [Acl; 1] {
    [Acl {
        perms: Perms::ALL,
        who: AuthId::new("super", ""),
    }]
}

/// Derives the password of a session from the secret `key`. It is the HMAC-SHA-256 of the session
/// id, truncated to the 16 bytes that ZooKeeper's clients store.
pub fn password(key: &[u8], session: SessionId) -> Bytes {
    let mut mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC accepts any key length");
    mac.update(&session.0.to_be_bytes());
    Bytes::copy_from_slice(&mac.finalize().into_bytes()[..16])
}

/// Returns the password that keepright accepts for a session imported from a ZooKeeper data
/// directory, so that its client can resume it. No session that keepright opens has this password.
fn imported_password(session: SessionId) -> Bytes {
    const FACTOR: u64 = 0x5_DEEC_E66D;
    const MASK: u64 = (1 << 48) - 1;
    let mut state = (session.0 as u64 ^ 0xB341_5C00 ^ FACTOR) & MASK;
    let password = (0..4).flat_map(|_| {
        state = state.wrapping_mul(FACTOR).wrapping_add(0xB) & MASK;
        ((state >> 16) as u32).to_le_bytes()
    });
    password.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use keepright_data::znode::{Data, Txn, acl};
    use keepright_types::{Epoch, Zxid};

    fn apply(tree: &mut Tree, session: i64, body: TxnBody) {
        let zxid = Zxid(tree.last_zxid().0.max(Zxid::new(Epoch(1), 0).0) + 1);
        let txn = Txn {
            session: SessionId(session),
            cxid: 0,
            time: 0,
            body,
            digest: None,
        };
        assert!(tree.apply(zxid, &txn).outcome.is_ok(), "{txn:?}");
    }

    /// Returns a tree with imported sessions and a secret.
    fn tree(sessions: &[i64], entropy: u8) -> Tree {
        let mut tree = Tree::default();
        for session in sessions {
            apply(
                &mut tree,
                *session,
                TxnBody::CreateSession { timeout_ms: 1 },
            );
        }
        let body = creation(&tree, &[entropy; SECRET_BYTES]).unwrap();
        apply(&mut tree, 0, body);
        assert_eq!(creation(&tree, &[entropy; SECRET_BYTES]), None);
        tree
    }

    #[test]
    fn password_is_valid_only_for_its_session_and_ensemble() {
        let (tree, other) = (tree(&[], 1), tree(&[], 2));
        let secret = Secret::of(&tree).unwrap();
        let password = secret.password(SessionId(7));
        assert_eq!(password.len(), 16);
        assert!(secret.verify(SessionId(7), &password));
        assert!(!secret.verify(SessionId(8), &password));
        assert!(!secret.verify(SessionId(7), b""));
        assert!(!secret.verify(SessionId(7), &imported_password(SessionId(7))));
        assert!(!Secret::of(&other).unwrap().verify(SessionId(7), &password));
    }

    /// This is test case 1 of RFC 4231.
    #[test]
    fn password_is_a_truncated_hmac() {
        let session = SessionId(i64::from_be_bytes(*b"Hi There"));
        let expected = 0xb034_4c61_d8db_3853_5ca8_afce_af0b_f12b_u128;
        assert_eq!(password(&[0x0b; 20], session)[..], expected.to_be_bytes());
    }

    #[test]
    fn imported_session_keeps_its_password() {
        let cases = [
            (-1, "20f62cb5648dc2d771471c8a2486a9ee"),
            (0x0100_00ab_cdef_0001, "76b39f6d54c3bc4f6ebe2fdff1198ecf"),
            (0x100_0000_0000_0000, "f22acd4a97e69d6d20a49bb638eadb38"),
        ];
        let tree = tree(&cases.map(|(id, _)| id), 1);
        let secret = Secret::of(&tree).unwrap();
        for (id, expected) in cases {
            let password = secret.password(SessionId(id));
            let hex: String = password.iter().map(|byte| format!("{byte:02x}")).collect();
            assert_eq!(hex, expected);
            assert!(secret.verify(SessionId(id), &password));
        }
        assert!(!secret.verify(SessionId(5), &imported_password(SessionId(5))));
    }

    #[test]
    fn session_that_zookeeper_opens_after_a_rollback_keeps_its_password() {
        let mut tree = tree(&[], 1);
        for (session, is_imported) in [
            (SessionId(0x0100_00ab_cdef_0001), true),
            (tracker::session_id(1, 7, 1), false),
        ] {
            assert_ne!(password_in(&tree, session), imported_password(session));
            apply(
                &mut tree,
                session.0,
                TxnBody::CreateSession { timeout_ms: 1 },
            );
            assert_eq!(
                password_in(&tree, session) == imported_password(session),
                is_imported
            );
        }
    }

    #[test]
    fn client_znode_at_the_secret_path_is_overwritten() {
        let mut tree = Tree::default();
        let body = TxnBody::Create {
            path: PATH.into(),
            data: Data::from(vec![0; SECRET_BYTES]),
            acl: acl::open_unsafe(),
            lifetime: Lifetime::Persistent,
            parent_cversion: 1,
        };
        apply(&mut tree, 1, body);
        assert!(Secret::of(&tree).is_none());
        let body = creation(&tree, &[9; SECRET_BYTES]).unwrap();
        apply(&mut tree, 0, body);
        assert_eq!(Secret::of(&tree).unwrap().key, &[9; SECRET_BYTES]);
    }
}
