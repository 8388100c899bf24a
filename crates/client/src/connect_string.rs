//! ZooKeeper's connect string: `HOST[:PORT],HOST[:PORT]...[/CHROOT]`.

use keepright_data::members::Endpoint;
use keepright_data::znode;
use std::fmt;
use std::str::FromStr;

/// ZooKeeper's conventional client port.
const DEFAULT_PORT: u16 = 2181;

/// The servers of an ensemble and an optional chroot. The default is `localhost:2181`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectString {
    /// The client addresses of the servers.
    pub servers: Vec<Endpoint>,
    /// The path that the client treats as its root. It is empty if there is no chroot.
    pub chroot: String,
}

/// The reason why a connect string is invalid.
#[derive(Debug, thiserror::Error)]
pub enum ConnectStringError {
    /// The string names no server, or a host name is empty.
    #[error("expected HOST[:PORT], with commas between servers")]
    MissingHost,
    /// An IPv6 address has no closing bracket.
    #[error("missing `]` in `{0}`")]
    MissingBracket(String),
    /// The port of this server is not a number from 0 to 65535.
    #[error("invalid port in `{0}`")]
    InvalidPort(String),
    /// The chroot (first field) is not a valid znode path, for the reason in the second field.
    #[error("invalid path `{0}`: {1}")]
    InvalidChroot(String, znode::path::PathError),
}

impl Default for ConnectString {
    fn default() -> Self {
        let host = "localhost".to_owned();
        let port = DEFAULT_PORT;
        Self {
            servers: vec![Endpoint { host, port }],
            chroot: String::new(),
        }
    }
}

impl fmt::Display for ConnectString {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let servers: Vec<String> = self.servers.iter().map(Endpoint::to_string).collect();
        write!(f, "{}{}", servers.join(","), self.chroot)
    }
}

impl FromStr for ConnectString {
    type Err = ConnectStringError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (hosts, chroot) = text.split_at(text.find('/').unwrap_or(text.len()));
        let chroot = chroot.trim_end_matches('/').to_owned();
        if !chroot.is_empty()
            && let Err(error) = znode::path::validate(&chroot)
        {
            return Err(ConnectStringError::InvalidChroot(chroot, error));
        }
        // Templates often leave an extra comma, and ZooKeeper's clients ignore it.
        let hosts = hosts.split(',').map(str::trim);
        let servers = hosts.filter(|host| !host.is_empty()).map(parse_server);
        let servers: Vec<_> = servers.collect::<Result<_, _>>()?;
        if servers.is_empty() {
            return Err(ConnectStringError::MissingHost);
        }
        Ok(Self { servers, chroot })
    }
}

fn parse_server(text: &str) -> Result<Endpoint, ConnectStringError> {
    let (host, port) = match (text.strip_prefix('['), text.split_once(':')) {
        (Some(rest), _) => match rest.split_once(']') {
            Some((host, port)) => (host, port.strip_prefix(':')),
            None => return Err(ConnectStringError::MissingBracket(text.to_owned())),
        },
        (None, Some((host, port))) if !port.contains(':') => (host, Some(port)),
        // Several colons without brackets form an IPv6 address without a port.
        (None, _) => (text, None),
    };
    if host.is_empty() {
        return Err(ConnectStringError::MissingHost);
    }
    let port = port.map_or(Ok(DEFAULT_PORT), str::parse);
    Ok(Endpoint {
        host: host.to_owned(),
        port: port.map_err(|_| ConnectStringError::InvalidPort(text.to_owned()))?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_connect_strings_like_zookeeper_clients() {
        let parse = ConnectString::from_str;
        assert_eq!(
            parse("one, two:2182,[::1]:2183,::1/app/")
                .unwrap()
                .to_string(),
            "one:2181,two:2182,[::1]:2183,[::1]:2181/app"
        );
        assert_eq!(parse("one/").unwrap().chroot, "");
        assert_eq!(parse(",one,,two,").unwrap().servers.len(), 2);
        for invalid in ["", ",", "/app", ":2181", "one:port", "one//a", "[::1"] {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
    }
}
