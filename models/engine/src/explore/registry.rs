//! The interface through which a model registers its bounds, invariants and mutants.
//!
//! Each model implements [`Definition`] with its own types, and [`Entry::of`] erases them. The
//! commands of `check`, their options, and the lists in the book all derive from the entries.

use crate::explore::checked::InvariantIds;
use crate::explore::error::Error;
use crate::explore::exploration::Exploration;
use crate::explore::flags::Flags;
use crate::explore::trace::{Trace, UNMODIFIED};
use crate::search::panics::NO_PANIC;
use clap::{Args, Command, Id};
use std::fmt::{self, Display, Formatter};
use std::sync::Arc;

/// Everything that the checker needs to list, select and build one model.
pub trait Definition: Send + Sync + 'static {
    /// The bounds of one search.
    type Bounds: Copy + Display + Send + Sync;
    /// A deliberate bug that the model can inject.
    type Mutant: Copy;
    /// The model's own command-line options. Several models can have the same type.
    type Options: Args;

    /// Returns the names and the descriptions.
    fn description(&self) -> Description;

    /// Returns the bounds that `check --all` searches. The explorer opens the first by default.
    fn recorded(&self) -> Vec<Self::Bounds>;

    /// Returns the cases that `check mutants` searches.
    fn mutants(&self) -> Vec<Case<Self::Mutant, Self::Bounds>>;

    /// Returns the cases that only other commands search, such as those of `check bugs`.
    fn other_mutants(&self) -> Vec<Case<Self::Mutant, Self::Bounds>> {
        Vec::new()
    }

    /// Converts a command line to bounds. `flags` has the [`Description::shared_options`].
    ///
    /// # Errors
    /// Fails if the options contradict each other or name something unknown.
    fn bounds(&self, options: Self::Options, flags: &Flags) -> Result<Self::Bounds, Error>;

    /// Checks the restrictions on bounds from which the cases of the mutants are exempt.
    ///
    /// # Errors
    /// Fails if a bound has no effect on the unmodified code.
    fn check(&self, _bounds: Self::Bounds) -> Result<(), Error> {
        Ok(())
    }

    /// Returns all bounds in which exactly one budget is one lower than in `bounds`.
    fn smaller(&self, bounds: Self::Bounds) -> Vec<Self::Bounds>;

    /// Builds the model of the unmodified code, with all its invariants and their witnesses.
    fn unmodified(&self, bounds: Self::Bounds) -> Box<dyn Exploration> {
        let ids = Vec::from_iter(self.description().invariants.iter().map(|it| it.id));
        self.build(bounds, None, &ids)
    }

    /// Builds a model that checks only the properties `ids`. With a mutant, it omits witnesses.
    fn build(
        &self,
        bounds: Self::Bounds,
        mutant: Option<Case<Self::Mutant, Self::Bounds>>,
        ids: &[&'static str],
    ) -> Box<dyn Exploration>;

    /// Builds the model for `check live`, if an ordinary search of it checks liveness.
    fn converging(&self, _bounds: Self::Bounds) -> Option<Box<dyn Exploration>> {
        None
    }
}

/// The names and the descriptions that belong to a model.
#[derive(Default)]
pub struct Description {
    /// The name on the command line.
    pub name: &'static str,
    /// The production code that the model checks, in a few words. A teaching model has none.
    pub subject: Option<&'static str>,
    /// One sentence for `check list`.
    pub about: &'static str,
    /// The options of Zab's models that this model also accepts, such as `disk-errors`.
    pub shared_options: &'static [&'static str],
    /// The invariants that the model checks within some of its recorded bounds.
    pub invariants: Vec<InvariantIds>,
    /// The ids of the properties that the model checks only on request.
    pub other_properties: Vec<&'static str>,
    /// The name and the description of each scenario.
    pub scenarios: Vec<(&'static str, &'static str)>,
}

/// A mutant, an invariant that it must violate, and the smallest bounds that show this.
#[derive(Clone, Copy)]
pub struct Case<M, B> {
    /// The name of the mutant on the command line, in trace files and in the specification.
    pub name: &'static str,
    /// The injected bug.
    pub mutant: M,
    /// The id of the invariant.
    pub invariant: &'static str,
    /// The bounds of the search.
    pub bounds: B,
}

/// A [`Definition`] whose types are erased.
pub struct Entry {
    /// See [`Definition::description`].
    pub description: Description,
    /// See [`Definition::recorded`].
    pub recorded: Vec<Configuration>,
    /// See [`Definition::mutants`].
    pub mutants: Vec<AnyCase>,
    /// See [`Definition::other_mutants`].
    pub other_mutants: Vec<AnyCase>,
    options: fn(Command) -> Command,
    options_id: Option<Id>,
    parse: Box<Parse>,
}

type Parse = dyn Fn(&Flags) -> Result<Configuration, Error> + Send + Sync;

