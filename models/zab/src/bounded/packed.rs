//! Serializes states for checkpoint files and for other worker processes.
//!
//! States share most of their components, so each component is written once and a state is a list
//! of indexes. Within one process, the interned numbers are sufficient, and a state of three
//! servers takes 20 bytes.

use super::model::Environment;
use super::state::{Budget, Envelope, Inbox, Process, World};
use keepright_engine::search::engine::touch;
use keepright_engine::search::intern::Interned;
use keepright_properties::invariants::Record;
use keepright_types::ServerId;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;

/// A serialized batch of states.
#[derive(Serialize, Deserialize)]
struct Packed<P, E, R> {
    processes: Vec<P>,
    envelopes: Vec<E>,
    records: Vec<R>,
    /// Each node as its server id, the index of its process, and the indexes of its messages.
    nodes: Vec<(ServerId, u32, Vec<u32>)>,
    /// Each state as the indexes of its nodes, the index of its record, and its encoded budget.
    worlds: Vec<(Vec<u32>, u32, u64)>,
}

/// A set of distinct values in order of insertion.
struct Parts<T: 'static> {
    numbers: HashMap<u32, u32>,
    all: Vec<Interned<T>>,
}

impl<T> Parts<T> {
    fn new() -> Self {
        Self {
            numbers: HashMap::new(),
            all: Vec::new(),
        }
    }

    /// Returns the index of a value, and inserts the value if it is new.
    fn number(&mut self, value: Interned<T>) -> u32 {
        *self.numbers.entry(value.number()).or_insert_with(|| {
            self.all.push(value);
            self.all.len() as u32 - 1
        })
    }

    fn values(&self) -> Vec<&'static T> {
        self.all.iter().map(|value| value.get()).collect()
    }
}

/// Returns the value at index `number`, or `None` if the index is out of range.
fn at<T: Copy>(all: &[T], number: u32) -> Option<T> {
    all.get(number as usize).copied()
}

/// Serializes a batch of states.
pub fn pack(worlds: &[World]) -> Option<Vec<u8>> {
    let mut processes = Parts::new();
    let mut envelopes = Parts::new();
    let mut records = Parts::new();
    let mut nodes = Parts::new();
    let worlds = worlds.iter().map(|world| {
        let nodes = world.nodes.iter().map(|node| nodes.number(*node)).collect();
        (nodes, records.number(world.record), world.budget.code())
    });
    let worlds = worlds.collect();
    let nodes = nodes.all.iter().map(|node| {
        let inbox = node.inbox.iter().map(|e| envelopes.number(*e)).collect();
        (node.id, processes.number(node.process), inbox)
    });
    let packed = Packed {
        nodes: nodes.collect(),
        processes: processes.all.iter().map(|p| &p.get().process).collect(),
        envelopes: envelopes.values(),
        records: records.values(),
        worlds,
    };
    postcard::to_vec(&packed).ok()
}

/// Deserializes the output of [`pack`]. Returns `None` if the bytes are invalid.
pub fn unpack(model: &Environment, bytes: &[u8]) -> Option<Vec<World>> {
    let packed: Packed<Process, Envelope, Record<u8>> = postcard::from_bytes(bytes).ok()?;
    let processes = packed.processes.into_iter();
    let processes: Vec<_> = processes.map(|p| model.intern_process(p)).collect();
    let envelopes = model.intern_envelopes(packed.envelopes.into());
    let records = packed.records.into_iter();
    let records: Vec<_> = records.map(|record| model.intern_record(record)).collect();
    let nodes = packed.nodes.into_iter().map(|(id, process, inbox)| {
        let inbox = inbox.into_iter().map(|number| at(&envelopes, number));
        let inbox = inbox.collect::<Option<Inbox>>()?;
        Some(model.intern_node(id, at(&processes, process)?, inbox))
    });
    let nodes: Vec<_> = nodes.collect::<Option<_>>()?;
    let worlds = packed.worlds.into_iter().map(|(of_world, record, budget)| {
        let nodes = of_world.into_iter().map(|number| at(&nodes, number));
        let nodes = nodes.collect::<Option<_>>()?;
        let record = at(&records, record)?;
        Some(World::new(nodes, record, Budget::from_code(budget)))
    });
    worlds.collect()
}

/// Encodes each state as the interned numbers of its nodes and record, followed by its budget.
/// Returns `None` if the batch is empty or a budget is too large.
pub fn numbers(worlds: &[World]) -> Option<Vec<u32>> {
    let mut all = Vec::with_capacity(worlds.len() * (worlds.first()?.nodes.len() + 2));
    for world in worlds {
        all.extend(world.nodes.iter().map(|node| node.number()));
        all.extend([world.record.number(), world.budget.short_code()?]);
    }
    Some(all)
}

/// Decodes the output of [`numbers`]. The numbers are valid only for the same `model`.
pub fn numbered(model: &Environment, numbers: &[u32]) -> Vec<World> {
    let servers = usize::from(model.size());
    let worlds = numbers.chunks_exact(servers + 2).map(|numbers| {
        let nodes = numbers[..servers].iter();
        World {
            nodes: nodes.map(|node| model.nodes.numbered(*node)).collect(),
            record: model.records.numbered(numbers[servers]),
            budget: Budget::from_short_code(numbers[servers + 1]),
            fingerprint: 0,
        }
    });
    let mut worlds: Vec<World> = worlds.collect();
    let nodes = worlds.iter().flat_map(|world| &world.nodes);
    touch(nodes.map(|node| node.images()[0]));
    worlds.iter_mut().for_each(World::seal);
    worlds
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bounded::catalogue;
    use keepright_engine::search::engine::{self, Limits, Progress};
    use stateright::Model;
    use std::sync::Mutex;

    #[test]
    fn states_survive_packing_and_unpacking() {
        let spec = catalogue::find("ensemble").expect("it is in the catalogue");
        let model = spec.unmodified(spec.bounds[1]);
        let all = Mutex::new(model.init_states());
        let limits = Limits {
            max_states: Some(2_000),
            ..Limits::none(1)
        };
        let look = |world: &World, _| all.lock().expect("no panic").push(world.clone());
        engine::search_and_visit(&model, limits, &Progress::default(), &look);
        let all = all.into_inner().expect("no panic");
        assert!(all.len() > 1_000);
        // A new model has interned nothing yet, like a model in another process.
        let other = spec.unmodified(spec.bounds[1]);
        let bytes = pack(&all).expect("bytes");
        let again = unpack(&other, &bytes).expect("states");
        let hashes = |worlds: &[World]| {
            worlds
                .iter()
                .map(|world| world.fingerprint)
                .collect::<Vec<_>>()
        };
        assert_eq!(hashes(&again), hashes(&all));
        assert!(unpack(&model, &bytes).is_some_and(|again| again == all));
        assert!(unpack(&model, &bytes[1..]).is_none_or(|again| again != all));

        let numbers = numbers(&all).expect("small budgets");
        assert_eq!(numbers.len(), 5 * all.len());
        let again = numbered(&model, &numbers);
        assert_eq!(hashes(&again), hashes(&all));
        assert!(again == all);
    }

    #[test]
    fn a_budget_has_a_short_code_unless_it_is_large() {
        let [small, large] = [15, 16].map(|writes| Budget {
            writes,
            link_failures: 1,
            ..Budget::default()
        });
        let code = small.short_code().expect("it is small");
        assert_eq!(Budget::from_short_code(code), small);
        assert_eq!(large.short_code(), None);
    }
}
