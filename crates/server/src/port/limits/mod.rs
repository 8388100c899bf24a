//! The limits on connections, request rates and warnings about clients.

pub(crate) mod descriptors;
pub(crate) mod log_limiter;
pub(crate) mod rate_limit;
pub(crate) mod throttle;