impl Entry {
    /// Erases the types of `definition`.
    pub fn of<D: Definition>(definition: D) -> Self {
        let definition = Arc::new(definition);
        let within = |bounds| configuration(&definition, bounds);
        let erase = |case: Case<D::Mutant, D::Bounds>| AnyCase {
            name: case.name,
            mutant: Some(case.name),
            invariant: case.invariant,
            configuration: within(case.bounds),
        };
        Self {
            description: definition.description(),
            recorded: definition.recorded().into_iter().map(within).collect(),
            mutants: definition.mutants().into_iter().map(erase).collect(),
            other_mutants: definition.other_mutants().into_iter().map(erase).collect(),
            options: D::Options::augment_args,
            options_id: D::Options::group_id(),
            parse: Box::new(move |flags| {
                let bounds = definition.bounds(flags.group(), flags)?;
                Ok(configuration(&definition, bounds))
            }),
        }
    }

    /// Returns the name of the model on the command line.
    pub fn name(&self) -> &'static str {
        self.description.name
    }

    /// Returns the cases of all mutants that the model can run.
    pub fn cases(&self) -> impl Iterator<Item = &AnyCase> {
        self.mutants.iter().chain(&self.other_mutants)
    }

    /// Adds the model's own options to `command`, unless another model has added the same ones.
    pub fn add_options(&self, command: Command) -> Command {
        let id = self.options_id.as_ref();
        if command.get_groups().any(|group| Some(group.get_id()) == id) {
            return command;
        }
        (self.options)(command)
    }

    /// Checks that the model accepts each of the given options.
    ///
    /// # Errors
    /// Names the first option that belongs only to other models.
    pub fn check_options(&self, flags: &Flags) -> Result<(), Error> {
        let own = self.add_options(Command::default());
        let mut accepted = self.description.shared_options.to_vec();
        accepted.extend(own.get_arguments().filter_map(|option| option.get_long()));
        match flags.given().find(|name| !accepted.contains(name)) {
            None => Ok(()),
            Some(name) => Err(Error::Usage(format!(
                "--{name} does not apply to the model {}, whose options are --{}",
                self.name(),
                accepted.join(", --")
            ))),
        }
    }

    /// Returns the configuration that `flags` select, or `None` if they contain no bound.
    ///
    /// # Errors
    /// Fails if the model does not accept the options or their values.
    pub fn configure(&self, flags: &Flags) -> Result<Option<Configuration>, Error> {
        self.check_options(flags)?;
        flags.has_bounds().then(|| (self.parse)(flags)).transpose()
    }

    /// Returns the configuration that `flags` select for the unmodified code, or else the recorded
    /// ones.
    ///
    /// # Errors
    /// Fails if the model does not accept the options or their values.
    pub fn selected(&self, flags: &Flags) -> Result<Vec<Configuration>, Error> {
        let Some(given) = self.configure(flags)? else {
            return Ok(self.recorded.clone());
        };
        given.check()?;
        Ok(vec![given])
    }

    /// Builds one model. With a mutant, it checks the invariants that the mutant violates, by
    /// default within the bounds of the mutant's first case.
    ///
    /// # Errors
    /// Fails if the mutant does not exist or the bounds are invalid.
    pub fn open(
        &self,
        given: Option<Configuration>,
        mutant: Option<&str>,
    ) -> Result<Box<dyn Exploration>, Error> {
        let Some(name) = mutant else {
            let configuration = given.unwrap_or_else(|| self.recorded[0].clone());
            configuration.check()?;
            return Ok(configuration.unmodified());
        };
        let first = self.case(name)?;
        let configuration = given.as_ref().unwrap_or(&first.configuration);
        let bounds = configuration.bounds();
        if self.cases().all(|it| it.configuration.bounds() != bounds) {
            configuration.check()?;
        }
        Ok(configuration.build(first.mutant, &self.violated_by(name)))
    }

    /// Builds the model from which `trace` was recorded. `configuration` has the trace's bounds.
    ///
    /// # Errors
    /// Fails if the mutant or the invariant of the trace does not exist.
    pub fn reopen(
        &self,
        configuration: &Configuration,
        trace: &Trace,
    ) -> Result<Box<dyn Exploration>, Error> {
        let mutant = match &*trace.mutant {
            UNMODIFIED => None,
            name => self.case(name)?.mutant,
        };
        let invariant = trace.invariant.as_ref().filter(|id| *id != NO_PANIC);
        let ids = match (invariant, mutant) {
            (Some(id), _) => vec![self.property(id)?],
            (None, Some(name)) => self.violated_by(name),
            (None, None) => return Ok(configuration.unmodified()),
        };
        Ok(configuration.build(mutant, &ids))
    }

    /// Returns the first case of the mutant called `name`.
    ///
    /// # Errors
    /// Fails if the model has no such mutant.
    pub fn case(&self, name: &str) -> Result<&AnyCase, Error> {
        self.cases().find(|case| case.name == name).ok_or_else(|| {
            let kind = format!("mutant of {}", self.name());
            Error::unknown(&kind, name, self.cases().map(|case| case.name))
        })
    }

    fn violated_by(&self, mutant: &str) -> Vec<&'static str> {
        let mut ids = Vec::new();
        for case in self.cases() {
            if case.name == mutant && !ids.contains(&case.invariant) {
                ids.push(case.invariant);
            }
        }
        ids
    }

    /// Returns the id of the invariant called `id`.
    ///
    /// # Errors
    /// Fails if the model has no such invariant.
    pub fn invariant(&self, id: &str) -> Result<&'static str, Error> {
        let known = self.description.invariants.iter().map(|ids| ids.id);
        let found = known.clone().find(|known| *known == id);
        found.ok_or_else(|| Error::unknown(&format!("invariant of {}", self.name()), id, known))
    }

    /// Returns the id of the invariant or other property called `id`.
    ///
    /// # Errors
    /// Fails if the model has no such property.
    pub fn property(&self, id: &str) -> Result<&'static str, Error> {
        let others = self.description.other_properties.iter().copied();
        let mut others = others.chain(self.cases().map(|case| case.invariant));
        let found = others.find(|known| *known == id);
        found.map_or_else(|| self.invariant(id), Ok)
    }
}

