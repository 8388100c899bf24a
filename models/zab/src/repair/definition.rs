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
            subject: Some("repair of corrupt histories"),
            about: "Three servers lose any of their records and snapshots, and repair each other. \
                    An election or a write is one step.",
            shared_options: &["writes", "timeouts", "crashes", "snapshots"],
            invariants: invariants::ALL.iter().map(|it| it.ids).collect(),
            ..Description::default()
        }
    }

    fn recorded(&self) -> Vec<Bounds> {
        vec![
            Bounds::new(2, 0, 1, 3).snapshots(1),
            Bounds::new(2, 1, 0, 2),
            Bounds::new(1, 1, 0, 2).snapshots(1).late_responses(1),
            Bounds::new(2, 0, 1, 2).empty_responses(2),
            Bounds::new(1, 1, 0, 2).empty_responses(2).even_votes(),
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
        Ok(Bounds {
            writes,
            timeouts: flags.value("timeouts"),
            crashes: flags.value("crashes"),
            corruptions: options.corruptions,
            snapshots: flags.value("snapshots"),
            late_responses: options.late_responses,
            empty_responses: options.empty_responses,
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
            code: Code::new(case.map(|case| case.mutant), bounds.even_votes),
            mutant: case.map(|case| case.name),
            invariants: invariants.collect(),
        };
        AnyModel::of(model).into()
    }
}
