//! The mutants of the replica, each with an invariant that it must violate.
//!
//! The replica has no hooks of its own. A mutant changes the configuration, an input or the
//! commands of the replica, so that it behaves as if one of its decisions were wrong. The monitor
//! sees the original configuration and input.
//!
//! Spec: `spec/invariants.toml`.

use crate::Mutant as ServiceMutant;
use crate::replica::actor::Output;
use crate::replica::catalogue;
use crate::replica::scenario::Bounds;
use crate::replica::scenario::Fault::{self, *};
use explore::registry::Case;
use service::replica::read_index::{RoundId, RoundStep::Index};
use service::replica::{State, Timer};
use service::{ClientInput, ClientOutput, Input, PeerMsg};
use std::time::Duration;
use types::ServerId;

/// A deliberate bug in the replica. `spec/invariants.toml` describes each one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the specification describes them")]
pub enum Mutant {
    SavesReportedEarly,
    AckCoversAll,
    ZabTimersDropped,
    LagUnlimited,
    OldStreamRejected,
    CloseNotSent,
    AppliedWriteSkipped,
    SnapshotsNeverDue,
    DuplicateForwardApplied,
    SyncNotForwarded,
    StaleLeaderConfirms,
    OldIndexAccepted,
    WindowIgnored,
    OldStreamAcknowledged,
    TouchIgnored,
    ReconfigVersionIgnored,
    SuccessorIgnored,
    RetransmitTimerDropped,
    ReattachUnchecked,
    ResentInReverse,
    ConnectionsNotHeld,
    HoldUnlimited,
    LeaseIgnored,
    RenewalUnconfirmed,
    LeaseStartsAtGrant,
}

