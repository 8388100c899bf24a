//! Attributes the load of a server to namespaces, subtrees and sessions.
//!
//! A *namespace* is a top-level znode with its descendants. The namespaces are always counted,
//! which costs one lookup in a hash table for each operation. Subtrees and sessions are counted
//! only while `keepright top` takes a sample.
//!
//! Spec: `spec/service/tenants.md`.

mod counters;
mod frequent;
mod namespaces;
mod sample;

pub(crate) use counters::{ConnectionUsage, Usage};
pub(crate) use namespaces::add_metrics;
pub(crate) use sample::{Sampler, identity};
