//! The calls that differ between Linux, macOS and Windows.
//!
//! Each function exists on all three systems, and states what it does where a system lacks the
//! feature. The calls that need Tokio are in `keepright_server::platform`, so that the
//! checker does not compile Tokio.
//!
//! For WebAssembly, the modules for files and sockets are omitted.

pub mod console;
#[cfg(any(unix, windows))]
pub mod errors;
#[cfg(any(unix, windows))]
pub mod fs;
pub mod memory;
pub mod mounts;
#[cfg(any(unix, windows))]
pub mod net;
#[cfg(any(unix, windows))]
pub mod other_process;
pub mod process;
pub mod system;
pub mod usage;

#[cfg(test)]
mod tests;
