//! Checks that a predicate eventually holds forever, by searching a state graph for fair cycles.
//!
//! Some steps are guaranteed to happen eventually, such as a server's next step or the delivery of
//! a retransmitted message. Each such step belongs to a fairness [`Class`]. A run is fair if no
//! class stays enabled forever without being taken (weak fairness). A run may stutter forever only
//! in a state in which no class is enabled, and stuttering does not count as a step of any class.
//!
//! An infinite run in a finite graph eventually stays within one strongly connected component. A
//! fair run can stay in a component if every class is either taken in it or disabled in one of its
//! states. A strongly fair class that is not taken must be disabled in all states that the run
//! keeps visiting. Checking the components therefore covers all runs (`components.rs`). A violation
//! is reported as a [`Lasso`], which is a path followed by a cycle (`lasso.rs`).
//!
//! The graph must contain every edge, including edges to states that were already visited.

mod components;
mod explore;
mod lasso;
#[cfg(test)]
mod tests;

pub use explore::{Branching, Explored, explore};
pub use lasso::{Lasso, Taken};

/// A set of steps with a fairness guarantee: if the set stays enabled, one of its steps is taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Class {
    number: u8,
    /// Whether the class has strong fairness, for which being enabled infinitely often is enough.
    is_strong: bool,
}

impl Class {
    /// The maximum number of classes.
    pub const COUNT: u8 = 127;

    /// Returns the weakly fair class with this number, or `None` if the number is too large. A step
    /// of the class is taken if the class stays enabled continuously.
    pub fn new(number: u8) -> Option<Self> {
        let is_strong = false;
        (number < Self::COUNT).then_some(Self { number, is_strong })
    }

    /// Makes the class strongly fair: a step of it is taken if it is enabled infinitely often.
    pub fn strong(self) -> Self {
        let is_strong = true;
        Self { is_strong, ..self }
    }
}

/// An edge of the state graph.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Step<S> {
    /// The state after the step.
    pub to: S,
    /// The fairness class, or `None` for a step that need not happen, such as a fault or a request.
    pub class: Option<Class>,
}

/// A state graph in compressed sparse row form, with five bytes per edge. States are numbered
/// from 0.
#[derive(Default)]
pub struct Graph {
    /// The end of each state's range of edges. A state without an entry has not been explored.
    ends: Vec<usize>,
    to: Vec<u32>,
    tags: Vec<u8>,
    /// The classes with strong fairness.
    strong: Classes,
}

/// The tag of an edge without a class.
const NO_CLASS: u8 = Class::COUNT;

/// A set of classes.
type Classes = u128;

impl Graph {
    /// Adds the outgoing edges of the next state.
    pub fn add(&mut self, steps: impl IntoIterator<Item = Step<u32>>) {
        for step in steps {
            let class = step.class.map_or(NO_CLASS, |class| class.number);
            if step.class.is_some_and(|class| class.is_strong) {
                self.strong |= 1 << class;
            }
            self.to.push(step.to);
            self.tags.push(class);
        }
        self.ends.push(self.to.len());
    }

    /// Returns the number of explored states.
    pub fn states(&self) -> usize {
        self.ends.len()
    }

    /// Returns the number of edges.
    pub fn steps(&self) -> usize {
        self.to.len()
    }

    /// Returns the indices of the outgoing edges of a state.
    fn edges(&self, state: u32) -> std::ops::Range<usize> {
        let before = state.checked_sub(1);
        before.map_or(0, |before| self.ends[before as usize])..self.ends[state as usize]
    }

    fn class_at(&self, edge: usize) -> Classes {
        match self.tags[edge] {
            NO_CLASS => 0,
            class => 1 << class,
        }
    }

    /// Returns the classes that are enabled in a state.
    fn enabled(&self, state: u32) -> Classes {
        self.edges(state)
            .fold(0, |all, edge| all | self.class_at(edge))
    }

    fn is_explored(&self, state: u32) -> bool {
        (state as usize) < self.ends.len()
    }
}
