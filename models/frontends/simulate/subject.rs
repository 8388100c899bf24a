//! The code that a simulation runs, and the checks that it applies.

use verification::Mutant;

/// A deliberate bug in the protocol or in the service. The default is the unmodified code.
#[derive(Clone, Copy, Default)]
pub struct Bug {
    /// The name on the command line.
    pub name: Option<&'static str>,
    /// The bug in the protocol.
    pub protocol: Mutant,
    /// The bug in the service.
    pub service: Option<&'static dyn service::hooks::Hooks>,
}

/// The code that runs, and what is checked and recorded.
#[derive(Default)]
pub struct Subject {
    pub bug: Bug,
    pub only: Option<&'static str>,
    pub records_all_steps: bool,
}

impl Subject {
    pub fn checks(&self, id: &str) -> bool {
        self.only.is_none_or(|only| only == id)
    }
}
