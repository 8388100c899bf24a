//! Liveness checks (`check live`): does the ensemble serve clients again after the faults end?
//!
//! The faults can end in any state of a model. There are two ways to continue from there:
//!
//! * `recovery_time` follows a few deterministic schedules of the `scheduler`, and measures the rounds
//!   until recovery. It covers all features. Spec: `spec/verification/convergence.md`.
//! * `fair_runs` covers every fair run of the model `production`. Spec:
//!   `spec/verification/liveness.md`.
//!
//! Both produce an `outcome`, and `report` runs them and prints the outcomes. The searches
//! themselves are [`keepright_engine::explore::fault_free`] and [`keepright_engine::search::fair`],
//! which other models also use.
//!
//! This module may depend on `bounded`, `explore` and `search`.

mod fair_runs;
mod outcome;
pub mod recovery_time;
pub mod report;
pub(crate) mod scheduler;
#[cfg(test)]
mod tests;
