//! Rebuilds the model from which a saved trace was recorded.

use super::{AllBounds, bounds, select};
use crate::error::{Error, Result};
use clap::Parser;
use explore::exploration::Exploration;
use explore::trace::{self, Trace};
use models::liveness::convergence;
use models::mutants::cases;
use models::service;
use models::unbounded::{self, Unbounded};
use models::zab::bounds::Bounds;
use models::zab::catalogue;
use models::zab::model::Environment;
use verification::Mutant;

/// Parses the bounds of a trace, which are stored as command-line flags.
#[derive(Parser)]
#[command(no_binary_name = true)]
struct Flags {
    #[command(flatten)]
    bounds: AllBounds,
}

/// Builds the model that `trace` names, with its bounds, mutant and invariant.
pub fn model_of(trace: &Trace) -> Result<Box<dyn Exploration>> {
    let flags = Flags::try_parse_from(trace.bounds.split_whitespace()).map_err(|error| {
        let error = error.to_string();
        let first = error.lines().next().unwrap_or_default().to_owned();
        Error::usage(format!(
            "cannot parse the bounds {:?}: {first}",
            trace.bounds
        ))
    })?;
    if trace.model == unbounded::NAME {
        let bounds = bounds::of_unbounded(flags.bounds)?.ok_or_else(no_bounds)?;
        let ids = match &trace.invariant {
            None => unbounded::invariants(bounds),
            Some(id) => vec![invariant(trace, id)?],
        };
        return Ok(Box::new(Unbounded::new(bounds, variant(trace)?, &ids)));
    }
    let AllBounds {
        shared: bounds,
        service: options,
        alive,
        others,
    } = flags.bounds;
    bounds::not_of_unbounded(alive)?;
    if let Some(kind) = protocols::find(&trace.model) {
        let given = bounds::of_protocol(&kind.info, bounds, others.as_ref())?;
        let mutant = Some(trace.variant.as_str()).filter(|name| *name != trace::UNMODIFIED);
        return Ok(kind.reopen(
            given.ok_or_else(no_bounds)?,
            mutant,
            trace.invariant.as_deref(),
        )?);
    }
    bounds::not_of_others(others.as_ref())?;
    if trace.model == service::NAME {
        let bounds = bounds::of_service(bounds, options)?;
        return Ok(Box::new(service_of(trace, bounds)?));
    }
    let bounds = bounds::not_of_service(bounds, options)?;
    Ok(Box::new(environment_of(trace, bounds)?))
}

fn no_bounds() -> Error {
    Error::usage("the trace has no bounds")
}

fn environment_of(trace: &Trace, bounds: Option<Bounds>) -> Result<Environment> {
    let spec = select::find(&trace.model)?;
    let bounds = bounds.ok_or_else(no_bounds)?;
    let ids = match &trace.invariant {
        None => spec.invariants(),
        Some(id) => vec![invariant(trace, id)?],
    };
    Ok(cases::environment(
        spec.setting,
        bounds,
        variant(trace)?,
        &ids,
        false,
    ))
}

/// Returns the mutant of the Zab actor that `trace` names.
fn variant(trace: &Trace) -> Result<Mutant> {
    let mut variants = Mutant::ALL.iter();
    let variant = variants.find(|variant| format!("{variant:?}") == trace.variant);
    variant.copied().ok_or_else(|| unknown_variant(trace))
}

/// Looks up the id of the invariant that `trace` violates.
fn invariant(trace: &Trace, id: &str) -> Result<&'static str> {
    let all = catalogue::ALL.iter().flat_map(|spec| spec.invariants());
    let known = all.chain(convergence::IDS).find(|known| *known == id);
    known.ok_or_else(|| unknown_invariant(trace, id))
}

fn service_of(trace: &Trace, bounds: Option<service::bounds::Bounds>) -> Result<service::Model> {
    let bounds = bounds.ok_or_else(no_bounds)?;
    let variant = service::mutants::find(&trace.variant).ok_or_else(|| unknown_variant(trace))?;
    let mut ids: Vec<_> = service::invariants::ALL.iter().map(|i| i.id).collect();
    if let Some(id) = &trace.invariant {
        ids.retain(|known| known == id);
        if ids.is_empty() {
            return Err(unknown_invariant(trace, id));
        }
    }
    Ok(service::Model::new(bounds, variant, &ids, false))
}

fn unknown_variant(trace: &Trace) -> Error {
    let Trace { variant, model, .. } = trace;
    Error::usage(format!(
        "{model} has no mutant {variant}: the file is corrupt or was written by another version"
    ))
}

fn unknown_invariant(trace: &Trace, id: &str) -> Error {
    let model = &trace.model;
    Error::usage(format!(
        "{model} has no invariant {id}: the file is corrupt or was written by another version"
    ))
}
