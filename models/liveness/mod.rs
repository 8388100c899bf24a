//! Liveness checks (`check live`): does the ensemble serve clients again after the faults end?
//!
//! * `convergence` follows a few deterministic schedules from every state of a bounded model, and
//!   measures the rounds until recovery. It covers all features of those models. Spec:
//!   `spec/7-convergence.md`.
//! * `fair_runs` covers every fair run from every state of the unbounded model, with fewer
//!   features. Spec: `spec/13-liveness.md`.
//!
//! This module may depend on `zab`, `unbounded`, `explore`, `search` and `display`.

pub mod converge;
pub mod convergence;
pub mod fair_runs;
pub mod scheduler;
#[cfg(test)]
mod tests;
