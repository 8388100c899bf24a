//! A type-erased interface to the protocols, through which the command line selects them by name.

use super::bounds::Bounds;
use super::claims::{Claimed, Property};
use super::cost::{self, Cost};
use super::environment::Ensemble;
use super::protocol::{Mutant, Protocol, ProtocolInfo};
use super::spawn::{self, Response};
use display::unknown::unknown;
use explore::erased::AnyModel;
use explore::exploration::{Exploration, MutantCase};
use std::marker::PhantomData;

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
}

impl From<Error> for String {
    fn from(error: Error) -> Self {
        error.to_string()
    }
}

/// A protocol with its types erased.
pub trait Kind: Sync {
    /// Returns the name, description and default bounds.
    fn info(&self) -> ProtocolInfo;
    /// Returns the descriptions of the invariants.
    fn invariants(&self) -> Vec<Property>;
    /// Returns searches of the unmodified protocol with all invariants and witnesses: one for
    /// `bounds`, or one for each of the default bounds.
    fn runs(&self, bounds: Option<Bounds>) -> Vec<Box<dyn Exploration>>;
    /// Returns a search for one claim, for the invariants that a mutant violates, or otherwise for
    /// all invariants.
    ///
    /// # Errors
    /// Fails if the mutant or the claim does not exist.
    fn open(
        &self,
        bounds: Option<Bounds>,
        mutant: Option<&str>,
        claim: Option<&str>,
    ) -> Result<Box<dyn Exploration>, Error>;
    /// Returns the model in which a saved counterexample for the property `id` was found.
    ///
    /// # Errors
    /// Fails if the mutant or the property does not exist.
    fn reopen(
        &self,
        bounds: Bounds,
        mutant: Option<&str>,
        id: Option<&str>,
    ) -> Result<Box<dyn Exploration>, Error>;
    /// Returns each mutant's name with a configuration in which it violates an invariant.
    fn mutants(&self) -> Vec<(&'static str, Box<dyn MutantCase>)>;
    /// Returns the cost of the first command and, for a protocol with a log, of the second.
    fn cost(&self) -> (Cost, Option<Cost>);
    /// Returns the known weaknesses, each within `bounds` or within its own default bounds.
    fn claims(&self, bounds: Option<Bounds>) -> Vec<Claimed>;
    /// Runs the actors over UDP and sends them one request.
    ///
    /// # Errors
    /// Fails if no socket can be opened or no response arrives in time.
    fn ask(&self) -> Result<Response, Error>;
    /// Returns the error message for an unknown claim, which lists the known claims.
    fn no_claim(&self, id: &str) -> String {
        let claims = self.claims(None);
        let known = claims.iter().map(|claimed| claimed.property.id);
        unknown(&format!("claim about {}", self.info().name), id, known)
    }
}

/// The implementation of [`Kind`] for the protocol `P`.
pub struct Of<P>(PhantomData<fn() -> P>);

impl<P> Of<P> {
    /// The only value of this type.
    pub const KIND: Self = Self(PhantomData);
}

/// Erases the type of a model, so that the search is compiled only once for all protocols.
fn boxed<P: Protocol>(ensemble: Ensemble<P>) -> Box<dyn Exploration> {
    Box::new(AnyModel::of(ensemble))
}

/// A configuration in which one property must be violated.
struct Case<P: Protocol> {
    bounds: Bounds,
    broken: Option<P::Rule>,
    id: &'static str,
}

impl<P: Protocol> Of<P> {
    fn rule(&self, name: &str) -> Result<P::Rule, Error> {
        let known = P::MUTANTS.iter().find(|mutant| mutant.name == name);
        let known = known.map(|mutant| mutant.rule);
        known.ok_or_else(|| {
            let known = P::MUTANTS.iter().map(|mutant| mutant.name);
            Error::UnknownName(unknown(&format!("mutant of {}", P::INFO.name), name, known))
        })
    }
}

impl<P: Protocol> Kind for Of<P> {
    fn info(&self) -> ProtocolInfo {
        P::INFO
    }

    fn invariants(&self) -> Vec<Property> {
        let all = P::INVARIANTS.iter().map(|invariant| Property {
            id: invariant.id,
            term: invariant.term,
            prose: invariant.prose,
        });
        all.collect()
    }

