//! Installs mimalloc, and makes a server return its free memory to the system.
//!
//! The server limits its data by its resident memory, so it would reject writes if
//! the allocator kept free memory.

use anyhow::Context;
use std::time::Duration;
use std::{env, thread};

/// With mimalloc, a write takes a fifth less CPU time than with the system allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The options of a server that differ from mimalloc's defaults.
const OPTIONS: [(&str, &str); 3] = [
    // By default, much of the memory of old snapshots stays unused, and a large tree under random
    // writes needs a quarter more.
    ("MIMALLOC_PAGE_RECLAIM_ON_FREE", "-1"),
    // The process has no huge pages. By default, only free ranges of 2 MiB would be released.
    ("MIMALLOC_ALLOW_THP", "0"),
    // Free memory is released after one second instead of four.
    ("MIMALLOC_ARENA_PURGE_MULT", "1"),
];

/// The time between two attempts to release free memory.
const RELEASE_INTERVAL: Duration = Duration::from_secs(1);

/// Replaces this process with one that has [`OPTIONS`], because mimalloc reads them at startup.
///
/// An option that the user has set keeps its value. If the restart fails, the server continues.
pub fn configure() {
    let mut missing = OPTIONS.to_vec();
    missing.retain(|(name, _)| env::var_os(name).is_none());
    if !missing.is_empty() {
        keepright_platform::process::restart(&missing);
    }
}

/// Starts a thread that releases free memory.
///
/// mimalloc itself does that only after thousands of allocations. A server that is idle, or that
/// rejects large writes, would therefore keep its memory.
///
/// # Errors
/// Fails if the system cannot start a thread.
pub fn release_periodically() -> anyhow::Result<()> {
    let release = || {
        loop {
            thread::sleep(RELEASE_INTERVAL);
            mimalloc::collect(false);
        }
    };
    let thread = thread::Builder::new().name("allocator".to_owned());
    thread.spawn(release).context("cannot start a thread")?;
    Ok(())
}