/// A search of any model that must find a violation.
#[derive(Clone)]
pub struct AnyCase {
    /// The name in reports.
    pub name: &'static str,
    /// The name of the mutant, or `None` for a known weakness of an unmodified protocol.
    pub mutant: Option<&'static str>,
    /// The id of the property that must be violated.
    pub invariant: &'static str,
    /// The model and its bounds.
    pub configuration: Configuration,
}

impl AnyCase {
    /// Builds the model. It checks only the invariant of this case.
    pub fn exploration(&self) -> Box<dyn Exploration> {
        self.configuration.build(self.mutant, &[self.invariant])
    }

    /// Returns the same case within each of the next smaller bounds. If the bounds of this case are
    /// minimal, none of those has a violation.
    pub fn smaller_cases(&self) -> Vec<Self> {
        let within = |configuration| Self {
            configuration,
            ..*self
        };
        let smaller = self.configuration.smaller();
        smaller.into_iter().map(within).collect()
    }
}

/// Any model with one set of bounds. It is displayed as the name followed by the bounds.
pub type Configuration = Arc<dyn Configured>;

/// Combines a model with bounds, and erases their types.
pub fn configuration<D: Definition>(definition: &Arc<D>, bounds: D::Bounds) -> Configuration {
    let definition = Arc::clone(definition);
    Arc::new(Within { definition, bounds })
}

/// The methods of a [`Configuration`].
pub trait Configured: Display + Send + Sync {
    /// Returns the bounds in the short form that tables use.
    fn bounds(&self) -> String;
    /// See [`Definition::check`].
    ///
    /// # Errors
    /// Fails if a bound has no effect on the unmodified code.
    fn check(&self) -> Result<(), Error>;
    /// See [`Definition::smaller`].
    fn smaller(&self) -> Vec<Configuration>;
    /// See [`Definition::unmodified`].
    fn unmodified(&self) -> Box<dyn Exploration>;
    /// See [`Definition::build`]. Panics if the model has no such mutant.
    fn build(&self, mutant: Option<&str>, ids: &[&'static str]) -> Box<dyn Exploration>;
    /// See [`Definition::converging`].
    fn converging(&self) -> Option<Box<dyn Exploration>>;
}

struct Within<D: Definition> {
    definition: Arc<D>,
    bounds: D::Bounds,
}

impl<D: Definition> Display for Within<D> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.definition.description().name, self.bounds)
    }
}

impl<D: Definition> Configured for Within<D> {
    fn bounds(&self) -> String {
        self.bounds.to_string()
    }

    fn check(&self) -> Result<(), Error> {
        self.definition.check(self.bounds)
    }

    fn smaller(&self) -> Vec<Configuration> {
        let within = |bounds| configuration(&self.definition, bounds);
        let smaller = self.definition.smaller(self.bounds);
        smaller.into_iter().map(within).collect()
    }

    fn unmodified(&self) -> Box<dyn Exploration> {
        self.definition.unmodified(self.bounds)
    }

    fn build(&self, mutant: Option<&str>, ids: &[&'static str]) -> Box<dyn Exploration> {
        let case = mutant.map(|name| {
            let mut all = self.definition.mutants();
            all.append(&mut self.definition.other_mutants());
            let case = all.into_iter().find(|case| case.name == name);
            case.expect("the model has this mutant")
        });
        self.definition.build(self.bounds, case, ids)
    }

    fn converging(&self) -> Option<Box<dyn Exploration>> {
        self.definition.converging(self.bounds)
    }
}
