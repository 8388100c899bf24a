//! Tests of the ZooKeeper actor, and of the elections in a mixed ensemble.

mod convergence;
mod invariants;
mod keepright;
mod recordings;
mod scripted;
mod world;
