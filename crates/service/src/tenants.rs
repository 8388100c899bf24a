//! The limits on the rates of a *tenant*, which is an identity or a subtree.
//!
//! The limits are the data of one znode, so all servers have the same ones, and a change needs no
//! restart. Each client port enforces them.
//!
//! Each line has the limits and then the tenant, whose name may contain spaces:
//!
//! ```text
//! requests=500,writes=100 /storm
//! write-bytes=10000 digest:batch
//! ```
//!
//! Spec: `spec/service/tenants.md`. Deviations from ZooKeeper: D290 in `spec/deviations.toml`.

use keepright_data::znode::{Acl, AuthId, Identities, Perms, Tree, acl, path};
use keepright_types::Zxid;
use std::collections::BTreeMap;
use std::fmt::{self, Display, Formatter};
use std::str::FromStr;

/// The path of the znode that holds the limits.
pub const LIMITS_PATH: &str = "/zookeeper/limits";
/// The maximum number of tenants with limits. A request may be compared with each of them.
const MAX_TENANTS: usize = 100;

/// The limits of each tenant.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Limits(pub BTreeMap<Tenant, BTreeMap<Resource, u64>>);

/// The clients or the znodes that share a limit.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Tenant {
    /// The znode with this path and its descendants.
    Subtree(String),
    /// The clients that have this identity.
    Identity(AuthId),
}

/// A quantity that can be limited.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Resource {
    /// Operations per second on one server.
    Requests,
    /// Writes per second on one server.
    Writes,
    /// Bytes of writes per second on one server.
    WriteBytes,
}

/// The reason why a text is not a valid tenant or list of limits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidLimits(String);

impl Display for InvalidLimits {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for InvalidLimits {}

impl Limits {
    /// Returns the limits in a tree. Invalid data, which only ZooKeeper would accept, sets none.
    pub fn of(tree: &Tree) -> Self {
        let limits = tree.node(LIMITS_PATH).map(|node| Self::parse(&node.data));
        limits.and_then(Result::ok).unwrap_or_default()
    }

    /// Returns a value that changes whenever the limits in a tree do. It is zero if there are none.
    pub fn version(tree: &Tree) -> Zxid {
        tree.node(LIMITS_PATH).map_or(Zxid::ZERO, |node| node.mzxid)
    }

    /// Parses the data of the znode.
    ///
    /// # Errors
    /// Fails if a line is invalid, or if there are too many tenants.
    pub fn parse(data: &[u8]) -> Result<Self, InvalidLimits> {
        let mut all = Self::default();
        for line in String::from_utf8_lossy(data)
            .lines()
            .filter(|it| !it.is_empty())
        {
            let (limits, tenant) = line.split_once(' ').ok_or_else(|| {
                InvalidLimits(format!(
                    "{line:?} must have the form `requests=10,writes=5 /app`"
                ))
            })?;
            let limits: Result<Vec<_>, _> = limits.split(',').map(parse_limit).collect();
            all.0.entry(tenant.parse()?).or_default().extend(limits?);
        }
        if all.0.len() > MAX_TENANTS {
            let problem = format!("at most {MAX_TENANTS} tenants can have limits; remove one");
            return Err(InvalidLimits(problem));
        }
        Ok(all)
    }

    /// Iterates over the tenants that have a limit on `resource`.
    pub fn on(&self, resource: Resource) -> impl Iterator<Item = (&Tenant, u64)> {
        let all = self.0.iter();
        all.filter_map(move |(tenant, limits)| Some((tenant, *limits.get(&resource)?)))
    }
}

fn parse_limit(text: &str) -> Result<(Resource, u64), InvalidLimits> {
    let (name, number) = text.split_once('=').unwrap_or_default();
    let resource = Resource::ALL.into_iter().find(|it| it.name() == name);
    match resource.zip(number.parse().ok()) {
        Some((_, 0)) => Err(InvalidLimits(format!(
            "the limit on {name} is a rate, and must be at least 1"
        ))),
        Some(limit) => Ok(limit),
        None => {
            let names = Resource::ALL.map(Resource::name).join(", ");
            Err(InvalidLimits(format!(
                "{text:?} must be NAME=NUMBER with one of the names {names}"
            )))
        }
    }
}

/// Formats the data of the znode.
impl Display for Limits {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for (tenant, limits) in self.0.iter().filter(|(_, limits)| !limits.is_empty()) {
            let pairs = limits
                .iter()
                .map(|(it, limit)| format!("{}={limit}", it.name()));
            writeln!(f, "{} {tenant}", Vec::from_iter(pairs).join(","))?;
        }
        Ok(())
    }
}

