//! A type-erased interface to the protocols, through which the command line selects them by name.

use super::bounds::Bounds;
use super::claims::{Claimed, Property};
use super::cost::{self, Cost};
use super::environment::Ensemble;
use super::protocol::{Protocol, ProtocolInfo};
use super::spawn::{Deployable, Deployment};
use explore::display::unknown::unknown;
use explore::erased::AnyModel;
use explore::exploration::{Exploration, MutantCase};

/// The reason why a command could not select or run a protocol.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A protocol, mutant, claim or invariant does not exist. The field is the message for the
    /// user.
    #[error("{0}")]
    UnknownName(String),
    /// An operation on the named file or socket failed.
    #[error("{0}: {1}")]
    Io(String, std::io::Error),
    /// A message could not be encoded or decoded.
    #[error("invalid message: {0}")]
    Message(#[from] postcard::Error),
    /// The named protocol did not respond within the given number of seconds.
    #[error("no response from {0} within {1} s")]
    Timeout(&'static str, u64),
    /// The options of a program, or the bounds in a trace file, do not fit the protocol.
    #[error("{0}")]
    Usage(String),
    /// A trace file or the explorer's port is unusable.
    #[error(transparent)]
    Explore(#[from] explore::Error),
}

/// A protocol with its types erased.
pub struct Kind {
    /// The name, description and default bounds.
    pub info: ProtocolInfo,
    /// The descriptions of the invariants.
    pub invariants: Vec<Property>,
    /// Returns the cost of the first command and, for a protocol with a log, of the second.
    pub cost: fn() -> (Cost, Option<Cost>),
    pub(crate) deploy: Option<fn() -> postcard::Result<Deployment>>,
    claims: Vec<Case>,
    mutants: Vec<Case>,
    model: Constructor,
}

/// Calls [`Ensemble::new`] and erases the model's type, so that the search is compiled only once.
type Constructor =
    &'static (dyn Fn(Bounds, Option<&'static str>, Vec<&'static str>, bool) -> AnyModel + Sync);

/// A configuration in which one property must be violated.
#[derive(Clone, Copy)]
struct Case {
    protocol: &'static str,
    model: Constructor,
    bounds: Bounds,
    mutant: Option<&'static str>,
    property: Property,
}

impl Kind {
    /// Erases the type of a protocol. Call [`Self::main`] to check it.
    pub fn of<P: Protocol>() -> Self {
        Self::configured::<P>(|_, _| {})
    }

    /// Like [`Self::of`], for a protocol that `check spawn` can run.
    pub(crate) fn deployable<P: Deployable>() -> Self {
        Self {
            deploy: Some(Deployment::of::<P>),
            ..Self::of::<P>()
        }
    }

    /// Like [`Self::of`], for a protocol with settings besides its bounds. `configure` receives the
    /// result of [`Roles::new`](crate::protocol::Roles::new) before each search.
    pub fn configured<P: Protocol>(configure: impl Fn(&mut P, &Bounds) + Sync + 'static) -> Self {
        let model: Constructor = Box::leak(Box::new(move |bounds, mutant, ids, witnesses| {
            let mut model = Ensemble::<P>::new(bounds, mutant, ids, witnesses);
            configure(&mut model.protocol, &bounds);
            AnyModel::of(model)
        }));
        let case = |property, bounds, mutant| Case {
            protocol: P::INFO.name,
            model,
            bounds,
            mutant,
            property,
        };
        let mut invariants = Vec::new();
        let mut mutants = Vec::new();
        let mut claims = Vec::new();
        let property = |id, category, prose| Property {
            id,
            category,
            prose,
        };
        for invariant in P::INVARIANTS {
            let property = property(invariant.id, invariant.category, invariant.prose);
            invariants.push(property);
            for &(name, _, bounds) in invariant.mutants {
                mutants.push(case(property, bounds, Some(name)));
            }
        }
        for claim in P::CLAIMS {
            let property = property(claim.id, claim.category, claim.prose);
            claims.push(case(property, claim.bounds, None));
        }
        Self {
            info: P::INFO,
            invariants,
            cost: cost::measure::<P>,
            deploy: None,
            claims,
            mutants,
            model,
        }
    }

    /// Returns searches of the unmodified protocol with all invariants and witnesses: one for
    /// `bounds`, or one for each of the default bounds.
    pub fn runs(&self, bounds: Option<Bounds>) -> Vec<Box<dyn Exploration>> {
        let chosen = bounds.map_or_else(|| self.info.bounds.to_vec(), |bounds| vec![bounds]);
        let run = |bounds| (self.model)(bounds, None, self.invariant_ids(), true).into();
        chosen.into_iter().map(run).collect()
    }

    /// Returns a search for one claim, for the invariants that a mutant violates, or otherwise for
    /// all invariants.
    ///
    /// # Errors
    /// Fails if the mutant or the claim does not exist.
    pub fn open(
        &self,
        bounds: Option<Bounds>,
        mutant: Option<&str>,
        claim: Option<&str>,
    ) -> Result<Box<dyn Exploration>, Error> {
        let mutant = self.mutant(mutant)?;
        let cases: Vec<&Case> = if let Some(id) = claim {
            let claim = self.claims.iter().find(|case| case.property.id == id);
            vec![claim.ok_or_else(|| self.no_claim(id))?]
        } else if mutant.is_some() {
            let cases = self.mutants.iter();
            cases.filter(|case| case.mutant == mutant).collect()
        } else {
            return Ok(self.runs(bounds).swap_remove(0));
        };
        let bounds = bounds.unwrap_or(cases[0].bounds);
        let ids = cases.iter().map(|case| case.property.id).collect();
        Ok((self.model)(bounds, mutant, ids, false).into())
    }

    /// Returns the model in which a saved counterexample for the property `id` was found.
    ///
    /// # Errors
    /// Fails if the mutant or the property does not exist.
    pub fn reopen(
        &self,
        bounds: Bounds,
        mutant: Option<&str>,
        id: Option<&str>,
    ) -> Result<Box<dyn Exploration>, Error> {
        let mutant = self.mutant(mutant)?;
        let mut ids = self.invariant_ids();
        if let Some(id) = id {
            ids.extend(self.claims.iter().map(Case::invariant));
            ids.retain(|known| *known == id);
            if ids.is_empty() {
                let model = self.info.name;
                return Err(Error::UnknownName(format!(
                    "{model} has no invariant {id}: the file is corrupt or from another version"
                )));
            }
        }
        Ok((self.model)(bounds, mutant, ids, false).into())
    }

    /// Returns each mutant's name with a configuration in which it violates an invariant.
    pub fn mutants(&self) -> Vec<(&'static str, Box<dyn MutantCase>)> {
        let row = |case: &Case| Some((case.mutant?, case.within(case.bounds)));
        self.mutants.iter().filter_map(row).collect()
    }

    /// Returns the known weaknesses, each within `bounds` or within its own default bounds.
    pub fn claims(&self, bounds: Option<Bounds>) -> Vec<Claimed> {
        let all = self.claims.iter().map(|case| Claimed {
            property: case.property,
            case: case.within(bounds.unwrap_or(case.bounds)),
        });
        all.collect()
    }

    /// Returns the error for an unknown claim, which lists the known claims.
    pub fn no_claim(&self, id: &str) -> Error {
        let known = self.claims.iter().map(Case::invariant);
        let what = format!("claim about {}", self.info.name);
        Error::UnknownName(unknown(&what, id, known))
    }

    /// Looks up the name of a mutant, if one is given.
    fn mutant(&self, name: Option<&str>) -> Result<Option<&'static str>, Error> {
        let Some(name) = name else { return Ok(None) };
        let known = self.mutants.iter().filter_map(|case| case.mutant);
        let what = format!("mutant of {}", self.info.name);
        match known.clone().find(|known| *known == name) {
            None => Err(Error::UnknownName(unknown(&what, name, known))),
            mutant => Ok(mutant),
        }
    }

    fn invariant_ids(&self) -> Vec<&'static str> {
        self.invariants.iter().map(|property| property.id).collect()
    }
}

impl Case {
    fn within(self, bounds: Bounds) -> Box<dyn MutantCase> {
        Box::new(Self { bounds, ..self })
    }
}

impl MutantCase for Case {
    fn configuration(&self) -> String {
        format!("{} {}", self.protocol, self.bounds)
    }

    fn invariant(&self) -> &'static str {
        self.property.id
    }

    fn exploration(&self) -> Box<dyn Exploration> {
        let ids = vec![self.property.id];
        (self.model)(self.bounds, self.mutant, ids, false).into()
    }

    fn smaller_cases(&self) -> Vec<Box<dyn MutantCase>> {
        let smaller = self.bounds.smaller().into_iter();
        smaller.map(|bounds| self.within(bounds)).collect()
    }
}
