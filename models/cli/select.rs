//! Selects the models and bounds that a command line asks for.

use super::{AllBounds, bounds};
use crate::error::{Error, Result};
use explore::exploration::Exploration;
use explore::summary::Witnesses;
use models::mutants::cases;
use models::service;
use models::unbounded;
use models::zab::bounds::Bounds;
use models::zab::catalogue::{self, Spec};
use models::zab::model::Environment;
use protocols::{self, claims::Claimed, kind::Kind};
use std::collections::BTreeSet;

/// The searches to run and the known weaknesses to look for.
pub struct Plan {
    pub runs: Vec<Box<dyn Exploration>>,
    pub claims: Vec<Claimed>,
    /// Whether to print the counterexample of each claim.
    pub print_claim_traces: bool,
    pub witnesses: Witnesses,
}

impl Plan {
    /// Plans every recorded configuration of every model.
    pub fn all() -> Self {
        let mut plan = Self::of_all_protocols();
        plan.runs.splice(..0, runs_of_all());
        plan
    }

    /// Plans the recorded configurations and known weaknesses of the protocols other than Zab.
    pub fn of_all_protocols() -> Self {
        let others = protocols::ALL.iter();
        Self {
            runs: others.clone().flat_map(|kind| kind.runs(None)).collect(),
            claims: others.flat_map(|kind| kind.claims(None)).collect(),
            print_claim_traces: false,
            witnesses: Witnesses::Required,
        }
    }

    /// Plans the searches for one of the other protocols. With `--claim`, searches only for that
    /// weakness. With explicit bounds, checks only the invariants. Otherwise does both.
    fn of_protocol(
        kind: &Kind,
        bounds: Option<Bounds>,
        others: Option<protocols::bounds::Options>,
    ) -> Result<Self> {
        let bounds = bounds::of_protocol(&kind.info, bounds, others.as_ref())?;
        let claim = others.and_then(|options| options.claim);
        let mut claims = match (&claim, bounds) {
            (None, Some(_)) => Vec::new(),
            (Some(_), _) | (None, None) => kind.claims(bounds),
        };
        if let Some(id) = &claim {
            claims.retain(|claimed| claimed.property.id == id);
            if claims.is_empty() {
                return Err(kind.no_claim(id).into());
            }
        }
        let runs = match claim {
            Some(_) => Vec::new(),
            None => kind.runs(bounds),
        };
        Ok(Self {
            runs,
            claims,
            print_claim_traces: true,
            witnesses: witness_policy(bounds.is_none()),
        })
    }
}

/// Plans the searches for `check run`.
pub fn plan(model: Option<&str>, bounds: AllBounds) -> Result<Plan> {
    if model == Some(unbounded::NAME) {
        let bounds = bounds::of_unbounded(bounds)?;
        return Ok(Plan {
            runs: unbounded_runs(bounds),
            claims: Vec::new(),
            print_claim_traces: false,
            witnesses: witness_policy(bounds.is_none()),
        });
    }
    let AllBounds {
        shared: bounds,
        service: options,
        alive,
        others,
    } = bounds;
    bounds::not_of_unbounded(alive)?;
    if let Some(kind) = model.and_then(protocols::find) {
        return Plan::of_protocol(kind, bounds::not_of_service(bounds, options)?, others);
    }
    bounds::not_of_others(others.as_ref())?;
    let witnesses = witness_policy(bounds.is_none() && options.is_none());
    let runs = match (model, &bounds, &options) {
        (None, None, None) => return Ok(Plan::all()),
        (None, ..) => Err(Error::usage(format!(
            "bounds need a model: check run MODEL ...; {}",
            known_models()
        ))),
        (Some(service::NAME), ..) => Ok(service_runs(
            bounds::of_service(bounds, options)?,
            service::unmodified,
        )),
        (Some(name), ..) => {
            let (spec, bounds) = (find(name)?, bounds::not_of_service(bounds, options)?);
            Ok(runs_of(
                spec,
                bounds.map(|bounds| spec.validate(bounds)).transpose()?,
            ))
        }
    };
    Ok(Plan {
        runs: runs?,
        claims: Vec::new(),
        print_claim_traces: false,
        witnesses,
    })
}

/// The recorded bounds must test every invariant. Bounds that the user chooses need not.
fn witness_policy(recorded_bounds: bool) -> Witnesses {
    if recorded_bounds {
        Witnesses::Required
    } else {
        Witnesses::Optional
    }
}

/// Returns the plan for `check live service`, with the given or the default bounds.
pub fn service_liveness(bounds: Option<service::bounds::Bounds>) -> Plan {
    Plan {
        runs: service_runs(bounds, service::converging),
        claims: Vec::new(),
        print_claim_traces: false,
        witnesses: witness_policy(bounds.is_none()),
    }
}

/// Builds the model for `check explore`.
pub fn to_open(
    model: &str,
    mutant: Option<&str>,
    bounds: AllBounds,
) -> Result<Box<dyn Exploration>> {
    if model == unbounded::NAME {
        return unbounded_to_explore(mutant, bounds::of_unbounded(bounds)?);
    }
    let AllBounds {
        shared: bounds,
        service: options,
        alive,
        others,
    } = bounds;
    bounds::not_of_unbounded(alive)?;
    if let Some(kind) = protocols::find(model) {
        let bounds = bounds::not_of_service(bounds, options)?;
        let bounds = bounds::of_protocol(&kind.info, bounds, others.as_ref())?;
        let claim = others.and_then(|options| options.claim);
        return Ok(kind.open(bounds, mutant, claim.as_deref())?);
    }
    bounds::not_of_others(others.as_ref())?;
    if model == service::NAME {
        Ok(Box::new(service_to_explore(
            mutant,
            bounds::of_service(bounds, options)?,
        )?))
    } else {
        Ok(Box::new(to_explore(
            model,
            mutant,
            bounds::not_of_service(bounds, options)?,
        )?))
    }
}

