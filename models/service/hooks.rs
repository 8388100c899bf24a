//! The deliberate bugs that the checker injects into the service.
//!
//! Each mutant changes one decision, through the hooks that the service declares.
//!
//! Spec: `spec/invariants.toml`.

use super::script::TICKED_TIMEOUTS_MS;
use jute::Request;
use service::hooks::{Condition, Hooks, watches_mut};
use service::leader::{LeaderState, NO_CXID};
use service::requests::classify::{Disposition, Read, Submission, Write};
use service::requests::forward::Forward;
use service::watches::{WatchKind, Watches};
use service::{Env, PeerMsg, Service};
use stateright::actor::Id;
use std::sync::{Arc, LazyLock};
use types::persistent::OrdMap;
use types::{ServerId, Zxid};
use znode::{
    Applied, AuthId, ErrorCode, Identities, Node, Outcome, SessionId, Tree, TreeEvent,
    TreeEventKind, Txn, TxnBody, acl,
};

/// A deliberate bug in the service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Mutant {
    /// The production code, without any change.
    #[default]
    Unmodified,
    /// The client's server responds to a write when it forwards it, before it is committed.
    ReplyWhenForwarded,
    /// A read is served immediately, ahead of the connection's pending writes.
    ReadOvertakesWrite,
    /// The leader accepts forwarded writes in arrival order and ignores their sequence numbers.
    ForwardsUnnumbered,
    /// The leader accepts streams that began before its leadership.
    StaleStreamAccepted,
    /// The leader accepts writes from a connection whose session has moved to another one.
    StaleConnectionAccepted,
    /// The leader accepts writes from a closed session.
    EndedSessionWrites,
    /// A session is resumed immediately, even if the client has seen a later zxid.
    ResumeWithoutSync,
    /// Handshake cxids repeat after a restart, so an old transaction can complete a new handshake.
    ConnectCxidReused,
    /// A restarted server reuses its previous incarnation id.
    IncarnationRepeats,
    /// A completed handshake leaves the session without a connection.
    ResumeUnbindsSession,
    /// Forwarded writes are never retransmitted.
    NoForwardRetransmit,
    /// The watches of a closed connection are not removed.
    WatchesLeaked,
    /// A new leader does not track the timeouts of existing sessions.
    OldSessionsUntracked,
    /// The response to a write is sent before its watch events.
    ReplyBeforeEvents,
    /// A one-time watch stays after it fires.
    WatchKept,
    /// A persistent watch is removed when it fires.
    PersistentFiresOnce,
    /// setWatches ignores persistent watches.
    PersistentNotRestored,
    /// setWatches assumes that the client has seen the server's latest zxid.
    SetWatchesFromNow,
    /// Installing a snapshot leaves the client connections open.
    RestoreKeepsConnections,
    /// A sequence number counts the current children instead of all children ever created.
    SequenceCountsChildren,
    /// The leader validates writes against the committed tree and ignores its own proposals.
    ValidateAgainstCommitted,
    /// The leader looks for unused znodes in the committed tree and ignores its own proposals.
    CleanupAgainstCommitted,
    /// The leader deletes a container that never had a child.
    NewContainerDeleted,
    /// A failed multi keeps the operations before the one that failed.
    PartialMulti,
    /// A local session creates ephemerals without becoming global.
    LocalOwnsEphemerals,
    /// Installing a snapshot does not advance the last applied zxid.
    RestoreKeepsZxid,
    /// Watch events are sent without checking the read permission.
    WatchIgnoresAcl,
    /// A server responds to a sync without contacting the leader.
    SyncIsLocal,
    /// setWatches assumes that the client has seen nothing.
    SetWatchesFromZero,
    /// setWatches sets a watch on a deleted znode instead of reporting the deletion.
    MissedDeletionUnreported,
    /// A write with an unknown outcome gets an error that means "no effect".
    InDoubtWriteFails,
    /// A server does not apply its own clients' writes to its tree.
    OriginSkipsWrite,
    /// removeRecursive checks the parent's ACL, but no ACL inside the subtree.
    RemovalIgnoresAcl,
    /// removeRecursive deletes the leaves found so far when it exceeds its limit.
    PartialRemoval,
    /// A learner does not report the requests and pings of its clients to the leader.
    TouchNotSent,
    /// A new leader does not track the timeouts of the existing sessions.
    NewLeaderDropsDeadlines,
    /// A new leader counts the time before its election against the existing sessions.
    NewLeaderKeepsDeadlines,
    /// Only the first change of a transaction fires watches.
    OnlyFirstChangeFires,
    /// A failed multi fires watches.
    FailedMultiFires,
    /// The watch of a listing with data ignores changes to the data of the children.
    ChildDataUnwatched,
    /// An Accepted for an earlier stream counts for the current stream.
    StaleAcceptedCounts,
    /// A StreamRejected for an earlier stream ends the current stream.
    StaleRejectionCounts,
    /// A client can resume a session without its password.
    PasswordIgnored,
    /// Session ids lack the bit that distinguishes them from the owners of TTL znodes.
    SessionIdLooksLikeTtl,
    /// A local session that is upgraded gets the shortest timeout.
    UpgradeLosesTimeout,
    /// The leader lets a connection reattach although it has missed transactions of its session.
    ReattachUnchecked,
    /// A connection that has reattached sends its writes in reverse order.
    ResentInReverse,
    /// A server without a leader never closes its connections.
    HoldUnlimited,
    /// A server sends to its clients after their leases have ended.
    LeaseIgnored,
    /// A leader grants a renewal without the confirmation of a quorum.
    RenewalUnconfirmed,
}

