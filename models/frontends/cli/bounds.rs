//! Converts command-line options to a model and its bounds.
//!
//! The models share some options. An option that has no effect on the selected model is an error.

use crate::error::{Error, Result};
use clap::Args;
use protocols::kind::Kind;
use service_models::replica;
use zab_models::bounded::bounds::Bounds;
use zab_models::bounded::catalogue::{self, Spec};
use zab_models::unbounded;

/// The values of the shared bounds whose options are not given.
pub const DEFAULT: Bounds = Bounds::new(3, 2, 1, 0);

/// The bound options of all models. Each group is `None` if none of its options was given.
#[derive(Args, Default)]
pub struct AllBounds {
    #[command(flatten, next_help_heading = "Bounds")]
    pub shared: Option<Bounds>,
    #[command(flatten)]
    pub service: Option<service_models::bounds::Options>,
    #[command(flatten)]
    pub replica: Option<replica::scenario::Options>,
    #[command(flatten)]
    pub unbounded: Option<unbounded::bounds::Options>,
    #[command(flatten)]
    pub others: Option<protocols::bounds::Options>,
    #[command(flatten)]
    pub disk: Option<disk::bounds::Options>,
    #[command(flatten)]
    pub mixed: Option<mixed::bounds::Options>,
}

/// A model and its bounds. The bounds are `None` if no bound was given.
pub enum Target {
    /// A bounded Zab model. Its bounds are not validated yet, because some mutants need bounds that
    /// are otherwise rejected.
    Zab(&'static Spec, Option<Bounds>),
    Unbounded(Option<unbounded::bounds::Bounds>),
    Service(Option<service_models::bounds::Bounds>),
    Replica(Option<replica::scenario::Bounds>),
    /// One of the protocols other than Zab.
    Protocol(&'static Kind, Option<protocols::bounds::Bounds>),
    Disk(Option<disk::bounds::Bounds>),
    Mixed(Option<mixed::bounds::Bounds>),
}

/// Returns the names of all models.
pub fn model_names() -> impl Iterator<Item = &'static str> {
    let of_zab = catalogue::ALL.iter().map(|spec| spec.setting.name);
    let others = protocols::ALL.iter().map(|kind| kind.info.name);
    let others = [disk::NAME, mixed::NAME].into_iter().chain(others);
    of_zab
        .chain([unbounded::NAME, service_models::NAME, replica::NAME])
        .chain(others)
}

impl AllBounds {
    /// Finds `model` and converts the options to its bounds.
    pub fn target(&self, model: &str) -> Result<Target> {
        self.check_applicable(Some(model))?;
        if let Some(spec) = catalogue::find(model) {
            return Ok(Target::Zab(spec, self.shared));
        }
        match (model, protocols::find(model)) {
            (disk::NAME, _) => self.of_disk().map(Target::Disk),
            (mixed::NAME, _) => self.of_mixed().map(Target::Mixed),
            (unbounded::NAME, _) => self.of_unbounded().map(Target::Unbounded),
            (service_models::NAME, _) => self.of_service().map(Target::Service),
            (replica::NAME, _) => self.of_replica().map(Target::Replica),
            (_, Some(kind)) => Ok(Target::Protocol(kind, self.of_protocol(kind)?)),
            (_, None) => Err(Error::unknown("model", model, model_names())),
        }
    }

    /// Returns the value of `--claim`.
    pub fn claim(&self) -> Option<&str> {
        self.others.as_ref()?.claim.as_deref()
    }

    /// Fails if an option of another model was given. Without a model, no option applies.
    pub fn check_applicable(&self, model: Option<&str>) -> Result<()> {
        let problem = if self.unbounded.is_some() && model != Some(unbounded::NAME) {
            "--epochs, --max-in-flight, --overlap and --election apply only to the unbounded model"
        } else if self.service.is_some() && model != Some(service_models::NAME) {
            "--scenario, --operations, --elections, --reconnects, --expirations and --sweeps apply \
             only to the service model"
        } else if self.replica.is_some() && model != Some(replica::NAME) {
            "--case and --budget apply only to the replica model"
        } else if self.shared.is_some() && model == Some(replica::NAME) {
            "the replica model accepts only --case and --budget, as in --budget crashes=2"
        } else if self.others.is_some() && model.and_then(protocols::find).is_none() {
            "--proposers, --acceptors, --partitions, --timely and --claim apply only to the other \
             protocols"
        } else if self.disk.is_some() && model != Some(disk::NAME) {
            "--start, --devices, --group, --corruption and --small-limits apply only to the disk model"
        } else if self.mixed.is_some() && model != Some(mixed::NAME) {
            "--keepright, --leaders, --joins, --overtakes, --snap, --replace and --epoch-first apply \
             only to the mixed model"
        } else if self.shared.is_some() && model.is_none() {
            "bounds need a model, as in check run zab --writes 1; to see all models: check list models"
        } else {
            return Ok(());
        };
        Err(Error::usage(problem))
    }

