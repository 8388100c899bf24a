//! The mutants of a keepright server in a mixed ensemble, and the invariant that each must violate.
//!
//! A mutant changes the packets or the configuration of the server, so the gateway needs no hooks.
//!
//! Spec: `spec/invariants.toml`.

use crate::bounds::Bounds;
use crate::bug::Bug;
use crate::keepright::Zxids;
use crate::world::{Server, is_start};
use explore::registry::Case;
use migration::{Event, Link, Packet};
use types::quorum::{Membership, ServerSet};
use types::{ServerId, Zxid};
use zab::{Commit, Message};

/// All mutants.
pub const ALL: &[Case<Bug, Bounds>] = &[
    Case {
        name: "commit_before_uptodate",
        invariant: "mixed_committed_survives",
        bounds: Bounds::new(1, 1, 0, 0),
        mutant: Bug::CommitsEarly,
    },
    Case {
        name: "snap_counts_as_committed",
        invariant: "mixed_learner_keeps_up",
        bounds: Bounds::new(2, 2, 1, 0).joins(1).snap(),
        mutant: Bug::SnapshotsAreCommitted,
    },
    Case {
        name: "fuzzy_snapshot_kept",
        invariant: "mixed_snapshot_is_exact",
        bounds: Bounds::new(1, 1, 1, 0).joins(1).snap(),
        mutant: Bug::KeepsFuzzySnapshots,
    },
    Case {
        name: "gateway_skips_acks",
        invariant: "mixed_learner_keeps_up",
        bounds: Bounds::new(1, 1, 2, 0),
        mutant: Bug::AcksAreCumulative,
    },
    Case {
        name: "newer_follower_ignored",
        invariant: "mixed_committed_survives",
        bounds: Bounds::new(1, 1, 0, 0),
        mutant: Bug::IgnoresNewerFollower,
    },
    Case {
        name: "last_zxid_understated",
        invariant: "mixed_committed_survives",
        bounds: Bounds::new(1, 1, 0, 0),
        mutant: Bug::UnderstatesLastZxid,
    },
    Case {
        name: "gateway_acks_before_save",
        invariant: "mixed_durable_before_sent",
        bounds: Bounds::new(1, 1, 0, 0),
        mutant: Bug::SavesAreInstant,
    },
    Case {
        name: "other_voters_ignored",
        invariant: "mixed_one_leader_per_epoch",
        bounds: Bounds::new(1, 2, 0, 0),
        mutant: Bug::HasOtherVoters,
    },
    Case {
        name: "follower_crash_after_epoch",
        invariant: "mixed_committed_survives",
        bounds: Bounds::new(1, 1, 0, 1).epoch_first(),
        mutant: Bug::CrashAfterEpoch,
    },
];

impl Bug {
    pub(crate) fn configure(self, config: &mut zab::Config) {
        match self {
            Self::SnapshotsAreCommitted => config.provisional_snapshots = false,
            Self::HasOtherVoters => {
                config.membership = Membership::majority(ServerSet::of(ServerId(3)));
            }
            _ => {}
        }
    }

    /// Returns the events into which a keepright `server` turns a packet.
    pub(crate) fn on_receive(
        self,
        link: Link,
        mut packet: Packet<Zxids>,
        server: &Server,
    ) -> Vec<Event<Zxids>> {
        let is_serving = server.served().is_some();
        match (self, link, &mut packet) {
            (Self::CommitsEarly, Link::Leader(leader), &mut Packet::NewLeader(epoch, _)) => {
                let commit = Message::Commit(Commit {
                    epoch,
                    zxid: Zxid::new(epoch, 0),
                    counts: true,
                });
                return vec![Event::Received(link, packet), Event::Peer(leader, commit)];
            }
            (Self::KeepsFuzzySnapshots, _, Packet::Commit(_)) if !is_serving => return Vec::new(),
            (Self::IgnoresNewerFollower, _, Packet::AckEpoch { last_zxid, .. }) => {
                *last_zxid = Zxid::ZERO;
            }
            _ => {}
        }
        vec![Event::Received(link, packet)]
    }

    /// Returns the packet that a keepright `server` sends in place of `packet`.
    pub(crate) fn on_send(
        self,
        mut packet: Packet<Zxids>,
        server: &Server,
    ) -> Option<Packet<Zxids>> {
        match (self, &mut packet, server) {
            (Self::UnderstatesLastZxid, Packet::AckEpoch { last_zxid, .. }, _) => {
                *last_zxid = Zxid::ZERO;
            }
            (Self::AcksAreCumulative, Packet::Ack(zxid), Server::Keepright(it))
                if !is_start(*zxid) && *zxid < it.zab.summary().last_zxid =>
            {
                return None;
            }
            _ => {}
        }
        Some(packet)
    }
}
