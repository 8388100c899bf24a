//! The deliberate bugs that the checker injects into the service.
//!
//! Each mutant changes one decision. Some use the hooks that the service declares. The others
//! change the configuration, an input or an output of a server, so that it behaves as if the
//! decision were wrong. The monitor sees the original configuration and input.
//!
//! Spec: `spec/invariants.toml`.

use crate::service::scenario::TICKED_TIMEOUTS_MS;
use crate::service::steps::Output;
use keepright_data::jute::Request;
use keepright_data::znode::{
    Applied, ErrorCode, Node, Outcome, SessionId, Tree, TreeEvent, TreeEventKind, Txn, TxnBody, acl,
};
use keepright_service::hooks::{Condition, Hooks, watches_mut};
use keepright_service::leader::{LeaderState, NO_CXID};
use keepright_service::replica::read_index::{RoundId, RoundStep};
use keepright_service::replica::{State, Timer};
use keepright_service::requests::classify::{Disposition, Write};
use keepright_service::watches::{Events, WatchKind, Watches};
use keepright_service::{ClientInput, ClientOutput, Env, Input, PeerMsg, Service};
use keepright_types::{ServerId, Zxid};
use stateright::actor::Id;
use std::sync::Arc;
use std::time::Duration;

/// A deliberate bug in the service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd)]
pub enum Mutant {
    /// The client's server responds to a write when it forwards it, before it is committed.
    ReplyWhenForwarded,
    /// A read is served immediately, ahead of the connection's pending writes.
    ReadOvertakesWrite,
    /// The leader accepts writes from a connection whose session has moved to another one.
    StaleConnectionAccepted,
    /// The leader accepts writes from a closed session.
    EndedSessionWrites,
    /// A session is resumed immediately, even if the client has seen a later zxid.
    ResumeWithoutSync,
    /// Handshake cxids repeat after a restart, so an old transaction can complete a new handshake.
    ConnectCxidReused,
    /// The watches of a closed connection are not removed.
    WatchesLeaked,
    /// A response is sent before the connection's events from the backlog.
    ReplyBeforeEvents,
    /// A one-time watch stays after it fires.
    WatchKept,
    /// A persistent watch is removed when it fires.
    PersistentFiresOnce,
    /// Installing a snapshot leaves the client connections open.
    RestoreKeepsConnections,
    /// A sequence number counts the current children instead of all children ever created.
    SequenceCountsChildren,
    /// The leader validates writes against the committed tree and ignores its own proposals.
    ValidateAgainstCommitted,
    /// A failed multi keeps the operations before the one that failed.
    PartialMulti,
    /// A local session creates ephemerals without becoming global.
    LocalOwnsEphemerals,
    /// Watch events are sent without checking the read permission.
    WatchIgnoresAcl,
    /// A server responds to a sync without contacting the leader.
    SyncIsLocal,
    /// A write with an unknown outcome gets an error that means "no effect".
    InDoubtWriteFails,
    /// A server does not apply its own clients' writes to its tree.
    OriginSkipsWrite,
    /// removeRecursive checks the parent's ACL, but no ACL inside the subtree.
    RemovalIgnoresAcl,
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
    /// Session ids lack the bit that distinguishes them from the owners of TTL znodes.
    SessionIdLooksLikeTtl,
    /// The leader lets a connection reattach although it has missed transactions of its session.
    ReattachUnchecked,
    /// A write is applied although an earlier sync of its client waits for a later slice.
    WriteOvertakesSlice,
    /// Watch events are sent without a lease.
    EventsNeedNoLease,
    /// Watch events are withheld until the next renewal, even under a valid lease.
    EventsWaitForRenewal,

    /// The production code, without any change. Only the mutants above this one use hooks.
    Unmodified,

