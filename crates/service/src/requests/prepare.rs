//! Validates a write on the leader and converts it to a transaction.
//!
//! The functions here read the tree that includes all earlier proposals, and never change it. They
//! return only transactions that [`Tree::apply`] accepts. The checks and their order follow
//! ZooKeeper, because clients depend on which error they get.
//!
//! Spec: `spec/service/service.md`. Deviations from ZooKeeper: D36 and D65 in
//! `spec/deviations.toml`.

use crate::Config;
#[cfg(feature = "mutants")]
use crate::hooks::condition::Condition::MayOwnEphemerals;
use crate::payload::{agreed, new_txn};
use crate::requests::classify::Operation;
use crate::requests::keeper;
use crate::requests::{counters, visible, work};
use crate::tenants::{LIMITS_PATH, Limits};
use keepright_data::jute::CreateMode;
use keepright_data::znode;
use keepright_data::znode::quota::Growth;
use keepright_data::znode::{
    Acl, AclList, CONFIG, Data, ErrorCode, Identities, Lifetime, Node, Perms, SessionId, Tree, Ttl,
    TxnBody, acl, path,
};
use keepright_types::Zxid;
use keepright_zab::mutant;
use std::fmt::Write;

/// The znodes that cannot be deleted.
const SPECIAL_PATHS: [&str; 4] = ["/", "/zookeeper", "/zookeeper/quota", CONFIG];

/// A version that matches every version.
pub(crate) const ANY_VERSION: i32 = -1;

/// The client that requested a write, and the configuration that applies to it.
#[derive(Clone, Copy, Debug)]
pub struct Requester<'a> {
    /// The client's session.
    pub session: SessionId,
    /// The identities of its connection.
    pub auth: &'a Identities,
    /// Whether the session is local to one server, and therefore cannot own ephemerals.
    pub is_local: bool,
    /// The leader's configuration.
    pub config: &'a Config,
}

impl Requester<'_> {
    /// Fails with `NoAuth` unless the client is a superuser. Each operator's request needs this,
    /// except for ZooKeeper's reconfig. No ACL grants it, because clients can change ACLs.
    pub(crate) fn require_superuser(self) -> Result<(), ErrorCode> {
        self.auth
            .is_superuser()
            .then_some(())
            .ok_or(ErrorCode::NoAuth)
    }
}

/// Validates an operation against `tree` and returns its transaction, or the error for the client.
///
/// # Errors
/// Fails if the path, the ACL, the version or a quota forbids the operation.
pub fn operation(
    tree: &Tree,
    requester: Requester,
    operation: Operation,
) -> Result<TxnBody, ErrorCode> {
    match operation {
        Operation::Create {
            path,
            data,
            acl,
            mode,
        } => create(tree, requester, path, data, &acl, mode),
        Operation::Delete { path, version } => delete(tree, requester, path, version),
        Operation::SetData {
            path,
            data,
            version,
        } => {
            let node = valid_node(tree, &path)?;
            permit(&node, Perms::WRITE, requester)?;
            if path == CONFIG && agreed(tree).is_some() {
                return Err(ErrorCode::BadArguments); // The znode defines the membership (D65).
            }
            protect_limits(requester, &path, &data)?;
            let bytes = data.len() as i64 - node.data.len() as i64;
            stay_within_quota(tree, requester, &path, Growth { count: 0, bytes })?;
            Ok(TxnBody::SetData {
                version: next_version(node.version, version)?,
                path,
                data,
            })
        }
        Operation::SetAcl { path, acl, version } => {
            validate(&path)?;
            let acl = stored_acl(&acl, requester)?;
            let node = valid_node(tree, &path)?;
            permit(&node, Perms::ADMIN, requester)?;
            protect_limits(requester, &path, &[])?;
            Ok(TxnBody::SetAcl {
                version: next_version(node.aversion, version)?,
                path,
                acl,
            })
        }
        Operation::Check { path, version } => {
            check(tree, requester, &path, version)?;
            Ok(TxnBody::Check { path, version })
        }
        Operation::Keeper(requested) => keeper::writes::operation(tree, requester, requested),
        Operation::RaiseCounter { .. } => Err(ErrorCode::Unimplemented), // It needs a multi.
    }
}

