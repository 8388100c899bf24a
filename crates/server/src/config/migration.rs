//! The key `zookeeperPeers`, and the settings that cannot be combined with it.
//!
//! Spec: `spec/server/migration.md`.

use crate::config::error::ConfigError;
use crate::config::parser::Parser;
use keepright_wire::members::Members;

/// The key that lets a server take part in an ensemble of ZooKeeper servers.
pub(crate) const KEY: &str = "zookeeperPeers";
/// The key that makes ZooKeeper's observers connect only to followers.
const OBSERVER_MASTER: &str = "observerMasterPort";

/// The switches that must be off during a migration, each with the reason.
const UNSUPPORTED: [(&str, &str); 3] = [
    (
        "keeper.operations",
        "ZooKeeper cannot perform ClickHouse Keeper's operations",
    ),
    (
        "localSessionsEnabled",
        "local sessions are not supported under a ZooKeeper leader",
    ),
    (
        "readsThroughQuorum",
        "a ZooKeeper leader does not confirm reads with a quorum",
    ),
];

impl Parser {
    /// Checks that the other settings allow a migration, if there is one.
    pub(crate) fn check_migration(&self, members: Option<&Members>) -> Result<(), ConfigError> {
        if !self.get_or(KEY, false) {
            return Ok(());
        }
        let fail = |problem, hint| Err(self.key_error(KEY, problem, hint));
        let Some(members) = members else {
            let hint = "copy the server.N lines of the ZooKeeper ensemble, or remove this line";
            return fail("a standalone server has no peers", hint);
        };
        if members.servers().keys().any(|id| id.0 > u8::MAX.into()) {
            let hint = "stop all servers, and start keepright in their data directories";
            return fail(
                "a running ensemble can migrate only with ids up to 255",
                hint,
            );
        }
        if members.servers().values().any(|it| it.addresses.len() > 1) {
            let hint = "give each server one address, here and in ZooKeeper, until the end";
            return fail(
                "a migration does not support several addresses per server",
                hint,
            );
        }
        let hint = "remove this line on all servers until the migration is final";
        for (key, problem) in UNSUPPORTED {
            if self.get_or(key, false) {
                return Err(self.key_error(key, problem, hint));
            }
        }
        if self.values.contains_key(OBSERVER_MASTER) && !members.membership().observers.is_empty() {
            let problem = "a ZooKeeper observer cannot connect to a keepright follower";
            let hint = "remove this line on all servers, and restart the observers first";
            return Err(self.key_error(OBSERVER_MASTER, problem, hint));
        }
        let problem = "a migration does not support SASL between servers";
        let hint = "use sslQuorum in ZooKeeper, and remove the quorum.auth lines on all servers";
        self.reject(&crate::config::peers::SASL, problem, hint)
    }
}
