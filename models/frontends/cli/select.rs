//! Builds the models that a command line asks for.

use crate::bounds::{AllBounds, Target, model_names};
use crate::error::{Error, Result};
use explore::exploration::{Exploration, MutantCase};
use explore::mutant::{self, Mutation, named};
use explore::summary::Witnesses;
use protocols::claims::Claimed;
use protocols::kind::Kind;
use service_models::replica;
use std::collections::BTreeSet;
use zab_models::bounded::bounds::Bounds;
use zab_models::bounded::catalogue::Spec;
use zab_models::bounded::model::Environment;
use zab_models::bugs::case::Case;
use zab_models::mutants::{self, cases};
use zab_models::unbounded;

/// Returns the mutants and the historical bugs that `check simulate` can run.
pub fn bugs() -> Vec<simulate::Bug> {
    let named = |name| simulate::Bug {
        name: Some(name),
        ..simulate::Bug::default()
    };
    let of_protocol = zab_models::mutants::cases::all().map(|case| simulate::Bug {
        protocol: case.mutant,
        ..named(case.name)
    });
    let of_service = service_models::mutants::ALL
        .iter()
        .map(|case| simulate::Bug {
            service: service_models::mutants::hooks(case.mutant),
            ..named(case.name)
        });
    of_protocol.chain(of_service).collect()
}

/// The searches to run and the known weaknesses to look for.
pub struct Plan {
    pub runs: Vec<Box<dyn Exploration>>,
    pub claims: Vec<Claimed>,
    /// Whether to print the counterexample of each claim.
    pub print_claim_traces: bool,
    pub witnesses: Witnesses,
}

impl Plan {
    /// Plans the searches of `model`, or of all models, for `check run`.
    pub fn new(model: Option<&str>, given: &AllBounds) -> Result<Self> {
        let Some(model) = model else {
            given.check_applicable(None)?;
            return Self::recorded(model_names());
        };
        Ok(match given.target(model)? {
            Target::Zab(spec, bounds) => {
                let bounds = bounds.map(|bounds| spec.validate(bounds)).transpose()?;
                Self::within(bounds, spec.bounds, |bounds| spec.unmodified(bounds))
            }
            Target::Disk(bounds) => Self::within(bounds, disk::BOUNDS, disk::unmodified),
            Target::Mixed(bounds) => Self::within(bounds, mixed::BOUNDS, mixed::unmodified),
            Target::Unbounded(bounds) => {
                Self::within(bounds, unbounded::BOUNDS, unbounded::unmodified)
            }
            Target::Service(bounds) => {
                Self::within(bounds, service_models::BOUNDS, service_models::unmodified)
            }
            Target::Replica(bounds) => {
                let recorded = replica::catalogue::recorded();
                Self::within(bounds, &recorded, replica::Model::unmodified)
            }
            Target::Protocol(kind, bounds) => Self::of_protocol(kind, bounds, given.claim())?,
        })
    }