/// Returns the znode at `path` if the client may read it and it has the expected version.
pub(crate) fn check<'a>(
    tree: &'a Tree,
    requester: Requester,
    path: &str,
    version: i32,
) -> Result<Node<'a>, ErrorCode> {
    let node = valid_node(tree, path)?;
    permit(&node, Perms::READ, requester)?;
    next_version(node.version, version)?;
    Ok(node)
}

/// Prepares a multi. Each operation sees the effects of those before it. If one fails, the
/// transaction changes nothing and records a result for each operation.
pub fn multi(tree: &Tree, zxid: Zxid, requester: Requester, operations: Vec<Operation>) -> TxnBody {
    let mut scratch = tree.clone();
    let mut bodies = Vec::with_capacity(operations.len());
    let count = operations.len();
    let mut extra_work = 0;
    for (number, requested) in operations.into_iter().enumerate() {
        let prepared = match requested {
            Operation::RaiseCounter {
                path,
                is_version,
                to,
            } => counters::raise(&scratch, zxid, requester, path, is_version, to),
            requested => operation(&scratch, requester, requested),
        };
        match prepared {
            Ok(body) => {
                let txn = new_txn(requester.session, 0, 0, body);
                // Later operations need the change, but not its outcome.
                let _ = scratch.apply_unwatched(zxid, &txn);
                match work::of_write(&scratch, &txn.body, count) {
                    1.. if extra_work > work::MAX_EXTRA => {
                        return failed_multi(count, number, ErrorCode::BadArguments);
                    }
                    more => extra_work += more,
                }
                match txn.body {
                    TxnBody::Multi(parts) => bodies.extend(parts),
                    body => bodies.push(body),
                }
            }
            Err(error) => {
                mutant!(requester.config.hooks, return multi_failed(&bodies));
                return failed_multi(count, number, error);
            }
        }
    }
    TxnBody::Multi(bodies)
}

/// Returns the transaction for a multi of `count` operations that fails at the index `number`.
pub(crate) fn failed_multi(count: usize, number: usize, error: ErrorCode) -> TxnBody {
    let mut results = vec![None; number];
    results.push(Some(error));
    results.resize(count, Some(ErrorCode::RuntimeInconsistency));
    TxnBody::FailedMulti(results)
}

pub(crate) fn create(
    tree: &Tree,
    requester: Requester,
    mut path: String,
    data: Data,
    acl: &[Acl],
    mode: CreateMode,
) -> Result<TxnBody, ErrorCode> {
    let config = requester.config;
    let (lifetime, sequential) = lifetime(config, mode)?;
    let may_own = !requester.is_local;
    mutant!(config.hooks, may_own = condition(MayOwnEphemerals));
    if lifetime == Lifetime::Ephemeral && !may_own {
        return Err(ErrorCode::EphemeralOnLocalSession);
    }
    if !path.contains('/') || path.contains('\0') {
        return Err(ErrorCode::BadArguments);
    }
    let acl = stored_acl(acl, requester)?;
    // The root has no parent. Creating it fails below, because it always exists.
    let parent_path = path::parent(&path).unwrap_or("/");
    let parent = visible::node(tree, parent_path).ok_or(ErrorCode::NoNode)?;
    permit(&parent, Perms::CREATE, requester)?;
    let sequence = parent.cversion;
    let parent_cversion = parent.cversion.wrapping_add(1);
    if sequential {
        mutant!(config.hooks, sequence = sequence_number(&parent));
        path.reserve_exact(10);
        let _ = write!(path, "{sequence:010}"); // Writing to a string cannot fail.
    }
    validate(&path)?;
    protect_limits(requester, &path, &data)?;
    if tree.contains(&path) {
        return Err(ErrorCode::NodeExists);
    }
    if parent.is_ephemeral() {
        return Err(ErrorCode::NoChildrenForEphemerals);
    }
    let bytes = data.len() as i64;
    stay_within_quota(tree, requester, &path, Growth { count: 1, bytes })?;
    Ok(TxnBody::Create {
        path,
        data,
        acl,
        lifetime,
        parent_cversion,
    })
}