    /// A restarted server reuses its previous incarnation id.
    IncarnationRepeats,
    /// Forwarded writes are never retransmitted.
    NoForwardRetransmit,
    /// setWatches ignores persistent watches.
    PersistentNotRestored,
    /// setWatches assumes that the client has seen the server's latest zxid.
    SetWatchesFromNow,
    /// setWatches assumes that the client has seen nothing.
    SetWatchesFromZero,
    /// setWatches sets a watch on a deleted znode instead of reporting the deletion.
    MissedDeletionUnreported,
    /// A learner does not report the requests and pings of its clients to the leader.
    TouchNotSent,
    /// An Accepted for an earlier stream counts for the current stream.
    StaleAcceptedCounts,
    /// A StreamRejected for an earlier stream ends the current stream.
    StaleRejectionCounts,
    /// A local session that is upgraded gets the shortest timeout.
    UpgradeLosesTimeout,
    /// A replica counts one save too many as durable.
    SavesReportedEarly,
    /// An Ack counts for all proposals of the leader.
    AckCoversAll,
    /// A replica does not cancel a timer of Zab.
    ZabTimersDropped,
    /// A learner keeps serving however long it lags.
    LagUnlimited,
    /// A server forgets connections without closing them.
    CloseNotSent,
    /// A server closes its connections at each election.
    ConnectionsNotHeld,
    /// A server takes no snapshots.
    SnapshotsNeverDue,
    /// A leader completes its own syncs without a quorum.
    StaleLeaderConfirms,
    /// The read index of an earlier round completes a later sync.
    OldIndexAccepted,
    /// A learner forwards writes beyond its window.
    WindowIgnored,
    /// A leader ignores the activity that its learners report.
    TouchIgnored,
    /// A reconfiguration ignores its expected version.
    ReconfigVersionIgnored,
    /// A leadership transfer ignores the requested successor.
    SuccessorIgnored,
}

impl Mutant {
    /// Returns the hooks that inject this mutant, if it uses any.
    pub fn hooks(self) -> Option<&'static dyn Hooks> {
        let case = crate::service::mutants::ALL
            .iter()
            .find(|case| case.mutant == self)?;
        (self < Self::Unmodified).then_some(&case.mutant)
    }

    /// Changes the configuration with which a replica runs.
    pub(crate) fn configure(
        self,
        service: &mut keepright_service::Config,
        zab: &mut keepright_zab::Config,
    ) {
        match self {
            Self::LagUnlimited => zab.peer_timeout = Duration::from_secs(1000),
            Self::SnapshotsNeverDue => service.snap_count = 100_000,
            Self::WindowIgnored => service.forwarding = Default::default(),
            Self::ConnectionsNotHeld => service.hold_connections = false,
            _ => service.hooks = self.hooks(),
        }
    }

    /// Changes an input before `service` receives it.
    pub(crate) fn change_input(self, input: &mut Input, service: &Service) {
        match input {
            Input::Peer(_, message) => self.change_message(message, service),
            Input::Client(_, ClientInput::Request { request, .. }) => {
                self.change_request(request, service)
            }
            _ => {}
        }
    }

    fn change_message(self, message: &mut PeerMsg, service: &Service) {
        match (self, message) {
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
            (Self::OldIndexAccepted, PeerMsg::ReadIndex(round, RoundStep::Index(_))) => {
                round.number = service.awaited_round().unwrap_or(round.number);
            }
            (Self::TouchIgnored, PeerMsg::Touch(touch)) => touch.sessions.clear(),
            _ => {}
        }
    }

    fn change_request(self, request: &mut Request, service: &Service) {
        match (self, request) {
            (Self::SetWatchesFromNow, Request::SetWatches(it)) => {
                it.relative_zxid = service.applied()
            }
            (Self::SetWatchesFromZero, Request::SetWatches(it)) => it.relative_zxid = Zxid::ZERO,
            (Self::PersistentNotRestored, Request::SetWatches(it)) => {
                it.persistent.clear();
                it.recursive.clear();
            }
            (Self::MissedDeletionUnreported, Request::SetWatches(it)) => {
                // Treat the watch as if the client were waiting for the znode's creation.
                let is_deleted = |path: &mut String| !service.tree().contains(path);
                it.exists.extend(it.data.extract_if(.., is_deleted));
            }
            (Self::ReconfigVersionIgnored, Request::Reconfig(it)) => it.version = -1,
            (Self::SuccessorIgnored, Request::MoveLeader { to }) => *to = None,
            _ => {}
        }
    }

    /// Changes an input before the replica `id` receives it in `state`.
    pub(crate) fn change_replica_input(self, input: &mut Input, id: ServerId, state: &State) {
        match (self, input) {
            (Self::StaleLeaderConfirms, input @ Input::Timeout(_)) if state.zab().is_leading() => {
                let service = state.service();
                if let (Some(number), Some(stream)) = (service.awaited_round(), service.stream()) {
                    let round = RoundId {
                        origin: id,
                        incarnation: stream.incarnation,
                        number,
                    };
                    *input = Input::Peer(
                        id,
                        PeerMsg::ReadIndex(round, RoundStep::Index(service.applied())),
                    );
                }
            }
            (Self::SavesReportedEarly, Input::Saved(count)) => *count += 1,
            (
                Self::AckCoversAll,
                Input::Peer(_, PeerMsg::Zab(keepright_zab::Message::Ack(ack))),
            ) => {
                ack.zxid = state.zab().storage().history.last_zxid();
            }
            (_, input) => self.change_input(input, state.service()),
        }
    }

    /// Returns whether a server gives this command.
    pub(crate) fn keeps(self, output: &Output) -> bool {
        !matches!(
            (self, output),
            (
                Self::ZabTimersDropped,
                Output::CancelTimer(Timer::Zab(keepright_zab::Timer::Establish))
            ) | (
                Self::NoForwardRetransmit,
                Output::SetTimer(Timer::Retransmit, _)
            ) | (Self::TouchNotSent, Output::Peer(_, PeerMsg::Touch(_)))
                | (Self::CloseNotSent, Output::Client(_, ClientOutput::Close))
        )
    }
}

