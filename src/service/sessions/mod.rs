//! Client connections and sessions.
//!
//! A session outlives its connection: a client can resume it on any server until it expires.
//! Creating, resuming and closing a session are transactions, so every server agrees on which
//! sessions exist. Only the leader tracks their timeouts.
//!
//! Spec: `spec/5-service.md`.

pub mod local;
pub mod secret;

pub(crate) mod clients;
pub(crate) mod connection;
pub(crate) mod read_only;
pub(crate) mod tracker;
