//! The limits that an operator sets for a *tenant*, which is an identity or a subtree.
//!
//! The limits are the data of one znode, so all servers have the same ones, and a change needs no
//! restart. The leader enforces those on ephemerals, each server those on its watches, and each
//! client port those on rates.
//!
//! Spec: `spec/service/tenants.md`. Deviations from ZooKeeper: D290 in `spec/deviations.toml`.

pub(crate) mod counts;
pub(crate) mod ephemerals;
mod limits;
mod watches;

pub use limits::{InvalidLimits, LIMITS_PATH, Limits, Resource, Tenant};
