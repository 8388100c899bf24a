//! Verifies client certificates and extracts their subjects.
//!
//! A certificate is trusted only if it is in the trust store or chains to it. rustls rejects a
//! certificate that may sign others, such as one from `openssl req -x509`, as the certificate of a
//! client. As in Java, such a certificate is accepted if the trust store contains exactly that
//! certificate. `version1.rs` handles version 1 certificates.
//!
//! Spec: `spec/server/clients.md`. Differs from ZooKeeper: D43 in `spec/deviations.toml`.

use super::error::{StoreProblem, TlsError};
use super::store;
use super::version1::Version1;
use crate::tls::expiry::Expiry;
use crate::tls::settings::{ClientAuth, Trust};
use crate::tls::x509::parse;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::client::verify_server_name;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use std::sync::Arc;
use x509_parser::asn1_rs::{Any, Tag, ToDer};
use x509_parser::prelude::{AttributeTypeAndValue, X509Certificate, X509Name};

/// Verifies client certificates, including those that are themselves in the trust store.
#[derive(Debug)]
pub struct ClientVerifier {
    /// The standard verifier of rustls.
    strict: Arc<dyn ClientCertVerifier>,
    authorities: Vec<CertificateDer<'static>>,
    checks_revocation: bool,
    /// The first expiry among the authorities, and among the revocation lists.
    pub(crate) expiries: Vec<Expiry>,
}

impl ClientVerifier {
    /// Creates a verifier that trusts the authorities in a store. Unless `asked` is
    /// [`ClientAuth::Need`], it also accepts a client without a certificate.
    pub(super) fn load(
        trust: &Trust,
        provider: &Arc<CryptoProvider>,
        asked: ClientAuth,
    ) -> Result<Self, TlsError> {
        let (authorities, roots) = store::authorities(&trust.store)?;
        let lists = trust.revocation_lists.as_ref();
        let revoked = lists.map_or(Ok(Vec::new()), store::revocation_lists)?;
        let mut expiries = Vec::from_iter(Expiry::of_certificates(&trust.store, &authorities));
        expiries.extend(lists.and_then(|store| Expiry::of_lists(store, &revoked)));
        // With lists, a certificate is also rejected if its issuer has no current list, as in Java.
        let builder = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone())
            .with_crls(revoked)
            .enforce_revocation_expiration();
        let strict = match asked {
            ClientAuth::Need => builder.build(),
            ClientAuth::None | ClientAuth::Want => builder.allow_unauthenticated().build(),
        };
        let fail = |error| StoreProblem::Verifier(error).in_store(lists.unwrap_or(&trust.store));
        Ok(Self {
            strict: strict.map_err(fail)?,
            authorities,
            checks_revocation: lists.is_some(),
            expiries,
        })
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn offer_client_auth(&self) -> bool {
        self.strict.offer_client_auth()
    }

