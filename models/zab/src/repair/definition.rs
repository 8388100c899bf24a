//! Registers the repair model with the checker.

use super::bounds::{Bounds, Options};
use super::ensemble::{Bug, Code};
use super::invariants;
use super::model::{Model, NAME};
use keepright_engine::explore::Error;
use keepright_engine::explore::erased::AnyModel;
use keepright_engine::explore::exploration::Exploration;
use keepright_engine::explore::flags::Flags;
use keepright_engine::explore::registry::{Case, Definition, Description};

/// The largest number of writes. A disk with n records can be corrupted in 2^n ways.
const MAX_WRITES: u8 = 8;

pub struct RepairModel;

impl Definition for RepairModel {
    type Bounds = Bounds;
    type Mutant = Bug;
    type Options = Options;

    fn description(&self) -> Description {
        Description {
            name: NAME,
            subject: Some("corrupt and replaced disks"),
            about: "Servers lose any of their records and snapshots, and repair each other. A \
                    replaced disk can return. An election or a write is one step.",
            shared_options: &["servers", "writes", "timeouts", "crashes", "snapshots"],
            invariants: invariants::ALL.iter().map(|it| it.ids).collect(),
            ..Description::default()
        }
    }

    #[rustfmt::skip]
    fn recorded(&self) -> Vec<Bounds> {
        let new = Bounds::new;
        vec![
            Bounds { snapshots: 1, ..new(2, 0, 1, 3) },
            new(2, 1, 0, 3),
            Bounds { snapshots: 1, ..new(2, 1, 0, 1) },
            Bounds { snapshots: 1, late_responses: 1, ..new(1, 1, 0, 2) },
            Bounds { empty_responses: 2, ..new(2, 0, 1, 2) },
            Bounds { empty_responses: 2, even_votes: true, ..new(1, 1, 0, 2) },
            Bounds { empty_responses: 1, foreign_responses: 1, ..new(2, 0, 0, 1) },
            Bounds { servers: 2, foreign_responses: 1, ..new(2, 1, 0, 1) },
            Bounds { servers: 2, snapshots: 1, late_responses: 1, ..new(2, 1, 0, 2) },
            Bounds { servers: 2, snapshots: 1, late_responses: 1, ..new(3, 0, 0, 2) },
            Bounds { servers: 2, late_responses: 1, hangs: 1, ..new(2, 1, 1, 2) },
            Bounds { servers: 2, snapshots: 1, forged_responses: true, ..new(2, 1, 0, 1) },
            Bounds { empty_responses: 1, rollbacks: 1, ..new(2, 0, 0, 1) },
            Bounds { empty_responses: 1, unnamed_epochs: true, ..new(1, 0, 0, 1) },
            Bounds { long_diffs: true, ..new(2, 0, 0, 3) },
            Bounds { servers: 4, empty_responses: 1, ..new(2, 0, 0, 2) },
            Bounds { swaps: 3, hangs: 1, ..new(3, 0, 0, 0) },
            Bounds { swaps: 2, hangs: 1, ..new(2, 1, 0, 0) },
            Bounds { swaps: 1, ..new(0, 2, 0, 0) },
            Bounds { swaps: 3, copied_disk: true, ..new(2, 1, 0, 0) },
            Bounds { swaps: 2, copied_disk: true, servers: 5, ..new(1, 0, 0, 0) },
            Bounds { swaps: 1, copied_disk: true, empty_responses: 2, hangs: 1, ..new(2, 0, 0, 1) },
            Bounds { swaps: 2, servers: 5, ..new(2, 0, 0, 0) },
            Bounds { swaps: 2, empty_responses: 2, ..new(2, 0, 0, 1) },
            Bounds { servers: 2, swaps: 1, empty_responses: 1, ..new(2, 0, 0, 1) },
            Bounds { swaps: 1, empty_responses: 2, hangs: 1, ..new(2, 0, 0, 1) },
            Bounds { swaps: 1, snapshots: 1, with_observer: true, ..new(3, 0, 0, 0) },
            Bounds { empty_responses: 1, hangs: 1, ..new(1, 1, 0, 1) },
            Bounds { misconfigurations: 1, ..new(2, 1, 0, 1) },
            Bounds { imports: 1, ..new(2, 1, 0, 2) },
            Bounds {
                servers: 2, late_responses: 1, empty_responses: 1, hangs: 1, late_saves: 1,
                ..new(2, 0, 0, 2)
            },
        ]
    }

    fn mutants(&self) -> Vec<Case<Bug, Bounds>> {
        let case = |(mutant, invariant, writes, corruptions): (Bug, _, _, _)| Case {
            name: mutant.name(),
            mutant,
            invariant,
            bounds: Bounds::new(writes, 0, 0, corruptions),
        };
        let cases = [
            (Bug::CorruptionTruncated, "repair_keeps_commits", 1, 1),
            (Bug::LaggingPeerTrusted, "repair_keeps_commits", 1, 1),
            (Bug::RunsDropped, "repair_completes", 2, 1),
            (Bug::RunsDropped, "loss_is_reported", 2, 2),
            (Bug::PartialRepairDropped, "loss_is_reported", 2, 2),
        ];
        cases.map(case).into()
    }

    fn bounds(&self, options: Options, flags: &Flags) -> Result<Bounds, Error> {
        let writes = flags.value("writes");
        if writes > MAX_WRITES {
            return Err(Error::Usage(format!(
                "--writes must be at most {MAX_WRITES} in the model {NAME}"
            )));
        }
        let servers = flags.value("servers");
        if servers < 2 {
            return Err(Error::Usage(format!(
                "--servers must be at least 2 in the model {NAME}"
            )));
        }
        Ok(Bounds {
            servers,
            writes,
            timeouts: flags.value("timeouts"),
            crashes: flags.value("crashes"),
            corruptions: options.corruptions,
            snapshots: flags.value("snapshots"),
            late_responses: options.late_responses,
            empty_responses: options.empty_responses,
            foreign_responses: options.foreign_responses,
            swaps: options.swaps,
            copied_disk: options.copied_disk,
            hangs: options.hangs,
            late_saves: options.late_saves,
            misconfigurations: options.misconfigurations,
            imports: options.imports,
            rollbacks: options.rollbacks,
            forged_responses: options.forged_responses,
            long_diffs: options.long_diffs,
            unnamed_epochs: options.unnamed_epochs,
            with_observer: options.with_observer,
            even_votes: options.even_votes,
        })
    }

    fn smaller(&self, bounds: Bounds) -> Vec<Bounds> {
        bounds.smaller()
    }

    fn build(
        &self,
        bounds: Bounds,
        case: Option<Case<Bug, Bounds>>,
        ids: &[&'static str],
    ) -> Box<dyn Exploration> {
        let invariants = invariants::ALL.iter().filter(|it| ids.contains(&it.ids.id));
        let model = Model {
            bounds,
            code: Code::new(case.map(|case| case.mutant), bounds),
            mutant: case.map(|case| case.name),
            invariants: invariants.collect(),
        };
        AnyModel::of(model).into()
    }
}
