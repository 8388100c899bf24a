//! The limits on connections, request rates and warnings about clients.

pub(crate) mod descriptors;
pub(crate) mod log_limiter;
pub(crate) mod memory;
pub(crate) mod rate_limit;
pub(crate) mod sockets;
pub(crate) mod throttle;