    /// Plans the recorded configurations and the known weaknesses of each of `models`.
    pub fn recorded<'a>(models: impl Iterator<Item = &'a str>) -> Result<Self> {
        let mut all = Self::of_runs(Vec::new(), true);
        for model in models {
            let plan = Self::new(Some(model), &AllBounds::default())?;
            all.runs.extend(plan.runs);
            all.claims.extend(plan.claims);
        }
        Ok(all)
    }

    /// Plans one search within the `given` bounds, or else one for each of the `recorded` bounds.
    pub fn within<B: Copy, M>(given: Option<B>, recorded: &[B], model: impl Fn(B) -> M) -> Self
    where
        M: Into<Box<dyn Exploration>>,
    {
        let chosen = given.as_ref().map_or(recorded, std::slice::from_ref);
        let runs = chosen.iter().map(|bounds| model(*bounds).into());
        Self::of_runs(runs.collect(), given.is_none())
    }

    /// The recorded bounds must test every invariant. Bounds that the user chooses need not.
    fn of_runs(runs: Vec<Box<dyn Exploration>>, has_recorded_bounds: bool) -> Self {
        Self {
            runs,
            claims: Vec::new(),
            print_claim_traces: false,
            witnesses: if has_recorded_bounds {
                Witnesses::Required
            } else {
                Witnesses::Optional
            },
        }
    }

    /// Plans the searches for one of the other protocols. With `--claim`, searches only for that
    /// weakness. With explicit bounds, checks only the invariants. Otherwise does both.
    fn of_protocol(
        kind: &Kind,
        bounds: Option<protocols::bounds::Bounds>,
        claim: Option<&str>,
    ) -> Result<Self> {
        let mut plan = Self::of_runs(Vec::new(), bounds.is_none());
        plan.print_claim_traces = true;
        if let Some(id) = claim {
            plan.claims = kind.claims(bounds);
            plan.claims.retain(|claimed| claimed.property.id == id);
            if plan.claims.is_empty() {
                return Err(kind.no_claim(id).into());
            }
            return Ok(plan);
        }
        plan.runs = kind.runs(bounds);
        if bounds.is_none() {
            plan.claims = kind.claims(None);
        }
        Ok(plan)
    }
}

/// Builds the model for `check explore`.
pub fn open(model: &str, mutant: Option<&str>, given: &AllBounds) -> Result<Box<dyn Exploration>> {
    Ok(match (given.target(model)?, mutant) {
        (Target::Zab(spec, bounds), _) => open_zab(spec, mutant, bounds)?.into(),
        (Target::Unbounded(bounds), _) => open_unbounded(mutant, bounds)?.into(),
        (Target::Protocol(kind, bounds), _) => kind.open(bounds, mutant, given.claim())?,
        (Target::Disk(bounds), None) => disk::unmodified(bounds.unwrap_or(disk::BOUNDS[0])),
        (Target::Disk(bounds), Some(name)) => open_mutant(disk::mutants::ALL, name, bounds)?,
        (Target::Mixed(bounds), None) => mixed::unmodified(bounds.unwrap_or(mixed::BOUNDS[0])),
        (Target::Mixed(bounds), Some(name)) => open_mutant(mixed::mutants::ALL, name, bounds)?,
        (Target::Service(bounds), None) => {
            service_models::unmodified(bounds.unwrap_or(service_models::BOUNDS[0])).into()
        }
        (Target::Service(bounds), Some(name)) => {
            open_mutant(service_models::mutants::ALL, name, bounds)?.into()
        }
        (Target::Replica(bounds), None) => {
            replica::Model::unmodified(bounds.unwrap_or(replica::catalogue::recorded()[0])).into()
        }
        (Target::Replica(bounds), Some(name)) => {
            open_mutant(replica::mutants::ALL, name, bounds)?.into()
        }
    })
}

/// Builds a Zab model. With a mutant, it checks the invariants that the mutant violates.
pub fn open_zab(spec: &Spec, mutant: Option<&str>, bounds: Option<Bounds>) -> Result<Environment> {
    let Some(name) = mutant else {
        return Ok(spec.unmodified(spec.validate(bounds.unwrap_or(spec.bounds[0]))?));
    };
    let model = spec.setting.name;
    let of_model = || cases::all().filter(|case| case.model == model);
    let kind = format!("mutant of {model}");
    let case = find(&kind, name, of_model(), |case| case.name)?;
    let same = of_model().filter(|other| other.mutant == case.mutant);
    let ids: BTreeSet<_> = same.map(|case| case.invariant).collect();
    let bounds = bounds.unwrap_or(case.bounds);
    // The case of a mutant can use bounds that are otherwise rejected.
    if of_model().all(|case| case.bounds != bounds) {
        spec.validate(bounds)?;
    }
    let setting = spec.setting;
    let ids = Vec::from_iter(ids);
    Ok(cases::environment(
        setting,
        bounds,
        case.mutant,
        &ids,
        false,
    ))
}

