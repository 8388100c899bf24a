//! TLS and Kerberos, for the server and its tools.

pub mod kerberos;
pub mod tls;