/// Converts the ACL of a request. Its length is limited, because each access may check all of it.
fn stored_acl(acl: &[Acl], requester: Requester) -> Result<AclList, ErrorCode> {
    let acl = acl::fixup(acl, requester.auth, requester.config.schemes)?;
    let fits = acl.len() <= requester.config.max_acl_entries; // D261
    fits.then_some(acl).ok_or(ErrorCode::InvalidAcl)
}

/// Returns the lifetime of a znode created with `mode`, and whether its name is sequential.
fn lifetime(config: &Config, mode: CreateMode) -> Result<(Lifetime, bool), ErrorCode> {
    let ttl = |ms| match (config.extended_types, Ttl::new(ms)) {
        (false, _) => Err(ErrorCode::Unimplemented),
        (true, Some(ttl)) => Ok(Lifetime::Ttl(ttl)),
        (true, None) => Err(ErrorCode::BadArguments),
    };
    Ok(match mode {
        CreateMode::Persistent => (Lifetime::Persistent, false),
        CreateMode::Ephemeral => (Lifetime::Ephemeral, false),
        CreateMode::PersistentSequential => (Lifetime::Persistent, true),
        CreateMode::EphemeralSequential => (Lifetime::Ephemeral, true),
        CreateMode::Container => (Lifetime::Container, false),
        CreateMode::SequentialContainer => (Lifetime::Container, true),
        CreateMode::Ttl(ms) => (ttl(ms)?, false),
        CreateMode::SequentialTtl(ms) => (ttl(ms)?, true),
        CreateMode::Other(_) => return Err(ErrorCode::BadArguments),
    })
}

/// Lets only a superuser change the limits of tenants, and only to valid `data`. ACLs cannot ensure
/// this, because every client may create and delete the children of `/zookeeper`.
fn protect_limits(requester: Requester, path: &str, data: &[u8]) -> Result<(), ErrorCode> {
    // A child would prevent the deletion of the znode.
    let rest = path.strip_prefix(LIMITS_PATH);
    if rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/')) {
        requester.require_superuser()?;
        Limits::parse(data).map_err(|_| ErrorCode::BadArguments)?;
    }
    Ok(())
}

fn stay_within_quota(
    tree: &Tree,
    requester: Requester,
    path: &str,
    growth: Growth,
) -> Result<(), ErrorCode> {
    let is_hard = |excess: &znode::quota::QuotaViolation| excess.is_hard;
    if requester.config.enforce_quota && tree.excess(path, growth).iter().any(is_hard) {
        return Err(ErrorCode::QuotaExceeded);
    }
    Ok(())
}

pub(crate) fn delete(
    tree: &Tree,
    requester: Requester,
    path: String,
    version: i32,
) -> Result<TxnBody, ErrorCode> {
    if path.contains('\0') || SPECIAL_PATHS.contains(&path.as_str()) {
        return Err(ErrorCode::BadArguments);
    }
    let parent = path::parent(&path).ok_or(ErrorCode::BadArguments)?;
    let parent = visible::node(tree, parent).ok_or(ErrorCode::NoNode)?;
    permit(&parent, Perms::DELETE, requester)?;
    let node = visible::node(tree, &path).ok_or(ErrorCode::NoNode)?;
    next_version(node.version, version)?;
    protect_limits(requester, &path, &[])?;
    if node.num_children > 0 {
        return Err(ErrorCode::NotEmpty);
    }
    Ok(TxnBody::Delete { path })
}

fn validate(path: &str) -> Result<(), ErrorCode> {
    path::validate(path).map_err(|_| ErrorCode::BadArguments)
}

pub(crate) fn valid_node<'a>(tree: &'a Tree, path: &str) -> Result<Node<'a>, ErrorCode> {
    validate(path)?;
    visible::node(tree, path).ok_or(ErrorCode::NoNode)
}

/// Fails with `NoAuth` unless the requester has `perms` on the znode.
pub(crate) fn permit(node: &Node<'_>, perms: Perms, requester: Requester) -> Result<(), ErrorCode> {
    visible::permit(node, perms, requester.auth)
}

