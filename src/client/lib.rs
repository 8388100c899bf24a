//! The ZooKeeper client that keepright's tools, tests and benchmarks use.

pub mod dial;
pub mod load;
pub mod survey;
