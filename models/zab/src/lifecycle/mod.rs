//! The model `lifecycle`: a delay-bounded search of servers with the configuration that ships.
//!
//! A complete search of that configuration is too large. This model follows one fair schedule
//! through the life of an ensemble, and tries every way to deviate from it at most *k* times (Emmi,
//! Qadeer and Rakamarić, "Delay-Bounded Scheduling", POPL 2011).
//!
//! | module | contents |
//! | --- | --- |
//! | `life` | The scripts. A life is a list of stages, such as a failover. |
//! | `server` | One step of one server, and the caches. |
//! | `world` | The state: the servers, their timers, the network and the clock. |
//! | `schedule` | The fair schedule. |
//! | `deviation` | The ways to deviate from it. |
//! | `draw` | The selection of runs with several deviations. |
//! | `goal` | The condition that ends a stage, and the explanation of a stall. |
//! | `model` | The actors of a life, and the evaluation of its invariants. |
//! | `checked` | The stateright model, and its traces. |
//!
//! Spec: `spec/verification/lifecycle.md`.

mod bounds;
mod checked;
mod definition;
mod deviation;
mod draw;
mod goal;
mod life;
mod model;
mod schedule;
mod server;
#[cfg(test)]
mod tests;
mod world;

pub use definition::LifecycleModel;
