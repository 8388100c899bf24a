//! The options with which an operator authenticates.

use crate::options::auth_file;
use crate::options::kerberos_options::KerberosOptions;
use crate::options::tls_options::TlsOptions;
use anyhow::{Result, anyhow};
use keepright_client::{Connector, RequestError, Session};
use keepright_wire::jute::Request;
use keepright_wire::members::Endpoint;
use keepright_wire::znode::ErrorCode;
use std::path::PathBuf;
use std::time::Duration;

/// The time that a server has to respond.
pub const TIMEOUT: Duration = Duration::from_secs(20);

#[derive(clap::Args)]
pub struct Credentials {
    /// A file with the arguments of addauth, such as `digest super:secret`. Use - for standard
    /// input.
    #[arg(long, value_name = "FILE")]
    auth: Option<PathBuf>,
    #[command(flatten)]
    pub tls: TlsOptions,
    #[command(flatten)]
    pub kerberos: KerberosOptions,
}

/// Credentials that have been read from their files.
pub struct Login {
    pub connector: Connector,
    pub auth: Option<Request>,
}

impl Credentials {
    /// Reads the file of `--auth`.
    pub fn auth(&self) -> Result<Option<Request>> {
        self.auth.as_deref().map(auth_file::read).transpose()
    }

    /// Reads all files.
    pub fn login(&self) -> Result<Login> {
        Ok(Login {
            connector: self
                .tls
                .connector()?
                .with_kerberos(self.kerberos.initiator()?),
            auth: self.auth()?,
        })
    }
}

impl Login {
    /// Runs `work` in an authenticated session with one of the servers.
    pub fn run<T>(
        &self,
        servers: &[Endpoint],
        work: impl FnOnce(&Session) -> Result<T>,
    ) -> Result<T> {
        let session = Session::open(servers, self.connector.clone(), TIMEOUT, Box::new(drop))?;
        if let Some(auth) = &self.auth {
            session.call(auth.clone())?;
        }
        let result = work(&session);
        session.close();
        result.map_err(|error| match error.downcast_ref() {
            Some(RequestError::Rejected(ErrorCode::NoAuth)) => anyhow!(
                "permission denied; authenticate with --auth, --tls-cert or --kerberos as the \
                 superuser, or as a user who may write /zookeeper/config"
            ),
            _ => error,
        })
    }
}
