//! A model of an Apache ZooKeeper server, for ensembles that mix ZooKeeper and keepright.
//!
//! The server is a stateright actor. The simulator runs it as a whole [`process`], with sessions
//! and member lists. The tests compare the actor with recordings of real servers, and run it beside
//! the production code of Zab and of the migration gateway.
//!
//! Spec: `spec/server/migration.md`.

mod payload;
pub mod process;
#[cfg(test)]
mod tests;
mod zookeeper;
