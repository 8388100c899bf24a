//! A connect string, as clients of ZooKeeper write it: `HOST[:PORT],HOST[:PORT]...[/PATH]`.

use members::Endpoint;
use std::fmt;
use std::str::FromStr;

/// The port that servers have unless somebody has chosen another.
const USUAL_PORT: u16 = 2181;

/// The servers of an ensemble, and the znode that counts as the root.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hosts {
    pub places: Vec<Endpoint>,
    /// Empty for the real root, or a path.
    pub root: String,
}

impl Default for Hosts {
    fn default() -> Self {
        Self {
            places: vec![Endpoint {
                host: "localhost".to_owned(),
                port: USUAL_PORT,
            }],
            root: String::new(),
        }
    }
}

impl fmt::Display for Hosts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let places: Vec<String> = self.places.iter().map(Endpoint::to_string).collect();
        write!(f, "{}{}", places.join(","), self.root)
    }
}

impl FromStr for Hosts {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (hosts, root) = match text.find('/') {
            Some(at) => text.split_at(at),
            None => (text, ""),
        };
        let root = root.trim_end_matches('/');
        if !root.is_empty() {
            znode::path::validate(root).map_err(|error| format!("`{root}` is no path: {error}"))?;
        }
        // As ZooKeeper's clients take it: a comma too many is what templates leave.
        let hosts = hosts.split(',').map(str::trim);
        let places = hosts.filter(|host| !host.is_empty()).map(place);
        let places: Vec<_> = places.collect::<Result<_, _>>()?;
        if places.is_empty() {
            return Err("write HOST:PORT, and commas between several".to_owned());
        }
        Ok(Self {
            places,
            root: root.to_owned(),
        })
    }
}

fn place(text: &str) -> Result<Endpoint, String> {
    let (host, port) = match (text.strip_prefix('['), text.matches(':').count()) {
        (Some(rest), _) => match rest.split_once(']') {
            Some((host, "")) => (host, None),
            Some((host, port)) => (host, port.strip_prefix(':')),
            None => return Err(format!("`{text}` has no ] after the address")),
        },
        (None, 1) => text
            .split_once(':')
            .map_or((text, None), |(host, port)| (host, Some(port))),
        (None, _) => (text, None),
    };
    if host.is_empty() {
        return Err("write HOST:PORT, and commas between several".to_owned());
    }
    let port = match port {
        None => USUAL_PORT,
        Some(port) => port
            .parse()
            .map_err(|_| format!("`{port}` is no port, in `{text}`"))?,
    };
    Ok(Endpoint {
        host: host.to_owned(),
        port,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_are_read_as_clients_write_them() {
        let hosts: Hosts = "one, two:2182,[::1]:2183,::1/app/".parse().unwrap();
        assert_eq!(
            hosts.to_string(),
            "one:2181,two:2182,[::1]:2183,[::1]:2181/app"
        );
        assert_eq!(Hosts::from_str("one/").unwrap().root, "");
        assert_eq!(Hosts::from_str(",one,,two,").unwrap().places.len(), 2);
        for wrong in ["", ",", "/app", ":2181", "one:port", "one//a", "[::1"] {
            assert!(Hosts::from_str(wrong).is_err(), "{wrong}");
        }
    }
}
