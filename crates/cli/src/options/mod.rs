//! The options that several commands share.

pub(crate) mod auth_file;
pub(crate) mod kerberos_options;
pub(crate) mod shared_options;
pub(crate) mod tls_options;