impl Hooks for Mutant {
    fn condition(&self, value: bool, condition: Condition) -> bool {
        match (self, condition) {
            (Self::ReadOvertakesWrite, Condition::ConnectionIsIdle)
            | (Self::EndedSessionWrites, Condition::SessionIsOpen)
            | (Self::StaleConnectionAccepted, Condition::ConnectionOwnsSession)
            | (Self::LocalOwnsEphemerals, Condition::MayOwnEphemerals)
            | (Self::WatchIgnoresAcl, Condition::WatcherMayRead)
            | (Self::PasswordIgnored, Condition::PasswordIsValid)
            | (Self::ReattachUnchecked, Condition::SessionIsUnchanged)
            | (Self::LeaseIgnored, Condition::LeaseIsValid)
            | (Self::RenewalUnconfirmed, Condition::LeaderIsConfirmed)
            | (Self::NewContainerDeleted, Condition::ContainerWasUsed) => true,
            (Self::ResumeWithoutSync, Condition::ServerIsBehind)
            | (Self::NoForwardRetransmit, Condition::OutboxIsEmpty)
            | (Self::StaleStreamAccepted, Condition::StreamIsStale)
            | (Self::LocalOwnsEphemerals, Condition::MayUpgradeSession)
            | (Self::HoldUnlimited, Condition::HoldHasEnded)
            | (Self::ChildDataUnwatched, Condition::ContentsAreWatched)
            | (Self::RemovalIgnoresAcl, Condition::RemovalHasChildren) => false,
            _ => value,
        }
    }

    fn first_connect_cxid(&self, first: i32) -> i32 {
        if *self == Self::ConnectCxidReused {
            0
        } else {
            first
        }
    }

    fn session_generated(&self, session: SessionId) -> SessionId {
        if *self == Self::SessionIdLooksLikeTtl {
            SessionId(session.0 & !(1 << 55))
        } else {
            session
        }
    }

    fn handshake_submitted(&self, service: &mut Service, env: &mut Env, id: Id, is_new: bool) {
        if *self == Self::ResumeWithoutSync && !is_new {
            service.finish_handshake(env, id, Ok(()));
        }
    }

    fn session_bound(&self, sessions: &mut OrdMap<SessionId, Id>, session: SessionId) {
        if *self == Self::ResumeUnbindsSession {
            sessions.remove(&session);
        }
    }

