//! The model checker, which works for any stateright model.
//!
//! [`search`] visits the states. [`explore`] reports the result and shows counterexamples.

pub mod explore;
pub mod search;
pub mod spec;
