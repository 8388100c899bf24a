//! Replays the journals of real servers against the current code.

#![allow(missing_docs, clippy::missing_errors_doc)]

pub mod journal;