    fn of_service(&self) -> Result<Option<service_models::bounds::Bounds>> {
        if self.shared.is_none() && self.service.is_none() {
            return Ok(None);
        }
        let shared = self.shared.unwrap_or(DEFAULT);
        let accepted = Bounds {
            servers: shared.servers,
            crashes: shared.crashes,
            snapshots: shared.snapshots,
            unreduced: shared.unreduced,
            ..DEFAULT
        };
        if shared != accepted {
            return Err(Error::usage(
                "the service model accepts only --servers, --crashes, --snapshots and --unreduced \
                 of the Zab bounds; for its own bounds, see check run --help",
            ));
        }
        let options = self.service.clone().unwrap_or_default();
        let known = service_models::script::ALL
            .iter()
            .map(|scenario| scenario.name);
        let scenario = service_models::script::find(&options.scenario)
            .ok_or_else(|| Error::unknown("scenario", &options.scenario, known))?;
        Ok(Some(service_models::bounds::Bounds {
            servers: shared.servers,
            crashes: shared.crashes,
            snapshots: shared.snapshots,
            unreduced: shared.unreduced,
            operations: options.operations,
            elections: options.elections,
            reconnects: options.reconnects,
            expirations: options.expirations,
            sweeps: options.sweeps,
            scenario,
        }))
    }

    fn of_replica(&self) -> Result<Option<replica::scenario::Bounds>> {
        let Some(options) = &self.replica else {
            return Ok(None);
        };
        let known = replica::catalogue::ALL.iter().map(|scenario| scenario.name);
        let scenario = replica::catalogue::find(&options.case)
            .ok_or_else(|| Error::unknown("case", &options.case, known))?;
        let bounds = replica::scenario::Bounds::of(scenario, &options.budget);
        Ok(Some(bounds))
    }

    fn of_unbounded(&self) -> Result<Option<unbounded::bounds::Bounds>> {
        if self.shared.is_none() && self.unbounded.is_none() {
            return Ok(None);
        }
        let shared = self.shared.unwrap_or(DEFAULT);
        let bounds = self.unbounded.unwrap_or_default().of(shared);
        if shared != bounds.shared {
            return Err(Error::usage(
                "the unbounded model has no budgets. It accepts --servers, --observers, --weights, \
                 --pending-saves and --unreduced. With --snapshots 1, --disk-errors 1, --wipes 1 or \
                 --reconfigure 1=IDS, that event can happen any number of times",
            ));
        }
        shared.validate()?;
        Ok(Some(bounds.validate()?))
    }

    fn of_disk(&self) -> Result<Option<disk::bounds::Bounds>> {
        if self.shared.is_none() && self.disk.is_none() {
            return Ok(None);
        }
        let shared = self.shared.unwrap_or(DEFAULT);
        let accepted = Bounds {
            writes: shared.writes,
            crashes: shared.crashes,
            disk_errors: shared.disk_errors,
            ..DEFAULT
        };
        if shared != accepted {
            return Err(Error::usage(
                "the disk model accepts only --writes, --crashes and --disk-errors of the Zab \
                 bounds; for its own bounds, see check run --help",
            ));
        }
        let options = self.disk.unwrap_or(disk::bounds::Options::DEFAULT);
        Ok(Some(disk::bounds::Bounds {
            options,
            writes: shared.writes,
            // Only a restart shows what the disk contains, so there is always at least one.
            crashes: shared.crashes.max(1),
            disk_errors: shared.disk_errors,
        }))
    }

    fn of_mixed(&self) -> Result<Option<mixed::bounds::Bounds>> {
        if self.shared.is_none() && self.mixed.is_none() {
            return Ok(None);
        }
        let Bounds {
            writes, crashes, ..
        } = self.shared.unwrap_or(DEFAULT);
        let accepted = Bounds {
            writes,
            crashes,
            ..DEFAULT
        };
        if self.shared.is_some_and(|shared| shared != accepted) {
            return Err(Error::usage(
                "the mixed model accepts only --writes and --crashes of the Zab bounds; for its \
                 own bounds, see check run --help",
            ));
        }
        Ok(Some(mixed::bounds::Bounds {
            options: self.mixed.unwrap_or(mixed::bounds::Options::DEFAULT),
            writes,
            crashes,
        }))
    }

    fn of_protocol(&self, kind: &Kind) -> Result<Option<protocols::bounds::Bounds>> {
        let options = self.others.clone().unwrap_or_default();
        if self.shared.is_none() && options.sets_no_bounds() {
            return Ok(None);
        }
        let shared = self.shared.unwrap_or(DEFAULT);
        let mut accepted = Bounds {
            timeouts: shared.timeouts,
            crashes: shared.crashes,
            ..DEFAULT
        };
        let name = kind.info.name;
        let first = kind.info.bounds[0];
        let (size, is_valid_size) = if first.servers > 0 {
            (accepted.servers, accepted.writes) = (shared.servers, shared.writes);
            let size = protocols::bounds::Bounds::servers(shared.servers).writes(shared.writes);
            (size, options.proposers.or(options.acceptors).is_none())
        } else {
            let proposers = options.proposers.unwrap_or(first.proposers);
            let acceptors = options.acceptors.unwrap_or(first.acceptors);
            let size = protocols::bounds::Bounds::roles(proposers, acceptors);
            (size, acceptors == 1 || first.acceptors > 1)
        };
        if shared != accepted || !is_valid_size {
            return Err(Error::usage(format!(
                "the model {name} has {}; its only other bounds are --timeouts, --crashes, \
                 --partitions and --timely",
                first.size_options()
            )));
        }
        Ok(Some(protocols::bounds::Bounds {
            timeouts: shared.timeouts,
            crashes: shared.crashes,
            partitions: options.partitions,
            timely: options.timely,
            ..size
        }))
    }
}
