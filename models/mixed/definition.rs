//! Registers the mixed model with the checker.

use super::bounds::{Bounds, Options};
use super::bug::Bug;
use super::{invariants, mutants};
use explore::Error;
use explore::exploration::Exploration;
use explore::flags::Flags;
use explore::registry::{Case, Definition, Description, Entry};

/// Returns the model's entry in the registry.
pub fn entry() -> Entry {
    Entry::of(MixedModel)
}

struct MixedModel;

impl Definition for MixedModel {
    type Bounds = Bounds;
    type Mutant = Bug;
    type Options = Options;

    fn description(&self) -> Description {
        Description {
            name: super::NAME,
            subject: Some("ensembles with ZooKeeper servers"),
            about: "ZooKeeper and keepright servers in one ensemble during a migration, with any \
                    election results, crashes, broken connections and replaced servers.",
            shared_options: &["writes", "crashes"],
            invariants: invariants::ALL.to_vec(),
            ..Description::default()
        }
    }

    fn recorded(&self) -> Vec<Bounds> {
        super::BOUNDS.to_vec()
    }

    fn mutants(&self) -> Vec<Case<Bug, Bounds>> {
        mutants::ALL.to_vec()
    }

    fn bounds(&self, options: Options, flags: &Flags) -> Result<Bounds, Error> {
        Ok(Bounds {
            options,
            writes: flags.value("writes"),
            crashes: flags.value("crashes"),
        })
    }

    fn smaller(&self, bounds: Bounds) -> Vec<Bounds> {
        bounds.smaller().collect()
    }

    fn build(
        &self,
        bounds: Bounds,
        case: Option<Case<Bug, Bounds>>,
        ids: &[&'static str],
    ) -> Box<dyn Exploration> {
        super::open(bounds, case, ids)
    }
}
