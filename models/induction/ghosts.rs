//! Enumerates every ghost state of a small universe that satisfies the lemmas.

use crate::ghost::{EpochProposal, EpochStart, Ghost, index};
use crate::lemmas;
use crate::state::{SERVERS, others, subsets};
use crate::universe::Universe;
use types::{Epoch, ServerId, Zxid};

const RENAMINGS: [[ServerId; 3]; 6] = {
    let [a, b, c] = SERVERS;
    [
        [a, b, c],
        [a, c, b],
        [b, a, c],
        [b, c, a],
        [c, a, b],
        [c, b, a],
    ]
};

impl Universe {
    /// Returns every ghost state that satisfies the lemmas, up to a permutation of server ids.
    /// Returns `None` if `is_cancelled` cancels the enumeration.
    pub(crate) fn ghosts(self, is_cancelled: &dyn Fn() -> bool) -> Option<Vec<Ghost>> {
        let mut all = vec![Ghost::default()];
        // Replaces each ghost state by those that `next` returns for it.
        let mut extend = |next: &dyn Fn(&Ghost) -> Vec<Ghost>| {
            for ghost in std::mem::take(&mut all) {
                if is_cancelled() {
                    return None;
                }
                all.extend(next(&ghost));
            }
            Some(())
        };
        for epoch in (1..=self.epochs).map(Epoch) {
            extend(&|ghost| self.with_epoch(ghost, epoch))?;
        }
        for id in SERVERS {
            extend(&|ghost| self.with_server(ghost, id))?;
        }
        let keep = |ghost: &Ghost, holds| {
            Vec::from_iter((holds && is_canonical(ghost)).then_some(ghost.clone()))
        };
        // Proposals are compared last. A ghost state that is not canonical without proposals is
        // therefore not canonical with them.
        extend(&|ghost| keep(ghost, lemmas::holds_without_proposals(ghost)))?;
        for id in SERVERS {
            extend(&|ghost| with_proposal(ghost, id))?;
        }
        extend(&|ghost| keep(ghost, lemmas::violated_by_ghost(ghost).is_none()))?;
        Some(all)
    }

    /// Extends a ghost state with every possible start and history of `epoch`, including no start.
    fn with_epoch(self, ghost: &Ghost, epoch: Epoch) -> Vec<Ghost> {
        let (mut all, slot) = (vec![ghost.clone()], epoch.0 as usize - 1);
        for initial in ghost.ends() {
            let capacity = (self.max_history - ghost.back_from(initial).count()) as u32;
            for leader in SERVERS {
                let proposed = (1..=capacity).map(|counter| Zxid::new(epoch, counter));
                for end in std::iter::once(initial).chain(proposed) {
                    let mut next = ghost.clone();
                    next.epochs[slot] = Some(EpochStart {
                        leader,
                        initial,
                        end,
                    });
                    if !self.pending_saves {
                        next.server_mut(leader).held[slot] = Some(end);
                    }
                    all.push(next);
                }
            }
        }
        all
    }

    /// Extends a ghost state with every possible accepted epoch and held history of server `id`.
    fn with_server(self, ghost: &Ghost, id: ServerId) -> Vec<Ghost> {
        let mut all = Vec::new();
        for accepted in (ghost.server(id).current().0..=self.epochs).map(Epoch) {
            let mut next = ghost.clone();
            next.server_mut(id).accepted = accepted;
            all.push(next);
        }
        for (epoch, start) in ghost.started_epochs() {
            if start.leader == id && !self.pending_saves {
                continue; // With instant saves, the leader always holds the whole history.
            }
            for mut next in std::mem::take(&mut all) {
                let has_promised = next.server(id).accepted >= epoch;
                let held = ghost.written(epoch).filter(|_| has_promised);
                for held in held.map(Some).chain([None]) {
                    next.server_mut(id).held[epoch.0 as usize - 1] = held;
                    all.push(next.clone());
                }
            }
        }
        all
    }
}

/// Returns the smallest ghost state among all permutations of server ids.
pub fn canonical(ghost: &Ghost) -> Ghost {
    let renamed = RENAMINGS.iter().map(|names| ghost.renamed(names));
    renamed.fold(ghost.clone(), Ghost::min)
}

fn is_canonical(ghost: &Ghost) -> bool {
    RENAMINGS.iter().all(|names| ghost.renamed(names) >= *ghost)
}

/// Extends a ghost state with every possible proposal of server `id` and every set of promises
/// for it.
fn with_proposal(ghost: &Ghost, id: ServerId) -> Vec<Ghost> {
    let (mut all, epoch) = (vec![ghost.clone()], ghost.server(id).accepted);
    if ghost.is_ended(id, epoch) {
        return all;
    }
    let sets = subsets(others(id).filter(|other| ghost.server(*other).accepted >= epoch));
    for end in ghost.ends().filter(|end| end.epoch() < epoch) {
        for promised_by in sets.clone() {
            let mut next = ghost.clone();
            next.proposals[index(id)] = Some(EpochProposal { end, promised_by });
            all.push(next);
        }
    }
    all
}
