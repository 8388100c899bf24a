//! Paths: the search keeps the hash of the state before each state, and a path is found again by walking.

use super::{Discovery, Expand, Outcome, fingerprint};
use stateright::Model;
use std::hash::Hash;

impl Outcome {
    /// The steps to a discovery: the initial state, and each action with the state after it.
    pub fn path<M>(&self, model: &M, discovery: &Discovery) -> Path<M>
    where
        M: Expand,
        M::State: Hash,
    {
        self.path_to(model, discovery.fingerprint)
    }

    /// The steps to the visited state with this hash (see [`fingerprint`]).
    ///
    /// The table says of a state which ones may have come before it, and sometimes one too many. So first all that may be on the way are
    /// collected, back to an initial state, and then the way is taken from there.
    pub fn path_to<M>(&self, model: &M, fingerprint_of_last: u64) -> Path<M>
    where
        M: Expand,
        M::State: Hash,
    {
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
                .flat_map(|parent| self.visited.meant_by(parent))
                .collect();
            before.sort_unstable();
            before.dedup();
            assert!(
                !before.is_empty(),
                "the search has taken a way to the state"
            );
            levels.push(before);
        }
    }
}

/// A way through the states of a model.
pub struct Path<M: Model> {
    pub init_index: usize,
    pub init: M::State,
    pub steps: Vec<PathStep<M>>,
}

/// One step of a [`Path`].
pub struct PathStep<M: Model> {
    /// The place of the action among those of the state before.
    pub index: usize,
    pub action: M::Action,
    pub state: M::State,
}

impl<M> Path<M>
where
    M: Expand,
    M::State: Hash,
{
    /// A way from an initial state that has a state of each level, from the last one to the first.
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
            path.goes_on(model, rest).then_some(path)
        })
    }

    /// Adds a step or a stride for each level, from the last one to the first, if that is possible.
    fn goes_on(&mut self, model: &M, levels: &[Vec<u64>]) -> bool {
        let Some((next, rest)) = levels.split_last() else {
            return true;
        };
        let before = self.steps.len();
        next.iter().any(|hash| {
            self.steps.truncate(before);
            self.stride_to(model, *hash).is_some() && self.goes_on(model, rest)
        })
    }

    fn last(&self) -> &M::State {
        self.steps.last().map_or(&self.init, |step| &step.state)
    }

    /// Adds the steps by which the search has come to a successor. Each is one that the model has by itself.
    fn stride_to(&mut self, model: &M, hash: u64) -> Option<()> {
        let way = match model.strides(self.last()) {
            None => vec![hash],
            Some(all) => {
                let ways = all
                    .iter()
                    .map(|way| way.iter().map(fingerprint).collect::<Vec<_>>());
                ways.filter(|way| way.last() == Some(&hash))
                    .min_by_key(Vec::len)?
            }
        };
        for hash in way {
            self.steps.push(self.step_to(model, hash)?);
        }
        Some(())
    }

    fn step_to(&self, model: &M, hash: u64) -> Option<PathStep<M>> {
        let last = self.last();
        let (mut actions, mut again) = (Vec::new(), Vec::new());
        model.actions(last, &mut actions);
        model.actions(last, &mut again);
        actions
            .into_iter()
            .zip(again)
            .enumerate()
            .find_map(|(index, (action, same))| {
                let state = model.next_state(last, action)?;
                (fingerprint(&state) == hash).then_some(PathStep {
                    index,
                    action: same,
                    state,
                })
            })
    }

    /// The path as the explorer writes it in its address: indices of the initial state and actions.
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