/// Returns the version after `current`, or `BadVersion` if the client expects a different one.
fn next_version(current: i32, expected: i32) -> Result<i32, ErrorCode> {
    if expected == ANY_VERSION || expected == current {
        Ok(znode::version_after(current))
    } else {
        Err(ErrorCode::BadVersion)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keepright_data::znode::AuthId;
    use keepright_data::znode::Txn;
    use keepright_types::{Epoch, ServerId};
    use std::assert_matches;
    use std::sync::LazyLock;
    use std::time::Duration;

    fn create_of(path: &str, mode: CreateMode) -> Operation {
        Operation::Create {
            path: path.into(),
            data: Data::default(),
            acl: acl::open_unsafe(),
            mode,
        }
    }

    fn delete_of(path: &str, version: i32) -> Operation {
        let path = path.into();
        Operation::Delete { path, version }
    }

    fn set_of(path: &str, version: i32) -> Operation {
        Operation::SetData {
            path: path.into(),
            data: Data::default(),
            version,
        }
    }

    const PERSISTENT: CreateMode = CreateMode::Persistent;

    fn requester() -> Requester<'static> {
        static CONFIG: LazyLock<Config> =
            LazyLock::new(|| Config::new(ServerId(1), 1, Duration::from_secs(2)));
        static ANONYMOUS: LazyLock<Identities> = LazyLock::new(Identities::default);
        Requester {
            session: SessionId(1),
            auth: &ANONYMOUS,
            is_local: false,
            config: &CONFIG,
        }
    }

    fn tree_with(paths: &[(&str, CreateMode)]) -> Tree {
        let mut tree = Tree::default();
        for (counter, (path, mode)) in (1..).zip(paths) {
            let body = operation(&tree, requester(), create_of(path, *mode)).unwrap();
            let txn = Txn {
                session: SessionId(1),
                cxid: 0,
                time: 0,
                body,
                digest: None,
            };
            let applied = tree.apply(Zxid::new(Epoch(1), counter), &txn);
            assert!(applied.outcome.is_ok());
        }
        tree
    }

    #[test]
    fn invalid_requests_fail_with_zookeepers_error_codes() {
        let tree = tree_with(&[
            ("/a", PERSISTENT),
            ("/a/b", PERSISTENT),
            ("/e", CreateMode::Ephemeral),
        ]);
        let fails = |requested, code| {
            let context = format!("{requested:?}");
            assert_eq!(
                operation(&tree, requester(), requested),
                Err(code),
                "{context}"
            );
        };
        fails(create_of("/a", PERSISTENT), ErrorCode::NodeExists);
        fails(create_of("/", PERSISTENT), ErrorCode::NodeExists);
        fails(create_of("/x/y", PERSISTENT), ErrorCode::NoNode);
        fails(create_of("x", PERSISTENT), ErrorCode::BadArguments);
        fails(create_of("/a/../b", PERSISTENT), ErrorCode::NoNode);
        fails(create_of("/a/", PERSISTENT), ErrorCode::BadArguments);
        fails(
            create_of("/e/x", PERSISTENT),
            ErrorCode::NoChildrenForEphemerals,
        );
        fails(delete_of("/", -1), ErrorCode::BadArguments);
        fails(delete_of("/zookeeper", -1), ErrorCode::BadArguments);
        fails(delete_of("/a", -1), ErrorCode::NotEmpty);
        fails(delete_of("/a/b", 1), ErrorCode::BadVersion);
        fails(delete_of("/x", -1), ErrorCode::NoNode);
        fails(set_of("/x", -1), ErrorCode::NoNode);
        fails(set_of("x", -1), ErrorCode::BadArguments);
        fails(set_of("/a", 7), ErrorCode::BadVersion);
        let no_acl = Operation::SetAcl {
            path: "/a".into(),
            acl: vec![],
            version: -1,
        };
        fails(no_acl, ErrorCode::InvalidAcl);
    }

    /// Clients decide what to do next based on the error code.
    #[test]
    fn checks_run_in_zookeepers_order() {
        let tree = tree_with(&[("/a", PERSISTENT), ("/a/b", PERSISTENT)]);
        let no_acl = |path: &str| Operation::Create {
            path: path.into(),
            data: Data::default(),
            acl: [].into(),
            mode: PERSISTENT,
        };
        let set_no_acl = |path: &str| Operation::SetAcl {
            path: path.into(),
            acl: vec![],
            version: 7,
        };
        for (requested, code) in [
            (no_acl("x"), ErrorCode::BadArguments),
            (no_acl("/x\0"), ErrorCode::BadArguments),
            (no_acl("/none/x"), ErrorCode::InvalidAcl),
            (create_of("/none//x", PERSISTENT), ErrorCode::NoNode),
            (set_no_acl("x"), ErrorCode::BadArguments),
            (set_no_acl("/none"), ErrorCode::InvalidAcl),
            (set_of("/none", 7), ErrorCode::NoNode),
            (delete_of("/none/x\0", -1), ErrorCode::BadArguments),
            (delete_of("/a", 7), ErrorCode::BadVersion),
        ] {
            let context = format!("{requested:?}");
            assert_eq!(
                operation(&tree, requester(), requested),
                Err(code),
                "{context}"
            );
        }
    }

    #[test]
    fn no_version_becomes_the_one_that_matches_all() {
        for (old, new) in [(-3, -2), (-2, 0), (-1, 0), (i32::MAX, i32::MIN)] {
            let mut node = Node::initial();
            (node.version, node.aversion) = (old, old);
            let mut builder = znode::TreeBuilder::new(Zxid(1));
            builder.node("/", node).unwrap();
            let tree = builder.finish().unwrap();
            let set_acl = Operation::SetAcl {
                path: "/".into(),
                acl: acl::open_unsafe().to_vec(),
                version: old,
            };
            for requested in [set_of("/", old), set_acl] {
                match operation(&tree, requester(), requested) {
                    Ok(TxnBody::SetData { version, .. } | TxnBody::SetAcl { version, .. }) => {
                        assert_eq!(version, new);
                    }
                    other => panic!("{other:?}"),
                }
            }
        }
    }

    #[test]
    fn sequential_name_ends_with_a_ten_digit_counter() {
        let tree = tree_with(&[("/a", PERSISTENT), ("/a/b", PERSISTENT)]);
        for (requested, made) in [("/a/n-", "/a/n-0000000001"), ("/a/", "/a/0000000001")] {
            match operation(
                &tree,
                requester(),
                create_of(requested, CreateMode::PersistentSequential),
            ) {
                Ok(TxnBody::Create { path, .. }) => assert_eq!(path, made),
                other => panic!("{other:?}"),
            }
        }
    }

    #[test]
    fn multi_operation_sees_earlier_operations() {
        let tree = Tree::default();
        let operations = vec![
            create_of("/m", PERSISTENT),
            create_of("/m/n", PERSISTENT),
            set_of("/m", 0),
            delete_of("/m/n", 0),
            delete_of("/m", 1),
        ];
        let body = multi(&tree, Zxid::new(Epoch(1), 1), requester(), operations);
        assert_matches!(body, TxnBody::Multi(bodies) if bodies.len() == 5);
    }

    #[test]
    fn failed_multi_reports_the_failing_operation() {
        let tree = Tree::default();
        let operations = vec![
            create_of("/m", PERSISTENT),
            set_of("/m", 3),
            delete_of("/m", -1),
        ];
        assert_eq!(
            multi(&tree, Zxid::new(Epoch(1), 1), requester(), operations),
            TxnBody::FailedMulti(vec![
                None,
                Some(ErrorCode::BadVersion),
                Some(ErrorCode::RuntimeInconsistency),
            ])
        );
    }

    #[test]
    fn acl_rejects_clients_that_it_does_not_list() {
        let mut tree = Tree::default();
        let owner = AuthId::digest(b"bob:secret");
        let body = TxnBody::Create {
            path: "/p".into(),
            data: Data::default(),
            acl: [Acl {
                perms: Perms::ALL,
                who: owner.clone(),
            }]
            .into(),
            lifetime: Lifetime::Persistent,
            parent_cversion: 1,
        };
        let txn = Txn {
            session: SessionId(1),
            cxid: 0,
            time: 0,
            body,
            digest: None,
        };
        assert!(tree.apply(Zxid::new(Epoch(1), 1), &txn).outcome.is_ok());
        assert_eq!(
            operation(&tree, requester(), set_of("/p", -1)),
            Err(ErrorCode::NoAuth)
        );
        let bob = Requester {
            auth: &[owner].into(),
            ..requester()
        };
        assert!(operation(&tree, bob, set_of("/p", -1)).is_ok());
    }
}
