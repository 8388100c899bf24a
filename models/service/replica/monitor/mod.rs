//! The monitor of one server: rules that relate each input to the outputs and the next state.
//!
//! The monitor keeps its own ghost state, which it derives from the inputs and outputs. It cannot
//! read the replica's private fields, so it does not inherit their mistakes. Each check restates a
//! rule of `spec/service/service.md`, `spec/server/server.md` or
//! `spec/extensions/reconfiguration.md`.
//!
//! Spec: `spec/verification/replica-model.md`.

/// Returns a [`Violation`] of the invariant with the formatted message unless the condition holds.
macro_rules! ensure {
    ($invariant:expr, $condition:expr, $($message:tt)+) => {
        if !$condition {
            let id = $invariant;
            let why = format!($($message)+);
            return Err($crate::replica::violation::Violation { id, why });
        }
    };
}

mod admin;
mod connections;
mod forwarding;
mod members;
mod rounds;
mod serving;
mod sessions;
mod transition;
mod wiring;

use crate::replica::actor::Actor;
use crate::replica::violation::Violation;
use service::replica::{Restriction, State};
pub use transition::Transition;

/// The ghost state of one server. A crash resets it.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Monitor {
    lag: serving::Lag,
    snapshots: wiring::Snapshots,
    connections: connections::Connections,
    origin: forwarding::Origin,
    streams: forwarding::Streams,
    sessions: sessions::Sessions,
    admin: admin::Admin,
    /// The latest limit that the runtime has put on the server's leadership.
    pub restriction: Restriction,
}

impl Monitor {
    /// Checks how a server in `state` would respond to handshakes and to rounds of syncs.
    pub fn probe(&self, actor: &Actor, state: Option<&State>) -> Vec<Violation> {
        let mut found = connections::probe(actor, state, &self.connections);
        found.extend(state.and_then(|state| rounds::probe(actor, state).err()));
        found
    }

    /// Updates the ghost state for a transition, and returns the rules that it breaks.
    pub fn check(&mut self, t: &Transition<'_>) -> Vec<Violation> {
        let verdicts = [
            wiring::check_commands(t),
            wiring::check_applied(t),
            wiring::check_reports(t),
            admin::check_successor_wait(t),
            members::check_addresses(t),
            members::check_leader(t),
            members::check_moves(t),
            wiring::check_status(t),
            serving::check_leadership(t, &mut self.restriction),
            self.snapshots.check(t),
            self.lag.check(t),
            self.origin.check(t),
            self.streams.check(t),
            self.sessions.check(t, &self.connections),
            self.admin.check(t, &self.connections),
            self.connections.check(t),
        ];
        verdicts.into_iter().filter_map(Result::err).collect()
    }
}
