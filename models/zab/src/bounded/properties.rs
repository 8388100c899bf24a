//! Evaluates the invariants and witnesses in a state, with caching.

use super::model::Environment;
use super::state::{Node, World, Writes};
use keepright_engine::explore::properties::{self, IndexedProperties};
use keepright_engine::search::intern::{Interned, fingerprint, mix};
use keepright_engine::search::lossy_cache::{Cache, Word};
use keepright_properties::invariants::{Ensemble, Invariant, Record, Scope, Server};
use keepright_types::ServerId;
use smallvec::SmallVec;
use stateright::Property;
use std::cell::Cell;
use std::num::NonZeroU32;

/// The maximum number of invariants that an [`Evaluation`] can hold.
const MAX_INVARIANTS: usize = 31;

/// Cached evaluations for one search.
#[derive(Default)]
pub struct EvaluationCache {
    /// Evaluations of whole states, keyed by the servers and the record.
    whole: Cache<Evaluation>,
    /// Evaluations of single servers and pairs, keyed by the hash of a [`ScopeKey`].
    parts: Cache<Evaluation>,
}

impl EvaluationCache {
    /// Returns the cache key of a state. It covers the servers and the record, because invariants
    /// do not read the network or the budgets.
    pub fn key(world: &World) -> u64 {
        let servers = world.ids().map(|id| world.server(id).number().into());
        servers.fold(world.record.number().into(), mix)
    }

    /// Enlarges the caches.
    pub fn grow(&mut self) {
        self.whole.grow();
        self.parts.grow();
    }

    /// Prefetches the cache entry that [`Environment::discoveries`] reads.
    pub fn touch(&self, key: u64) -> u64 {
        self.whole.touch(key)
    }
}

/// The interned numbers of the values that a predicate reads. The enum tag keeps the two kinds of
/// keys distinct; plain tuples of different lengths could hash the same bytes.
#[derive(Clone, Copy, Hash)]
enum ScopeKey {
    /// One server, and the record.
    Server(ServerId, u32, u32),
    /// Two servers.
    Pair([(ServerId, u32); 2]),
}

/// The result of evaluating the predicates: one bit per invariant that holds, and one bit per
/// witness that is found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(align(8))] // A `Cache` entry is one 64-bit word.
pub struct Evaluation {
    /// One extra bit is always set, so that a [`Cache`] can use zero for an empty entry.
    holds: NonZeroU32,
    witnessed: u32,
}

impl Word for Evaluation {
    fn word(self) -> u64 {
        u64::from(self.holds.get()) << 32 | u64::from(self.witnessed)
    }
}

impl Evaluation {
    const ALL_HOLD: Self = Self {
        holds: NonZeroU32::MAX,
        witnessed: 0,
    };
    const MARK: NonZeroU32 = NonZeroU32::new(1 << MAX_INVARIANTS).expect("a bit is set");

    /// Marks an invariant as violated.
    fn without(self, invariant: usize) -> Self {
        Self {
            holds: Self::MARK | (self.holds.get() & !(1 << invariant)),
            ..self
        }
    }

    /// Combines two evaluations. An invariant must hold in both, and a witness can be found in
    /// either.
    fn and(self, other: Self) -> Self {
        Self {
            holds: Self::MARK | (self.holds.get() & other.holds.get()),
            witnessed: self.witnessed | other.witnessed,
        }
    }
}

/// The predicates, grouped by [`Scope`].
#[derive(Default)]
pub struct Scopes([Predicates; 4]);

/// A subset of the invariants and witnesses, with the same bits as in [`Evaluation`].
#[derive(Clone, Copy, Default)]
pub struct Predicates {
    invariants: u32,
    witnesses: u32,
}

impl Predicates {
    const ALL: Self = Self {
        invariants: u32::MAX,
        witnesses: u32::MAX,
    };

    fn and(self, other: Self) -> Self {
        Self {
            invariants: self.invariants & other.invariants,
            witnesses: self.witnesses & other.witnesses,
        }
    }
}

impl Scopes {
    /// Groups `invariants` and their witnesses by scope.
    pub fn of(invariants: &[Invariant<Writes>]) -> Self {
        let mut scopes = Self::default();
        for (i, invariant) in invariants.iter().enumerate() {
            scopes.0[invariant.scope as usize].invariants |= 1 << i;
            scopes.0[invariant.witness_scope as usize].witnesses |= 1 << i;
        }
        scopes
    }
}

