//! A deserializer that rejects a multi nested inside another multi.
//!
//! The types of requests and transactions are recursive, but ZooKeeper allows only one level.
//! Without this check, data from a peer or a file could make the deserializer overflow the stack.
//!
//! Spec: `spec/service/service.md`.

use serde::de::Error;
use serde::{Deserialize, Deserializer};
use std::cell::Cell;

thread_local! {
    /// Whether this thread is currently deserializing the operations of a multi.
    static INSIDE: Cell<bool> = const { Cell::new(false) };
}

/// Deserializes the operations of a multi. Use it as
/// `#[serde(deserialize_with = "types::nesting::flat")]`.
///
/// # Errors
/// Fails if one of the operations is itself a multi, or if the deserializer fails.
pub fn flat<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Vec<T>, D::Error> {
    if INSIDE.replace(true) {
        return Err(D::Error::custom("a multi in a multi"));
    }
    let operations = Vec::deserialize(deserializer);
    INSIDE.set(false);
    operations
}
