//! Finds the settings of a container that are meant for another ZooKeeper image.
//!
//! keepright's image replaces the official one, and does not imitate any other. If it ignored their
//! settings, however, three members would become three standalone servers, a volume would stay
//! empty, or a required login would be lost. A setting that asks for members, ports, data or
//! security therefore prevents the start unless the configuration already has the same effect. The
//! error names the equivalent setting.
//!
//! Spec: `spec/server/server.md`.

pub(crate) mod members;
mod review;
#[cfg(all(test, unix))]
mod tests;
mod variables;
pub(crate) mod volumes;

pub(crate) use review::Review;
pub(crate) use variables::is_injected;
