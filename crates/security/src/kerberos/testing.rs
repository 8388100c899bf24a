//! Creates keytabs, tickets and ticket caches without a KDC, for tests and fuzz targets.
//!
//! All keys are derived from their version number, so they are not secret.

use crate::kerberos::ccache::Credential;
use crate::kerberos::messages::{ap_request, encrypt, flags, format_time, sequence, unix_seconds};
use crate::kerberos::{Login, NameMapping, Principal, Rules, Settings, ccache, keytab};
use kerbcore::acceptor::KU_TICKET;
use kerbcore::client::KU_AP_REQ_AUTH;
use kerbcore::der::{application, encode_integer, encode_octet_string};
use kerbcore::gss::{TOK_ID_AP_REQ, initial_context_token};
use kerbcore::types::{EncryptionKey, encode_realm};
use kerbcore::{Enctype, KerberosKey};
use std::path::Path;
use std::time::SystemTime;

/// The realm of all principals that name none.
pub const REALM: &str = "EXAMPLE.ORG";
/// The principal of the server.
pub const SERVICE: &str = "zookeeper/localhost";
/// The version number from which all session keys are derived.
const SESSION_KEY: u32 = 0xee;

/// Parses a principal.
///
/// # Panics
/// Panics if `name` is not a principal.
pub fn principal(name: &str) -> Principal {
    Principal::parse(name, Some(REALM)).expect("the name is a principal")
}

/// Returns the default settings of a server with this keytab.
pub fn settings(keytab: &Path) -> Settings {
    Settings {
        principal: principal(SERVICE),
        keytab: keytab.to_owned(),
        clock_skew_s: 300,
        names: NameMapping {
            rules: Rules::parse("DEFAULT").expect("the rule is valid"),
            default_realm: REALM.to_owned(),
            remove_host: false,
            remove_realm: false,
        },
    }
}

/// Returns a keytab with a key for each principal, key version and encryption type.
pub fn keytab(entries: &[(&str, u32, i32)]) -> Vec<u8> {
    let counted = |bytes: &[u8]| [&(bytes.len() as u16).to_be_bytes(), bytes].concat();
    let mut file = keytab::MAGIC.to_vec();
    for &(name, version, encryption_type) in entries {
        let Principal { components, realm } = principal(name);
        let mut entry = (components.len() as u16).to_be_bytes().to_vec();
        for part in [realm].iter().chain(&components) {
            entry.extend(counted(part.as_bytes()));
        }
        entry.extend([0; 8]); // The name type and the timestamp.
        entry.push(version as u8);
        entry.extend((encryption_type as u16).to_be_bytes());
        entry.extend(counted(key(version, encryption_type).key()));
        entry.extend(version.to_be_bytes());
        file.extend(counted32(&entry));
    }
    file
}

/// The content of a ticket.
#[derive(Clone, Debug)]
pub struct Ticket {
    /// The owner of the ticket.
    pub client: Principal,
    /// The service for which it is valid.
    pub service: Principal,
    /// The version of the service's key.
    pub key_version: u32,
    /// The encryption type of the service's key and of the session key.
    pub encryption_type: i32,
    /// The start of the lifetime, in seconds since the Unix epoch.
    pub starts_at: i64,
    /// The end of the lifetime, in seconds since the Unix epoch.
    pub expires_at: i64,
    /// The ticket flags.
    pub flags: u32,
}

impl Ticket {
    /// Returns a ticket for [`SERVICE`] with key version 1 and encryption type 18. It is valid for
    /// an hour.
    pub fn new(client: &str, now: SystemTime) -> Self {
        Self {
            client: principal(client),
            service: principal(SERVICE),
            key_version: 1,
            encryption_type: 18,
            starts_at: unix_seconds(now),
            expires_at: unix_seconds(now) + 3600,
            flags: 0,
        }
    }

    /// Starts a login with this ticket, and returns its first token.
    pub fn login(&self, is_mutual: bool, now: SystemTime) -> (Login, Vec<u8>) {
        Login::start(&self.credential(), is_mutual, now)
    }

    /// Returns a credential cache that contains only this ticket.
    pub fn cache(&self) -> Vec<u8> {
        let name = |Principal { components, realm }: &Principal| {
            let parts = std::iter::once(realm).chain(components);
            let parts = Vec::from_iter(parts.flat_map(|part| counted32(part.as_bytes())));
            [&[0; 4], &(components.len() as u32).to_be_bytes(), &*parts].concat()
        };
        let credential = self.credential();
        let mut file = [&ccache::MAGIC[..], &[0, 0]].concat();
        file.extend(
            [&self.client, &self.client, &self.service]
                .map(name)
                .concat(),
        );
        file.extend((self.encryption_type as u16).to_be_bytes());
        file.extend(counted32(credential.key.key()));
        for time in [self.starts_at, self.starts_at, self.expires_at, 0] {
            file.extend((time as u32).to_be_bytes());
        }
        file.extend([0; 13]); // There are no flags, addresses or authorization data.
        file.extend(counted32(&credential.ticket.encode()));
        file.extend(counted32(&[]));
        file
    }

    /// Returns the plaintext of the ticket's encrypted part.
    pub fn plaintext(&self) -> Vec<u8> {
        let session_key = EncryptionKey {
            keytype: self.encryption_type,
            keyvalue: self.session_key().key().to_vec(),
        };
        let transited = [(0, encode_integer(1)), (1, encode_octet_string(&[]))];
        let fields = [
            (0, flags(self.flags)),
            (1, session_key.encode()),
            (2, encode_realm(&self.client.realm)),
            (3, self.client.wire_name().encode()),
            (4, sequence(&transited)),
            (5, format_time(self.starts_at).encode()),
            (7, format_time(self.expires_at).encode()),
        ];
        application(3, &sequence(&fields))
    }

    /// Returns the plaintext of a valid authenticator.
    pub fn authenticator(&self, now: SystemTime) -> Vec<u8> {
        let authenticator = crate::kerberos::initiator::authenticator(&self.client, true, now);
        authenticator.encode()
    }

    /// Returns a first token that contains arbitrary plaintexts, encrypted with this ticket's keys.
    pub fn token_with(&self, ticket: &[u8], authenticator: &[u8]) -> Vec<u8> {
        let authenticator = encrypt(&self.session_key(), KU_AP_REQ_AUTH, authenticator);
        let request = ap_request(0, &self.seal(ticket), &authenticator);
        initial_context_token(TOK_ID_AP_REQ, &request)
    }

    pub(crate) fn credential(&self) -> Credential {
        Credential {
            client: self.client.clone(),
            service: self.service.clone(),
            key: self.session_key(),
            expires_at: self.expires_at,
            ticket: self.seal(&self.plaintext()),
        }
    }

    fn session_key(&self) -> KerberosKey {
        key(SESSION_KEY, self.encryption_type)
    }

    fn seal(&self, plaintext: &[u8]) -> kerbcore::messages::Ticket {
        let service_key = key(self.key_version, self.encryption_type);
        let mut enc_part = encrypt(&service_key, KU_TICKET, plaintext);
        enc_part.kvno = Some(self.key_version);
        kerbcore::messages::Ticket {
            tkt_vno: 5,
            realm: self.service.realm.clone(),
            sname: self.service.wire_name(),
            enc_part,
        }
    }
}

fn key(version: u32, encryption_type: i32) -> KerberosKey {
    let kind = Enctype::from_i32(encryption_type).expect("the encryption type exists");
    KerberosKey::new(kind, vec![version as u8; kind.key_len()]).expect("the length is right")
}

fn counted32(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u32).to_be_bytes(), bytes].concat()
}
