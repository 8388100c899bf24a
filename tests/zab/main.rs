//! Tests of the Zab actor against its specification.
//!
//! The actors run in memory and in virtual time, on the driver in `cluster.rs`. A randomized test
//! that fails prints the command that repeats it.
//!
//! Spec: `spec/protocol/election.md` to `spec/protocol/broadcast.md`,
//! `spec/extensions/reconfiguration.md`, `spec/extensions/lineage.md`.

// The tests use hash sets only for lookups, and read seeds from the environment.
#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

// A package's own tests do not get the short name that the workspace defines.
extern crate keepright_zab as zab;

mod broadcast;
mod cluster;
mod codec;
mod consultation;
mod disk_identity;
mod election;
mod health;
mod history;
mod invariants;
mod lineage;
mod links;
mod obsolete;
mod peer_timers;
mod progress;
mod random;
mod reactions;
mod reconfiguration;
mod seeds;
mod symmetry;
mod synchronization;
mod transcripts;
mod walk;
