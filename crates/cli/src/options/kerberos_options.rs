//! The Kerberos options that all client tools share.

use keepright_security::kerberos::{Initiator, InitiatorError};

#[derive(Clone, clap::Args)]
pub struct KerberosOptions {
    /// Log in with the Kerberos tickets that kinit has stored in a file.
    #[arg(long)]
    kerberos: bool,
    /// The principal of the servers, as SERVICE, SERVICE/HOST or SERVICE/HOST@REALM. The host
    /// defaults to that of each server.
    #[arg(
        long,
        value_name = "PRINCIPAL",
        default_value = "zookeeper",
        requires = "kerberos"
    )]
    kerberos_service: String,
}

impl KerberosOptions {
    /// Returns an initiator if `--kerberos` was given.
    pub fn initiator(&self) -> Result<Option<Initiator>, InitiatorError> {
        let user = keepright_platform::process::user_id().unwrap_or_default();
        let create = || Initiator::from_environment(&self.kerberos_service, user);
        self.kerberos.then(create).transpose()
    }
}
