//! Tests of the trees that a server builds from ZooKeeper's snapshots and transactions.

mod audit;
mod fuzzy;
