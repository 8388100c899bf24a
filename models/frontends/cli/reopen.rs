//! Rebuilds the model from which a saved trace was recorded.

use crate::bounds::{AllBounds, Target};
use crate::error::{Error, Result};
use crate::select::{bugs, first_case};
use clap::Parser;
use explore::exploration::Exploration;
use explore::mutant::{Case, Mutation};
use explore::trace::{self, Trace};
use service_models::replica;
use verification::Mutant;
use verification::invariants::REDUCTION_INVARIANTS;
use zab_models::bounded::catalogue;
use zab_models::liveness::convergence;
use zab_models::mutants::{self, cases};
use zab_models::unbounded::{self, Unbounded};

/// Parses the bounds of a trace, which are stored as command-line flags.
#[derive(Parser)]
#[command(no_binary_name = true)]
struct Flags {
    #[command(flatten)]
    bounds: AllBounds,
    #[command(flatten)]
    run: simulate::RunOptions,
}

/// Builds the model that `trace` names, with its bounds, mutant and invariant.
pub fn model_of(trace: &Trace) -> Result<Box<dyn Exploration>> {
    let flags = Flags::try_parse_from(trace.bounds.split_whitespace()).map_err(|error| {
        let bounds = &trace.bounds;
        let error = error.to_string();
        let first = error.lines().next().unwrap_or_default();
        Error::usage(format!("cannot parse the bounds {bounds:?}: {first}"))
    })?;
    if trace.model == simulate::NAME {
        return Ok(flags
            .run
            .record(mutant_name(trace), &bugs())?
            .into_exploration());
    }
    let of_zab = catalogue::ALL.iter().flat_map(|spec| spec.invariants());
    let of_zab: Vec<_> = of_zab.chain(convergence::IDS).collect();
    Ok(match flags.bounds.target(&trace.model)? {
        Target::Zab(spec, Some(bounds)) => {
            let ids = invariants(trace, &of_zab, spec.invariants())?;
            cases::environment(spec.setting, bounds, zab_mutant(trace)?, &ids, false).into()
        }
        Target::Unbounded(Some(bounds)) => {
            let known = [&of_zab[..], &REDUCTION_INVARIANTS].concat();
            let ids = invariants(trace, &known, unbounded::invariants(bounds))?;
            let mutant = zab_mutant(trace)?;
            let mut model = Unbounded::new(bounds, mutant, &ids);
            // The report prints this name in the command that opens the explorer.
            let case = mutants::unbounded::cases().find(|case| case.mutant == mutant);
            model.environment.mutant = case.map(|case| case.name);
            model.into()
        }
        Target::Service(Some(bounds)) => {
            let mutant = service_models::mutants::find(&trace.mutant)
                .ok_or_else(|| unknown(trace, "mutant", &trace.mutant))?;
            let all: Vec<_> = service_models::invariants::ALL
                .iter()
                .map(|i| i.id)
                .collect();
            let ids = invariants(trace, &all, all.clone())?;
            service_models::Model::new(bounds, mutant, &ids, false).into()
        }
        Target::Replica(Some(bounds)) => {
            let case = case(trace, replica::mutants::ALL)?;
            let all = replica::invariants::ids();
            let ids = invariants(trace, &all, all.clone())?;
            replica::Model::new(bounds, case.map(|case| case.mutant), &ids).into()
        }
        Target::Protocol(kind, Some(bounds)) => {
            kind.reopen(bounds, mutant_name(trace), trace.invariant.as_deref())?
        }
        Target::Disk(Some(bounds)) => {
            let all = disk::invariants::ALL.map(|ids| ids.id);
            let case = case(trace, disk::mutants::ALL)?;
            let default = case.map_or(all.to_vec(), |case| vec![case.invariant]);
            disk::open(bounds, case, &invariants(trace, &all, default)?)
        }
        Target::Mixed(Some(bounds)) => {
            let all = mixed::invariants::ALL.map(|ids| ids.id);
            let case = case(trace, mixed::mutants::ALL)?;
            let default = case.map_or(all.to_vec(), |case| vec![case.invariant]);
            mixed::open(bounds, case, &invariants(trace, &all, default)?)
        }
        _ => return Err(Error::usage("the trace has no bounds")),
    })
}

fn mutant_name(trace: &Trace) -> Option<&str> {
    Some(trace.mutant.as_str()).filter(|name| *name != trace::UNMODIFIED)
}

/// Returns the first case of the mutant that `trace` names, if it names one.
fn case<M: Mutation>(trace: &Trace, all: &[Case<M>]) -> Result<Option<Case<M>>> {
    mutant_name(trace)
        .map(|name| first_case(all, name))
        .transpose()
}

/// Returns the mutant of the Zab actor that `trace` names.
fn zab_mutant(trace: &Trace) -> Result<Mutant> {
    let mut all = Mutant::ALL.iter().copied();
    all.find(|mutant| format!("{mutant:?}") == trace.mutant)
        .ok_or_else(|| unknown(trace, "mutant", &trace.mutant))
}

/// Returns the invariant among the `known` ones that `trace` violates, or `default` if it violates
/// none.
fn invariants<'a>(trace: &Trace, known: &[&'a str], default: Vec<&'a str>) -> Result<Vec<&'a str>> {
    let Some(id) = &trace.invariant else {
        return Ok(default);
    };
    let found = known.iter().find(|known| *known == id);
    Ok(vec![found.ok_or_else(|| unknown(trace, "invariant", id))?])
}

fn unknown(trace: &Trace, kind: &str, name: &str) -> Error {
    let model = &trace.model;
    Error::usage(format!(
        "{model} has no {kind} {name}: the file is corrupt or was written by another version"
    ))
}
