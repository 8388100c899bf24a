//! Access control lists (ACLs), which define the operations that a client may perform on a znode.
//!
//! An entry that the server cannot interpret matches no client.
//!
//! Spec: `spec/service/service.md`.

use super::{ErrorCode, Identities, size};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::{Deserialize, Serialize};
use sha1::{Digest, Sha1};
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::{Arc, LazyLock};

/// The maximum size of the entries that replace the `auth` entries of one ACL.
const MAX_EXPANDED_BYTES: usize = 1 << 20;

/// A set of permissions: READ 1, WRITE 2, CREATE 4, DELETE 8, ADMIN 16.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Perms(pub i32);

impl Perms {
    /// Permits reading the data and listing the children.
    pub const READ: Self = Self(1);
    /// Permits setting the data.
    pub const WRITE: Self = Self(2);
    /// Permits creating a child.
    pub const CREATE: Self = Self(4);
    /// Permits deleting a child.
    pub const DELETE: Self = Self(8);
    /// Permits setting the ACL.
    pub const ADMIN: Self = Self(16);
    /// All five permissions.
    pub const ALL: Self = Self(31);
    /// The letter of each permission, in the order in which ZooKeeper prints them.
    pub const LETTERS: [(char, Self); 5] = [
        ('c', Self::CREATE),
        ('d', Self::DELETE),
        ('r', Self::READ),
        ('w', Self::WRITE),
        ('a', Self::ADMIN),
    ];

    /// Returns the letters of the permissions, such as `cdr`.
    pub fn letters(self) -> String {
        let given = Self::LETTERS
            .iter()
            .filter(|(_, one)| self.intersects(*one));
        given.map(|(letter, _)| letter).collect()
    }

    /// Returns whether the two sets have a permission in common.
    pub const fn intersects(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }
}

/// An identity of an authenticated client or of an ACL entry: a scheme and an id within it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct AuthId {
    /// The authentication scheme, such as `world`, `auth`, `digest` or `ip`.
    pub scheme: String,
    /// The id, whose format depends on the scheme.
    pub id: String,
}

impl AuthId {
    /// Creates an identity from a scheme and an id.
    pub fn new(scheme: impl Into<String>, id: impl Into<String>) -> Self {
        Self {
            scheme: scheme.into(),
            id: id.into(),
        }
    }

    /// Returns `world:anyone`, which matches every client.
    pub fn anyone() -> Self {
        Self::new("world", "anyone")
    }

    /// Returns the `ip` identity of a client address. An IPv6 address has all eight groups, as in
    /// Java.
    pub fn ip(address: IpAddr) -> Self {
        let text = match address.to_canonical() {
            IpAddr::V4(address) => address.to_string(),
            IpAddr::V6(address) => address
                .segments()
                .map(|group| format!("{group:x}"))
                .join(":"),
        };
        Self::new("ip", text)
    }

    /// Returns the `digest` identity for the credentials with the default hash function, SHA-1.
    pub fn digest(auth: &[u8]) -> Self {
        Self::digest_with::<Sha1>(auth)
    }

    /// Returns the `digest` identity for the credentials `user:password`: the user name, a colon,
    /// and the base64-encoded hash of the whole input.
    ///
    /// Like ZooKeeper, this function accepts any bytes. Invalid UTF-8 becomes U+FFFD, and
    /// credentials without a colon are used whole as the user name.
    pub fn digest_with<Hash: Digest>(auth: &[u8]) -> Self {
        let credentials = String::from_utf8_lossy(auth);
        let user = credentials.split(':').next().unwrap_or_default();
        let hash = BASE64.encode(Hash::digest(credentials.as_bytes()));
        Self::new("digest", format!("{user}:{hash}"))
    }

    /// Returns the superuser identity, which passes every ACL check.
    pub fn superuser() -> Self {
        Self::new("super", "")
    }
}

/// One entry of an access control list.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Acl {
    /// The permissions that the entry grants.
    pub perms: Perms,
    /// The identity that receives the permissions.
    pub who: AuthId,
}

/// The ACL of a znode. It is reference-counted, because most znodes have the same ACL.
pub type AclList = Arc<[Acl]>;

/// Returns ZooKeeper's `OPEN_ACL_UNSAFE`, which grants all permissions to every client.
pub fn open_unsafe() -> AclList {
    OPEN.clone()
}