impl Resource {
    /// All resources.
    pub const ALL: [Self; 3] = [Self::Requests, Self::Writes, Self::WriteBytes];

    /// Returns the name in the text format.
    pub fn name(self) -> &'static str {
        match self {
            Self::Requests => "requests",
            Self::Writes => "writes",
            Self::WriteBytes => "write-bytes",
        }
    }
}

impl Tenant {
    /// Returns whether the tenant is a subtree that contains `path`.
    pub fn has_path(&self, path: &str) -> bool {
        let Self::Subtree(root) = self else {
            return false;
        };
        let rest = path.strip_prefix(root.trim_end_matches('/'));
        path == root || rest.is_some_and(|rest| rest.starts_with('/'))
    }

    /// Returns whether the tenant is one of a client's identities.
    pub fn has_client(&self, auth: &Identities) -> bool {
        matches!(self, Self::Identity(id) if auth.includes(id))
    }
}

impl FromStr for Tenant {
    type Err = InvalidLimits;

    fn from_str(text: &str) -> Result<Self, InvalidLimits> {
        if path::validate(text).is_ok() {
            return Ok(Self::Subtree(text.to_owned()));
        }
        let (scheme, id) = text.split_once(':').unwrap_or_default();
        let who = AuthId::new(scheme, id);
        let is_valid = match scheme {
            "digest" | "sasl" | "x509" => !id.is_empty() && !id.contains(char::is_control),
            _ => {
                let entry = Acl {
                    perms: Perms::ALL,
                    who: who.clone(),
                };
                acl::fixup(&[entry], &Identities::default(), acl::Schemes::default()).is_ok()
            }
        };
        is_valid.then_some(Self::Identity(who)).ok_or_else(|| {
            InvalidLimits(format!(
                "{text:?} must be a path, ip:ADDRESS[/BITS], digest:USER, sasl:USER, x509:SUBJECT \
                 or world:anyone"
            ))
        })
    }
}

impl Display for Tenant {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Subtree(path) => f.write_str(path),
            Self::Identity(AuthId { scheme, id }) => write!(f, "{scheme}:{id}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_valid_limits_are_parsed() {
        let text = "requests=5,writes=2 /a b\nwrite-bytes=7 x509:CN=A B,O=C\n";
        assert_eq!(Limits::parse(text.as_bytes()).unwrap().to_string(), text);
        let many = String::from_iter((0..=MAX_TENANTS).map(|it| format!("writes=1 /{it}\n")));
        for text in [
            "/a",
            "writes=0 /a",
            "watches=1 /a",
            "writes=1 /a/",
            "writes=1 ip:1.2",
            "writes=1 auth:",
            &many,
        ] {
            assert!(Limits::parse(text.as_bytes()).is_err(), "{text}");
        }
    }

    #[test]
    fn tenant_matches_whole_names() {
        let tenant = |text: &str| text.parse::<Tenant>().unwrap();
        let paths = ["/", "/a", "/a/b", "/ab"];
        assert_eq!(
            paths.map(|it| tenant("/a").has_path(it)),
            [false, true, true, false]
        );
        assert_eq!(paths.map(|it| tenant("/").has_path(it)), [true; 4]);
        let auth = [AuthId::digest(b"anna:x"), AuthId::ip([10, 1, 2, 3].into())].into();
        let names = [
            "digest:anna",
            "digest:ann",
            "sasl:anna",
            "ip:10.1.0.0/16",
            "ip:10.1.2.4",
        ];
        assert_eq!(
            names.map(|it| tenant(it).has_client(&auth)),
            [true, false, false, true, false]
        );
    }
}
