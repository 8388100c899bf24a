//! The input of one run. The same plan always gives the same run.

use crate::promises::faults::{Aim, CLIENT_KINDS, Fault, FaultKind, Generator, ParseFaultError};
use crate::setup::{MAX_DRIFT_PPM, Setup};
use keepright_types::rng::Rng;
use std::fmt::{self, Display, Formatter};
use std::str::FromStr;
use std::sync::LazyLock;

/// The kinds of faults that apply to replicas. The others need real files or a real transport.
const KINDS: [FaultKind; 23] = [
    FaultKind::DegradedNetwork,
    FaultKind::Links,
    FaultKind::Isolation,
    FaultKind::NarrowLinks,
    FaultKind::Pause,
    FaultKind::Restart,
    FaultKind::Kill,
    FaultKind::Power,
    FaultKind::PowerAll,
    FaultKind::SlowDisk,
    FaultKind::HungDisk,
    FaultKind::Clock,
    FaultKind::Connections,
    FaultKind::SilentClient,
    FaultKind::Reconfiguration,
    FaultKind::MoveLeader,
    FaultKind::EditedFile,
    FaultKind::EmptyDisk,
    FaultKind::StaleFile,
    FaultKind::OldCopy,
    FaultKind::OldDisk,
    FaultKind::KillAll,
    FaultKind::Corruption,
];

/// The kinds of faults that a mixed ensemble omits. ZooKeeper does not tolerate the loss of a disk.
const NATIVE_KINDS: [FaultKind; 8] = [
    FaultKind::Clock,
    FaultKind::Corruption,
    FaultKind::EditedFile,
    FaultKind::EmptyDisk,
    FaultKind::MoveLeader,
    FaultKind::OldCopy,
    FaultKind::OldDisk,
    FaultKind::StaleFile,
];
static MIXED_KINDS: LazyLock<Vec<FaultKind>> = LazyLock::new(|| {
    KINDS
        .into_iter()
        .filter(|it| !NATIVE_KINDS.contains(it))
        .collect()
});
/// The start of the text of a plan for a mixed ensemble.
const MIXED_PREFIX: &str = "mixed/";
/// The start of the text of a plan with limited machines.
const LIMITED_PREFIX: &str = "limited/";
/// The start of the text of a plan in which the operator acts against clients.
const TENANTS_PREFIX: &str = "tenants/";
/// The start of the text of a plan with applications. Another prefix may follow.
const APPLICATIONS_PREFIX: &str = "applications/";

pub(crate) fn kinds(is_mixed: bool) -> &'static [FaultKind] {
    if is_mixed { &MIXED_KINDS } else { &KINDS }
}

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
const LAST_MIXED_OUTAGE_MS: u64 = 40_000;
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
    /// Whether some servers run ZooKeeper.
    pub(crate) is_mixed: bool,
    /// Whether the machines have so little memory and disk space that a client fills them.
    pub(crate) is_limited: bool,
    /// Whether the operator limits the ephemerals and ends sessions.
    pub(crate) has_tenants: bool,
    /// Whether the ordinary clients follow the rules of real libraries, and use every operation.
    pub(crate) has_applications: bool,
    /// Whether the machines are at distant sites.
    pub(crate) has_sites: bool,
    /// Whether the servers' clocks run at different rates.
    pub(crate) has_drift: bool,
    /// The number of ordinary clients.
    pub(crate) clients: u64,
    pub(crate) faults: Vec<Fault>,
}

impl Plan {
    pub(crate) fn setup(&self) -> Setup {
        let mut setup = if self.is_mixed {
            Setup::draw_mixed(self.seed)
        } else {
            Setup::draw(self.seed)
        };
        if self.has_sites {
            setup.spread(self.seed);
        }
        if self.has_drift {
            setup.max_drift_ppm = MAX_DRIFT_PPM;
        }
        setup
    }

