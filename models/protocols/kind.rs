//! A type-erased interface to the protocols, through which the command line selects them by name.

use super::bounds::Bounds;
use super::claims::{Claimed, Property};
use super::cost::{self, Cost};
use super::environment::Ensemble;
use super::protocol::{Protocol, ProtocolInfo};
use super::spawn::Deployment;
use display::unknown::unknown;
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
}

/// A protocol with its types erased.
pub struct Kind {
    /// The name, description and default bounds.
    pub info: ProtocolInfo,
    /// The descriptions of the invariants.
    pub invariants: Vec<Property>,
    /// Returns the cost of the first command and, for a protocol with a log, of the second.
    pub cost: fn() -> (Cost, Option<Cost>),
    pub(crate) deploy: fn() -> postcard::Result<Deployment>,
    claims: Vec<(Property, Case)>,
    mutants: Vec<(&'static str, Case)>,
    model: Constructor,
}

/// Calls [`Ensemble::new`] and erases the model's type, so that the search is compiled only once.
type Constructor = fn(Bounds, Option<&'static str>, Vec<&'static str>, bool) -> AnyModel;

/// A configuration in which one property must be violated.
#[derive(Clone, Copy)]
struct Case {
    protocol: &'static str,
    model: Constructor,
    bounds: Bounds,
    mutant: Option<&'static str>,
    id: &'static str,
}

impl Kind {
    pub(crate) fn of<P: Protocol>() -> Self {
        let model: Constructor = |bounds, mutant, ids, witnesses| {
            AnyModel::of(Ensemble::<P>::new(bounds, mutant, ids, witnesses))
        };
        let case = |bounds, mutant, id| Case {
            protocol: P::INFO.name,
            model,
            bounds,
            mutant,
            id,
        };
        let (mut invariants, mut mutants, mut claims) = (Vec::new(), Vec::new(), Vec::new());
        let property = |id, category, prose| Property {
            id,
            category,
            prose,
        };
        for invariant in P::INVARIANTS {
            invariants.push(property(invariant.id, invariant.category, invariant.prose));
            for &(name, _, bounds) in invariant.mutants {
                mutants.push((name, case(bounds, Some(name), invariant.id)));
            }
        }
        for claim in P::CLAIMS {
            let property = property(claim.id, claim.category, claim.prose);
            claims.push((property, case(claim.bounds, None, claim.id)));
        }
        Self {
            info: P::INFO,
            invariants,
            cost: cost::measure::<P>,
            deploy: Deployment::of::<P>,
            claims,
            mutants,
            model,
        }
    }

    /// Returns searches of the unmodified protocol with all invariants and witnesses: one for
    /// `bounds`, or one for each of the default bounds.
    pub fn runs(&self, bounds: Option<Bounds>) -> Vec<Box<dyn Exploration>> {
        let chosen = bounds.map_or_else(|| self.info.bounds.to_vec(), |bounds| vec![bounds]);
        let run = |bounds| Box::new((self.model)(bounds, None, self.invariant_ids(), true)) as _;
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
            let claim = self.claims.iter().find(|(known, _)| known.id == id);
            vec![&claim.ok_or_else(|| self.no_claim(id))?.1]
        } else if mutant.is_some() {
            let cases = self.mutants.iter().map(|(_, case)| case);
            cases.filter(|case| case.mutant == mutant).collect()
        } else {
            return Ok(self.runs(bounds).swap_remove(0));
        };
        let bounds = bounds.unwrap_or(cases[0].bounds);
        let ids = cases.iter().map(|case| case.id).collect();
        Ok(Box::new((self.model)(bounds, mutant, ids, false)))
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
            ids.extend(self.claims.iter().map(|(property, _)| property.id));
            ids.retain(|known| *known == id);
            if ids.is_empty() {
                let model = self.info.name;
                return Err(Error::UnknownName(format!(
                    "{model} has no invariant {id}: the file is corrupt or from another version"
                )));
            }
        }
        Ok(Box::new((self.model)(bounds, mutant, ids, false)))
    }

    /// Returns each mutant's name with a configuration in which it violates an invariant.
    pub fn mutants(&self) -> Vec<(&'static str, Box<dyn MutantCase>)> {
        let row = |&(name, case): &(_, Case)| (name, case.within(case.bounds));
        self.mutants.iter().map(row).collect()
    }

    /// Returns the known weaknesses, each within `bounds` or within its own default bounds.
    pub fn claims(&self, bounds: Option<Bounds>) -> Vec<Claimed> {
        let all = self.claims.iter().map(|&(property, case)| Claimed {
            property,
            case: case.within(bounds.unwrap_or(case.bounds)),
        });
        all.collect()
    }

    /// Returns the error for an unknown claim, which lists the known claims.
    pub fn no_claim(&self, id: &str) -> Error {
        let known = self.claims.iter().map(|(property, _)| property.id);
        let what = format!("claim about {}", self.info.name);
        Error::UnknownName(unknown(&what, id, known))
    }

    /// Looks up the name of a mutant, if one is given.
    fn mutant(&self, name: Option<&str>) -> Result<Option<&'static str>, Error> {
        let Some(name) = name else { return Ok(None) };
        let known = self.mutants.iter().map(|(name, _)| *name);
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
        self.id
    }

    fn exploration(&self) -> Box<dyn Exploration> {
        Box::new((self.model)(self.bounds, self.mutant, vec![self.id], false))
    }

    fn smaller_cases(&self) -> Vec<Box<dyn MutantCase>> {
        let smaller = self.bounds.smaller().into_iter();
        smaller.map(|bounds| self.within(bounds)).collect()
    }
}
