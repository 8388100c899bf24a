//! The code that a simulation runs, and the checks that it applies.

use keepright_engine::search::panics::NO_PANIC;
use keepright_properties::Mutant;
use keepright_service::capacity::Capacity;
use keepright_service::{Input, PeerMsg};

/// A deliberate bug in the protocol or in the service. The default is the unmodified code.
#[derive(Clone, Copy, Default)]
pub struct Bug {
    /// The name on the command line.
    pub name: Option<&'static str>,
    /// The bug in the protocol.
    pub protocol: Mutant,
    /// The bug in the service.
    pub service: Option<&'static dyn keepright_service::hooks::Hooks>,
    /// The bug in the handling of capacities.
    pub capacity: Option<CapacityMutant>,
}

/// A bug that only a run with limited machines can show. It changes the inputs of the servers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum CapacityMutant {
    /// A leader assumes that its peers can hold as much as it can.
    PeerCapacityIgnored,
    /// A server whose log space was low keeps reporting that.
    LowSpaceNeverClears,
}

impl Bug {
    /// Returns the mutants of the promise `capacity`.
    pub fn of_capacity() -> [Self; 2] {
        [
            ("peer_capacity_ignored", CapacityMutant::PeerCapacityIgnored),
            (
                "low_space_never_clears",
                CapacityMutant::LowSpaceNeverClears,
            ),
        ]
        .map(|(name, mutant)| Self {
            name: Some(name),
            capacity: Some(mutant),
            ..Self::default()
        })
    }

    /// Returns the mutants of the service that need real time and watches in the same run.
    pub fn of_events() -> [Self; 2] {
        use keepright_server_models::service::Mutant::{EventsNeedNoLease, EventsWaitForRenewal};
        [
            ("events_need_no_lease", &EventsNeedNoLease),
            ("events_wait_for_renewal", &EventsWaitForRenewal),
        ]
        .map(|(name, mutant)| Self {
            name: Some(name),
            service: Some(mutant),
            ..Self::default()
        })
    }

    /// Changes an input of a server whose own capacity is `own`.
    pub(crate) fn change_input(&self, input: &mut Input, own: impl FnOnce() -> Capacity) {
        if let Input::Peer(_, PeerMsg::Capacity(capacity)) = input
            && self.capacity == Some(CapacityMutant::PeerCapacityIgnored)
        {
            *capacity = own();
        }
    }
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
        id == NO_PANIC || self.only.is_none_or(|only| only == id)
    }
}