    fn client_auth_mandatory(&self) -> bool {
        self.strict.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.strict.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        presented: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if self.authorities.contains(presented)
            && let Some(parsed) = parse(presented)
        {
            check_time(&parsed, now)?;
        } else if let Some(certificate) = Version1::parse(presented) {
            certificate.verify_issuer(&self.authorities)?;
            check_time(&certificate.parsed, now)?;
            // Only rustls checks the lists, and it cannot parse this certificate.
            if self.checks_revocation {
                return Err(CertificateError::UnknownRevocationStatus.into());
            }
        } else {
            self.strict
                .verify_client_cert(presented, intermediates, now)?;
        }
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        presented: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if let Some(certificate) = Version1::parse(presented) {
            return certificate.verify_tls12_signature(message, signed);
        }
        self.strict
            .verify_tls12_signature(message, presented, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        presented: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if let Some(certificate) = Version1::parse(presented) {
            return certificate.verify_tls13_signature(message, signed);
        }
        self.strict
            .verify_tls13_signature(message, presented, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.strict.supported_verify_schemes()
    }
}

fn check_time(presented: &X509Certificate, now: UnixTime) -> Result<(), Error> {
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    if now < presented.validity().not_before.timestamp() {
        return Err(CertificateError::NotValidYet.into());
    }
    if now > presented.validity().not_after.timestamp() {
        return Err(CertificateError::Expired.into());
    }
    Ok(())
}

/// Checks that the first certificate of a chain is for `host`. As in ZooKeeper, the common name
/// counts if the certificate has no subject alternative name.
///
/// # Errors
/// Fails if the certificate is missing, is invalid, or is for other hosts.
pub fn verify_host(chain: &[CertificateDer<'_>], host: &str) -> Result<(), Error> {
    let presented = chain.first().ok_or(Error::NoCertificatesPresented)?;
    if let Some(parsed) = parse(presented)
        && parsed.subject_alternative_name() == Ok(None)
        && let Some(name) = parsed.subject().iter_common_name().last()
        && text(name.attr_value()).is_some_and(|name| name.eq_ignore_ascii_case(host))
    {
        return Ok(());
    }
    let name = ServerName::try_from(host).map_err(|_| CertificateError::NotValidForName)?;
    verify_server_name(&ParsedCertificate::try_from(presented)?, &name)
}

/// Returns the subject of a certificate in Java's format (RFC 2253), or `None` if it cannot be
/// parsed.
pub fn subject(certificate: &CertificateDer<'_>) -> Option<String> {
    parse(certificate).map(|parsed| format_name(parsed.subject()))
}

fn format_name(name: &X509Name) -> String {
    let parts = name.iter_rdn().map(|part| {
        let values: Vec<String> = part.iter().map(attribute).collect();
        values.join("+")
    });
    let mut parts: Vec<String> = parts.collect();
    parts.reverse();
    parts.join(",")
}

/// The attribute types that have short names in RFC 2253.
const NAMES: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.25", "DC"),
    ("0.9.2342.19200300.100.1.1", "UID"),
];

fn attribute(attribute: &AttributeTypeAndValue) -> String {
    let oid = attribute.attr_type().to_id_string();
    let name = NAMES.iter().find(|(known, _)| *known == oid);
    match (name, text(attribute.attr_value())) {
        (Some((_, name)), Some(text)) => format!("{name}={}", escape(&text)),
        (name, _) => {
            let value = attribute.attr_value().to_der_vec().unwrap_or_default();
            let value: String = value.iter().map(|byte| format!("{byte:02x}")).collect();
            format!("{}=#{value}", name.map_or(oid.as_str(), |(_, name)| name))
        }
    }
}

/// Decodes an attribute value if it has a string type.
fn text(value: &Any) -> Option<String> {
    match value.tag() {
        Tag::Utf8String | Tag::PrintableString | Tag::Ia5String => {
            String::from_utf8(value.data.to_vec()).ok()
        }
        Tag::T61String => Some(value.data.iter().map(|byte| char::from(*byte)).collect()),
        Tag::BmpString => {
            let (pairs, rest) = value.data.as_chunks::<2>();
            let units: Vec<u16> = pairs.iter().map(|pair| u16::from_be_bytes(*pair)).collect();
            String::from_utf16(&units).ok().filter(|_| rest.is_empty())
        }
        _ => None,
    }
}

fn escape(text: &str) -> String {
    let blank = |c: char| c == ' ' || c == '\r';
    let first = text.len() - text.trim_start_matches(blank).len();
    let end = text.trim_end_matches(blank).len();
    let mut escaped = String::new();
    for (at, c) in text.char_indices() {
        if ",=+<>#;\"\\".contains(c) || at < first || at >= end {
            escaped.push('\\');
        }
        escaped.push(c);
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::super::acceptor::acceptor;
    use super::*;
    use crate::tls::provider;
    use crate::tls::settings::{Store, Tls};
    use proptest::prelude::*;
    use rustls::pki_types::PrivateKeyDer;
    use rustls::pki_types::pem::PemObject;
    use rustls::{ClientConfig, ClientConnection, RootCertStore, ServerConnection};
    use rustls::{SupportedProtocolVersion, version};
    use std::path::PathBuf;
    use x509_parser::prelude::FromDer;

    fn file(name: &str) -> PathBuf {
        [env!("CARGO_MANIFEST_DIR"), "../../tests/tls", name]
            .iter()
            .collect()
    }

    fn certificate(name: &str) -> CertificateDer<'static> {
        CertificateDer::from_pem_file(file(name)).unwrap()
    }

    fn trust(store: &str, lists: Option<&str>) -> Trust {
        Trust {
            store: Store::new("trust", file(store)),
            revocation_lists: lists.map(|name| Store::new("lists", file(name))),
        }
    }

    fn verifier(store: &str, lists: Option<&str>) -> Result<ClientVerifier, TlsError> {
        let provider = provider().into();
        ClientVerifier::load(&trust(store, lists), &provider, ClientAuth::Need)
    }

    fn verify(verifier: &ClientVerifier, name: &str, seconds: u64) -> Result<(), Error> {
        let now = UnixTime::since_unix_epoch(std::time::Duration::from_secs(seconds));
        let verified = verifier.verify_client_cert(&certificate(name), &[], now);
        verified.map(|_| ())
    }

    /// A time at which all test certificates are valid.
    const NOW: u64 = 3_000_000_000;

    /// Runs a handshake in which the client presents the certificate in the first file, and signs
    /// with the key in the second. Returns the subject that the server sees.
    fn handshake(
        client_auth: ClientAuth,
        presented: Option<[&str; 2]>,
        version: &'static SupportedProtocolVersion,
    ) -> Result<Option<String>, Error> {
        let tls = Tls {
            key_store: Store::new("key", file("server.pem")),
            trust: Some(trust("ca.pem", None)),
            client_auth,
            offered: Default::default(),
        };
        let acceptor = acceptor(&tls).unwrap();
        let mut roots = RootCertStore::empty();
        roots.add(certificate("ca.pem")).unwrap();
        let builder = ClientConfig::builder_with_provider(Arc::new(provider()))
            .with_protocol_versions(&[version])
            .unwrap()
            .with_root_certificates(roots);
        let config = match presented {
            None => builder.with_no_client_auth(),
            Some([name, key]) => {
                let key = PrivateKeyDer::from_pem_file(file(key)).unwrap();
                let key = provider().key_provider.load_private_key(key);
                let own = rustls::sign::CertifiedKey::new(vec![certificate(name)], key.unwrap());
                builder
                    .with_client_cert_resolver(Arc::new(rustls::sign::SingleCertAndKey::from(own)))
            }
        };
        let name = "localhost".try_into().unwrap();
        let mut client = ClientConnection::new(Arc::new(config), name).unwrap();
        let mut server = ServerConnection::new(Arc::clone(acceptor.tls.config())).unwrap();
        for _ in 0..10 {
            let mut bytes = Vec::new();
            while client.wants_write() {
                client.write_tls(&mut bytes).unwrap();
            }
            let mut bytes = &bytes[..];
            while !bytes.is_empty() {
                server.read_tls(&mut bytes).unwrap();
                server.process_new_packets()?;
            }
            let mut bytes = Vec::new();
            while server.wants_write() {
                server.write_tls(&mut bytes).unwrap();
            }
            let mut bytes = &bytes[..];
            while !bytes.is_empty() {
                client.read_tls(&mut bytes).unwrap();
                client.process_new_packets()?;
            }
        }
        assert!(!client.is_handshaking() && !server.is_handshaking());
        let presented = server.peer_certificates();
        Ok(presented.and_then(|presented| subject(&presented[0])))
    }

    #[test]
    fn client_is_identified_by_the_subject_of_a_trusted_certificate() {
        for version in [&version::TLS12, &version::TLS13] {
            for asked in [ClientAuth::Need, ClientAuth::Want] {
                let shows = |name| handshake(asked, Some([name; 2]), version);
                let ann = "CN=ann,OU=a\\+b,O=Acme\\, Inc.,C=DE";
                assert_eq!(shows("client.pem"), Ok(Some(ann.into())));
                assert_eq!(shows("client-v1.pem"), Ok(Some("CN=old".into())));
                for name in ["client.pem", "client-v1.pem"] {
                    let stolen = handshake(asked, Some([name, "server.pem"]), version);
                    assert_eq!(stolen, Err(CertificateError::BadSignature.into()));
                }
                for untrusted in ["untrusted.pem", "untrusted-v1.pem"] {
                    let error = shows(untrusted).unwrap_err();
                    assert!(matches!(error, Error::InvalidCertificate(_)), "{error:?}");
                }
            }
            let nothing = |asked| handshake(asked, None, version);
            assert!(nothing(ClientAuth::Need).is_err());
            assert_eq!(nothing(ClientAuth::Want), Ok(None));
            let shows = handshake(ClientAuth::None, Some(["client.pem"; 2]), version);
            assert_eq!(shows, Ok(None), "no certificate was requested");
        }
    }

    #[test]
    fn certificate_in_the_trust_store_is_accepted_while_it_is_valid() {
        let verifier = verifier("ca.pem", None).unwrap();
        for name in ["ca.pem", "client-v1.pem"] {
            assert_eq!(verify(&verifier, name, NOW), Ok(()));
            let early = verify(&verifier, name, 0);
            assert_eq!(early, Err(CertificateError::NotValidYet.into()));
            let late = verify(&verifier, name, 10_000_000_000);
            assert_eq!(late, Err(CertificateError::Expired.into()));
        }
        assert!(verify(&verifier, "other-ca.pem", NOW).is_err());
    }

    #[test]
    fn version_1_certificate_cannot_bypass_name_constraints() {
        // This authority has the same name and key as the one that signed the certificate.
        let verifier = verifier("constrained-ca.pem", None).unwrap();
        assert!(verify(&verifier, "client-v1.pem", NOW).is_err());
    }

    #[test]
    fn certificate_needs_a_current_revocation_list_that_does_not_contain_it() {
        let check = |lists, name| verify(&verifier("ca.pem", Some(lists)).unwrap(), name, NOW);
        for lists in ["revoked.crl", "revoked.der"] {
            assert_eq!(check(lists, "server.pem"), Ok(()));
            let revoked = check(lists, "client.pem");
            assert_eq!(revoked, Err(CertificateError::Revoked.into()));
            let unknown = CertificateError::UnknownRevocationStatus;
            assert_eq!(check(lists, "client-v1.pem"), Err(unknown.into()));
        }
        let expired = format!("{:?}", check("expired.crl", "server.pem"));
        assert!(expired.contains("ExpiredRevocationList"), "{expired}");
        assert!(check("other-ca.crl", "server.pem").is_err());
        for invalid in ["ca.pem", "store.p12"] {
            let error = verifier("ca.pem", Some(invalid)).unwrap_err().to_string();
            assert!(error.starts_with("lists "), "{error}");
        }
    }

    #[test]
    fn host_matches_an_alternative_name_or_else_the_common_name() {
        let matches = |name, host| verify_host(&[certificate(name)], host).is_ok();
        assert!(matches("server.pem", "127.0.0.1") && !matches("server.pem", "other"));
        assert!(matches("client.pem", "Ann") && !matches("client.pem", "other"));
    }

    #[test]
    fn subject_is_formatted_as_in_java() {
        let cases = [
            (
                "CN=a\\=b\\#c,O=x\\, y",
                "301f310d300b060355040a1304782c2079310e300c06035504030c05613d622363",
            ),
            ("CN=\\#lead", "3010310e300c06035504030c05236c656164"),
            ("CN=\\ sp\\ ", "300f310d300b0603550403130420737020"),
            (
                "1.2.840.113549.1.9.1=#16056140622e63,CN=x",
                "3022310a300806035504031301783114301206092a864886f70d01090116056140622e63",
            ),
            (
                "CN=x+OU=y,C=DE",
                "3023310b30090603550406130244453114300806035504031301783008060355040b130179",
            ),
            (
                "CN=a\\\\b\\\"q\\<\\>\\;",
                "30133111300f06035504030c08615c6222713c3e3b",
            ),
            ("CN=ä", "300d310b300906035504030c02c3a4"),
            (
                "STREET=s,L=l,ST=t,DC=d,UID=u,O=o,OU=p,CN=c",
                "306e310a30080603550403130163310a3008060355040b130170310a3008060355040a13016f3111300f060a0992268993f22c6401011301753111300f060a0992268993f22c640119160164310a30080603550408130174310a3008060355040713016c310a30080603550409130173",
            ),
            (
                "2.5.4.5=#13023132,CN=x",
                "3019310a30080603550403130178310b3009060355040513023132",
            ),
            ("CN=a  b", "300f310d300b0603550403130461202062"),
            ("CN=", "300b3109300706035504031300"),
        ];
        let bytes = |hex: &str| -> Vec<u8> {
            let digits = hex.as_bytes().chunks(2);
            digits
                .map(|d| u8::from_str_radix(std::str::from_utf8(d).unwrap(), 16).unwrap())
                .collect()
        };
        for (java, der) in cases {
            let der = bytes(der);
            let (_, name) = x509_parser::x509::X509Name::from_der(&der).unwrap();
            assert_eq!(format_name(&name), java);
        }
    }

    proptest! {
        #[test]
        fn parser_never_panics(at in any::<prop::sample::Index>(), byte in any::<u8>(), keep in any::<prop::sample::Index>()) {
            let mut bytes = certificate("client-v1.pem").to_vec();
            let index = at.index(bytes.len());
            bytes[index] = byte;
            let _ = subject(&bytes.clone().into());
            bytes.truncate(keep.index(bytes.len()));
            let _ = subject(&bytes.clone().into());
            let _ = verify_host(&[bytes.into()], "old");
        }
    }
}