/// The ACL of most znodes. All of them share this copy.
static OPEN: LazyLock<AclList> = LazyLock::new(|| anyone(Perms::ALL));

/// Returns whether an ACL is [`open_unsafe`].
pub fn is_open(acl: &[Acl]) -> bool {
    matches!(acl, [Acl { perms: Perms::ALL, who }] if who.scheme == "world" && who.id == "anyone")
}

/// Serializes [`open_unsafe`] as `None`, so that decoding it needs no allocation. Use this module
/// with `#[serde(with)]`.
#[expect(clippy::missing_errors_doc, reason = "the errors are those of serde")]
pub mod compact {
    use super::{AclList, is_open, open_unsafe};
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    /// Writes an ACL.
    pub fn serialize<S: Serializer>(acl: &AclList, to: S) -> Result<S::Ok, S::Error> {
        (!is_open(acl)).then_some(acl).serialize(to)
    }

    /// Reads an ACL.
    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<AclList, D::Error> {
        Ok(Option::deserialize(from)?.unwrap_or_else(open_unsafe))
    }
}

/// Converts entries to a list that is cheap to clone.
pub fn shared(entries: Vec<Acl>) -> AclList {
    if is_open(&entries) {
        open_unsafe()
    } else {
        entries.into()
    }
}

/// Returns ZooKeeper's `READ_ACL_UNSAFE`, which grants read access to every client.
pub fn read_unsafe() -> AclList {
    anyone(Perms::READ)
}

/// Returns an ACL that grants nothing, so only a superuser has access. It is used for a znode whose
/// real ACL is unknown. An empty list would instead grant all permissions to every client.
pub fn deny_all() -> AclList {
    anyone(Perms::default())
}

fn anyone(perms: Perms) -> AclList {
    let who = AuthId::anyone();
    Arc::new([Acl { perms, who }])
}

/// Returns whether `acl` grants at least one of `perms` to a client with the identities `ids`. An
/// empty ACL grants everything, as in ZooKeeper.
pub fn permits(acl: &[Acl], perms: Perms, ids: &Identities) -> bool {
    let mut entries = acl.iter().filter(|entry| entry.perms.intersects(perms));
    acl.is_empty() || entries.any(|entry| ids.matches_entry(&entry.who)) || ids.is_superuser()
}

/// The optional authentication schemes that are enabled. An ACL may name only enabled schemes,
/// because no client could match an entry of any other scheme.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Schemes {
    /// Whether the scheme `sasl` is enabled.
    pub sasl: bool,
    /// Whether the scheme `x509` is enabled.
    pub x509: bool,
    /// Whether the scheme `digest`, which is enabled by default, is disabled.
    pub no_digest: bool,
}

/// Converts the ACL in a request into the ACL to store.
///
/// The function removes duplicate entries, and then replaces each `auth` entry with the client's
/// authenticated identities. An identity can therefore appear twice, as in ZooKeeper.
///
/// # Errors
/// Returns [`ErrorCode::InvalidAcl`] if the list is empty, if an entry is malformed or has an
/// unknown scheme, or if an unauthenticated client uses `auth`. An IP address does not count as
/// authentication. The same applies if `auth` entries expand to over 1 MiB.
pub fn fixup(acl: &[Acl], ids: &Identities, schemes: Schemes) -> Result<AclList, ErrorCode> {
    if is_open(acl) {
        return Ok(open_unsafe());
    }
    let mut fixed: Vec<Acl> = Vec::with_capacity(acl.len());
    let mut seen = BTreeSet::new();
    let mut expanded_bytes = 0;
    for entry in acl.iter().filter(|entry| seen.insert(*entry)) {
        match (entry.who.scheme.as_str(), entry.who.id.as_str()) {
            ("world", "anyone") => fixed.push(entry.clone()),
            ("auth", _) => {
                let authenticated = || ids.iter().filter(|id| id.is_authenticated());
                if authenticated().next().is_none() {
                    return Err(ErrorCode::InvalidAcl);
                }
                let perms = entry.perms;
                let start = fixed.len();
                fixed.extend(authenticated().cloned().map(|who| Acl { perms, who }));
                expanded_bytes += size::of_acl(&fixed[start..]);
                if expanded_bytes > MAX_EXPANDED_BYTES {
                    return Err(ErrorCode::InvalidAcl);
                }
            }
            ("digest", id) if !schemes.no_digest && is_digest_id(id) => fixed.push(entry.clone()),
            ("ip", range) if IpRange::parse(range).is_some() => fixed.push(entry.clone()),
            ("sasl", id) if schemes.sasl && is_sasl_id(id) => fixed.push(entry.clone()),
            ("x509", id) if schemes.x509 && is_subject(id) => fixed.push(entry.clone()),
            _ => return Err(ErrorCode::InvalidAcl),
        }
    }
    if fixed.is_empty() {
        return Err(ErrorCode::InvalidAcl);
    }
    Ok(fixed.into())
}

