//! Reconstructs a path from the parent hashes in the visited set by replaying actions.

use super::{Discovery, Expand, Outcome, fingerprint};
use crate::search::panics::catch;
use stateright::Model;

impl Outcome {
    /// Returns the path to a discovery: the initial state, and each action with its resulting
    /// state.
    pub fn path<M: Expand>(&self, model: &M, discovery: &Discovery) -> Path<M> {
        self.path_to(model, discovery.fingerprint)
    }

    /// Returns the path to the visited state with the given [`fingerprint`].
    ///
    /// The visited set stores only half of each parent's hash, so a state can have several
    /// candidate parents. The function collects the candidates back to an initial state, and then
    /// replays forwards.
    pub fn path_to<M: Expand>(&self, model: &M, fingerprint_of_last: u64) -> Path<M> {
        let mut levels = vec![vec![fingerprint_of_last]];
        loop {
            let here = &levels[levels.len() - 1];
            if here.iter().any(|hash| self.visited.is_initial(*hash))
                && let Some(path) = Path::through(model, &levels)
            {
                return path;
            }
            let parents = here.iter().filter_map(|hash| self.visited.parent(*hash));
            let mut before: Vec<u64> = parents
                .flat_map(|parent| self.visited.candidate_parents(parent))
                .collect();
            before.sort_unstable();
            before.dedup();
            assert!(
                !before.is_empty(),
                "the search reached this state, so it has a parent"
            );
            levels.push(before);
        }
    }
}

/// A path through the states of a model.
pub struct Path<M: Model> {
    /// The index of the initial state in `Model::init_states`.
    pub init_index: usize,
    /// The initial state.
    pub init: M::State,
    /// The steps from the initial state, in order.
    pub steps: Vec<PathStep<M>>,
}

/// One step of a [`Path`].
pub struct PathStep<M: Model> {
    /// The index of the action among the actions of the previous state.
    pub index: usize,
    /// The action that was taken.
    pub action: M::Action,
    /// The state after the action.
    pub state: M::State,
}

impl<M: Expand> Path<M> {
    /// Finds a path through one candidate of each level. `levels` is ordered from the target
    /// backwards.
    fn through(model: &M, levels: &[Vec<u64>]) -> Option<Self> {
        let (first, rest) = levels.split_last()?;
        let starts = model.init_states().into_iter().enumerate();
        let mut starts = starts.filter(|(_, state)| first.contains(&fingerprint(state)));
        starts.find_map(|(init_index, init)| {
            let mut path = Self {
                init_index,
                init,
                steps: Vec::new(),
            };
            path.extend_through(model, rest).then_some(path)
        })
    }

    /// Extends the path through the remaining levels, with backtracking. Returns whether it
    /// succeeded.
    fn extend_through(&mut self, model: &M, levels: &[Vec<u64>]) -> bool {
        let Some((next, rest)) = levels.split_last() else {
            return true;
        };
        let before = self.steps.len();
        next.iter().any(|hash| {
            self.steps.truncate(before);
            self.push_transition(model, *hash).is_some() && self.extend_through(model, rest)
        })
    }

    /// Returns the last state of the path.
    pub fn last(&self) -> &M::State {
        self.steps.last().map_or(&self.init, |step| &step.state)
    }

    /// Appends the single steps that make up the transition to the successor with this hash.
    fn push_transition(&mut self, model: &M, hash: u64) -> Option<()> {
        let sequence = match model.step_sequences(self.last()) {
            None => vec![hash],
            Some(all) => {
                let sequences = all
                    .iter()
                    .map(|sequence| sequence.iter().map(fingerprint).collect::<Vec<_>>());
                sequences
                    .filter(|sequence| sequence.last() == Some(&hash))
                    .min_by_key(Vec::len)?
            }
        };
        for hash in sequence {
            self.steps.push(self.step_to(model, hash)?);
        }
        Some(())
    }

    fn step_to(&self, model: &M, hash: u64) -> Option<PathStep<M>> {
        let last = self.last();
        let mut actions = Vec::new();
        let mut again = Vec::new();
        model.actions(last, &mut actions);
        model.actions(last, &mut again);
        actions
            .into_iter()
            .zip(again)
            .enumerate()
            .find_map(|(index, (action, same))| {
                // A step that a reduction has skipped may panic.
                let state = catch(|| model.next_state(last, action)).ok()??;
                (fingerprint(&state) == hash).then_some(PathStep {
                    index,
                    action: same,
                    state,
                })
            })
    }

    /// Formats the path for the explorer's URL: the indices of the initial state and of each
    /// action.
    pub fn address(&self) -> String {
        let indices = self.steps.iter().map(|step| step.index);
        let all: Vec<_> = [self.init_index]
            .into_iter()
            .chain(indices)
            .map(|i| i.to_string())
            .collect();
        all.join("/")
    }
}
