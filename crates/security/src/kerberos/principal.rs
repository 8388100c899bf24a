//! The names of Kerberos users and services.

#[cfg(feature = "kerberos")]
use kerbcore::{client::NT_PRINCIPAL, types::PrincipalName};
use std::fmt;

/// The maximum number of characters that a principal contributes to a message.
const MAX_SHOWN_CHARS: usize = 256;

/// A Kerberos principal, such as `zookeeper/one.example.org@EXAMPLE.ORG`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Principal {
    /// The parts of the name, which slashes separate in its written form.
    pub components: Vec<String>,
    /// The realm.
    pub realm: String,
}

impl Principal {
    /// Parses `name[/host][@realm]`. Returns `None` if a part is empty, or if there is no realm
    /// in `text` and no default realm.
    pub fn parse(text: &str, default_realm: Option<&str>) -> Option<Self> {
        let (name, realm) = text.split_once('@').or(Some(text).zip(default_realm))?;
        let principal = Self {
            components: name.split('/').map(str::to_owned).collect(),
            realm: realm.to_owned(),
        };
        principal.is_plain().then_some(principal)
    }

    #[cfg(feature = "kerberos")]
    pub(crate) fn from_wire(name: &PrincipalName, realm: &str) -> Self {
        Self {
            components: name.name_string.clone(),
            realm: realm.to_owned(),
        }
    }

    #[cfg(feature = "kerberos")]
    pub(crate) fn wire_name(&self) -> PrincipalName {
        PrincipalName {
            name_type: NT_PRINCIPAL,
            name_string: self.components.clone(),
        }
    }

    /// Returns whether `name[/host]@realm` identifies this principal and no other.
    ///
    /// Otherwise, a user whose only component is `hbase/node1` could pose as the service with two
    /// components. The decoder turns all bytes that are not UTF-8 into the replacement character.
    pub(crate) fn is_plain(&self) -> bool {
        let is_special = |c: char| c.is_control() || "/@\u{fffd}".contains(c);
        let mut parts = self.components.iter().chain([&self.realm]);
        matches!(self.components.len(), 1 | 2)
            && parts.all(|part| !part.is_empty() && !part.contains(is_special))
    }

    /// Compares the names of services. Java and Active Directory ignore their case.
    pub(crate) fn is_same_service(&self, other: &Self) -> bool {
        let mut pairs = self.components.iter().zip(&other.components);
        self.components.len() == other.components.len()
            && self.realm.eq_ignore_ascii_case(&other.realm)
            && pairs.all(|(ours, theirs)| ours.eq_ignore_ascii_case(theirs))
    }
}

/// Formats the principal for messages. It is escaped and truncated, because any client can choose
/// the name of the service in its ticket.
impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = format!("{}@{}", self.components.join("/"), self.realm);
        let shown = text.escape_debug().take(MAX_SHOWN_CHARS);
        f.write_str(&String::from_iter(shown))
    }
}
