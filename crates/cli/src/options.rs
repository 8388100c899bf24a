//! The options that all commands share, and the connections that they open.

use anyhow::{Result, anyhow, bail, ensure};
use keepright_client::operator::{Channel, Command};
use keepright_client::status::QueryOptions;
use keepright_client::{ConnectString, Connector, RequestError, Session};
use keepright_data::jute::Request;
use keepright_data::members::Endpoint;
use keepright_data::znode::ErrorCode;
use keepright_platform::{errln, outln};
use keepright_security::kerberos::Initiator;
use keepright_security::tls::Store;
use serde_json::Value;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

/// The time that a server has to respond in a session.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The error for an operator's request that a server has rejected with `NoAuth`.
pub const NOT_SUPERUSER: &str =
    "permission denied; authenticate as a superuser with --auth, --tls-cert or --kerberos";

#[derive(Clone, clap::Args)]
#[command(next_help_heading = "Global options", next_display_order = 100)]
pub struct Global {
    /// The servers, as HOST or HOST:PORT, separated by commas [default: localhost].
    #[arg(long, global = true, env = "KEEPRIGHT_SERVER", value_name = "HOSTS")]
    pub server: Option<ConnectString>,
    /// A file with credentials, such as `digest super:secret`, or keepright.auth in the dataDir of a
    /// local server. Use - for standard input.
    #[arg(long, global = true, env = "KEEPRIGHT_AUTH", value_name = "FILE")]
    auth: Option<PathBuf>,
    /// Print the result as JSON.
    #[arg(long, global = true, env = "KEEPRIGHT_JSON", value_parser = clap::builder::FalseyValueParser::new())]
    pub json: bool,
    /// Connect with TLS, and trust the certificate authorities in this PEM, JKS or PKCS #12
    /// file. Each server's certificate must match its host name.
    #[arg(long, global = true, env = "KEEPRIGHT_TLS_CA", value_name = "FILE")]
    tls_ca: Option<PathBuf>,
    /// A file with the password of --tls-ca.
    #[arg(
        long,
        global = true,
        env = "KEEPRIGHT_TLS_CA_PASSWORD_FILE",
        value_name = "FILE"
    )]
    tls_ca_password_file: Option<PathBuf>,
    /// Authenticate with the private key and the certificate chain in this PEM, JKS or PKCS #12
    /// file.
    #[arg(long, global = true, env = "KEEPRIGHT_TLS_CERT", value_name = "FILE")]
    tls_cert: Option<PathBuf>,
    /// A file with the password of --tls-cert.
    #[arg(
        long,
        global = true,
        env = "KEEPRIGHT_TLS_CERT_PASSWORD_FILE",
        value_name = "FILE"
    )]
    tls_cert_password_file: Option<PathBuf>,
    /// Log in with the Kerberos tickets that kinit has stored in a file.
    #[arg(long, global = true, env = "KEEPRIGHT_KERBEROS", value_parser = clap::builder::FalseyValueParser::new())]
    kerberos: bool,
    /// The principal of the servers, as SERVICE, SERVICE/HOST or SERVICE/HOST@REALM. The host
    /// defaults to that of each server.
    #[arg(
        long,
        global = true,
        env = "KEEPRIGHT_KERBEROS_SERVICE",
        value_name = "PRINCIPAL",
        default_value = "zookeeper"
    )]
    kerberos_service: String,
}

/// The first argument of the commands that also accept the servers in that place.
#[derive(clap::Args)]
pub struct Hosts {
    /// The servers, instead of --server.
    pub hosts: Option<ConnectString>,
}

impl Hosts {
    /// Returns these servers, or else those of `--server`, or else the local one.
    pub fn or(&self, global: &Global) -> ConnectString {
        self.hosts.clone().unwrap_or_else(|| global.hosts())
    }
}

impl Global {
    /// Returns the servers of `--server`, or else the local one.
    pub fn hosts(&self) -> ConnectString {
        self.server.clone().unwrap_or_default()
    }

    /// Loads the certificates and the Kerberos credentials.
    pub fn connector(&self) -> Result<Connector> {
        let store = |option, file: &Option<PathBuf>, password: &Option<PathBuf>| {
            Some(Store {
                password_path: password.clone(),
                ..Store::new(option, file.as_ref()?)
            })
        };
        let cert = store("--tls-cert", &self.tls_cert, &self.tls_cert_password_file);
        let connector = match store("--tls-ca", &self.tls_ca, &self.tls_ca_password_file) {
            Some(ca) => Connector::with_tls(&ca, cert.as_ref())?,
            None if cert.is_some() => bail!("--tls-cert needs --tls-ca"),
            None => Connector::default(),
        };
        let user = keepright_platform::process::user_id().unwrap_or_default();
        let initiator = || Initiator::from_environment(&self.kerberos_service, user);
        Ok(connector.with_kerberos(self.kerberos.then(initiator).transpose()?))
    }

    /// Returns the settings for status queries that wait for this time.
    pub fn query(&self, seconds: u16) -> Result<QueryOptions> {
        Ok(QueryOptions {
            timeout: Duration::from_secs(seconds.into()),
            connector: self.connector()?,
        })
    }

    /// Reads all files with credentials. Standard input can be read only once.
    pub fn login(&self) -> Result<Login> {
        Ok(Login {
            connector: self.connector()?,
            auth: self.auth.as_deref().map(read_auth).transpose()?,
        })
    }

    /// Prints the result of a command in the selected format.
    pub fn print(&self, text: impl Display, json: Value) {
        if self.json {
            outln!("{json}");
        } else {
            outln!("{text}");
        }
    }

    /// Prints text that is not the result. With `--json`, it goes to standard error.
    pub fn note(&self, text: impl Display) {
        if self.json {
            errln!("{text}");
        } else {
            outln!("{text}");
        }
    }
}

/// Credentials that have been read from their files.
#[derive(Clone)]
pub struct Login {
    pub connector: Connector,
    pub auth: Option<Request>,
}

impl Login {
    /// Returns the settings for short status queries.
    pub fn query(&self) -> QueryOptions {
        QueryOptions {
            timeout: Duration::from_secs(3),
            connector: self.connector.clone(),
        }
    }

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
            Some(RequestError::Rejected(ErrorCode::NoAuth)) => anyhow!(NOT_SUPERUSER),
            _ => error,
        })
    }

    /// Sends an operator's command to a server that the user has named.
    pub fn command(&self, server: &Endpoint, command: &Command) -> io::Result<Channel> {
        Channel::open(&self.connector, server)?.run(self.auth.as_ref(), command)
    }
}

/// Asks the user to confirm an action.
pub fn confirm(action: &str) -> Result<()> {
    errln!("Type yes to {action}:");
    let mut line = String::new();
    io::stdin().read_line(&mut line)?;
    ensure!(
        line.trim() == "yes",
        "nothing was changed; to confirm, type yes or pass --yes"
    );
    Ok(())
}

/// Reads the file of `--auth` and returns the authentication request.
fn read_auth(file: &Path) -> Result<Request> {
    let text = match file.to_str() {
        Some("-") => io::read_to_string(io::stdin()),
        _ => fs::read_to_string(file),
    };
    let name = file.display();
    let text = text.map_err(|error| anyhow!("cannot read {name}: {error}"))?;
    let Some((scheme, auth)) = text.trim().split_once(' ') else {
        bail!("{name} must contain a scheme and credentials, such as `digest super:secret`");
    };
    Ok(Request::Auth {
        scheme: scheme.to_owned(),
        auth: auth.trim().as_bytes().to_vec().into(),
    })
}