    /// Draws a plan. It has only some kinds of faults, so that those occur often (swarm testing).
    pub(crate) fn draw(seed: u64, is_mixed: bool) -> Self {
        let mut rng = Rng::new(!seed);
        let count = rng.pick(&[1, 2, 3, 5, 8, 16]);
        let mut kinds: Vec<FaultKind> = (0..count).map(|_| rng.pick(kinds(is_mixed))).collect();
        // An old copy matters most if the membership has changed since.
        if Setup::draw(seed).reconfigures && (rng.one_in(2) || kinds.contains(&FaultKind::OldCopy))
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
                lasts_ms: if is_mixed {
                    LAST_MIXED_OUTAGE_MS
                } else {
                    LAST_OUTAGE_MS
                },
                times: 1,
                ..outages.draw_one(&mut rng, at_ms)
            });
        }
        let clients = 1 + rng.below(MAX_CLIENTS);
        let is_limited = !is_mixed && rng.one_in(8);
        let has_tenants = !is_mixed && !is_limited && rng.one_in(8);
        faults.extend(draw_client_faults(&mut rng, generator.duration_ms));
        let mut plan = Self {
            seed,
            is_mixed,
            clients,
            is_limited,
            has_tenants,
            has_applications: rng.one_in(2),

            has_sites: rng.one_in(3),
            has_drift: rng.one_in(4),
            faults,
        };
        plan.add_correlated_faults(&mut rng);
        plan
    }

    /// Adds the combinations of faults that independent draws would rarely give.
    fn add_correlated_faults(&mut self, rng: &mut Rng) {
        let has_large_tree = self.setup().sites.tree_bytes > 0;
        let recurs = rng.one_in(if has_large_tree { 3 } else { 8 });
        let has_incidents = rng.one_in(if self.has_sites { 2 } else { 8 });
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
    pub(crate) fn vary(&self, rng: &mut Rng) -> Self {
        let generator = Generator {
            kinds: kinds(self.is_mixed),
            duration_ms: DURATION_MS,
            interval_ms: 1000,
        };
        let mut plan = self.clone();
        for _ in 0..=rng.below(6) {
            generator.vary(rng, &mut plan.faults);
        }
        plan
    }

    /// Removes faults, repetitions and clients for as long as the plan `fails`.
    pub(crate) fn shrink(mut self, fails: impl Fn(&Self) -> bool) -> Self {
        loop {
            let before = self.clone();
            crate::promises::faults::shrink(&mut self.faults, |faults| {
                fails(&Self {
                    faults: faults.to_vec(),
                    ..before
                })
            });
            let mut attempt = |change: &dyn Fn(&mut Self)| {
                let mut simpler = self.clone();
                change(&mut simpler);
                if simpler != self && fails(&simpler) {
                    self = simpler;
                }
            };
            attempt(&|plan| plan.is_limited = false);
            attempt(&|plan| plan.has_tenants = false);
            attempt(&|plan| plan.has_applications = false);
            attempt(&|plan| plan.has_sites = false);
            attempt(&|plan| plan.has_drift = false);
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

/// Formats the plan as `[applications/][mixed/|limited/|tenants/]SEED/CLIENTS/FAULT/FAULT...`.
impl Display for Plan {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.has_sites {
            f.write_str("sites/")?;
        }
        if self.has_drift {
            f.write_str("drift/")?;
        }
        let prefix = if self.is_mixed {
            MIXED_PREFIX
        } else if self.is_limited {
            LIMITED_PREFIX
        } else if self.has_tenants {
            TENANTS_PREFIX
        } else {
            ""
        };
        if self.has_applications {
            f.write_str(APPLICATIONS_PREFIX)?;
        }
        write!(f, "{prefix}{}/{}", self.seed, self.clients)?;
        self.faults
            .iter()
            .try_for_each(|fault| write!(f, "/{fault}"))
    }
}

/// The reason why a text is not a plan.
#[derive(Debug, thiserror::Error)]
pub enum ParsePlanError {
    /// The seed or the number of clients is invalid.
    #[error("a plan is SEED/CLIENTS/FAULT/FAULT..., with at most {MAX_CLIENTS} clients")]
    Start,
    /// A fault is invalid.
    #[error(transparent)]
    Fault(#[from] ParseFaultError),
    /// Only the simulation of whole servers has this kind of fault.
    #[error("the fault {0:?} does not apply to replicas; use one of {1:?}")]
    Kind(FaultKind, &'static [FaultKind]),
}

impl FromStr for Plan {
    type Err = ParsePlanError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let sites = text.strip_prefix("sites/");
        let text = sites.unwrap_or(text);
        let drift = text.strip_prefix("drift/");
        let text = drift.unwrap_or(text);
        let applications = text.strip_prefix(APPLICATIONS_PREFIX);
        let text = applications.unwrap_or(text);
        let mixed = text.strip_prefix(MIXED_PREFIX);
        let kinds = kinds(mixed.is_some());
        let limited = text.strip_prefix(LIMITED_PREFIX);
        let tenants = text.strip_prefix(TENANTS_PREFIX);
        let mut parts = mixed.or(limited).or(tenants).unwrap_or(text).split('/');
        let mut number = |most: u64| {
            let number = parts.next().and_then(|part| part.parse().ok());
            number.filter(|it| *it <= most).ok_or(ParsePlanError::Start)
        };
        let plan = Self {
            seed: number(u64::MAX)?,
            is_mixed: mixed.is_some(),
            is_limited: limited.is_some(),
            has_tenants: tenants.is_some(),
            has_applications: applications.is_some(),
            has_sites: sites.is_some(),
            has_drift: drift.is_some(),
            clients: number(MAX_CLIENTS)?,
            faults: parts.map(str::parse).collect::<Result<_, _>>()?,
        };
        match plan
            .faults
            .iter()
            .find(|it| !kinds.contains(&it.kind) && !CLIENT_KINDS.contains(&it.kind))
        {
            Some(fault) => Err(ParsePlanError::Kind(fault.kind, kinds)),
            None => Ok(plan),
        }
    }
}
