//! The input of one run. The same plan always gives the same run.

use crate::features::{Feature, Features, Part, Selection, applies, needs_servers};
use crate::promises::faults::{
    Aim, CLIENT_KINDS, Fault, FaultKind, Generator, KINDS, ParseFaultError,
};
use crate::setup::{MAX_DRIFT_PPM, Setup};
use keepright_types::rng::Rng;
use std::fmt::{self, Display, Formatter};
use std::str::FromStr;

/// The kinds of faults that make some servers unavailable.
const OUTAGES: [FaultKind; 6] = [
    FaultKind::Kill,
    FaultKind::Power,
    FaultKind::Pause,
    FaultKind::HungDisk,
    FaultKind::Isolation,
    FaultKind::Links,
];
/// The duration of the outages at the end of a run. It exceeds the limits on a stall.
const LAST_OUTAGE_MS: u64 = 18_000;
/// The longest slowdown of a disk that a plan combines with epochs of a few transactions.
const SHORT_SLOWDOWN_MS: u64 = 3000;
/// The time within which faults begin.
pub(crate) const DURATION_MS: u64 = 30_000;
/// The time for which a short disturbance recurs.
pub(crate) const RECURRING_MS: u64 = 60_000;
/// The largest number of ordinary clients.
const MAX_CLIENTS: u64 = 4;

/// The input of one run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// Determines the servers, their settings, and the requests of the clients.
    pub(crate) seed: u64,
    pub(crate) features: Features,
    /// The number of ordinary clients.
    pub(crate) clients: u64,
    pub(crate) faults: Vec<Fault>,
}

impl Plan {
    pub(crate) fn without_faults(seed: u64, clients: u64) -> Self {
        Self {
            seed,
            features: Features::new(),
            clients,
            faults: Vec::new(),
        }
    }

    pub(crate) fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    pub(crate) fn setup(&self) -> Setup {
        let mut setup = Setup::draw(self.seed);
        if self.has(Feature::Growth) {
            setup.start_small(self.seed);
        }
        if self.has(Feature::Servers) {
            setup.draw_servers(self.seed);
            if !self.has(Feature::Tuned) {
                setup.use_defaults();
            }
        }
        if self.has(Feature::Sites) {
            setup.spread(self.seed);
        }
        let slows_rollovers = |it: &Fault| match it.kind {
            FaultKind::NarrowLinks => true,
            FaultKind::SlowDisk => it.lasts_ms > SHORT_SLOWDOWN_MS,
            _ => false,
        };
        if self.has(Feature::Limited) || self.faults.iter().any(slows_rollovers) {
            setup.avoid_short_epochs();
        }
        if self.has(Feature::Drift) {
            setup.max_drift_ppm = MAX_DRIFT_PPM;
        }
        setup
    }

    /// Draws a plan. It has only some kinds of faults, so that those occur often (swarm testing).
    pub(crate) fn draw(seed: u64, selection: &Selection) -> Self {
        let mut rng = Rng::new(!seed);
        let count = rng.pick(&[1, 2, 3, 5, 8, 16]);
        let features = selection.draw_features(&mut rng);
        let possible = kinds(&features);
        let mut kinds = Vec::from_iter((0..count).map(|_| rng.pick(&possible)));
        // Only whole servers can have these faults.
        let special = Vec::from_iter(possible.into_iter().filter(|it| needs_servers(*it)));
        kinds.extend((0..special.len().min(2)).map(|_| rng.pick(&special)));
        kinds.extend(selection.preferred().flat_map(|it| vec![it; 1 + count / 2]));
        // An old copy matters most if the membership has changed since.
        if features.contains(&Feature::Growth)
            || Setup::draw(seed).reconfigures
                && (rng.one_in(2) || kinds.contains(&FaultKind::OldCopy))
        {
            kinds.extend(vec![FaultKind::Reconfiguration; 1 + count / 4]);
            // Some servers must miss the changes.
            kinds.push(rng.pick(&OUTAGES));
        }
        if kinds.contains(&FaultKind::OldDisk) {
            kinds.push(FaultKind::EmptyDisk); // Only a disk that was replaced can return.
        }
        let generator = Generator {
            kinds: &kinds,
            duration_ms: DURATION_MS / rng.pick(&[1, 2, 3]),
            interval_ms: rng.pick(&[400, 1000, 2000, 4000]),
        };
        let mut faults = generator.draw(&mut rng);
        if selection.preferred().next().is_some() && rng.one_in(2) {
            // Each further fault can hide a stall that a preferred one has caused.
            faults.retain(|fault| selection.preferred().any(|it| it == fault.kind));
            faults.truncate(rng.pick(&[1, 2, 3, 5]));
            faults.iter_mut().for_each(|it| it.at_ms += 2000);
        }
        // A return of all servers would hide a quorum that is stuck, so many runs end with a long
        // outage of some servers.
        let last_ms = faults.last().map_or(0, |fault| fault.at_ms);
        let outages = Generator {
            kinds: &OUTAGES,
            ..generator
        };
        for _ in 0..rng.pick(&[0, 1, 1, 2]) {
            let at_ms = last_ms + rng.below(1500);
            faults.push(Fault {
                lasts_ms: LAST_OUTAGE_MS,
                times: 1,
                ..outages.draw_one(&mut rng, at_ms)
            });
        }
        let clients = 1 + rng.below(MAX_CLIENTS);

        faults.extend(draw_client_faults(&mut rng, generator.duration_ms));
        let mut plan = Self {
            seed,
            features,
            clients,
            faults,
        };
        plan.add_correlated_faults(&mut rng);
        plan.faults.retain(|it| selection.admits(it.kind));
        plan
    }

