//! The ids of the invariants, and the report that one of them is violated.

pub(crate) const ZAB: &str = "zab_invariants_hold";
pub(crate) const REFINEMENT: &str = "refinement";
pub(crate) const COMMANDS: &str = "zab_commands_unchanged";
pub(crate) const SYNCHRONIZED: &str = "serves_only_synchronized";
pub(crate) const UNINTERRUPTED: &str = "serving_uninterrupted";
pub(crate) const CONNECTIONS: &str = "connections_need_service";
pub(crate) const TREE: &str = "tree_matches_history";
pub(crate) const SNAPSHOTS: &str = "snapshots_on_schedule";
pub(crate) const EXACTLY_ONCE: &str = "writes_exactly_once";
pub(crate) const IN_ORDER: &str = "writes_in_order";
pub(crate) const SURVIVE: &str = "connections_survive";
pub(crate) const WARNED: &str = "client_warned_before_expiry";
pub(crate) const RESPONSES: &str = "responses_consistent";
pub(crate) const SYNCS: &str = "sync_sees_commits";
pub(crate) const FORWARDING: &str = "forwarding_exact";
pub(crate) const SESSIONS: &str = "session_gets_full_timeout";
pub(crate) const RECONFIG: &str = "reconfig_validated";
pub(crate) const TRANSFER: &str = "transfer_as_requested";
pub(crate) const RECOVERS: &str = "replicas_recover";

use std::hash::Hash;

/// An invariant that is violated, and a description that names the servers and values.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct Violation {
    pub id: &'static str,
    pub why: String,
}
