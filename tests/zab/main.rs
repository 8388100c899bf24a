//! Tests of the Zab actor against its specification.
//!
//! The actors run in memory and in virtual time, on the driver in `cluster.rs`. A randomized test
//! that fails prints the command that repeats it.
//!
//! Spec: `spec/protocol/election.md` to `spec/protocol/broadcast.md`,
//! `spec/extensions/reconfiguration.md`, `spec/extensions/lineage.md`.

#![allow(clippy::disallowed_macros)] // The test harness captures the output.

mod broadcast;
mod cluster;
mod codec;
mod consultation;
mod disk_identity;
mod election;
mod health;
mod history;
mod invariants;
mod leader_transfer;
mod lineage;
mod links;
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
