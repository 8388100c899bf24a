//! Whether an ensemble gets to work again once the faults end, and how long that takes.
//!
//! Spec: `spec/7-convergence.md`. May use: `zab`, `explore`, `search`, `display`.

pub mod converge;
pub mod convergence;
pub mod fair_runs;
pub mod scheduler;
#[cfg(test)]
mod tests;