    /// Adds the combinations of faults that independent draws would rarely give.
    fn add_correlated_faults(&mut self, rng: &mut Rng) {
        let has_large_tree = self.setup().sites.tree_bytes > 0;
        let recurs = rng.one_in(if has_large_tree { 3 } else { 8 });
        let has_incidents = rng.one_in(if self.has(Feature::Sites) { 2 } else { 8 });
        if recurs || has_incidents && has_large_tree {
            // Many other faults would hide a slow effect.
            self.faults.truncate(rng.pick(&[0, 1, 3, 10]));
        }
        if has_incidents {
            for number in 0..=rng.below(3) {
                let at_ms = 2000 + 5000 * number + rng.below(2000);
                self.faults.extend(Generator::draw_incident(rng, at_ms));
            }
        }
        if has_large_tree && !rng.one_in(4) {
            // A large tree matters only if some server has fallen behind.
            let lasts_ms = 5000 + rng.below(5000);
            self.faults.iter_mut().for_each(|it| it.at_ms += lasts_ms);
            let kinds = [FaultKind::Kill, FaultKind::Isolation];
            self.faults.push(Generator::draw_aimed(
                rng,
                &kinds,
                Aim::Farthest,
                3000,
                lasts_ms,
            ));
        }
        self.faults
            .extend(recurs.then(|| Generator::draw_recurring(rng, RECURRING_MS)));
        self.faults.sort_by_key(|fault| fault.at_ms);
    }

    /// Returns a plan that differs in a few faults.
    pub(crate) fn vary(&self, selection: &Selection, rng: &mut Rng) -> Self {
        let generator = Generator {
            kinds: &kinds(&self.features),
            duration_ms: DURATION_MS,
            interval_ms: 1000,
        };
        let mut plan = self.clone();
        for _ in 0..=rng.below(6) {
            generator.vary(rng, &mut plan.faults);
        }
        plan.faults.retain(|it| selection.admits(it.kind));
        plan
    }

    fn validate(&self) -> Result<(), ParsePlanError> {
        if let Some(fault) = self
            .faults
            .iter()
            .find(|it| !applies(it.kind, &self.features))
        {
            return Err(ParsePlanError::Kind(fault.kind));
        }
        Ok(())
    }

    /// Removes features, faults, repetitions and clients for as long as the plan `fails`.
    pub(crate) fn shrink(mut self, fails: impl Fn(&Self) -> bool) -> Self {
        loop {
            let before = self.clone();
            crate::promises::faults::shrink(&mut self.faults, |faults| {
                fails(&Self {
                    faults: faults.to_vec(),
                    ..before.clone()
                })
            });
            let mut attempt = |change: &dyn Fn(&mut Self)| {
                let mut simpler = self.clone();
                change(&mut simpler);
                if simpler != self && simpler.validate().is_ok() && fails(&simpler) {
                    self = simpler;
                }
            };
            for feature in before.features.iter() {
                attempt(&|plan| _ = plan.features.remove(feature));
            }
            attempt(&|plan| plan.clients = 0);
            attempt(&|plan| plan.clients = plan.clients.saturating_sub(1));
            for index in 0..before.faults.len() {
                attempt(&|plan| {
                    if let Some(fault) = plan.faults.get_mut(index) {
                        fault.times = fault.times.div_ceil(2);
                    }
                });
            }
            if self == before {
                return self;
            }
        }
    }
}

fn kinds(features: &Features) -> Vec<FaultKind> {
    KINDS
        .into_iter()
        .filter(|it| applies(*it, features))
        .collect()
}

/// Draws faults of the clients in half of the calls. They come in addition to those of the servers.
fn draw_client_faults(rng: &mut Rng, duration_ms: u64) -> Vec<Fault> {
    if rng.one_in(2) {
        return Vec::new();
    }
    let generator = Generator {
        kinds: &[(); 3].map(|()| rng.pick(&CLIENT_KINDS)),
        duration_ms,
        interval_ms: rng.pick(&[2000, 6000]),
    };
    generator.draw(rng)
}

/// Formats the plan as `FEATURE/FEATURE.../SEED/CLIENTS/FAULT/FAULT...`.
impl Display for Plan {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.features.iter().try_for_each(|it| write!(f, "{it}/"))?;
        write!(f, "{}/{}", self.seed, self.clients)?;
        self.faults
            .iter()
            .try_for_each(|fault| write!(f, "/{fault}"))
    }
}

/// The reason why a text is not a plan.
#[derive(Debug, thiserror::Error)]
pub enum ParsePlanError {
    /// The seed or the number of clients is invalid.
    #[error(
        "a plan is [FEATURE/...]SEED/CLIENTS/FAULT/FAULT..., with at most {MAX_CLIENTS} clients"
    )]
    Start,
    /// A fault is invalid.
    #[error(transparent)]
    Fault(#[from] ParseFaultError),
    /// The features exclude this kind of fault.
    #[error("the fault {0:?} does not apply to this plan; start the plan with servers/")]
    Kind(FaultKind),
}

impl FromStr for Plan {
    type Err = ParsePlanError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut parts = text.split('/').peekable();
        let mut features = Features::new();
        while let Some(Ok(Part::Feature(feature))) = parts.peek().map(|it| it.parse()) {
            features.insert(feature);
            parts.next();
        }
        let mut number = |most: u64| {
            let number = parts.next().and_then(|part| part.parse().ok());
            number.filter(|it| *it <= most).ok_or(ParsePlanError::Start)
        };
        let plan = Self {
            seed: number(u64::MAX)?,
            features,
            clients: number(MAX_CLIENTS)?,
            faults: parts.map(str::parse).collect::<Result<_, _>>()?,
        };
        plan.validate().map(|()| plan)
    }
}
