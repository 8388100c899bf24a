//! Handler coverage: counts steps by input, by the phase of the server, and by whether the step had
//! an effect.
//!
//! The model computes a step once for each server state and input, and then caches it. The counters
//! therefore count distinct steps, and counting adds almost no cost to the search. Two threads or
//! processes that compute the same step both count it. Counting does not change what a handler
//! does.

use explore::coverage::{self, Coverage, CoverageAxes};
use stateright::actor::{Actor, Command, Id};
use std::borrow::Cow;
use zab::{Difference, Follower, Leader, Message, Msg, Out, Payload, Role, Stage, State, Storage};
use zab::{Timer, Zab};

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
        pub enum $name { $($value,)* }

        impl $name {
            const SHOWN: &[$shown] = &[$($words,)*];
        }
    };
}

named! {
    /// A message, timer, local input or fault that a server can experience.
    pub enum Input as &'static str {
        Start => "start",
        Notification => "Notification",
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
        Reject => "Reject",
        Saved => "saved",
        Write => "client write",
        Snapshot => "snapshot",
        Elected => "elected",
        Links => "links",
        Heartbeat => "heartbeat",
        Finalize => "finalize",
        Establish => "establish",
        Silence => "peer timeout",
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
    fn of<P: Payload>(msg: &Msg<P>) -> Self {
        match msg {
            Msg::Peer(message) => match message {
                Message::Notification(_) => Self::Notification,
                Message::FollowerInfo(_) => Self::FollowerInfo,
                Message::NewEpoch(_) => Self::NewEpoch,
                Message::AckEpoch(_) => Self::AckEpoch,
                Message::Sync(zab::SyncStep { step, .. }) => match step {
                    Difference::Diff { .. } => Self::Diff,
                    Difference::Trunc { .. } => Self::Trunc,
                    Difference::Snap { .. } => Self::Snap,
                },
                Message::NewLeader(_) => Self::NewLeader,
                Message::Propose(_) => Self::Propose,
                Message::Ack(_) => Self::Ack,
                Message::Commit(_) => Self::Commit,
                Message::Inform(_) => Self::Inform,
                Message::Reject(_) => Self::Reject,
            },
            Msg::Saved(_) => Self::Saved,
            Msg::Propose(_) => Self::Write,
            Msg::Snapshot(_) => Self::Snapshot,
            Msg::Elected(_) => Self::Elected,
            Msg::Links(_) => Self::Links,
        }
    }

    fn of_timer(timer: &Timer) -> Self {
        match timer {
            Timer::Heartbeat => Self::Heartbeat,
            Timer::Finalize => Self::Finalize,
            Timer::Establish => Self::Establish,
            Timer::Peer(_) => Self::Silence,
        }
    }
}

impl Phase {
    fn of<P: Payload>(state: Option<&State<P>>) -> Self {
        let Some(state) = state else {
            return Self::Down;
        };
        match state.role() {
            Role::Looking(_) => Self::Looking,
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

/// Counts one step of a server whose state was `before`, or that was down if `before` is `None`.
pub fn record<P: Payload>(
    coverage: &Coverage,
    input: Input,
    before: Option<&State<P>>,
    has_effect: bool,
) {
    coverage.add(input as usize, Phase::of(before) as usize, has_effect, 1);
}

/// A wrapper around the actor that counts each step.
pub struct InstrumentedActor<'a, P: Payload> {
    pub zab: &'a Zab<P>,
    pub coverage: &'a Coverage,
}

impl<P: Payload> InstrumentedActor<'_, P> {
    pub fn on_start(&self, id: Id, disk: &Storage<P>, out: &mut Out<P>) -> State<P> {
        record::<P>(self.coverage, Input::Start, None, true);
        self.zab.on_start(id, &Some(disk.clone()), out)
    }

    pub fn on_msg(
        &self,
        id: Id,
        state: &mut Cow<'_, State<P>>,
        src: Id,
        msg: Msg<P>,
        out: &mut Out<P>,
    ) {
        self.watch(Input::of(&msg), state, out, |state, out| {
            self.zab.on_msg(id, state, src, msg, out);
        });
    }

    pub fn on_timeout(
        &self,
        id: Id,
        state: &mut Cow<'_, State<P>>,
        timer: &Timer,
        out: &mut Out<P>,
    ) {
        self.watch(Input::of_timer(timer), state, out, |state, out| {
            self.zab.on_timeout(id, state, timer, out);
        });
    }

    fn watch(
        &self,
        input: Input,
        state: &mut Cow<'_, State<P>>,
        out: &mut Out<P>,
        handler: impl FnOnce(&mut Cow<'_, State<P>>, &mut Out<P>),
    ) {
        let commands_before = out.len();
        let mut after = Cow::Borrowed(&**state);
        handler(&mut after, out);
        let changed = match after {
            Cow::Owned(changed) => Some(changed),
            Cow::Borrowed(_) => None,
        };
        let has_effect = changed.is_some() || out.iter().skip(commands_before).any(is_effect);
        record(self.coverage, input, Some(state), has_effect);
        if let Some(changed) = changed {
            *state = Cow::Owned(changed);
        }
    }
}

/// Returns whether a command sends a message or requests a save. Timer commands do not count.
pub fn is_effect<P: Payload>(command: &Command<Msg<P>, Timer, (), Storage<P>>) -> bool {
    matches!(command, Command::Send(..) | Command::Save(_))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::zab::bounds::Bounds;
    use crate::zab::catalogue;
    use search::engine::{self, Limits, Progress};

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
        for left_out in ["Notification", "crash", "Trunc", "Inform"] {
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