impl Hooks for Mutant {
    fn condition(&self, value: bool, condition: Condition) -> bool {
        match (self, condition) {
            (Self::ReadOvertakesWrite, Condition::ConnectionIsIdle)
            | (Self::EndedSessionWrites, Condition::SessionIsOpen)
            | (Self::StaleConnectionAccepted, Condition::ConnectionOwnsSession)
            | (Self::LocalOwnsEphemerals, Condition::MayOwnEphemerals)
            | (Self::WatchIgnoresAcl, Condition::WatcherMayRead)
            | (Self::WriteOvertakesSlice, Condition::SyncsAreServed)
            | (Self::EventsNeedNoLease, Condition::LeaseAllows { is_event: true })
            | (Self::ReattachUnchecked, Condition::SessionIsUnchanged) => true,
            (Self::ResumeWithoutSync, Condition::ServerIsBehind)
            | (Self::LocalOwnsEphemerals, Condition::MayUpgradeSession)
            | (Self::ReplyBeforeEvents, Condition::EventsArePending)
            | (Self::ChildDataUnwatched, Condition::ContentsAreWatched)
            | (Self::EventsWaitForRenewal, Condition::LeaseAllows { is_event: true })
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

    fn before_removing_watches(&self) -> Option<()> {
        (*self == Self::WatchesLeaked).then_some(())
    }

    fn classified(&self, disposition: Disposition) -> Disposition {
        match disposition {
            Disposition::Sync(read) if *self == Self::SyncIsLocal => Disposition::Read(read),
            disposition => disposition,
        }
    }

    fn write_forwarded(&self, service: &mut Service, env: &mut Env, id: Id, cxid: i32) {
        if *self == Self::ReplyWhenForwarded {
            service.reply_to_write(env, id, cxid, Ok(Outcome::Deleted));
        }
    }

    fn leader_started(&self, leader: &mut LeaderState) {
        match self {
            Self::NewLeaderDropsDeadlines => *leader.countdowns.expiry_mut() = Default::default(),
            // The election has taken two session ticks.
            Self::NewLeaderKeepsDeadlines => {
                (0..2).for_each(|_| leader.countdowns.expiry_mut().tick())
            }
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
            Self::WatchKept => {
                let kept = service.watches().clone();
                service.fire_watches(env, &applied.events);
                service.deliver_events(env);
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

    fn watches_fired(&self, watches: &mut Watches, events: &Events, id: Id) {
        if *self == Self::PersistentFiresOnce {
            for event in events.decode() {
                watches.remove(WatchKind::Persistent, &event.path, id);
            }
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
