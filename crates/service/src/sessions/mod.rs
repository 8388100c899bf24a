//! Client connections and sessions.
//!
//! A global session outlives its connection: a client can resume it on any server until it expires.
//! Creating, resuming and closing it are transactions, so every server agrees on which sessions
//! exist. Only the leader expires them. Local and read-only sessions exist on only one
//! server.
//!
//! Spec: `spec/service/service.md`.

pub(crate) mod end;
pub(crate) mod lifetime;
pub mod local;
pub mod secret;
pub(crate) mod shares;

pub(crate) mod clients;
pub(crate) mod handshakes;
pub(crate) mod hold;
pub(crate) mod read_only;
pub(crate) mod reattach;
pub(crate) mod tracker;