/// Builds the model of the mutant called `name`. It checks the invariants that the mutant violates.
pub fn open_mutant<M: Mutation>(
    all: &[mutant::Case<M>],
    name: &str,
    bounds: Option<M::Bounds>,
) -> Result<M::Model> {
    let mut case = first_case(all, name)?;
    case.bounds = bounds.unwrap_or(case.bounds);
    let same = all.iter().filter(|other| other.name == name);
    let ids: Vec<_> = same.map(|other| other.invariant).collect();
    Ok(M::model(case, &ids))
}

/// Returns the first case of the mutant called `name`.
pub fn first_case<M: Mutation>(all: &[mutant::Case<M>], name: &str) -> Result<mutant::Case<M>> {
    let kind = format!("mutant of {}", M::MODEL);
    find(&kind, name, all, |case| case.name).copied()
}

/// Builds the unbounded model, optionally with a mutant.
fn open_unbounded(
    mutant: Option<&str>,
    bounds: Option<unbounded::bounds::Bounds>,
) -> Result<unbounded::Unbounded> {
    let Some(name) = mutant else {
        return Ok(unbounded::unmodified(
            bounds.unwrap_or(unbounded::BOUNDS[0]),
        ));
    };
    let all = mutants::unbounded::cases();
    let mut case = find("mutant of unbounded", name, all, |case| case.name)?;
    case.bounds = bounds.unwrap_or(case.bounds);
    Ok(case.model(&unbounded::invariants(case.bounds)))
}

/// Returns the cases of the mutants of all models.
pub fn all_mutants() -> impl Iterator<Item = mutants::Named> {
    let bounded = mutants::ALL.iter().map(Case::named);
    bounded.chain(other_mutants())
}

/// Returns the first case of the mutant or reproduced bug called `name`, in any model.
pub fn find_mutant(name: &str) -> Option<Box<dyn MutantCase>> {
    let mut all = all_mutants().chain(zab_models::bugs::REPRODUCED.iter().map(Case::named));
    all.find(|(known, _)| *known == name).map(|(_, case)| case)
}

/// Returns the cases that belong to no bounded model of Zab.
pub fn other_mutants() -> impl Iterator<Item = mutants::Named> {
    mutants::unbounded::of_reductions()
        .chain(named(service_models::mutants::ALL))
        .chain(protocols::ALL.iter().flat_map(|kind| kind.mutants()))
        .chain(named(replica::mutants::ALL))
        .chain(named(disk::mutants::ALL))
        .chain(named(mixed::mutants::ALL))
}

/// Returns the first case of the mutant or reproduced bug of the Zab actor called `name`.
pub fn zab_mutant(name: &str) -> Result<&'static Case> {
    find("mutant", name, cases::all(), |case| case.name)
}

/// Returns the first of `all` that is called `name`. The error calls the missing item a `kind`.
fn find<T>(
    kind: &str,
    name: &str,
    all: impl IntoIterator<Item = T>,
    name_of: fn(&T) -> &str,
) -> Result<T> {
    let mut all = Vec::from_iter(all);
    match all.iter().position(|item| name_of(item) == name) {
        Some(index) => Ok(all.swap_remove(index)),
        None => Err(Error::unknown(kind, name, all.iter().map(name_of))),
    }
}

/// Suggests the command for `name`, if it is the name of a model, a bug or a mutant.
pub fn hint(name: &str) -> Option<String> {
    let (what, command) = if model_names().any(|model| model == name) {
        ("model", "run")
    } else if zab_models::bugs::find(name).is_some() {
        ("historical bug", "bugs")
    } else if find_mutant(name).is_some() {
        ("mutant", "mutants")
    } else {
        return None;
    };
    Some(format!("{name} is a {what}: check {command} {name}"))
}