impl Environment {
    /// Calls `f` with the view of the ensemble that the invariants read.
    pub fn observe<R>(&self, world: &World, f: impl FnOnce(&Ensemble<'_, Writes>) -> R) -> R {
        self.observe_part(&world.nodes, &world.record, f)
    }

    /// Calls `f` with a view that has only these nodes and this record.
    fn observe_part<R>(
        &self,
        nodes: &[Interned<Node>],
        record: &Record<u8>,
        f: impl FnOnce(&Ensemble<'_, Writes>) -> R,
    ) -> R {
        let servers = nodes.iter().map(|node| Server {
            id: node.id,
            disk: &node.process.disk,
            state: node.process.state.as_ref(),
        });
        f(&Ensemble {
            zab: &self.zab,
            servers: &servers.collect::<SmallVec<_, 3>>(),
            record,
        })
    }

    /// Evaluates every predicate on the whole ensemble. Caches the last result, because callers
    /// query the same state once per property.
    fn evaluation(&self, world: &World) -> Evaluation {
        if let Some((id, hash, evaluation)) = LAST_EVALUATION.get()
            && (id, hash) == (self.id, world.fingerprint)
        {
            return evaluation;
        }
        let evaluation = self.observe(world, |all| self.evaluate(Predicates::ALL, all));
        LAST_EVALUATION.set(Some((self.id, world.fingerprint, evaluation)));
        evaluation
    }

    fn evaluate(&self, asked: Predicates, ensemble: &Ensemble<'_, Writes>) -> Evaluation {
        let mut evaluation = Evaluation::ALL_HOLD;
        for (i, invariant) in self.invariants.iter().enumerate() {
            if asked.invariants >> i & 1 == 1 && !invariant.holds(ensemble) {
                evaluation = evaluation.without(i);
            }
            if asked.witnesses >> i & 1 == 1 && (invariant.witness)(ensemble) {
                evaluation.witnessed |= 1 << i;
            }
        }
        evaluation
    }

    /// Returns the same result as [`Self::evaluation`] for the predicates in `asked`. Evaluates
    /// each predicate on the smallest set of servers that its [`Scope`] allows, and caches the
    /// result. Between calls with the same cache, `asked` may shrink but must not grow.
    fn evaluation_by_parts(
        &self,
        memory: &EvaluationCache,
        world: &World,
        asked: Predicates,
    ) -> Evaluation {
        if world.nodes.len() == 1 {
            // A single server has no pairs.
            return self.observe(world, |all| self.evaluate(asked, all));
        }
        let ask = |scope: Scope, nodes: &[Interned<Node>], record: &Record<u8>| {
            let asked = self.scopes.0[scope as usize].and(asked);
            self.observe_part(nodes, record, |part| self.evaluate(asked, part))
        };
        let all = &world.nodes;
        let record = world.record.get();
        let empty = Record::default();
        let mut evaluation = ask(Scope::Record, &[], record).and(ask(Scope::Ensemble, all, record));
        for (index, &a) in all.iter().enumerate() {
            let key = ScopeKey::Server(a.id, a.process.number(), world.record.number());
            let single = || ask(Scope::Server, &[a], record);
            evaluation = evaluation.and(memory.parts.get(fingerprint(&key), single));
            for &b in &all[index + 1..] {
                let key = ScopeKey::Pair([a, b].map(|node| (node.id, node.process.number())));
                let pair = || ask(Scope::Pair, &[a, b], &empty);
                evaluation = evaluation.and(memory.parts.get(fingerprint(&key), pair));
            }
        }
        evaluation
    }

    /// Returns the predicates needed for the undecided properties, which `open` lists as a bit
    /// mask.
    pub fn open_predicates(&self, open: u64) -> Predicates {
        let of_witness = open >> self.invariants.len();
        let indexes = self.witnesses.iter().enumerate();
        let witnesses = indexes.filter(|(index, _)| of_witness >> index & 1 == 1);
        Predicates {
            invariants: open as u32,
            witnesses: witnesses.fold(0, |all, (_, invariant)| all | 1 << invariant),
        }
    }

    /// Returns a bit mask of properties: the violated invariants and the found witnesses among
    /// `asked`. `key` must be the `EvaluationCache::key` of `world`.
    pub fn discoveries(
        &self,
        memory: &EvaluationCache,
        world: &World,
        key: u64,
        asked: Predicates,
    ) -> u64 {
        let evaluation = memory.whole.find(key).unwrap_or_else(|| {
            let evaluation = self.evaluation_by_parts(memory, world, asked);
            memory.whole.insert(key, evaluation);
            evaluation
        });
        let all = (1 << self.invariants.len()) - 1;
        let mut discoveries = u64::from(!evaluation.holds.get() & all);
        for (index, invariant) in self.witnesses.iter().enumerate() {
            let found = evaluation.witnessed >> invariant & 1;
            discoveries |= u64::from(found) << (self.invariants.len() + index);
        }
        discoveries
    }

    /// Returns whether every invariant holds in `world`, which does not need a fingerprint. Do not
    /// share `memory` with callers that search for witnesses.
    pub fn satisfies_invariants(&self, memory: &EvaluationCache, world: &World) -> bool {
        let asked = Predicates {
            witnesses: 0,
            ..Predicates::ALL
        };
        self.discoveries(memory, world, EvaluationCache::key(world), asked) == 0
    }

    /// Returns the ids of the invariants that `world` violates.
    pub fn broken(&self, world: &World) -> impl Iterator<Item = &'static str> + use<'_> {
        let holds = self.evaluation(world).holds.get();
        let all = self.invariants.iter().enumerate();
        all.filter_map(move |(i, invariant)| (holds >> i & 1 == 0).then_some(invariant.id))
    }
}

thread_local! {
    /// The model id, state fingerprint and result of this thread's last evaluation. Stateright
    /// calls one plain function per property on the same state, and these functions have no other
    /// way to share work.
    static LAST_EVALUATION: Cell<Option<(u64, u64, Evaluation)>> = const { Cell::new(None) };
}

impl IndexedProperties for Environment {
    fn holds(&self, number: usize, world: &World) -> bool {
        self.evaluation(world).holds.get() & (1 << number) != 0
    }

    fn is_witness(&self, number: usize, world: &World) -> bool {
        self.evaluation(world).witnessed & (1 << number) != 0
    }
}

/// Returns the stateright properties: first the invariants, then their witnesses. Also returns, for
/// each witness, the index of an invariant that uses it.
pub fn properties<M: IndexedProperties>(
    invariants: &[Invariant<Writes>],
    witnesses: bool,
) -> (Vec<Property<M>>, Vec<usize>) {
    let always = invariants.iter().enumerate();
    let always = always.map(|(i, inv)| properties::invariant(inv.id, i));
    let mut properties: Vec<_> = always.collect();
    let mut indexes = Vec::new();
    if witnesses {
        for (i, inv) in invariants.iter().enumerate() {
            if properties.iter().all(|known| known.name != inv.witness_id) {
                properties.push(properties::witness(inv.witness_id, i));
                indexes.push(i);
            }
        }
    }
    (properties, indexes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bounded::bounds::Bounds;
    use crate::bounded::catalogue;
    use crate::mutants::cases;
    use keepright_engine::search::engine::{self, Limits, Progress};

    const LIMITS: Limits = Limits {
        max_states: Some(20_000),
        ..Limits::none_in_tests(1)
    };

    /// Compares whole and scoped evaluation in every state, for all predicates and for a subset.
    fn compare(environment: &Environment) {
        let of_all = EvaluationCache::default();
        let of_few = EvaluationCache::default();
        let invariant = 1;
        let witness = 1 << (environment.invariants.len() / 2);
        let few = Predicates {
            invariants: invariant,
            witnesses: witness,
        };
        let look = |world: &World, _| {
            let all = environment.evaluation_by_parts(&of_all, world, Predicates::ALL);
            assert_eq!(all, environment.evaluation(world), "{world:?}");
            if world.nodes.len() > 1 {
                let one = environment.evaluation_by_parts(&of_few, world, few);
                let holds = |evaluation: Evaluation| evaluation.holds.get() & invariant;
                assert_eq!(holds(one), holds(all), "{world:?}");
                assert_eq!(one.witnessed, all.witnessed & witness, "{world:?}");
            }
        };
        engine::search_and_visit(environment, LIMITS, &Progress::default(), &look);
    }

    /// As plain tuples, (1, 258, 0) for a server and (1, 2, 1, 0) for a pair would hash the same
    /// bytes.
    #[test]
    fn server_keys_and_pair_keys_never_collide() {
        let mut keys = std::collections::BTreeSet::new();
        let ids = (1..=3).map(ServerId);
        for a in ids.clone() {
            for number in 0..1024 {
                assert!(keys.insert(fingerprint(&ScopeKey::Server(a, number, 0))));
            }
            for b in ids.clone() {
                for number in 0..1024 {
                    assert!(keys.insert(fingerprint(&ScopeKey::Pair([(a, number), (b, 0)]))));
                }
            }
        }
    }

    #[test]
    #[ignore = "slow; cargo xtask overnight runs it"]
    fn scoped_evaluation_equals_whole_evaluation() {
        for spec in catalogue::ALL {
            compare(&spec.unmodified(Bounds::new(3, 2, 1, 1)));
            compare(&spec.unmodified(Bounds::new(1, 1, 1, 1)));
        }
        for case in cases::all() {
            compare(&case.environment());
        }
    }
}