    fn runs(&self, bounds: Option<Bounds>) -> Vec<Box<dyn Exploration>> {
        let chosen = bounds.map_or_else(|| P::INFO.bounds.to_vec(), |bounds| vec![bounds]);
        let unmodified = |bounds| boxed(Ensemble::<P>::unmodified(bounds));
        chosen.into_iter().map(unmodified).collect()
    }

    fn open(
        &self,
        bounds: Option<Bounds>,
        mutant: Option<&str>,
        claim: Option<&str>,
    ) -> Result<Box<dyn Exploration>, Error> {
        if let Some(id) = claim {
            let claim = P::CLAIMS.iter().find(|claim| claim.id == id);
            let claim = claim.ok_or_else(|| Error::UnknownName(self.no_claim(id)))?;
            let broken = mutant.map(|name| self.rule(name)).transpose()?;
            let bounds = bounds.unwrap_or(claim.bounds);
            let ids = vec![claim.id];
            return Ok(boxed(Ensemble::<P>::new(bounds, broken, ids, false)));
        }
        let Some(name) = mutant else {
            let bounds = bounds.unwrap_or(P::INFO.bounds[0]);
            return Ok(boxed(Ensemble::<P>::unmodified(bounds)));
        };
        let rule = self.rule(name)?;
        let rows = P::MUTANTS.iter().filter(|mutant| mutant.rule == rule);
        let ids: Vec<_> = rows.clone().map(|mutant| mutant.invariant).collect();
        let first = rows.map(|mutant| mutant.bounds).next();
        let bounds = bounds.or(first).unwrap_or(P::INFO.bounds[0]);
        Ok(boxed(Ensemble::<P>::new(bounds, Some(rule), ids, false)))
    }

    fn reopen(
        &self,
        bounds: Bounds,
        mutant: Option<&str>,
        id: Option<&str>,
    ) -> Result<Box<dyn Exploration>, Error> {
        let broken = mutant.map(|name| self.rule(name)).transpose()?;
        let mut ids = Ensemble::<P>::invariant_ids();
        if let Some(id) = id {
            ids.extend(P::CLAIMS.iter().map(|claim| claim.id));
            ids.retain(|known| *known == id);
            if ids.is_empty() {
                let model = P::INFO.name;
                return Err(Error::UnknownName(format!(
                    "{model} has no invariant {id}: the file is corrupt or from another version"
                )));
            }
        }
        Ok(boxed(Ensemble::<P>::new(bounds, broken, ids, false)))
    }

    fn mutants(&self) -> Vec<(&'static str, Box<dyn MutantCase>)> {
        let row = |mutant: &Mutant<P::Rule>| {
            let case = Case::<P> {
                bounds: mutant.bounds,
                broken: Some(mutant.rule),
                id: mutant.invariant,
            };
            (mutant.name, Box::new(case) as Box<dyn MutantCase>)
        };
        P::MUTANTS.iter().map(row).collect()
    }

    fn cost(&self) -> (Cost, Option<Cost>) {
        cost::measure::<P>()
    }

    fn ask(&self) -> Result<Response, Error> {
        spawn::ask::<P>()
    }

    fn claims(&self, bounds: Option<Bounds>) -> Vec<Claimed> {
        let all = P::CLAIMS.iter().map(|claim| Claimed {
            property: Property {
                id: claim.id,
                term: claim.term,
                prose: claim.prose,
            },
            case: Box::new(Case::<P> {
                bounds: bounds.unwrap_or(claim.bounds),
                broken: None,
                id: claim.id,
            }),
        });
        all.collect()
    }
}

impl<P: Protocol> MutantCase for Case<P> {
    fn configuration(&self) -> String {
        format!("{} {}", P::INFO.name, self.bounds)
    }

    fn invariant(&self) -> &'static str {
        self.id
    }

    fn exploration(&self) -> Box<dyn Exploration> {
        let Self { bounds, broken, id } = *self;
        boxed(Ensemble::<P>::new(bounds, broken, vec![id], false))
    }

    fn smaller_cases(&self) -> Vec<Box<dyn MutantCase>> {
        let smaller = |bounds| {
            Box::new(Self {
                bounds,
                broken: self.broken,
                id: self.id,
            }) as Box<dyn MutantCase>
        };
        self.bounds.smaller().into_iter().map(smaller).collect()
    }
}