/// Builds the unbounded model, optionally with a mutant.
fn unbounded_to_explore(
    mutant: Option<&str>,
    bounds: Option<unbounded::bounds::Bounds>,
) -> Result<Box<dyn Exploration>> {
    let Some(name) = mutant else {
        let bounds = bounds.unwrap_or(unbounded::BOUNDS[0]);
        return Ok(Box::new(unbounded::unmodified(bounds)));
    };
    let all = models::mutants::unbounded::cases;
    let mut case = all()
        .find(|case| case.name == name)
        .ok_or_else(|| Error::unknown("mutant of unbounded", name, all().map(|case| case.name)))?;
    case.bounds = bounds.unwrap_or(case.bounds);
    Ok(Box::new(case.model(&unbounded::invariants(case.bounds))))
}

/// Builds the service model. With a mutant, it checks the invariants that the mutant violates.
pub fn service_to_explore(
    mutant: Option<&str>,
    bounds: Option<service::bounds::Bounds>,
) -> Result<service::Model> {
    let Some(name) = mutant else {
        return Ok(service::unmodified(bounds.unwrap_or(service::BOUNDS[0])));
    };
    let mut rows = service::mutants::ALL.iter().filter(|m| m.name == name);
    let row = rows.next().ok_or_else(|| {
        let known = service::mutants::all().map(|(name, _)| name);
        Error::unknown("mutant of service", name, known)
    })?;
    let ids: Vec<_> = [row.invariant]
        .into_iter()
        .chain(rows.map(|row| row.invariant))
        .collect();
    let case = row.case();
    let bounds = bounds.unwrap_or(case.bounds);
    Ok(service::Model::new(bounds, case.mutant, &ids, false))
}

/// Builds a Zab model. With a mutant, it checks the invariants that the mutant violates.
pub fn to_explore(
    model: &str,
    mutant: Option<&str>,
    bounds: Option<Bounds>,
) -> Result<Environment> {
    let spec = find(model)?;
    let Some(name) = mutant else {
        let bounds = spec.validate(bounds.unwrap_or(spec.bounds[0]))?;
        return Ok(spec.unmodified(bounds));
    };
    let of_model: Vec<_> = cases::all().filter(|(_, t)| t.model == model).collect();
    let (_, case) = of_model.iter().find(|(n, _)| *n == name).ok_or_else(|| {
        let known = of_model.iter().map(|(name, _)| *name);
        Error::unknown(&format!("mutant of {model}"), name, known)
    })?;
    let same = of_model.iter().filter(|(_, t)| t.variant == case.variant);
    let ids: BTreeSet<_> = same.map(|(_, case)| case.invariant).collect();
    let ids: Vec<_> = ids.into_iter().collect();
    let bounds = bounds.unwrap_or(case.bounds);
    // The case of a mutant can use bounds that are otherwise rejected.
    let bounds = if of_model.iter().any(|(_, case)| case.bounds == bounds) {
        bounds
    } else {
        spec.validate(bounds)?
    };
    Ok(cases::environment(
        spec.setting,
        bounds,
        case.variant,
        &ids,
        false,
    ))
}

/// Finds a bounded Zab model by name.
pub fn find(name: &str) -> Result<&'static Spec> {
    if protocols::find(name).is_some() {
        return Err(Error::usage(format!(
            "{name} is not a model of Zab: check run, explore, exact, compare and spawn take it"
        )));
    }
    catalogue::find(name).ok_or_else(|| Error::unknown("model", name, models()))
}

/// Returns the names of all models.
pub fn models() -> impl Iterator<Item = &'static str> {
    let of_zab = catalogue::ALL.iter().map(|spec| spec.setting.name);
    let others = protocols::ALL.iter().map(|kind| kind.info.name);
    of_zab.chain([unbounded::NAME, service::NAME]).chain(others)
}

fn known_models() -> String {
    let names: Vec<_> = models().collect();
    format!("the models are {}", names.join(", "))
}

fn runs_of_all() -> Vec<Box<dyn Exploration>> {
    let of_protocol = catalogue::ALL.iter().flat_map(|spec| runs_of(spec, None));
    of_protocol
        .chain(unbounded_runs(None))
        .chain(service_runs(None, service::unmodified))
        .collect()
}

fn runs_of(spec: &'static Spec, bounds: Option<Bounds>) -> Vec<Box<dyn Exploration>> {
    let chosen = bounds.map_or_else(|| spec.bounds.to_vec(), |bounds| vec![bounds]);
    let boxed = |bounds| Box::new(spec.unmodified(bounds)) as Box<dyn Exploration>;
    chosen.into_iter().map(boxed).collect()
}

fn unbounded_runs(bounds: Option<unbounded::bounds::Bounds>) -> Vec<Box<dyn Exploration>> {
    let chosen = bounds.map_or_else(|| unbounded::BOUNDS.to_vec(), |bounds| vec![bounds]);
    let boxed = |bounds| Box::new(unbounded::unmodified(bounds)) as Box<dyn Exploration>;
    chosen.into_iter().map(boxed).collect()
}

fn service_runs(
    bounds: Option<service::bounds::Bounds>,
    model: fn(service::bounds::Bounds) -> service::Model,
) -> Vec<Box<dyn Exploration>> {
    let chosen = bounds.map_or_else(|| service::BOUNDS.to_vec(), |bounds| vec![bounds]);
    let boxed = |bounds| Box::new(model(bounds)) as Box<dyn Exploration>;
    chosen.into_iter().map(boxed).collect()
}
