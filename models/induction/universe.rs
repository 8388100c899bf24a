//! Every chronicle of a small universe.
//!
//! What it must never do: leave one out that satisfies the lemmas.

use crate::ghost::{EpochProposal, EpochStart, Ghost, SERVERS};
use crate::lemmas;
use types::quorum::ServerSet;
use types::{Epoch, ServerId, Zxid};

/// How much there is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Universe {
    pub epochs: u32,
    /// Transactions of a history, after what all have.
    pub max_history: usize,
    /// Whether a save takes time, and a crash may come before.
    pub pending_saves: bool,
    /// Whether services take snapshots, and older transactions are dropped.
    pub snapshots: bool,
}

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
    /// Every chronicle that satisfies the lemmas, up to the names of the servers. `None` if it was over before all were found: with long
    /// histories there are very many.
    pub fn ghosts(self, is_over: &dyn Fn() -> bool) -> Option<Vec<Ghost>> {
        let mut all = vec![Ghost::default()];
        for epoch in (1..=self.epochs).map(Epoch) {
            all = each(&all, is_over, |known| self.with_epoch(known, epoch))?;
        }
        for id in SERVERS {
            all = each(&all, is_over, |known| self.with_server_ghost(known, id))?;
        }
        // Offers come last in the order of chronicles. So what has a lesser name without them has one with them, too.
        let is_right = |known: &&Ghost| lemmas::of_beginnings(known) && is_canonical(known);
        all = each(&all, is_over, |known| Some(known).filter(is_right).copied())?;
        for id in SERVERS {
            all = each(&all, is_over, |known| with_proposal(known, id))?;
        }
        let is_right =
            |known: &&Ghost| lemmas::violated_by_ghost(known).is_none() && is_canonical(known);
        each(&all, is_over, |known| Some(known).filter(is_right).copied())
    }

    /// Whether a chronicle has no more epochs and no longer histories.
    pub fn contains(self, known: &Ghost) -> bool {
        let latest = known
            .servers
            .iter()
            .map(|server_ghost| server_ghost.accepted.0)
            .max();
        latest <= Some(self.epochs)
            && known
                .ends()
                .all(|end| known.back_from(end).count() <= self.max_history)
    }

    /// With all ways in which an epoch may have begun, and gone on at its leader.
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

    /// With all that a server may have promised and held.
    fn with_server_ghost(self, known: &Ghost, id: ServerId) -> Vec<Ghost> {
        let mut all = Vec::new();
        for accepted in (known.server_ghost(id).current().0..=self.epochs).map(Epoch) {
            let mut next = *known;
            next.server_ghost_mut(id).accepted = accepted;
            all.push(next);
        }
        // What a leader writes is on its disk at once, unless that is slow.
        let is_open = |beginning: &EpochStart| self.pending_saves || beginning.leader != id;
        for (epoch, beginning) in known.begun().filter(|(_, beginning)| is_open(beginning)) {
            let mut held: Vec<_> = known.back_from(beginning.end).collect();
            held.push(Zxid::ZERO);
            held.retain(|zxid| *zxid >= beginning.initial);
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

/// What becomes of each chronicle; `None` if it is over before that.
fn each<Next: IntoIterator<Item = Ghost>>(
    all: &[Ghost],
    is_over: &dyn Fn() -> bool,
    next: impl Fn(&Ghost) -> Next,
) -> Option<Vec<Ghost>> {
    let mut found = Vec::new();
    for known in all {
        if is_over() {
            return None;
        }
        found.extend(next(known));
    }
    Some(found)
}

/// The same with those names of the servers that make it least.
pub fn canonical(known: &Ghost) -> Ghost {
    let renamed = RENAMINGS.iter().map(|names| known.renamed(names));
    renamed.fold(*known, Ghost::min)
}

fn is_canonical(known: &Ghost) -> bool {
    RENAMINGS.iter().all(|names| known.renamed(names) >= *known)
}

/// With all that a server may have proposed, and who may have promised it.
fn with_proposal(known: &Ghost, id: ServerId) -> Vec<Ghost> {
    let mut all = vec![*known];
    let server_ghost = known.server_ghost(id);
    if known.is_over(id, server_ghost.accepted) {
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
