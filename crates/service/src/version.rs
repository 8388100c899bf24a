//! The ensemble version of a tree or a history, and the versions that the other servers support.
//!
//! The version is stored together with the ensemble's [secret], so it is replicated like any znode.
//! A tree without a secret has ZooKeeper's version. The transaction that finalizes a migration is
//! therefore an ordinary increase of the version.
//!
//! Spec: `spec/server/versions.md`.

use crate::payload::{ZooKeeper, internal_txn};
use crate::sessions::secret::{self, Secret};
use crate::{Config, Env, Service, ServingRole};
use keepright_types::version::{Build, EnsembleVersion};
use keepright_types::{ServerId, Zxid};
use keepright_wire::znode::{Tree, TxnBody};
use keepright_zab::History;

/// Returns the ensemble version that is stored in `tree`.
pub fn of_tree(tree: &Tree) -> EnsembleVersion {
    Secret::of(tree).map_or(EnsembleVersion::ZOOKEEPER, |secret| secret.version)
}

/// Returns the ensemble version at the end of `history`, which may not be committed. This reads all
/// transactions after the snapshot.
pub fn of_history(history: &History<ZooKeeper>) -> EnsembleVersion {
    let snapshot = history.snapshot();
    let mut tree = snapshot.state.clone();
    for entry in history.after(snapshot.zxid) {
        for change in changes(&entry.txn.body) {
            // A change fails only if a fuzzy snapshot already includes it.
            let _ = tree.apply_unwatched(entry.zxid, &internal_txn(0, change.clone()));
        }
    }
    of_tree(&tree)
}

/// Returns whether a transaction may change the ensemble version.
pub(crate) fn is_changed_by(body: &TxnBody) -> bool {
    changes(body).next().is_some()
}

/// Iterates over the parts of a transaction that write the znode with the version.
fn changes(body: &TxnBody) -> impl Iterator<Item = &TxnBody> {
    use TxnBody::{Create, Delete, Multi, SetAcl, SetData};
    let parts = match body {
        Multi(parts) => parts,
        body => std::slice::from_ref(body),
    };
    parts.iter().filter(|part| match part {
        // The znode cannot be deleted before its child.
        Delete { path } => path.starts_with(secret::PATH),
        Create { path, .. } | SetData { path, .. } | SetAcl { path, .. } => path == secret::PATH,
        _ => false,
    })
}

/// The result of [`of_history`] for a history that changes in small steps.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct LoggedVersion {
    /// The last zxid of the history at the last update.
    through: Zxid,
    pub(crate) version: EnsembleVersion,
}

impl LoggedVersion {
    pub(crate) fn update(&mut self, history: &History<ZooKeeper>) {
        let is_extended = history.start() <= self.through && history.contains(self.through);
        if !is_extended
            || history
                .after(self.through)
                .any(|it| is_changed_by(&it.txn.body))
        {
            self.version = of_history(history);
        }
        self.through = history.last_zxid();
    }
}

impl Service {
    /// Returns the ensemble version after the last applied transaction.
    pub fn version(&self) -> EnsembleVersion {
        self.version
    }

    /// Records the versions that a new process of the server `peer` supports.
    pub fn on_build(&mut self, env: &mut Env, peer: ServerId, build: Build) {
        self.builds.insert(peer, build);
        if let ServingRole::Leader(leading) = &mut self.role {
            leading.builds.insert(peer, build);
            // The new process reports a mismatch again if its tree still differs.
            leading.differing.0.remove(peer);
        }
        // This server is about to follow ZooKeeper, whose snapshot may have uncommitted changes.
        if build == Build::ZOOKEEPER && self.is_holding() {
            self.end(env);
        }
    }

    /// Returns whether the ensemble can still return to ZooKeeper. One server with `zookeeperPeers`
    /// is enough, so a key that was forgotten on the leader does not end the migration.
    pub(crate) fn is_migrating(&self, config: &Config) -> bool {
        self.version == EnsembleVersion::ZOOKEEPER
            && (config.is_migrating || self.builds.values().any(|it| it.is_migrating))
    }

    /// Returns whether `leader` may be a ZooKeeper server.
    pub(crate) fn may_be_zookeeper(&self, config: &Config, leader: ServerId) -> bool {
        config.is_migrating
            && leader != config.sid
            && self
                .builds
                .get(&leader)
                .is_none_or(|it| *it == Build::ZOOKEEPER)
    }

    /// Returns whether the leader of the current serving period may be a ZooKeeper server.
    pub(crate) fn may_follow_zookeeper(&self, config: &Config) -> bool {
        let leader = self.leader(config.sid);
        leader.is_some_and(|leader| self.may_be_zookeeper(config, leader))
    }
}
