//! Tests of the ZooKeeper actor, and of the elections in a mixed ensemble.

mod convergence;
mod recordings;
mod scripted;
