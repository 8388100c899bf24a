//! The optional parts of a plan, and the plans that a simulation draws.

use crate::promises::faults::{CLIENT_KINDS, FaultKind, KINDS};
use clap::Args;
use keepright_engine::explore::display::unknown::unknown;
use keepright_types::rng::Rng;
use keepright_types::small::VecSet;
use serde::{Deserialize, Serialize};
use std::fmt::{self, Display, Formatter};
use std::str::FromStr;

/// An optional part of a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Feature {
    /// The machines run whole servers instead of bare replicas.
    Servers,
    /// The machines are at distant sites.
    Sites,
    /// The servers' clocks run at different rates.
    Drift,
    /// The ordinary clients follow the rules of real libraries, and use every operation.
    Applications,
    /// The ensemble starts with one or two voters, and the operator reconfigures it.
    Growth,
    /// The machines have so little memory and disk space that a client fills them.
    Limited,
    /// The operator ends the sessions of clients.
    Tenants,
    /// Whole servers have small limits and unusual options. Bare replicas always have them.
    Tuned,
}

pub type Features = VecSet<Feature>;

impl Feature {
    /// All features, each with the percentage of the plans that have it.
    pub const SHARES: [(Self, u64); 8] = [
        (Self::Servers, 75),
        (Self::Sites, 33),
        (Self::Drift, 25),
        (Self::Applications, 50),
        (Self::Limited, 12),
        (Self::Tenants, 12),
        (Self::Growth, 10),
        (Self::Tuned, 30),
    ];
}

impl Display for Feature {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_lowercase())
    }
}

/// Returns whether a fault needs real files, a real transport, an event loop or a client port.
pub fn needs_servers(kind: FaultKind) -> bool {
    use FaultKind::*;
    matches!(
        kind,
        DiskError
            | DiskFull
            | Descriptors
            | BitRot
            | CorruptMemory
            | Replay
            | Forgery
            | NewKey
            | MtuBlackHole
            | NatRebinding
            | AddressChange
            | NonReadingClient
            | HalfRequest
            | GreedyClient
            | GrowingResponses
            | WrongId
            | WrongLogDirectory
            | LossyLinks
    )
}

/// Returns whether a plan with these features can have a fault.
pub fn applies(kind: FaultKind, features: &Features) -> bool {
    features.contains(&Feature::Servers) || !needs_servers(kind)
}

/// A feature or a kind of fault.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum Part {
    Feature(Feature),
    Fault(FaultKind),
}

impl FromStr for Part {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let features = Feature::SHARES.map(|(it, _)| (it.to_string(), Self::Feature(it)));
        let faults = KINDS
            .into_iter()
            .chain(CLIENT_KINDS)
            .map(|it| (format!("{it:?}"), Self::Fault(it)));
        let all = Vec::from_iter(faults.chain(features));
        let found = all.iter().find(|it| it.0 == name).map(|it| it.1);
        found.ok_or_else(|| unknown("feature or fault", name, all.iter().map(|it| it.0.as_str())))
    }
}

/// Restricts the plans that a simulation draws.
#[derive(Args, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Selection {
    /// Give every plan these features (servers, sites, drift, applications, limited,
    /// tenants, growth, tuned), and prefer these kinds of faults (such as HungDisk)
    #[arg(
        long,
        value_name = "NAMES",
        value_delimiter = ',',
        conflicts_with = "plan"
    )]
    with: Vec<Part>,
    /// Give no plan these features or kinds of faults
    #[arg(
        long,
        value_name = "NAMES",
        value_delimiter = ',',
        conflicts_with = "plan"
    )]
    without: Vec<Part>,
}

impl Selection {
    /// Returns whether any plan satisfies the selection.
    pub fn is_possible(&self) -> bool {
        let required = self.required();
        required.iter().all(|it| self.allows(*it)) && self.preferred().all(|it| self.admits(it))
    }

    /// Draws each feature independently.
    pub fn draw_features(&self, rng: &mut Rng) -> Features {
        let mut features = self.required();
        for (feature, percent) in Feature::SHARES {
            if rng.below(100) < percent && self.allows(feature) {
                features.insert(feature);
            }
        }
        features
    }

    pub fn preferred(&self) -> impl Iterator<Item = FaultKind> {
        self.with.iter().filter_map(|it| match it {
            Part::Fault(kind) => Some(*kind),
            Part::Feature(_) => None,
        })
    }

    pub fn admits(&self, kind: FaultKind) -> bool {
        !self.without.contains(&Part::Fault(kind))
    }

    fn required(&self) -> Features {
        let required = self.with.iter().filter_map(|it| match *it {
            Part::Feature(feature) => Some(feature),
            Part::Fault(kind) => needs_servers(kind).then_some(Feature::Servers),
        });
        required.collect()
    }

    fn allows(&self, feature: Feature) -> bool {
        !self.without.contains(&Part::Feature(feature))
    }
}
