//! The induction, shared out among threads.
//!
//! Spec: `spec/14-induction.md`, "The induction". What it must never do: call it complete if a chronicle was left out.

use crate::cache::StepCache;
use crate::candidates::Candidates;
use crate::counterexample::{Counterexample, NOT_LISTED, Report, Subject};
use crate::facts::Facts;
use crate::ghost::{Ghost, SERVERS};
use crate::lemmas;
use crate::step::{Outcome, actor, started};
use crate::universe::{Universe, canonical};
use foldhash::fast::RandomState;
use std::collections::HashSet;
use zab::{Mutant, Storage};

/// So many chronicles are shared out at once. After each such round a search for one counterexample may end.
const BATCH_SIZE: usize = 256;

/// What is asked of the induction.
#[derive(Clone, Copy)]
pub struct Options<'a> {
    pub universe: Universe,
    pub variant: Mutant,
    pub threads: usize,
    /// Whether to go on when something was found.
    pub finds_all: bool,
    /// Whether to end early. It is asked now and then.
    pub is_over: &'a (dyn Fn() -> bool + Sync),
    /// Whether to look for what a step leads to among all that was listed even if the step has changed the chronicle. That takes long.
    pub is_thorough: bool,
}

impl Options<'_> {
    /// Everything about the protocol as it should be.
    pub fn of(universe: Universe) -> Self {
        Self {
            universe,
            variant: Mutant::Unmodified,
            threads: 1,
            finds_all: true,
            is_over: &|| false,
            is_thorough: false,
        }
    }
}

/// The question with all chronicles that there are.
pub struct Context<'a> {
    pub options: Options<'a>,
    ghosts: HashSet<Ghost, RandomState>,
}

impl Context<'_> {
    /// Whether a chronicle was listed, or is out of this universe.
    pub fn covers(&self, ghost: &Ghost) -> bool {
        let is_within_universe = self.options.universe.contains(ghost);
        !is_within_universe || self.ghosts.contains(&canonical(ghost))
    }
}

/// Takes one step from everything that satisfies the lemmas.
pub fn check(options: Options<'_>) -> Report {
    let Some(ghosts) = options.universe.ghosts(options.is_over) else {
        return Report::default();
    };
    let context = Context {
        options,
        ghosts: ghosts.iter().copied().collect(),
    };
    let threads = options.threads.max(1);
    let new = || StepCache::new(actor(options.variant), options.universe);
    let mut caches: Vec<_> = (0..threads).map(|_| new()).collect();
    let mut all = check_base_case(&mut new(), &context);
    for round in ghosts.chunks(BATCH_SIZE) {
        let share = round.len().div_ceil(threads);
        std::thread::scope(|scope| {
            let shares = round.chunks(share).zip(&mut caches);
            let started = shares.map(|(share, cache)| {
                let context = &context;
                scope.spawn(move || check_batch(share, cache, context))
            });
            let started: Vec<_> = started.collect();
            for thread in started {
                match thread.join() {
                    Ok(report) => all.add(report),
                    Err(panic) => std::panic::resume_unwind(panic),
                }
            }
        });
        if (options.is_over)() || !options.finds_all && !all.violations.is_empty() {
            return all;
        }
    }
    all.is_complete = true;
    all
}

fn check_batch(ghosts: &[Ghost], cache: &mut StepCache, context: &Context<'_>) -> Report {
    let mut report = Report::default();
    let is_over = context.options.is_over;
    for ghost in ghosts.iter().take_while(|_| !is_over()) {
        Candidates::of(cache, *ghost).check(cache, context, &mut report);
    }
    report
}

/// The lemmas must be true at first, of servers that are new; and these must be among those from which the induction begins. Otherwise it
/// would hold of nothing.
fn check_base_case(cache: &mut StepCache, context: &Context<'_>) -> Report {
    let mut report = Report::default();
    let server_ghost = Ghost::default();
    let all = Candidates::of(cache, server_ghost);
    let new = SERVERS.map(|id| started(&cache.zab, id, Storage::default()));
    for Outcome { server, sent } in new.into_iter().flatten() {
        let facts = Facts::of(cache.universe, server_ghost);
        let violated = lemmas::violated_by_server(&facts, &server);
        let mut taken = sent.iter();
        let taken = taken.find_map(|sent| lemmas::violated_by_datagram(&facts, sent));
        let subject = Subject::from(&server);
        let is_listed = context.covers(&server_ghost) && all.lists_server(cache.number_of(server));
        let left_out = (!is_listed).then_some(NOT_LISTED);
        if let Some(violated) = violated.or(taken).or(left_out) {
            report.found(violated, || Counterexample {
                violated,
                before: server_ghost,
                step: None,
                of: vec![subject],
            });
        }
    }
    report
}
