//! Runs the base case, and distributes the inductive step over threads.
//!
//! Spec: `spec/verification/induction.md`.

use crate::cache::StepCache;
use crate::candidates::Candidates;
use crate::ghost::Ghost;
use crate::ghosts::canonical;
use crate::options::Options;
use crate::report::{NOT_LISTED, Report};
use crate::state::{SERVERS, Server};
use crate::step::runtime;
use crate::{explain, lemmas};
use foldhash::fast::RandomState;
use std::collections::HashSet;
use std::panic::resume_unwind;
use zab::Storage;

/// The number of ghost states that the threads process between two checks for early termination.
const BATCH_SIZE: usize = 256;

/// The options and the set of all enumerated ghost states.
pub struct Context<'a> {
    pub options: Options<'a>,
    ghosts: HashSet<Ghost, RandomState>,
}

impl Context<'_> {
    /// Returns whether a ghost state was enumerated or lies outside the universe.
    pub fn covers(&self, ghost: &Ghost) -> bool {
        let is_within_universe = self.options.universe.contains(ghost);
        !is_within_universe || self.ghosts.contains(&canonical(ghost))
    }
}

/// Checks the base case, and one step from every state that satisfies the lemmas. The report is
/// complete only if every ghost state was checked.
pub fn check(options: Options<'_>) -> Report {
    let Some(ghosts) = options.universe.ghosts(options.is_cancelled) else {
        return Report::default();
    };
    let context = &Context {
        options,
        ghosts: ghosts.iter().cloned().collect(),
    };
    let threads = options.threads.max(1);
    let new = || StepCache::new(options);
    let mut caches: Vec<_> = (0..threads).map(|_| new()).collect();
    let mut all = check_base_case(&mut new(), context);
    for round in ghosts.chunks(BATCH_SIZE) {
        std::thread::scope(|scope| {
            let shares = round.chunks(round.len().div_ceil(threads)).zip(&mut caches);
            let spawn = |(share, cache)| scope.spawn(move || check_batch(share, cache, context));
            for thread in Vec::from_iter(shares.map(spawn)) {
                all.add(thread.join().unwrap_or_else(|panic| resume_unwind(panic)));
            }
        });
        if (options.is_cancelled)() || !options.finds_all && !all.violations.is_empty() {
            return all;
        }
    }
    all.is_complete = true;
    all
}

fn check_batch(ghosts: &[Ghost], cache: &mut StepCache, context: &Context<'_>) -> Report {
    let mut report = Report::default();
    let is_cancelled = context.options.is_cancelled;
    for ghost in ghosts.iter().take_while(|_| !is_cancelled()) {
        Candidates::of(cache, ghost.clone()).check(cache, context, &mut report);
    }
    report
}

/// Checks that new servers satisfy the lemmas and are among the enumerated states. Without this
/// check, the induction could hold vacuously.
fn check_base_case(cache: &mut StepCache, context: &Context<'_>) -> Report {
    let (mut report, ghost) = (Report::default(), Ghost::default());
    let all = Candidates::of(cache, ghost.clone());
    for id in SERVERS {
        let start = runtime(&cache.zab, id, true).start(&Storage::default());
        let start = start.expect("a server can start from an empty disk");
        let server = Server::normalized(id, start.process);
        let number = cache.intern_server(server.clone());
        let is_listed = context.covers(&ghost) && all.server_set.contains(&number);
        let mut sent = start.sent.iter();
        if let Some(violated) = lemmas::violated_by_server(&all.facts, &server)
            .or_else(|| sent.find_map(|sent| lemmas::violated_by_message(&all.facts, sent)))
            .or((!is_listed).then_some(NOT_LISTED))
        {
            report.found(violated, || explain::in_state(violated, &ghost, &[&server]));
        }
    }
    report
}
