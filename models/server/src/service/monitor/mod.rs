//! The monitor of one server, which checks each input together with its outputs.
//!
//! Most invariants are about outcomes: responses, trees and the log. The monitor has the rules that
//! those cannot show, such as the reason why a connection closes. It derives its ghost state from
//! the inputs and outputs, so it does not inherit the mistakes of the server's bookkeeping.
//!
//! Spec: `spec/verification/service-model.md`.

/// Returns a violation of the invariant with the formatted message unless the condition holds.
macro_rules! ensure {
    ($invariant:expr, $condition:expr, $($message:tt)+) => {
        if !$condition {
            return Err(($invariant, format!($($message)+)));
        }
    };
}

mod connections;
pub mod handshakes;
mod replica;
mod serving;
mod transition;

pub use transition::{ReplicaStep, Transition};

/// The id and a description of each invariant that a step has violated.
pub type Violations = Vec<(&'static str, String)>;

/// The ghost state of one server. A crash resets it.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Monitor {
    connections: connections::Connections,
    lag: serving::Lag,
    snapshots: replica::Snapshots,
    sessions: replica::Sessions,
}

impl Monitor {
    /// Updates the ghost state for a transition, and adds the rules that it breaks to `found`.
    pub fn check(&mut self, t: &Transition<'_>, found: &mut Violations) {
        let mut report = |verdict: transition::Verdict| found.extend(verdict.err());
        // The oracle itself decides when a server serves, applies, takes snapshots and ticks.
        if let Some(step) = t.replica {
            report(replica::check_commands(t, step));
            report(replica::check_applied(t, step));
            report(serving::check_mode(t, step));
            report(self.snapshots.check(t, step));
            report(self.lag.check(t, step));
            report(self.sessions.check(t, self.connections.active_session(t)));
        }
        report(self.connections.check_handshake(t));
        report(self.connections.check_ownership(t));
        report(self.connections.check(t));
    }
}
