//! Tests a cache line with [loom](https://docs.rs/loom), which explores thread interleavings and
//! stale reads.

use super::Word;
use loom::thread::spawn;
use std::sync::Arc;

/// The production code, compiled with loom's atomics.
#[path = "../line.rs"]
#[allow(dead_code, clippy::duplicate_mod)]
// The tests do not use every function, and the module is included twice on purpose.
mod line;

mod atomics {
    pub use loom::sync::atomic::AtomicU64;
    use loom::sync::atomic::{AtomicUsize, Ordering::Relaxed};
    use std::sync::Mutex;

    /// An atomic cell for any type. It stores each value in a list and lets loom track the index.
    pub struct AtomicCell<T> {
        number: AtomicUsize,
        values: Mutex<Vec<T>>,
    }

    impl<T> AtomicCell<T> {
        pub fn new(value: T) -> Self {
            Self {
                number: AtomicUsize::new(0),
                values: Mutex::new(vec![value]),
            }
        }
    }

    impl<T: Copy> AtomicCell<T> {
        pub fn load(&self) -> T {
            let number = self.number.load(Relaxed);
            self.values.lock().expect("no thread panics")[number]
        }

        pub fn store(&self, value: T) {
            let mut values = self.values.lock().expect("no thread panics");
            values.push(value);
            let number = values.len() - 1;
            drop(values);
            self.number.store(number, Relaxed);
        }
    }
}

/// A result from which its key can be derived.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Result(u64);

impl Word for Result {
    fn word(self) -> u64 {
        self.0
    }
}

fn result(key: u64) -> Result {
    Result(key + 100)
}

/// The maximum number of preemptions. Tearing a slot takes two.
const PREEMPTIONS: usize = 2;

/// The key that the line contains at the start.
const BEFORE: u64 = 1;

/// Writes each key from its own thread into a line that has one entry, while another thread looks
/// up `sought`.
///
/// The reader starts last, because loom remembers only the last reader of each word. A writer also
/// reads, so if it started after the reader, loom would not try the opposite order.
fn write_side_by_side<const SLOTS: usize>(keys: &'static [u64], sought: u64) {
    let mut model = loom::model::Builder::new();
    model.preemption_bound = Some(PREEMPTIONS);
    model.check(move || {
        let line = Arc::new(line::Line::<Result, SLOTS>::default());
        line.insert(BEFORE, result(BEFORE));
        let look = move |line: &line::Line<Result, SLOTS>| {
            let found = line.find(sought);
            assert!(found.is_none_or(|found| found == result(sought)));
        };
        let (first, others) = keys.split_first().expect("a key");
        let spawned = others.iter().map(|key| {
            let line = Arc::clone(&line);
            spawn(move || {
                let _ = line.insert(*key, result(*key));
            })
        });
        let mut spawned: Vec<_> = spawned.collect();
        let shared = Arc::clone(&line);
        spawned.push(spawn(move || look(&shared)));
        line.insert(*first, result(*first));
        for thread in spawned {
            thread.join().expect("it ends");
        }
        look(&line);
    });
}

#[test]
fn racing_writes_never_yield_a_wrong_result() {
    write_side_by_side::<1>(&[2, 3], 2);
}

#[test]
fn shifting_a_slot_never_yields_a_wrong_result() {
    write_side_by_side::<2>(&[2], BEFORE);
}
