//! Groups of options that several commands share.

use crate::options::kerberos_options::KerberosOptions;
use crate::options::tls_options::TlsOptions;
use keepright_client::status::QueryOptions;
use std::path::PathBuf;
use std::time::Duration;

#[derive(clap::Args)]
pub struct ConfigOptions {
    /// The server's configuration file (zoo.cfg).
    #[arg(long = "config", value_name = "FILE")]
    pub file: PathBuf,
    /// Override a configuration key, as for `keepright server`.
    #[arg(short = 'D', value_name = "KEY=VALUE")]
    pub define: Vec<String>,
}

#[derive(Clone, clap::Args)]
pub struct ConnectionOptions {
    /// How long to wait for each response.
    #[arg(long, value_name = "SECONDS", default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..))]
    timeout: u16,
    #[command(flatten)]
    pub tls: TlsOptions,
    #[command(flatten)]
    pub kerberos: KerberosOptions,
}

impl ConnectionOptions {
    /// Loads the certificates and the Kerberos credentials.
    pub fn load(&self) -> anyhow::Result<QueryOptions> {
        Ok(QueryOptions {
            timeout: Duration::from_secs(self.timeout.into()),
            connector: self
                .tls
                .connector()?
                .with_kerberos(self.kerberos.initiator()?),
        })
    }
}