impl AuthId {
    /// Returns whether the identity required credentials. Only such identities replace `auth`.
    fn is_authenticated(&self) -> bool {
        matches!(self.scheme.as_str(), "digest" | "sasl" | "x509")
    }
}

/// Checks that a `digest` id has two parts. ZooKeeper checks nothing else, so the first part may be
/// empty.
fn is_digest_id(id: &str) -> bool {
    // ZooKeeper uses Java's `split`, which drops empty trailing parts.
    id.trim_end_matches(':').split(':').count() == 2
}

/// Checks that a `sasl` id has a form that ZooKeeper accepts: a name without `@`, or the Kerberos
/// form `name[/host]@realm`.
fn is_sasl_id(id: &str) -> bool {
    match id.split_once('@') {
        None => true,
        Some((name, realm)) => name.matches('/').count() <= 1 && !realm.contains(['/', '@']),
    }
}

/// Checks that an `x509` id looks like a certificate subject: `name=value` pairs separated by
/// commas (RFC 2253). ZooKeeper also checks that it knows each attribute name.
fn is_subject(id: &str) -> bool {
    let mut parts = Vec::from([String::new()]);
    let mut quoted = false;
    let mut escaped = false;
    for c in id.chars() {
        match c {
            ',' | ';' if !quoted && !escaped => parts.push(String::new()),
            c => parts.last_mut().expect("the list is not empty").push(c),
        }
        quoted ^= c == '"' && !escaped;
        escaped = c == '\\' && !escaped;
    }
    let named = |part: &String| {
        part.split_once('=')
            .is_some_and(|(name, _)| !name.trim().is_empty())
    };
    !quoted && !escaped && parts.iter().all(named)
}

/// The addresses that an ACL entry of the scheme `ip` matches: `address` or `address/bits`.
pub(super) struct IpRange {
    address: IpAddr,
    bits: u32,
}

impl IpRange {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (address, bits) = match text.split_once('/') {
            Some((address, bits)) => (address, Some(bits)),
            None => (text, None),
        };
        let address = address_of_entry(address)?;
        let width = if address.is_ipv4() { 32 } else { 128 };
        let bits = bits.map_or(Some(width), |bits| bits.parse().ok())?;
        (bits <= width).then_some(Self { address, bits })
    }

    pub(super) fn contains(&self, address: IpAddr) -> bool {
        // A prefix of 0 bits matches every address. `checked_shr` returns `None` for that shift.
        match (self.address, address) {
            (IpAddr::V4(own), IpAddr::V4(other)) => {
                let differing = own.to_bits() ^ other.to_bits();
                differing.checked_shr(32 - self.bits).unwrap_or(0) == 0
            }
            (IpAddr::V6(own), IpAddr::V6(other)) => {
                let differing = own.to_bits() ^ other.to_bits();
                differing.checked_shr(128 - self.bits).unwrap_or(0) == 0
            }
            (IpAddr::V4(_), IpAddr::V6(_)) | (IpAddr::V6(_), IpAddr::V4(_)) => false,
        }
    }
}

