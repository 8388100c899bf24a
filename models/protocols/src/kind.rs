//! A type-erased interface to the protocols, through which the command line selects them by name.

use super::bounds::{Bounds, Options};
use super::claims::{Claimed, Property};
use super::cost::{self, Cost};
use super::environment::Ensemble;
use super::protocol::{Protocol, ProtocolInfo};
use super::spawn::{Deployable, Deployment};
use keepright_engine::explore;
use keepright_engine::explore::checked::{InvariantIds, ids};
use keepright_engine::explore::display::unknown::unknown;
use keepright_engine::explore::erased::AnyModel;
use keepright_engine::explore::exploration::Exploration;
use keepright_engine::explore::flags::Flags;
use keepright_engine::explore::registry::{
    self, AnyCase, Case, Configuration, Definition, Description, Entry,
};
use std::convert::Infallible;
use std::sync::Arc;

/// The reason why a command could not select or run a protocol.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A claim does not exist. The field is the message for the user.
    #[error("{0}")]
    UnknownName(String),
    /// An operation on the named file or socket failed.
    #[error("{0}: {1}")]
    Io(String, std::io::Error),
    /// A message could not be encoded.
    #[error("cannot encode a message: {0}")]
    Encode(#[from] postcard::SerializerError<Infallible, Infallible>),
    /// A message could not be decoded.
    #[error("invalid message: {0}")]
    Decode(#[from] postcard::DeserializerError<postcard::UnexpectedEnd, Infallible>),
    /// The named protocol did not respond within the given number of seconds.
    #[error("no response from {0} within {1} s")]
    Timeout(&'static str, u64),
    /// The options of a program, or the bounds in a trace file, do not fit the protocol.
    #[error("{0}")]
    Usage(String),
    /// A mutant, a trace file or the explorer's port is unusable.
    #[error(transparent)]
    Explore(#[from] explore::Error),
}

/// A protocol with its types erased.
#[derive(Clone)]
pub struct Kind {
    /// The name, description and default bounds.
    pub info: ProtocolInfo,
    /// The descriptions of the invariants.
    pub invariants: Vec<Property>,
    /// Returns the cost of the first command and, for a protocol with a log, of the second.
    pub cost: fn() -> (Cost, Option<Cost>),
    pub(crate) deploy: Option<fn() -> Result<Deployment, Error>>,
    min_servers: u8,
    max_writes: u8,
    ids: Vec<InvariantIds>,
    claims: Vec<(Property, Bounds)>,
    mutants: Vec<Case<(), Bounds>>,
    model: Constructor,
}

/// Calls [`Ensemble::new`] and erases the model's type, so that the search is compiled only once.
type Constructor = fn(Bounds, Option<&'static str>, Vec<&'static str>, bool) -> AnyModel;

impl Kind {
    /// Erases the type of a protocol. Call [`Self::main`] to check it.
    pub fn of<P: Protocol>() -> Self {
        let model: Constructor = |bounds, mutant, ids, witnesses| {
            AnyModel::of(Ensemble::<P>::new(bounds, mutant, ids, witnesses))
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
                mutants.push(Case {
                    name,
                    mutant: (),
                    invariant: invariant.id,
                    bounds,
                });
            }
        }
        for claim in P::CLAIMS {
            let property = property(claim.id, claim.category, claim.prose);
            claims.push((property, claim.bounds));
        }
        Self {
            info: P::INFO,
            invariants,
            cost: cost::measure::<P>,
            deploy: None,
            min_servers: P::MIN_SERVERS,
            max_writes: P::MAX_WRITES,
            ids: P::INVARIANTS
                .iter()
                .map(|it| ids(it.id, it.witness_id))
                .collect(),
            claims,
            mutants,
            model,
        }
    }

    /// Like [`Self::of`], for a protocol that `check spawn` can run.
    pub(crate) fn deployable<P: Deployable>() -> Self {
        Self {
            deploy: Some(Deployment::of::<P>),
            ..Self::of::<P>()
        }
    }

    /// Returns searches of the unmodified protocol with all invariants and witnesses: one for
    /// `bounds`, or one for each of the default bounds.
    pub fn runs(&self, bounds: Option<Bounds>) -> Vec<Box<dyn Exploration>> {
        let chosen = bounds.map_or_else(|| self.info.bounds.to_vec(), |bounds| vec![bounds]);
        let run = |bounds| self.unmodified(bounds);
        chosen.into_iter().map(run).collect()
    }

    /// Returns the protocol's entry in the registry.
    pub fn entry(&self) -> Entry {
        Entry::of(self.clone())
    }

    /// Returns the known weaknesses, each within `bounds` or within its own default bounds.
    pub fn claims(&self, bounds: Option<Bounds>) -> Vec<Claimed> {
        let all = self.claims.iter().map(|&(property, default)| Claimed {
            property,
            case: AnyCase {
                name: property.id,
                mutant: None,
                invariant: property.id,
                configuration: self.within(bounds.unwrap_or(default)),
            },
        });
        all.collect()
    }

    /// Returns one known weakness, optionally in another configuration or with a mutant.
    ///
    /// # Errors
    /// Fails if the claim or the mutant does not exist.
    pub fn claim(
        &self,
        id: &str,
        given: Option<Configuration>,
        mutant: Option<&str>,
    ) -> Result<Claimed, Error> {
        let mut all = self.claims(None).into_iter();
        let Some(mut claimed) = all.find(|it| it.property.id == id) else {
            let known = self.claims.iter().map(|(property, _)| property.id);
            let what = format!("claim about {}", self.info.name);
            return Err(Error::UnknownName(unknown(&what, id, known)));
        };
        if let Some(given) = given {
            claimed.case.configuration = given;
        }
        if let Some(name) = mutant {
            claimed.case.mutant = self.entry().case(name)?.mutant;
        }
        Ok(claimed)
    }

    /// Returns `bounds` if a search can honor them.
    pub(crate) fn validate(&self, bounds: Bounds) -> Result<Bounds, explore::Error> {
        // A protocol with proposers and acceptors has no servers.
        let problem = if (1..self.min_servers).contains(&bounds.servers) {
            format!(
                "needs at least {} servers; raise --servers",
                self.min_servers
            )
        } else if bounds.writes > self.max_writes {
            format!(
                "supports at most {} writes; reduce --writes",
                self.max_writes
            )
        } else {
            return Ok(bounds);
        };
        let name = self.info.name;
        Err(explore::Error::Usage(format!("the model {name} {problem}")))
    }

    /// Returns this protocol within `bounds`.
    pub fn within(&self, bounds: Bounds) -> Configuration {
        registry::configuration(&Arc::new(self.clone()), bounds)
    }
}

impl Definition for Kind {
    type Bounds = Bounds;
    /// A protocol finds its mutants by name.
    type Mutant = ();
    type Options = Options;

    fn description(&self) -> Description {
        Description {
            name: self.info.name,
            about: self.info.about,
            shared_options: if self.info.bounds.iter().any(|it| it.servers > 0) {
                &["servers", "writes", "timeouts", "crashes"]
            } else {
                &["timeouts", "crashes"]
            },
            invariants: self.ids.clone(),
            other_properties: self.claims.iter().map(|(it, _)| it.id).collect(),
            ..Description::default()
        }
    }

    fn recorded(&self) -> Vec<Bounds> {
        self.info.bounds.to_vec()
    }

    fn mutants(&self) -> Vec<Case<(), Bounds>> {
        self.mutants.clone()
    }

    fn bounds(&self, options: Options, flags: &Flags) -> Result<Bounds, explore::Error> {
        let first = self.info.bounds[0];
        let (size, is_valid_size) = if first.servers > 0 {
            let size = Bounds::servers(flags.value("servers")).writes(flags.value("writes"));
            (size, options.proposers.or(options.acceptors).is_none())
        } else {
            let proposers = options.proposers.unwrap_or(first.proposers);
            let acceptors = options.acceptors.unwrap_or(first.acceptors);
            let size = Bounds::roles(proposers, acceptors);
            (size, acceptors == 1 || first.acceptors > 1)
        };
        if !is_valid_size {
            return Err(explore::Error::Usage(format!(
                "the model {} has {}; its only other bounds are --timeouts, --crashes, \
                 --partitions and --timely",
                self.info.name,
                first.size_options()
            )));
        }
        self.validate(Bounds {
            timeouts: flags.value("timeouts"),
            crashes: flags.value("crashes"),
            partitions: options.partitions,
            timely: options.timely,
            ..size
        })
    }

    fn smaller(&self, bounds: Bounds) -> Vec<Bounds> {
        bounds.smaller()
    }

    fn unmodified(&self, bounds: Bounds) -> Box<dyn Exploration> {
        let ids = self.ids.iter().map(|ids| ids.id).collect();
        (self.model)(bounds, None, ids, true).into()
    }

    fn build(
        &self,
        bounds: Bounds,
        case: Option<Case<(), Bounds>>,
        ids: &[&'static str],
    ) -> Box<dyn Exploration> {
        let witnesses = case.is_none() && self.ids.iter().any(|it| ids.contains(&it.id));
        (self.model)(bounds, case.map(|case| case.name), ids.to_vec(), witnesses).into()
    }
}
