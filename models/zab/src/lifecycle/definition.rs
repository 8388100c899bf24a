//! Registers the model with the checker: its bounds and its mutants.

use super::bounds::{Bounds, NAME, find};
use super::life;
use super::model::{Lifecycle, RECOVERS, STABLE, ids_of, safety};
use clap::Args;
use keepright_engine::explore::Error;
use keepright_engine::explore::exploration::Exploration;
use keepright_engine::explore::flags::Flags;
use keepright_engine::explore::registry::{Case, Definition, Description};
use keepright_properties::Mutant;

/// The options of the model `lifecycle`.
#[derive(Args)]
#[group(id = "lifecycle")]
#[command(next_help_heading = "Bounds of the model lifecycle")]
pub struct Options {
    /// The script of the ensemble's life (see check list lifecycle)
    #[arg(long, value_name = "NAME", default_value = "long")]
    life: String,
    /// Number of times that a run may deviate from the fair schedule
    #[arg(long, value_name = "N", default_value_t = 1)]
    deviations: u8,
    /// Draw this number of runs at each major step, instead of searching all runs
    #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
    samples: u16,
}

/// The definition of the model.
pub struct LifecycleModel;

impl Definition for LifecycleModel {
    type Bounds = Bounds;
    type Mutant = Mutant;
    type Options = Options;

    fn description(&self) -> Description {
        let safety = safety().into_iter().map(|it| ids_of(&it));
        Description {
            name: NAME,
            subject: Some("the configuration of a server"),
            about: "Servers with the configuration that ships follow one fair schedule through a \
                    long life, and deviate from it a few times.",
            shared_options: &["servers", "observers"],
            invariants: safety.chain([RECOVERS, STABLE]).collect(),
            scenarios: life::ALL.iter().map(|it| (it.name, it.about)).collect(),
            ..Description::default()
        }
    }

    fn recorded(&self) -> Vec<Bounds> {
        vec![
            Bounds::new("long", 3, 1, 1),
            Bounds::new("long", 3, 1, 0),
            Bounds::new("long", 5, 0, 0),
            Bounds::new("long", 5, 0, 1),
            Bounds::new("short", 3, 0, 1),
            Bounds::new("short", 5, 0, 1),
            Bounds::new("import", 3, 0, 1),
            Bounds::new("migration", 3, 0, 1),
            Bounds::new("restore", 3, 0, 1),
            Bounds::new("late", 3, 0, 1),
            Bounds::new("transfer", 3, 0, 0),
            Bounds::new("loss", 3, 0, 0),
            Bounds::new("copy", 3, 0, 0),
            Bounds::new("identity", 3, 0, 0),
            Bounds::new("backlog", 3, 1, 0),
            Bounds::new("backlog", 3, 1, 1),
            Bounds::new("growth", 1, 0, 1),
            Bounds::new("growth", 1, 1, 1),
            Bounds::new("growth", 3, 0, 1),
            Bounds::new("outdated", 3, 0, 0),
            Bounds::new("outdated", 3, 0, 1),
            Bounds::new("edits", 1, 0, 1),
            Bounds::new("network", 3, 0, 1),
            Bounds::new("overlaps", 3, 0, 0),
            Bounds::new("overlaps", 3, 0, 1),
            Bounds::new("foreign", 3, 0, 1),
            Bounds::new("foreign", 3, 1, 0),
            Bounds::new("foreign", 3, 1, 1),
            Bounds::new("backlog", 3, 0, 1),
            Bounds::new("rollover", 3, 0, 1),
            Bounds::new("handover", 3, 0, 1),
            Bounds::new("priority", 3, 0, 1),
            Bounds::new("late", 3, 1, 4).with_samples(8),
            Bounds::new("restore", 3, 0, 4).with_samples(8),
            Bounds::new("migration", 3, 0, 4).with_samples(8),
            Bounds::new("short", 5, 0, 4).with_samples(2),
            Bounds::new("growth", 1, 0, 4).with_samples(8),
            Bounds::new("rollover", 3, 0, 4).with_samples(2),
            Bounds::new("outdated", 3, 0, 4).with_samples(1),
            Bounds::new("edits", 1, 0, 4).with_samples(1),
            Bounds::new("foreign", 3, 0, 4).with_samples(2),
            Bounds::new("backlog", 3, 0, 4).with_samples(1),
            Bounds::new("long", 3, 1, 4).with_samples(4),
        ]
    }

    fn mutants(&self) -> Vec<Case<Mutant, Bounds>> {
        let case = |(name, mutant, life)| Case {
            name,
            mutant,
            invariant: RECOVERS.id,
            bounds: Bounds::new(life, 3, 0, 0),
        };
        let cases = [
            ("snapshot_not_sent", Mutant::SnapshotNotSent, "backlog"),
            ("start_waits_for_all", Mutant::StartWaitsForAll, "foreign"),
        ];
        cases.map(case).into()
    }

    fn bounds(&self, options: Options, flags: &Flags) -> Result<Bounds, Error> {
        let life = find(&options.life)?;
        let bounds = Bounds {
            life,
            voters: flags.value("servers"),
            observers: flags.value("observers"),
            deviations: options.deviations,
            samples: options.samples,
        };
        let most = life.max_members;
        if bounds.voters < life.min_voters || bounds.members() > most {
            return Err(Error::Usage(format!(
                "the life {} needs --servers {} or more, and --servers plus --observers must not \
                 exceed {most}",
                life.name, life.min_voters
            )));
        }
        if bounds.deviations > life.max_deviations {
            return Err(Error::Usage(format!(
                "the faults of the life {} allow at most --deviations {}",
                life.name, life.max_deviations
            )));
        }
        Ok(bounds)
    }

    fn smaller(&self, bounds: Bounds) -> Vec<Bounds> {
        let fewer = bounds.deviations.checked_sub(1);
        Vec::from_iter(fewer.map(|deviations| Bounds {
            deviations,
            ..bounds
        }))
    }

    fn build(
        &self,
        bounds: Bounds,
        case: Option<Case<Mutant, Bounds>>,
        ids: &[&'static str],
    ) -> Box<dyn Exploration> {
        let mutant = case.map(|it| (it.name, it.mutant));
        Box::new(Lifecycle::new(bounds, mutant, ids))
    }
}
