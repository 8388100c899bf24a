//! The identities with which a client has authenticated.
//!
//! Some clients authenticate before every request, and some add thousands of identities. The set
//! therefore removes duplicates, and an ACL check does not scan all of its elements.
//!
//! Spec: `spec/service/service.md`.

use super::acl::{AuthId, IpRange};
use keepright_types::persistent::OrdSet;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The set of identities of one client connection. Each request has a clone, which is one pointer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Identities(Arc<OrdSet<Arc<AuthId>>>);

impl Identities {
    /// Adds an identity unless the set already contains it.
    pub fn add(&mut self, id: AuthId) {
        if !self.0.contains(&id) {
            Arc::make_mut(&mut self.0).insert(Arc::new(id));
        }
    }

    /// Returns whether the set has exactly this identity.
    pub fn contains(&self, id: &AuthId) -> bool {
        self.0.contains(id)
    }

    /// Returns the address of the client.
    pub fn address(&self) -> Option<std::net::IpAddr> {
        self.of_scheme("ip").next()?.id.parse().ok()
    }

    /// Iterates over the identities, sorted by scheme.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &AuthId> {
        self.0.iter().map(|id| &**id)
    }

    /// Returns whether the set contains the superuser identity.
    pub fn is_superuser(&self) -> bool {
        self.of_scheme("super").next().is_some()
    }

    /// Returns whether an identity in the set matches an ACL entry for `named`.
    pub fn matches_entry(&self, named: &AuthId) -> bool {
        match named.scheme.as_str() {
            "world" => named.id == "anyone",
            "ip" => IpRange::parse(&named.id).is_some_and(|range| {
                let mut addresses = self.of_scheme("ip").filter_map(|own| own.id.parse().ok());
                addresses.any(|address| range.contains(address))
            }),
            // As in ZooKeeper, the SASL user `super` matches every SASL entry.
            "sasl" => self
                .of_scheme("sasl")
                .any(|own| own.id == "super" || own.id == named.id),
            _ => self.0.contains(named),
        }
    }

    /// Returns whether the client is `named`. Unlike in an ACL, a user name is enough for the
    /// scheme `digest`, and the SASL user `super` is only itself.
    pub fn includes(&self, named: &AuthId) -> bool {
        match named.scheme.as_str() {
            "world" | "ip" => self.matches_entry(named),
            "digest" if !named.id.contains(':') => {
                let first = AuthId::new("digest", format!("{}:", named.id));
                let next = self.0.range::<_, AuthId>(&first..).next();
                next.is_some_and(|it| it.scheme == first.scheme && it.id.starts_with(&first.id))
            }
            _ => self.0.contains(named),
        }
    }

    /// Iterates over the identities of one scheme. The search starts at the end, because `digest`
    /// sorts first and is the only scheme of which a client can have many identities.
    fn of_scheme<'a>(&'a self, scheme: &'a str) -> impl Iterator<Item = &'a AuthId> {
        let from_there = self.iter().rev().skip_while(move |id| *id.scheme > *scheme);
        from_there.take_while(move |id| id.scheme == scheme)
    }
}

impl FromIterator<AuthId> for Identities {
    fn from_iter<I: IntoIterator<Item = AuthId>>(ids: I) -> Self {
        let mut all = Self::default();
        ids.into_iter().for_each(|id| all.add(id));
        all
    }
}

impl<const N: usize> From<[AuthId; N]> for Identities {
    fn from(ids: [AuthId; N]) -> Self {
        ids.into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_authentication_adds_one_identity() {
        let mut ids = Identities::from([AuthId::superuser()]);
        for name in ["a", "b", "a", "b"] {
            ids.add(AuthId::new("digest", name));
        }
        assert_eq!(ids.iter().count(), 3);
        assert!(ids.is_superuser());
        assert!(ids.matches_entry(&AuthId::new("digest", "b")));
        assert!(!ids.matches_entry(&AuthId::new("digest", "c")));
        assert!(!Identities::from([AuthId::new("digest", "super")]).is_superuser());
    }
}
