//! Builds the models that a command line or a trace file asks for.

use crate::error::{Error, Result};
use crate::registry::{self, ModelOptions, find_mutant, model_names};
use crate::{program, redirect};
use clap::{Args, Command};
use keepright_engine::explore::exploration::Exploration;
use keepright_engine::explore::flags::Flags;
use keepright_engine::explore::registry::Configuration;
use keepright_engine::explore::summary::Witnesses;
use keepright_engine::explore::trace::Trace;
use keepright_protocols::claims::Claimed;
use keepright_zab_models::bugs::case::Case;
use keepright_zab_models::mutants::cases;

/// The searches to run and the known weaknesses to look for.
pub struct Plan {
    pub runs: Vec<Box<dyn Exploration>>,
    /// The number of states of each run with the unmodified code, if that is recorded.
    pub usual_states: Vec<usize>,
    pub claims: Vec<Claimed>,
    /// Whether to print the counterexample of each claim.
    pub print_claim_traces: bool,
    pub witnesses: Witnesses,
}

impl Plan {
    /// Plans the searches of `model`, or of all models, for `check run`.
    ///
    /// With `--claim`, the plan has only that weakness. With bounds, it has only the invariants.
    pub fn new(model: Option<&str>, flags: &Flags) -> Result<Self> {
        let Some(name) = model else {
            registry::reject_options(flags)?;
            return Self::recorded(model_names());
        };
        let model = registry::find(name)?;
        let mut plan = Self::of_runs(Vec::new(), !flags.has_bounds());
        plan.print_claim_traces = true;
        if let Some(claimed) = claim(name, None, flags)? {
            plan.claims.push(claimed);
            return Ok(plan);
        }
        let selected = model.selected(flags)?;
        plan.runs.extend(selected.iter().map(|it| it.unmodified()));
        if let Some(kind) = keepright_protocols::find(name)
            && !flags.has_bounds()
        {
            plan.claims = kind.claims(None);
        }
        Ok(plan)
    }

    /// Plans searches of `model` that check only the invariant `id`.
    pub fn of_invariant(model: &str, id: &str, flags: &Flags) -> Result<Self> {
        let model = registry::find(model)?;
        let id = model.invariant(id)?;
        let selected = model.selected(flags)?;
        let runs = selected.iter().map(|it| it.build(None, &[id]));
        Ok(Self::of_runs(runs.collect(), false))
    }

    /// Plans the recorded configurations and the known weaknesses of each of `models`.
    pub fn recorded<'a>(models: impl Iterator<Item = &'a str>) -> Result<Self> {
        let mut all = Self::of_runs(Vec::new(), true);
        for model in models {
            let plan = Self::new(Some(model), &Flags::default())?;
            all.runs.extend(plan.runs);
            all.claims.extend(plan.claims);
        }
        Ok(all)
    }

    /// The recorded bounds must test every invariant. Bounds that the user chooses need not.
    pub fn of_runs(runs: Vec<Box<dyn Exploration>>, has_recorded_bounds: bool) -> Self {
        Self {
            runs,
            usual_states: Vec::new(),
            claims: Vec::new(),
            print_claim_traces: false,
            witnesses: if has_recorded_bounds {
                Witnesses::Required
            } else {
                Witnesses::Optional
            },
        }
    }
}

/// Returns the known weakness that `--claim` selects, if any.
fn claim(model: &str, mutant: Option<&str>, flags: &Flags) -> Result<Option<Claimed>> {
    let (Some(kind), Some(id)) = (keepright_protocols::find(model), flags.claim()) else {
        return Ok(None);
    };
    let given = registry::find(model)?.configure(flags)?;
    Ok(Some(kind.claim(id, given, mutant)?))
}

/// Builds the model for `check explore`.
pub fn open(model: &str, mutant: Option<&str>, flags: &Flags) -> Result<Box<dyn Exploration>> {
    if let Some(claimed) = claim(model, mutant, flags)? {
        return Ok(claimed.case.exploration());
    }
    let model = registry::find(model)?;
    Ok(model.open(model.configure(flags)?, mutant)?)
}

/// Builds the model that `trace` names, with its bounds, mutant and invariant.
pub fn model_of(trace: &Trace) -> Result<Box<dyn Exploration>> {
    if let Some(model) = (program::current().model_of)(trace)? {
        return Ok(model);
    }
    if redirect::is_foreign_model(&trace.model) {
        return Err(Error::Usage(redirect::message(
            &trace.model,
            "model",
            "replay FILE",
        )));
    }
    Ok(registry::find(&trace.model)?.reopen(&configuration_of(trace)?, trace)?)
}

/// Returns the model of the registry that `trace` names, with its bounds.
pub fn configuration_of(trace: &Trace) -> Result<Configuration> {
    let saved: ModelOptions = saved_options(trace)?;
    let configuration = registry::find(&trace.model)?.configure(&saved.flags)?;
    configuration.ok_or_else(|| Error::usage("the trace has no bounds"))
}

/// Parses the bounds of a trace, which are stored as command-line options.
///
/// # Errors
/// Fails if they are not options of `T`.
pub fn saved_options<T: Args>(trace: &Trace) -> Result<T> {
    let bounds = &trace.bounds;
    let command = T::augment_args(Command::default().no_binary_name(true));
    let matches = command.try_get_matches_from(bounds.split_whitespace());
    let options = matches.and_then(|it| T::from_arg_matches(&it));
    options.map_err(|error| {
        let error = error.to_string();
        let first = error.lines().next().unwrap_or_default();
        Error::usage(format!("cannot parse the bounds {bounds:?}: {first}"))
    })
}

/// Returns the first case of the mutant or reproduced bug of the Zab actor called `name`.
pub fn zab_mutant(name: &str) -> Result<&'static Case> {
    let case = cases::all().find(|case| case.name == name);
    case.ok_or_else(|| Error::unknown("mutant", name, cases::all().map(|case| case.name)))
}

/// Suggests the command for `name`, if it is the name of a model, a bug or a mutant.
pub fn hint(name: &str) -> Option<String> {
    if let Some(hint) = redirect::hint(name) {
        return Some(hint);
    }
    let this = program::current().name;
    let (what, program, command) = if registry::find(name).is_ok() {
        ("model", this, "run")
    } else if keepright_zab_models::bugs::find(name).is_some() {
        ("historical bug", "check", "bugs")
    } else if find_mutant(name).is_some() {
        ("mutant", this, "mutants")
    } else {
        return None;
    };
    Some(format!("{name} is a {what}: {program} {command} {name}"))
}