    fn before_removing_watches(&self) -> Option<()> {
        (*self == Self::WatchesLeaked).then_some(())
    }

    fn before_touch(&self, service: &Service) -> Option<()> {
        let is_learner = service.forwarded_in_flight().is_some();
        (*self == Self::TouchNotSent && is_learner).then_some(())
    }

    fn peer_received(&self, mut message: PeerMsg, service: &Service) -> PeerMsg {
        match (self, &mut message) {
            (Self::StaleAcceptedCounts, PeerMsg::Accepted { stream, .. })
            | (Self::StaleRejectionCounts, PeerMsg::StreamRejected { stream, .. }) => {
                *stream = service.stream().unwrap_or(*stream);
            }
            (Self::UpgradeLosesTimeout, PeerMsg::Forward(forward)) => {
                for write in forward.writes.iter_mut().filter(|it| it.cxid == NO_CXID) {
                    if let Write::CreateSession { timeout_ms } = &mut Arc::make_mut(write).write {
                        *timeout_ms = TICKED_TIMEOUTS_MS.0;
                    }
                }
            }
            _ => {}
        }
        message
    }

    fn classified(&self, disposition: Disposition) -> Disposition {
        match disposition {
            Disposition::Sync(read) if *self == Self::SyncIsLocal => Disposition::Read(read),
            disposition => disposition,
        }
    }

    fn before_read(&self, mut read: Read, service: &Service) -> Read {
        if let Read::Request(Request::SetWatches(watches)) = &mut read {
            match self {
                Self::SetWatchesFromNow => watches.relative_zxid = service.applied(),
                Self::SetWatchesFromZero => watches.relative_zxid = Zxid::ZERO,
                Self::PersistentNotRestored => {
                    watches.persistent.clear();
                    watches.recursive.clear();
                }
                Self::MissedDeletionUnreported => {
                    // Treat the watch as if the client were waiting for the znode's creation.
                    let is_deleted = |path: &mut String| !service.tree().contains(path);
                    let deleted = watches.data.extract_if(.., is_deleted);
                    watches.exists.extend(deleted);
                }
                _ => {}
            }
        }
        read
    }

