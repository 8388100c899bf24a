//! `check explore`: serves the lessons, a model, or the counterexample of a bug or a mutant.

use crate::error::{Error, Result};
use crate::report::list;
use crate::{registry, select};
use keepright_engine::explore::exploration::Exploration;
use keepright_engine::explore::explorer::Start;
use keepright_engine::explore::flags::Flags;
use keepright_zab_models::bugs::canonical_name;
use keepright_zab_models::playground::Playground;

/// Serves the model, bug or mutant called `name`, or else the lessons, until the process exits.
pub fn serve(
    name: Option<&str>,
    mutant: Option<&str>,
    invariant: Option<&str>,
    flags: &Flags,
    port: u16,
) -> Result<()> {
    let Some(name) = name else {
        registry::reject_options(flags)?;
        let playground =
            Playground::new(list::INVARIANTS).expect("the list of invariants is valid");
        let respond = |request: &str| playground.respond(request);
        let model = registry::find("zab")?.open(None, None)?.erased();
        return Ok(model.serve_from(port, Start::Playground(&respond))?);
    };
    let model = if let Some(id) = invariant {
        let model = registry::find(name)?;
        model.selected(flags)?[0].build(None, &[model.property(id)?])
    } else if mutant.is_some() || registry::find(name).is_ok() {
        select::open(name, mutant.map(canonical_name).as_deref(), flags)?
    } else {
        return Ok(open_mutant(name, flags)?.serve_counterexample(port)?);
    };
    Ok(model.erased().serve(port)?)
}

/// Builds the first case of a bug or a mutant, within the bounds of `flags` if they have any.
pub fn open_mutant(name: &str, flags: &Flags) -> Result<Box<dyn Exploration>> {
    let mutant = canonical_name(name);
    let mut models = registry::all().iter();
    let Some(model) = models.find(|it| it.cases().any(|case| case.name == mutant)) else {
        let cases = registry::all().iter().flat_map(|model| model.cases());
        let known = registry::model_names().chain(cases.map(|case| case.name));
        let unknown = || Error::unknown("model, bug or mutant", &mutant, known);
        return Err(select::hint(name).map_or_else(unknown, Error::Usage));
    };
    Ok(model.open(model.configure(flags)?, Some(&mutant))?)
}
