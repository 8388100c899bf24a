//! Enumerates every ghost state of a small universe that satisfies the lemmas.

use crate::ghost::{EpochProposal, EpochStart, Ghost};
use crate::lemmas;
use crate::state::SERVERS;
use crate::universe::Universe;
use types::quorum::ServerSet;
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
    pub fn ghosts(self, is_cancelled: &dyn Fn() -> bool) -> Option<Vec<Ghost>> {
        let mut all = vec![Ghost::default()];
        for epoch in (1..=self.epochs).map(Epoch) {
            all = each(&all, is_cancelled, |known| self.with_epoch(known, epoch))?;
        }
        for id in SERVERS {
            all = each(&all, is_cancelled, |known| {
                self.with_server_ghost(known, id)
            })?;
        }
        // Proposals are compared last. A ghost state that is not canonical without proposals is
        // therefore not canonical with them.
        let is_right =
            |known: &&Ghost| lemmas::holds_without_proposals(known) && is_canonical(known);
        all = each(&all, is_cancelled, |known| {
            Some(known).filter(is_right).copied()
        })?;
        for id in SERVERS {
            all = each(&all, is_cancelled, |known| with_proposal(known, id))?;
        }
        let is_right =
            |known: &&Ghost| lemmas::violated_by_ghost(known).is_none() && is_canonical(known);
        each(&all, is_cancelled, |known| {
            Some(known).filter(is_right).copied()
        })
    }

    /// Extends a ghost state with every possible start and history of `epoch`, including no start.
    fn with_epoch(self, known: &Ghost, epoch: Epoch) -> Vec<Ghost> {
        let mut all = vec![*known];
        let index = epoch.0 as usize - 1;
        for initial in known.ends() {
            let length = known.back_from(initial).count();
            for leader in SERVERS {
                for counter in 0..=(self.max_history - length) as u32 {
                    let end = match counter {
                        0 => initial,
                        _ => Zxid::new(epoch, counter),
                    };
                    let mut next = *known;
                    next.epochs[index] = Some(EpochStart {
                        leader,
                        initial,
                        end,
                    });
                    if !self.pending_saves {
                        next.server_ghost_mut(leader).held[index] = Some(end);
                    }
                    all.push(next);
                }
            }
        }
        all
    }

    /// Extends a ghost state with every possible accepted epoch and held history of server `id`.
    fn with_server_ghost(self, known: &Ghost, id: ServerId) -> Vec<Ghost> {
        let mut all = Vec::new();
        for accepted in (known.server_ghost(id).current().0..=self.epochs).map(Epoch) {
            let mut next = *known;
            next.server_ghost_mut(id).accepted = accepted;
            all.push(next);
        }
        // With instant saves, the leader always holds the whole history of its epoch.
        let is_open = |epoch_start: &EpochStart| self.pending_saves || epoch_start.leader != id;
        for (epoch, epoch_start) in known
            .started_epochs()
            .filter(|(_, epoch_start)| is_open(epoch_start))
        {
            let mut held: Vec<_> = known.back_from(epoch_start.end).collect();
            held.push(Zxid::ZERO);
            held.retain(|zxid| *zxid >= epoch_start.initial);
            let index = epoch.0 as usize - 1;
            let with = |next: &Ghost| {
                let next = *next;
                let can = next.server_ghost(id).accepted >= epoch;
                let some = held.iter().copied().filter(move |_| can).map(Some);
                let options: Vec<_> = some.chain([None]).collect();
                options.into_iter().map(move |held| {
                    let mut next = next;
                    next.server_ghost_mut(id).held[index] = held;
                    next
                })
            };
            all = all.iter().flat_map(with).collect();
        }
        all
    }
}

/// Applies `next` to each ghost state and concatenates the results. Returns `None` if
/// `is_cancelled` cancels it.
fn each<Next: IntoIterator<Item = Ghost>>(
    all: &[Ghost],
    is_cancelled: &dyn Fn() -> bool,
    next: impl Fn(&Ghost) -> Next,
) -> Option<Vec<Ghost>> {
    let mut found = Vec::new();
    for known in all {
        if is_cancelled() {
            return None;
        }
        found.extend(next(known));
    }
    Some(found)
}

/// Returns the smallest ghost state among all permutations of server ids.
pub fn canonical(known: &Ghost) -> Ghost {
    let renamed = RENAMINGS.iter().map(|names| known.renamed(names));
    renamed.fold(*known, Ghost::min)
}

fn is_canonical(known: &Ghost) -> bool {
    RENAMINGS.iter().all(|names| known.renamed(names) >= *known)
}

/// Extends a ghost state with every possible proposal of server `id` and every set of promises for
/// it.
fn with_proposal(known: &Ghost, id: ServerId) -> Vec<Ghost> {
    let mut all = vec![*known];
    let server_ghost = known.server_ghost(id);
    if known.is_ended(id, server_ghost.accepted) {
        return all;
    }
    let others = SERVERS.into_iter().filter(|other| *other != id);
    let able: Vec<_> = others
        .filter(|other| known.server_ghost(*other).accepted >= server_ghost.accepted)
        .collect();
    let mut sets = vec![ServerSet::EMPTY];
    for other in able {
        let with = sets.iter().map(|set| set.union(&ServerSet::of(other)));
        let with: Vec<_> = with.collect();
        sets.extend(with);
    }
    for end in known
        .ends()
        .filter(|end| end.epoch() < server_ghost.accepted)
    {
        for promised_by in &sets {
            let mut next = *known;
            next.proposals[usize::from(id.0) - 1] = Some(EpochProposal {
                end,
                promised_by: *promised_by,
            });
            all.push(next);
        }
    }
    all
}
