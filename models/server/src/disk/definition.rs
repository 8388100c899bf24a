//! Registers the disk model with the checker.

use super::bounds::{Bounds, Options};
use super::invariants;
use super::mutants::{self, Bug};
use keepright_engine::explore::Error;
use keepright_engine::explore::exploration::Exploration;
use keepright_engine::explore::flags::Flags;
use keepright_engine::explore::registry::{Case, Definition, Description, Entry};

/// Returns the model's entry in the registry.
pub fn entry() -> Entry {
    Entry::of(DiskModel)
}

struct DiskModel;

impl Definition for DiskModel {
    type Bounds = Bounds;
    type Mutant = Bug;
    type Options = Options;

    fn description(&self) -> Description {
        Description {
            name: super::NAME,
            subject: Some("power losses, corruption and recovery"),
            about: "The log writer and recovery of one server on a simulated file system, with a \
                    power loss, a kill or an I/O error at any file operation, and with corrupt \
                    files.",
            shared_options: &["writes", "crashes", "disk-errors"],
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
            // Only a restart shows what the disk contains, so there is always at least one.
            crashes: flags.value::<u8>("crashes").max(1),
            disk_errors: flags.value("disk-errors"),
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