/// The name, the mutant and the bounds of a case that has no invariant yet.
struct Row(&'static str, Mutant, Bounds);

/// Starts a row of [`ALL`]. [`Row::within`] and [`Row::violates`] complete it.
const fn case(name: &'static str, mutant: Mutant) -> Row {
    Row(name, mutant, Bounds::with_only(&catalogue::ALL[0], &[]))
}

impl Row {
    const fn within(self, scenario: &str, faults: &[Fault]) -> Self {
        let mut index = 0;
        while !catalogue::ALL[index].name.eq_ignore_ascii_case(scenario) {
            index += 1;
        }
        let bounds = Bounds::with_only(&catalogue::ALL[index], faults);
        Self(self.0, self.1, bounds)
    }

    const fn violates(self, invariant: &'static str) -> Case<Mutant, Bounds> {
        let Self(name, mutant, bounds) = self;
        Case {
            name,
            mutant,
            invariant,
            bounds,
        }
    }
}

/// The cases of all mutants. Each invariant appears in at least one.
pub const ALL: &[Case<Mutant, Bounds>] = &[
    case("saves_reported_early", Mutant::SavesReportedEarly)
        .within("recovery", &[])
        .violates("zab_invariants_hold"),
    case("ack_covers_all", Mutant::AckCoversAll)
        .within("first_start", &[])
        .violates("refinement"),
    case("zab_timers_dropped", Mutant::ZabTimersDropped)
        .within("elections", &[Timeout])
        .violates("zab_commands_unchanged"),
    case("lag_unlimited", Mutant::LagUnlimited)
        .within("lag", &[Tick, Tick, Tick])
        .violates("serves_only_synchronized"),
    case("old_stream_rejected", Mutant::OldStreamRejected)
        .within("streams", &[Timeout])
        .violates("serving_uninterrupted"),
    case("close_not_sent", Mutant::CloseNotSent)
        .within("closing", &[Timeout])
        .violates("connections_need_service"),
    case("applied_write_skipped", Mutant::AppliedWriteSkipped)
        .within("first_start", &[Reconnect])
        .violates("tree_matches_history"),
    case("snapshots_never_due", Mutant::SnapshotsNeverDue)
        .within("snapshot_size", &[])
        .violates("snapshots_on_schedule"),
    case("duplicate_forward_applied", Mutant::DuplicateForwardApplied)
        .within("streams", &[])
        .violates("writes_exactly_once"),
    case("reattach_unchecked", Mutant::ReattachUnchecked)
        .within("skipped", &[Partition, Timeout])
        .violates("writes_exactly_once"),
    case("resent_in_reverse", Mutant::ResentInReverse)
        .within("in_flight", &[Timeout])
        .violates("writes_in_order"),
    case("connections_not_held", Mutant::ConnectionsNotHeld)
        .within("in_flight", &[Timeout])
        .violates("connections_survive"),
    case("hold_unlimited", Mutant::HoldUnlimited)
        .within("lease", &[Partition])
        .violates("client_warned_before_expiry"),
    case("lease_ignored", Mutant::LeaseIgnored)
        .within("lease", &[Partition])
        .violates("client_warned_before_expiry"),
    case("lease_starts_at_grant", Mutant::LeaseStartsAtGrant)
        .within("late_grants", &[])
        .violates("client_warned_before_expiry"),
    case("renewal_unconfirmed", Mutant::RenewalUnconfirmed)
        .within("leader_lease", &[Partition, Timeout, Timeout])
        .violates("client_warned_before_expiry"),
    case("sync_not_forwarded", Mutant::SyncNotForwarded)
        .within("sync", &[Partition, Timeout, Timeout, Reconnect])
        .violates("responses_consistent"),
    case("stale_leader_confirms", Mutant::StaleLeaderConfirms)
        .within("sync", &[Partition, Timeout, Timeout, Reconnect])
        .violates("sync_sees_commits"),
    case("old_index_accepted", Mutant::OldIndexAccepted)
        .within("rounds", &[])
        .violates("sync_sees_commits"),
    case("window_ignored", Mutant::WindowIgnored)
        .within("window", &[])
        .violates("forwarding_exact"),
    case("old_stream_acknowledged", Mutant::OldStreamAcknowledged)
        .within("streams", &[Timeout, Reconnect])
        .violates("forwarding_exact"),
    case("old_stream_acknowledged", Mutant::OldStreamAcknowledged)
        .within("streams", &[Timeout, Reconnect])
        .violates("replicas_recover"),
    case("touch_ignored", Mutant::TouchIgnored)
        .within("expiry", &[Tick, Tick, Tick, Tick])
        .violates("session_gets_full_timeout"),
    case("reconfig_version_ignored", Mutant::ReconfigVersionIgnored)
        .within("invalid", &[])
        .violates("reconfig_validated"),
    case("successor_ignored", Mutant::SuccessorIgnored)
        .within("transfer", &[])
        .violates("transfer_as_requested"),
    case("retransmit_timer_dropped", Mutant::RetransmitTimerDropped)
        .within("streams", &[])
        .violates("replicas_recover"),
];

impl Mutant {
    pub(crate) fn name(self) -> &'static str {
        let case = ALL.iter().find(|case| case.mutant == self);
        case.expect("every mutant has a case").name
    }

    /// Changes the configuration with which the replica runs.
    pub(crate) fn configure(self, service: &mut service::Config, zab: &mut zab::Config) {
        match self {
            Self::LagUnlimited => zab.peer_timeout = Duration::from_secs(1000),
            Self::SnapshotsNeverDue => service.snap_count = 100_000,
            Self::WindowIgnored => service.forwarding = Default::default(),
            Self::AppliedWriteSkipped => service.hooks = Some(&ServiceMutant::OriginSkipsWrite),
            Self::DuplicateForwardApplied => {
                service.hooks = Some(&ServiceMutant::ForwardsUnnumbered);
            }
            Self::ConnectionsNotHeld => service.hold_connections = false,
            Self::ReattachUnchecked => service.hooks = Some(&ServiceMutant::ReattachUnchecked),
            Self::ResentInReverse => service.hooks = Some(&ServiceMutant::ResentInReverse),
            Self::HoldUnlimited => service.hooks = Some(&ServiceMutant::HoldUnlimited),
            Self::LeaseIgnored => service.hooks = Some(&ServiceMutant::LeaseIgnored),
            Self::RenewalUnconfirmed => service.hooks = Some(&ServiceMutant::RenewalUnconfirmed),
            Self::SyncNotForwarded => service.hooks = Some(&ServiceMutant::SyncIsLocal),
            _ => {}
        }
    }

    /// Changes an input before the replica `id` receives it in `state`.
    pub(crate) fn change_input(self, input: &mut Input, id: ServerId, state: &State) {
        match (self, input) {
            (Self::StaleLeaderConfirms, input @ Input::Timeout(_)) if state.zab().is_leading() => {
                let service = state.service();
                if let (Some(number), Some(stream)) = (service.awaited_round(), service.stream()) {
                    let round = RoundId {
                        origin: id,
                        incarnation: stream.incarnation,
                        number,
                    };
                    *input = Input::Peer(id, PeerMsg::ReadIndex(round, Index(service.applied())));
                }
            }
            (Self::SavesReportedEarly, Input::Saved(count)) => *count += 1,
            (Self::AckCoversAll, Input::Peer(_, PeerMsg::Zab(zab::Message::Ack(ack)))) => {
                ack.zxid = state.zab().storage().history.last_zxid();
            }
            (Self::OldStreamRejected, Input::Peer(_, PeerMsg::StreamRejected { stream, .. }))
            | (Self::OldStreamAcknowledged, Input::Peer(_, PeerMsg::Accepted { stream, .. })) => {
                *stream = state.service().stream().unwrap_or(*stream);
            }
            (Self::OldIndexAccepted, Input::Peer(_, PeerMsg::ReadIndex(round, Index(_)))) => {
                round.number = state.service().awaited_round().unwrap_or(round.number);
            }
            (Self::TouchIgnored, Input::Peer(_, PeerMsg::Touch(touch))) => touch.sessions.clear(),
            (Self::LeaseStartsAtGrant, Input::Peer(_, PeerMsg::Renewal(renewal, _))) => {
                renewal.requested_ms = state.service().now_ms();
            }
            (_, Input::Client(_, ClientInput::Request { request, .. })) => match (self, request) {
                (Self::ReconfigVersionIgnored, jute::Request::Reconfig(it)) => it.version = -1,
                (Self::SuccessorIgnored, jute::Request::MoveLeader { to }) => *to = None,
                _ => {}
            },
            _ => {}
        }
    }

    /// Returns whether the replica gives this command.
    pub(crate) fn keeps(self, output: &Output) -> bool {
        !matches!(
            (self, output),
            (
                Self::ZabTimersDropped,
                Output::CancelTimer(Timer::Zab(zab::Timer::Abandon))
            ) | (
                Self::RetransmitTimerDropped,
                Output::SetTimer(Timer::Retransmit, _)
            ) | (Self::CloseNotSent, Output::Client(_, ClientOutput::Close))
        )
    }
}
