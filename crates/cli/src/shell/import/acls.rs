//! The ACLs that znodes have while an import is incomplete.
//!
//! A znode is *unfinished* if the import must write it again after its creation. Its ACL then has
//! the exported entries, a marker, and possibly entries for the importing user. The marker lets a
//! later run distinguish such a znode from one that another client has written.

use crate::shell::transfer::is_masked;
use keepright_data::znode::{Acl, AuthId, Identities, Perms, acl};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;

/// The permissions that a session needs to finish a znode.
const NEEDED: [Perms; 4] = [Perms::READ, Perms::WRITE, Perms::CREATE, Perms::ADMIN];

/// Returns an entry that grants nothing, and that every server accepts.
fn marker() -> Acl {
    Acl {
        perms: Perms::default(),
        who: AuthId::ip(Ipv4Addr::UNSPECIFIED.into()),
    }
}

/// Returns whether a znode with this ACL is unfinished.
pub fn is_unfinished(acl: &[Acl]) -> bool {
    permanent(acl).len() < acl.len()
}

/// Returns the entries that remain when the znode is finished.
pub fn permanent(acl: &[Acl]) -> &[Acl] {
    let marker = marker();
    // The first entry always remains, because an empty ACL would allow everything.
    let last = acl.iter().skip(1).position(|it| *it == marker);
    last.map_or(acl, |last| &acl[..=last])
}

/// Returns whether every client has a permission.
pub fn is_public(acl: &[Acl], permission: Perms) -> bool {
    acl::permits(acl, permission, &Identities::default())
}

/// Returns whether every client could finish a znode with this ACL.
pub fn lets_anyone_finish(acl: &[Acl]) -> bool {
    NEEDED.iter().all(|it| is_public(acl, *it))
}

/// Returns the ACL of an unfinished znode. An open ACL would instead expose it to every client.
pub fn unfinished(acl: &[Acl], adds_own_user: bool) -> Vec<Acl> {
    let own = adds_own_user.then(|| Acl {
        perms: Perms(NEEDED.iter().map(|it| it.0).sum()),
        who: AuthId::new("auth", ""),
    });
    acl.iter().cloned().chain([marker()]).chain(own).collect()
}

/// Returns whether the permanent entries of `present` are those of `wanted`. A server removes
/// repeated entries, and hides password hashes from a session without the ADMIN permission.
pub fn matches(present: &[Acl], wanted: &[Acl]) -> bool {
    let hides_hashes = present.iter().any(is_masked);
    let comparable = |entry: &Acl| {
        let mut entry = entry.clone();
        if hides_hashes && entry.who.scheme == "digest" {
            entry
                .who
                .id
                .truncate(entry.who.id.find(':').unwrap_or_default());
        }
        entry
    };
    let entries = |acl: &[Acl]| BTreeSet::from_iter(acl.iter().map(comparable));
    entries(permanent(present)) == entries(wanted)
}

/// Returns `present` with only those readers that both ACLs allow. No request changes the data and
/// the ACL together, so this ACL protects both values while the data is replaced.
pub fn with_common_readers(present: &[Acl], wanted: &[Acl]) -> Vec<Acl> {
    let may_read = |acl: &[Acl], who: &AuthId| {
        let mut readers = acl.iter().filter(|it| it.perms.intersects(Perms::READ));
        readers.any(|it| it.who == *who || it.who == AuthId::anyone())
    };
    let mut common = present.to_vec();
    for entry in common.iter_mut().filter(|it| !may_read(wanted, &it.who)) {
        entry.perms.0 &= !Perms::READ.0;
    }
    for Acl { who, .. } in wanted {
        if may_read(wanted, who) && may_read(present, who) && !may_read(&common, who) {
            common.push(Acl {
                perms: Perms::READ,
                who: who.clone(),
            });
        }
    }
    common
}