    fn read_identities<'a>(&self, auth: &'a Identities, read: &Read) -> &'a Identities {
        static SUPERUSER: LazyLock<Identities> = LazyLock::new(|| [AuthId::superuser()].into());
        match (self, read) {
            (Self::WatchIgnoresAcl, Read::Request(Request::SetWatches(_))) => &SUPERUSER,
            _ => auth,
        }
    }

    fn write_forwarded(&self, service: &mut Service, env: &mut Env, id: Id, cxid: i32) {
        if *self == Self::ReplyWhenForwarded {
            service.reply_to_write(env, id, cxid, Ok(Outcome::Deleted));
        }
    }

    fn writes_resent(&self, mut writes: Vec<Arc<Submission>>) -> Vec<Arc<Submission>> {
        if *self == Self::ResentInReverse {
            writes.reverse();
        }
        writes
    }

    fn forward_received(
        &self,
        leader: &mut LeaderState,
        origin: ServerId,
        message: &Forward,
    ) -> Option<PeerMsg> {
        (*self == Self::ForwardsUnnumbered).then(|| {
            for write in &message.writes {
                leader.submit(origin, message.stream.incarnation, write.clone());
            }
            let stream = message.stream;
            let through = message.first;
            PeerMsg::Accepted { stream, through }
        })
    }

    fn leader_started(&self, leader: &mut LeaderState) {
        if *self == Self::NewLeaderDropsDeadlines {
            leader.expiry = Default::default();
        }
        match self {
            Self::OldSessionsUntracked => leader.expiry = Default::default(),
            // The election has taken two session ticks.
            Self::NewLeaderKeepsDeadlines => (0..2).for_each(|_| drop(leader.expiry.tick())),
            _ => {}
        }
    }

    fn before_prepare(&self, proposed: &mut Tree, committed: &Tree) {
        if *self == Self::ValidateAgainstCommitted {
            *proposed = committed.clone();
        }
    }

    fn sequence_number(&self, sequence: i32, parent: &Node<'_>) -> i32 {
        if *self == Self::SequenceCountsChildren {
            parent.num_children as i32
        } else {
            sequence
        }
    }

    fn multi_failed(&self, prepared: &[TxnBody]) -> Option<TxnBody> {
        (*self == Self::PartialMulti).then(|| TxnBody::Multi(prepared.to_vec()))
    }

    fn removal_too_large(
        &self,
        tree: &Tree,
        paths: &[String],
    ) -> Option<Result<TxnBody, ErrorCode>> {
        (*self == Self::PartialRemoval).then(|| {
            let is_leaf = |path: &&String| tree.node(path).is_some_and(|n| n.num_children == 0);
            let leaves = paths.iter().rev().filter(is_leaf).cloned();
            let deletions = leaves.map(|path| TxnBody::Delete { path });
            let path = "/".to_owned();
            let version = -1;
            let end = TxnBody::Check { path, version };
            Ok(TxnBody::Multi(deletions.chain([end]).collect()))
        })
    }

    fn cleanup_tree<'a>(&self, proposed: &'a Tree, committed: &'a Tree) -> &'a Tree {
        if *self == Self::CleanupAgainstCommitted {
            committed
        } else {
            proposed
        }
    }

    fn before_apply(
        &self,
        service: &mut Service,
        env: &mut Env,
        zxid: Zxid,
        txn: &Txn,
    ) -> Option<()> {
        let session = Some(txn.session);
        let is_origin = service.connections().any(|c| c.session == session);
        (*self == Self::OriginSkipsWrite && is_origin).then(|| {
            let applied = service.tree().clone().apply(zxid, txn);
            service.on_applied(env, zxid, txn, applied);
        })
    }

    fn before_events(
        &self,
        service: &mut Service,
        env: &mut Env,
        txn: &Txn,
        applied: &Applied,
    ) -> Option<()> {
        match self {
            Self::ReplyBeforeEvents => {
                service.complete(env, txn, applied.outcome.clone());
                service.fire_watches(env, &applied.events);
                return Some(());
            }
            Self::WatchKept => {
                let kept = service.watches().clone();
                service.fire_watches(env, &applied.events);
                *watches_mut(service) = kept;
            }
            Self::OnlyFirstChangeFires => {
                service.fire_watches(env, applied.events.get(..1).unwrap_or_default());
            }
            Self::FailedMultiFires if matches!(txn.body, TxnBody::FailedMulti(_)) => {
                // The transaction names no znode, so the mutant reports each watched one.
                let changed = |(path, _): (&str, Id)| TreeEvent {
                    kind: TreeEventKind::DataChanged,
                    path: path.to_owned(),
                    acl: acl::open_unsafe(),
                };
                let events: Vec<_> = service.watches().iter().map(changed).collect();
                service.fire_watches(env, &events);
            }
            _ => return None,
        }
        service.complete(env, txn, applied.outcome.clone());
        Some(())
    }

    fn watch_fired(&self, watches: &mut Watches, path: &str, id: Id) {
        if *self == Self::PersistentFiresOnce {
            watches.remove(WatchKind::Persistent, path, id);
        }
    }

    fn restored_zxid(&self, zxid: Zxid, previous: Zxid) -> Zxid {
        if *self == Self::RestoreKeepsZxid {
            previous
        } else {
            zxid
        }
    }

    fn restored(&self) -> Option<()> {
        (*self == Self::RestoreKeepsConnections).then_some(())
    }

    fn period_ending(&self, service: &mut Service, env: &mut Env) {
        if *self == Self::InDoubtWriteFails {
            let ids: Vec<Id> = service.connections().map(|c| c.id).collect();
            for id in ids {
                service.fail_connection(env, id, ErrorCode::SessionMoved);
            }
        }
    }
}
