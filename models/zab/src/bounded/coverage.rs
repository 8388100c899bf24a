//! Handler coverage: counts steps by input, by the phase of the server, and by whether the step had
//! an effect.
//!
//! The model computes a step once for each server state and input, and then caches it. The counters
//! therefore count distinct steps, and counting adds almost no cost to the search. Two threads or
//! processes that compute the same step both count it. Counting does not change what a handler
//! does.

use keepright_engine::explore::coverage::{self, Coverage, CoverageAxes};
use keepright_properties::{Writes, runtime};
use keepright_zab::{Difference, Follower, Leader, Message, Msg, Role, Stage, State, Timer};

/// The rows (inputs) and columns (phases) of the coverage table.
pub const AXES: CoverageAxes = CoverageAxes {
    inputs: Input::SHOWN,
    states: Phase::SHOWN,
};

/// Declares an enum together with the display label of each variant.
macro_rules! named {
    ($(#[$meta:meta])* pub enum $name:ident as $shown:ty { $($value:ident => $words:expr,)* }) => {
        $(#[$meta])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(super) enum $name { $($value,)* }

        impl $name {
            const SHOWN: &[$shown] = &[$($words,)*];
        }
    };
}

named! {
    /// A message, timer, local input or fault that a server can experience.
    pub enum Input as &'static str {
        Start => "start",
        Status => "Status",
        FollowerInfo => "FollowerInfo",
        NewEpoch => "NewEpoch",
        AckEpoch => "AckEpoch",
        Diff => "Diff",
        Trunc => "Trunc",
        Snap => "Snap",
        NewLeader => "NewLeader",
        Propose => "Propose",
        Ack => "Ack",
        Commit => "Commit",
        Inform => "Inform",
        Fetch => "Fetch",
        Reject => "Reject",
        Saved => "saved",
        Write => "client write",
        Snapshot => "snapshot",
        Contact => "contact",
        Elected => "elected",
        Links => "links",
        Report => "health report",
        Heartbeat => "heartbeat",
        Finalize => "finalize",
        Establish => "establish",
        PeerTimeout => "peer timeout",
        HealthTimeout => "health timeout",
        Crash => "crash",
        DiskError => "disk error",
        Wipe => "disk wiped",
        Alone => "standalone",
    }
}

named! {
    /// The role of a server and its phase within that role.
    pub enum Phase as coverage::StateLabel {
        Down => ("", "down"),
        Looking => ("", "looking"),
        FollowsUnknown => ("follows", "discov."),
        FollowsEpoch => ("follows", "synchr."),
        FollowsServing => ("follows", "serving"),
        LeadsDiscovery => ("leads", "discov."),
        LeadsNewEpoch => ("leads", "epoch"),
        LeadsSynchronization => ("leads", "synchr."),
        LeadsEstablished => ("leads", "establ."),
    }
}

impl Input {
    pub(super) fn of(input: &runtime::Input<'_>) -> Self {
        use runtime::Input::{Decline, Deliver, Local, Timeout};
        match input {
            Deliver(envelope) => Self::of_message(&envelope.message),
            Local(Msg::Peer(message)) => Self::of_message(message),
            Local(Msg::Saved(_)) => Self::Saved,
            Local(Msg::Propose(_)) => Self::Write,
            Local(Msg::Snapshot(_)) => Self::Snapshot,
            Local(Msg::Contact(_)) => Self::Contact,
            Local(Msg::Elected(_)) => Self::Elected,
            Local(Msg::Links(_) | Msg::Congested(_)) => Self::Links,
            Local(
                Msg::Disk(_)
                | Msg::Transferring(_)
                | Msg::TransferLeader(_)
                | Msg::RoundTrips(_)
                | Msg::Stopping,
            )
            | Decline(_) => Self::Report,
            Timeout(Timer::Discovery | Timer::Penalty | Timer::LeaderTransfer | Timer::Commit) => {
                Self::HealthTimeout
            }
            Timeout(Timer::Heartbeat | Timer::Fetch) => Self::Heartbeat,
            Timeout(Timer::Finalize) => Self::Finalize,
            Timeout(Timer::Establish) => Self::Establish,
            Timeout(Timer::Peer(_) | Timer::Candidate) => Self::PeerTimeout,
        }
    }

    fn of_message(message: &Message<Writes>) -> Self {
        match message {
            Message::Status(_) => Self::Status,
            Message::FollowerInfo(_) => Self::FollowerInfo,
            Message::NewEpoch(_) => Self::NewEpoch,
            Message::AckEpoch(_) => Self::AckEpoch,
            Message::Sync(sync) => match sync.step {
                Difference::Diff { .. } => Self::Diff,
                Difference::Trunc { .. } => Self::Trunc,
                Difference::Snap { .. } => Self::Snap,
            },
            Message::NewLeader(_) => Self::NewLeader,
            Message::Propose(_) => Self::Propose,
            Message::Ack(_) => Self::Ack,
            Message::Commit(_) => Self::Commit,
            Message::Inform(_) => Self::Inform,
            Message::RepairRequest(_) | Message::RepairResponse(_) | Message::DiskReplaced(_) => {
                unreachable!("this model has no corrupt disks and no disk ids")
            }
            Message::Fetch(_) => Self::Fetch,
            Message::Reject(_) => Self::Reject,
        }
    }

    /// Counts one step of a server whose state was `before`, or that was down if `before` is
    /// `None`.
    pub(super) fn count(
        self,
        coverage: &Coverage,
        before: Option<&State<Writes>>,
        has_effect: bool,
    ) {
        coverage.add(self as usize, Phase::of(before) as usize, has_effect, 1);
    }
}

impl Phase {
    fn of(state: Option<&State<Writes>>) -> Self {
        let Some(state) = state else {
            return Self::Down;
        };
        match state.role() {
            Role::Looking => Self::Looking,
            Role::Following(Follower { serving: true, .. }) => Self::FollowsServing,
            Role::Following(Follower { epoch: Some(_), .. }) => Self::FollowsEpoch,
            Role::Following(_) => Self::FollowsUnknown,
            Role::Leading(Leader { stage, .. }) => match stage {
                Stage::Discovery { .. } => Self::LeadsDiscovery,
                Stage::NewEpoch { .. } => Self::LeadsNewEpoch,
                Stage::Broadcast(ours) if ours.established => Self::LeadsEstablished,
                Stage::Broadcast(_) => Self::LeadsSynchronization,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bounded::bounds::Bounds;
    use crate::bounded::catalogue;
    use keepright_engine::search::engine::{self, Limits, Progress};

    fn coverage_of(model: &str, bounds: Bounds) -> Coverage {
        let spec = catalogue::find(model).expect("a model of the catalogue");
        let environment = spec.unmodified(bounds);
        let limits = Limits::none_in_tests(1);
        engine::search(&environment, limits, &Progress::default());
        environment.coverage
    }

    #[test]
    fn reports_only_unexercised_inputs_as_missing() {
        let missing = coverage_of("zab", Bounds::new(3, 1, 0, 0)).missing();
        for left_out in ["Status", "crash", "Trunc", "Inform"] {
            assert!(missing.contains(&left_out), "{left_out}");
        }
        for done in ["start", "elected", "Propose", "saved"] {
            assert!(!missing.contains(&done), "{done}");
        }
    }

    #[test]
    fn counts_steps_by_the_phase_before_the_step() {
        let coverage = coverage_of("zab", Bounds::new(3, 1, 0, 1));
        let steps = |input, phase| coverage.steps(input as usize, phase as usize, true);
        assert!(steps(Input::Write, Phase::LeadsEstablished) > 0);
        assert_eq!(steps(Input::Write, Phase::FollowsServing), 0);
        assert!(steps(Input::Crash, Phase::LeadsNewEpoch) > 0);
        assert!(steps(Input::Start, Phase::Down) > 0);
        assert!(steps(Input::Elected, Phase::Looking) > 0);
    }

    #[test]
    fn a_table_of_large_numbers_fits_100_columns() {
        let coverage = Coverage::new(&AXES);
        for input in 0..AXES.inputs.len() {
            for phase in 1..AXES.states.len() {
                coverage.add(input, phase, true, 987_654);
                coverage.add(input, phase, false, 987_654);
            }
        }
        let table = coverage.table();
        let is_narrow = |line: &str| line.chars().count() <= 100;
        assert!(table.lines().all(is_narrow), "{table}");
        assert!(coverage.missing().is_empty());
    }
}