/// Parses the address of an ACL entry as ZooKeeper does. IPv4 has four decimal numbers, which may
/// have leading zeros. IPv6 must not contain dots.
fn address_of_entry(text: &str) -> Option<IpAddr> {
    if text.contains(':') {
        let address = text.parse().ok().filter(|_| !text.contains('.'));
        return address.map(IpAddr::V6);
    }
    let parts: Option<Vec<u8>> = text.split('.').map(|part| part.parse().ok()).collect();
    let parts: [u8; 4] = parts?.try_into().ok()?;
    Some(parts.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(perms: Perms, scheme: &str, id: &str) -> Acl {
        let who = AuthId::new(scheme, id);
        Acl { perms, who }
    }

    fn ip(address: &str) -> AuthId {
        AuthId::ip(address.parse().unwrap())
    }

    #[test]
    fn a_digest_is_the_sha1_of_user_and_password() {
        // The expected value is from ZooKeeper's documentation and tools.
        assert_eq!(
            AuthId::digest(b"super:test"),
            AuthId::new("digest", "super:D/InIHSb7yEEbrWz8b9l71RjZJU=")
        );
    }

    #[test]
    fn world_entry_grants_only_its_permissions() {
        let acl = [entry(Perms(5), "world", "anyone")];
        assert!(permits(&acl, Perms::READ, &[].into()));
        assert!(permits(&acl, Perms::CREATE, &[ip("10.0.0.1")].into()));
        assert!(!permits(&acl, Perms::WRITE, &[ip("10.0.0.1")].into()));
    }

    #[test]
    fn an_identity_is_compared_whole_and_within_its_scheme() {
        let acl = [entry(Perms::ALL, "digest", "ann:xyz")];
        assert!(permits(
            &acl,
            Perms::WRITE,
            &[AuthId::new("digest", "ann:xyz")].into()
        ));
        assert!(!permits(
            &acl,
            Perms::WRITE,
            &[AuthId::new("digest", "ann:xy")].into()
        ));
        assert!(!permits(
            &acl,
            Perms::WRITE,
            &[AuthId::new("x509", "ann:xyz")].into()
        ));
        assert!(!permits(&acl, Perms::WRITE, &[].into()));
    }

    #[test]
    fn the_superuser_and_an_empty_list_allow_everything() {
        let acl = [entry(Perms::READ, "digest", "ann:xyz")];
        assert!(permits(&acl, Perms::ADMIN, &[AuthId::superuser()].into()));
        assert!(permits(&[], Perms::ADMIN, &[].into()));
    }

    #[test]
    fn an_address_is_compared_under_the_mask() {
        let cases = [
            ("10.1.2.3", "10.1.2.3", true),
            ("10.1.2.3", "10.1.2.4", false),
            ("10.1.2.3", "10.1.0.0/16", true),
            ("10.2.2.3", "10.1.0.0/16", false),
            ("10.1.2.3", "10.1.2.2/31", true),
            ("10.1.2.3", "10.1.2.4/31", false),
            ("192.168.0.1", "0.0.0.0/0", true),
            ("192.168.0.1", "::/0", false),
            ("192.168.0.1", "192.168.0.0/33", false),
            ("192.168.0.1", "nonsense", false),
            ("2001:db8::1", "2001:db8::/32", true),
            ("2001:db9::1", "2001:db8::/32", false),
            ("::ffff:10.1.2.3", "10.1.2.3", true),
        ];
        for (client, range, expected) in cases {
            let acl = [entry(Perms::READ, "ip", range)];
            let permitted = permits(&acl, Perms::READ, &[ip(client)].into());
            assert_eq!(permitted, expected, "{client} in {range}");
        }
    }

    #[test]
    fn auth_entry_expands_to_the_clients_identities() {
        let ann = AuthId::digest(b"ann:secret");
        let ids = [ip("10.0.0.1"), ann.clone()].into();
        let asked = [
            entry(Perms::READ, "world", "anyone"),
            entry(Perms::ALL, "auth", ""),
            entry(Perms::READ, "world", "anyone"),
        ];
        let stored = fixup(&asked, &ids, Schemes::default()).unwrap();
        let expected = [
            entry(Perms::READ, "world", "anyone"),
            entry(Perms::ALL, "digest", &ann.id),
        ];
        assert_eq!(*stored, expected);
        let deny_all = fixup(&asked, &[ip("10.0.0.1")].into(), Schemes::default());
        assert_eq!(deny_all, Err(ErrorCode::InvalidAcl));
    }

    #[test]
    fn a_list_that_is_empty_or_malformed_is_refused() {
        let none = Schemes::default();
        let valid = [
            ("digest", "ann:xyz"),
            ("digest", ":xyz"),
            ("ip", "10.0.0.0/8"),
            ("ip", "::1"),
        ];
        for (scheme, id) in valid {
            let acl = [entry(Perms::ALL, scheme, id)];
            assert_eq!(fixup(&acl, &[].into(), none).as_deref(), Ok(&acl[..]));
        }
        let refused = [
            ("world", "everyone"),
            ("digest", "ann"),
            ("digest", "ann:"),
            ("digest", "ann:x:y"),
            ("ip", "10.0.0.0/33"),
            ("ip", "10.0.0"),
            ("ip", "10.0.0.0/x"),
            ("auth", ""),
            ("sasl", "ann"),
            ("", ""),
        ];
        for (scheme, id) in refused {
            let acl = [entry(Perms::ALL, scheme, id)];
            assert_eq!(
                fixup(&acl, &[].into(), none),
                Err(ErrorCode::InvalidAcl),
                "{scheme}:{id}"
            );
        }
        assert_eq!(fixup(&[], &[].into(), none), Err(ErrorCode::InvalidAcl));
    }

    #[test]
    fn sasl_and_x509_entries_require_the_scheme_to_be_enabled() {
        let schemes = Schemes {
            sasl: true,
            no_digest: false,
            x509: true,
        };
        let cases = [
            ("sasl", "ann", true),
            ("sasl", "ann/host@REALM", true),
            ("sasl", "ann@a@b", false),
            ("sasl", "a/b/c@d", false),
            ("x509", "CN=ann,O=a\\, b", true),
            ("x509", "CN=\"a, b\"", true),
            ("x509", "ann", false),
            ("x509", "CN=ann,", false),
            ("super", "", false),
        ];
        for (scheme, id, valid) in cases {
            let acl = [entry(Perms::ALL, scheme, id)];
            assert_eq!(
                fixup(&acl, &[].into(), schemes).is_ok(),
                valid,
                "{scheme}:{id}"
            );
            assert!(fixup(&acl, &[].into(), Schemes::default()).is_err());
        }
        let digest = [entry(Perms::ALL, "digest", "ann:hash")];
        assert!(fixup(&digest, &[].into(), schemes).is_ok());
        let without = Schemes {
            no_digest: true,
            ..schemes
        };
        assert!(fixup(&digest, &[].into(), without).is_err());
    }

    #[test]
    fn sasl_user_super_matches_only_sasl_entries() {
        let superuser = [AuthId::new("sasl", "super")].into();
        let permitted =
            |scheme| permits(&[entry(Perms::ALL, scheme, "ann")], Perms::READ, &superuser);
        assert!(permitted("sasl") && !permitted("x509") && !permitted("digest"));
    }

    /// The expected lists are the ones that ZooKeeper 3.9.5 stores.
    #[test]
    fn duplicates_are_removed_before_auth_is_expanded() {
        let ann = AuthId::digest(b"ann:secret");
        let ids = [ann.clone()].into();
        let named = entry(Perms::ALL, "digest", &ann.id);
        let auth = |id| entry(Perms::ALL, "auth", id);
        let stored = |asked: &[Acl]| fixup(asked, &ids, Schemes::default()).unwrap().to_vec();
        assert_eq!(stored(&[auth(""), auth("")]), std::slice::from_ref(&named));
        let twice = [named.clone(), named.clone()];
        assert_eq!(stored(&[auth(""), auth("x")]), twice);
        assert_eq!(stored(&[auth(""), named.clone()]), twice);
        assert_eq!(stored(&[named.clone(), named.clone(), auth("")]), twice);
    }

    /// The expected results are those of ZooKeeper 3.9.5.
    #[test]
    fn an_address_is_read_as_java_reads_it() {
        let one = Identities::from([ip("::1")]);
        assert_eq!(one.iter().next().unwrap().id, "0:0:0:0:0:0:0:1");
        for (range, client, meant) in [
            ("127.0.0.01", "127.0.0.1", Some(true)),
            ("0127.0.0.1", "127.0.0.1", Some(true)),
            ("127.0.0.1/08", "127.0.0.1", Some(true)),
            ("127.1", "127.0.0.1", None),
            ("127.0.0.256", "127.0.0.1", None),
            ("::1", "::1", Some(true)),
            ("0:0:0:0:0:0:0:1", "::1", Some(true)),
            ("::1/127", "::1", Some(true)),
            ("::2", "::1", Some(false)),
            ("::ffff:127.0.0.1", "127.0.0.1", None),
        ] {
            let acl = [entry(Perms::ALL, "ip", range)];
            let stored = fixup(&acl, &[].into(), Schemes::default());
            let permitted = stored.map(|acl| permits(&acl, Perms::READ, &[ip(client)].into()));
            assert_eq!(permitted.ok(), meant, "{range}");
        }
    }
}
