//! What the event loop tells of the server, for four-letter words, metrics and the AdminServer.
//!
//! Spec: `spec/6-server.md`, "Four-letter words". What it must never do: cost more the more there is in the tree. What may be large shares its
//! memory with the state.

use members::PeerAddress;
use metrics::{Seen, Spread};
use peer::transport::Counters;
use service::Stats;
use service::quorum::QuorumStatus;
use service::watches::Watches;
use std::collections::BTreeMap;
use std::time::Duration;
use storage::Loading;
use types::persistent::Vector;
use types::quorum::ServerSet;
use types::{Epoch, ServerId, Zxid};
use znode::Tree;

/// What the event loop knows of the server.
#[derive(Clone, Debug)]
pub struct Status {
    pub stats: Stats,
    /// How long flushes of the disk took, and how many saves are not durable yet.
    pub flushes: Spread,
    pub unsaved: usize,
    /// How many of them took longer than `fsync.warningthresholdms`.
    pub slow_flushes: u64,
    /// How long snapshots took.
    pub snapshots: Spread,
    pub start: Start,
    /// When the certificate ends that this server shows to the others, in seconds since the Unix epoch.
    pub valid_until: Option<i64>,
    pub seen: Seen,
    pub epoch: Epoch,
    /// What has come to nothing between the servers.
    pub datagrams: Counters,
    /// Whom each server hears that this one hears.
    pub links: BTreeMap<ServerId, ServerSet>,
    pub quorum: QuorumStatus,
    /// The members of the ensemble; empty if this server stands alone.
    pub servers: BTreeMap<ServerId, PeerAddress>,
    pub tree: Tree,
    /// Its digests after some of the last transactions.
    pub digests: Vector<(Zxid, u64)>,
    pub watches: Watches,
}

/// How long the start took.
#[derive(Clone, Copy, Debug)]
pub struct Start {
    /// Everything with the data directory.
    pub opened: Duration,
    pub loading: Loading,
}
