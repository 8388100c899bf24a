//! The client side of a login (RFC 4752, section 3.1), for keepright's tools.
//!
//! The client always asks for mutual authentication, so it detects a server that lacks the key of
//! the service.
//!
//! Spec: `spec/server/kerberos.md`.

use crate::kerberos::ccache::Credential;
use crate::kerberos::messages::{Authenticator, GSS_CHECKSUM, GSS_FLAGS_OFFSET, GSS_MUTUAL};
use crate::kerberos::messages::{aes_key, ap_request, encrypt, random_number, unix_seconds};
use crate::kerberos::reader::read_file;
use crate::kerberos::wrap::{Direction, NO_SECURITY_LAYER};
use crate::kerberos::{FileError, LoginError, Principal, Profile, TicketCache, kdc};
use kerbcore::KerberosKey;
use kerbcore::client::{AP_OPTS_MUTUAL_REQUIRED, KU_AP_REP_ENC_PART, KU_AP_REQ_AUTH};
use kerbcore::client::{parse_ap_rep, verify_ap_rep};
use kerbcore::gss::{TOK_ID_AP_REP, TOK_ID_AP_REQ};
use kerbcore::gss::{initial_context_token, parse_initial_context_token};
use kerbcore::types::{Checksum, KerberosTime};
use parking_lot::Mutex;
use std::env;
use std::path::PathBuf;
use std::time::SystemTime;

/// The GSS-API flags for sequencing and integrity, which RFC 4752 requires.
const GSS_SEQUENCE_AND_INTEGRITY: u8 = 8 | 32;
/// The choice of the client: no security layer, and therefore no buffer.
const CHOICE: [u8; 4] = [NO_SECURITY_LAYER, 0, 0, 0];

/// The reason why a login cannot start.
#[derive(Debug, thiserror::Error)]
pub enum InitiatorError {
    /// `krb5.conf` cannot be read.
    #[error(transparent)]
    Profile(FileError),
    /// The ticket cache is missing or malformed, or its tickets have expired.
    #[error("no Kerberos ticket: {0}; run kinit")]
    NoTicket(FileError),
    /// The ticket cache with this name is not a file.
    #[error(
        "the Kerberos ticket cache {0} is not a file; set KRB5CCNAME=FILE:PATH, and run kinit again"
    )]
    UnsupportedCache(String),
    /// The name of the service is malformed.
    #[error("`{0}` is not a Kerberos principal of the form service[/host][@REALM]")]
    InvalidService(String),
    /// The KDC did not issue a ticket for this service.
    #[error("cannot get a Kerberos ticket for {0}: {1}")]
    NoServiceTicket(Principal, String),
}

/// Starts logins with the tickets of the current user.
pub struct Initiator {
    profile: Profile,
    cache_path: PathBuf,
    service: String,
    /// The tickets that this process has requested. It never writes to the user's cache.
    requested: Mutex<Vec<Credential>>,
}

/// A login whose first token has been created.
#[derive(Debug)]
pub struct Login {
    session_key: KerberosKey,
    timestamp: (KerberosTime, i32),
    pub(crate) outgoing: Direction,
    /// The state for verifying the server's offer, once the server has authenticated.
    incoming: Option<Direction>,
}

impl Initiator {
    /// Creates an initiator that uses the ticket cache in `KRB5CCNAME`, or `/tmp/krb5cc_UID`.
    ///
    /// `service` has the form `service[/host][@REALM]`. The host defaults to that of each server,
    /// and the realm to that of the host in `krb5.conf`, or else to that of the user.
    ///
    /// # Errors
    /// Fails if `krb5.conf` is unreadable, or if the user has no valid ticket.
    pub fn from_environment(service: &str, uid: u32) -> Result<Self, InitiatorError> {
        let name = env::var("KRB5CCNAME").unwrap_or(format!("/tmp/krb5cc_{uid}"));
        let cache_path = match name.split_once(':') {
            Some(("FILE", path)) => path.into(),
            Some((kind, _)) if !kind.contains('/') => {
                return Err(InitiatorError::UnsupportedCache(name));
            }
            _ => name.into(),
        };
        let initiator = Self {
            profile: Profile::load(None).map_err(InitiatorError::Profile)?,
            cache_path,
            service: service.to_owned(),
            requested: Mutex::default(),
        };
        let cache = initiator.read_cache(unix_seconds(SystemTime::now()))?;
        initiator.service_on("localhost", &cache.user)?;
        Ok(initiator)
    }

    /// Starts a login at the server on `host`, and returns its first token. This blocks while it
    /// requests a ticket from the KDC.
    ///
    /// # Errors
    /// Fails if no ticket for the server can be obtained.
    pub fn login(&self, host: &str) -> Result<(Login, Vec<u8>), InitiatorError> {
        let credential = self.credential(host)?;
        Ok(Login::start(&credential, true, SystemTime::now()))
    }

    fn credential(&self, host: &str) -> Result<Credential, InitiatorError> {
        let now = unix_seconds(SystemTime::now());
        // The file is read each time, because the user may have renewed the tickets.
        let mut cache = self.read_cache(now)?;
        let service = self.service_on(host, &cache.user)?;
        let mut requested = self.requested.lock();
        requested.retain(|it| it.expires_at > now);
        cache.credentials.extend(requested.iter().cloned());
        // Each ticket on this path lets the client request the next one.
        let home = &cache.user.realm;
        let mut path = vec![
            granting_service(home, home),
            granting_service(&service.realm, home),
            service,
        ];
        path.dedup();
        let mut credential = None;
        for service in &path {
            credential = match (cache.find(service, now), credential) {
                (Some(known), _) => Some(known.clone()),
                (None, None) => None,
                (None, Some(granting)) => {
                    let new = kdc::request_ticket(&self.profile, &granting, service)?;
                    requested.push(new.clone());
                    Some(new)
                }
            };
        }
        credential.ok_or_else(|| self.no_ticket("there is no valid ticket-granting ticket"))
    }

    fn read_cache(&self, now: i64) -> Result<TicketCache, InitiatorError> {
        let bytes = read_file(&self.cache_path).map_err(InitiatorError::NoTicket)?;
        let cache = TicketCache::parse(&bytes);
        let cache = cache.ok_or_else(|| self.no_ticket("the file is not a ticket cache"))?;
        if cache.credentials.iter().all(|it| it.expires_at <= now) {
            return Err(self.no_ticket("all tickets have expired or do not use AES"));
        }
        Ok(cache)
    }

    fn no_ticket(&self, problem: &str) -> InitiatorError {
        InitiatorError::NoTicket(FileError::new(&self.cache_path, problem))
    }

    /// Returns the principal of the server on `host`. The host name is not resolved, because an
    /// attacker who controls DNS could then choose the principal.
    fn service_on(&self, host: &str, user: &Principal) -> Result<Principal, InitiatorError> {
        let host = host.trim_end_matches('.').to_ascii_lowercase();
        let realm = self.profile.realm_of_host(&host).unwrap_or(&user.realm);
        let service = Principal::parse(&self.service, Some(realm));
        let mut service =
            service.ok_or_else(|| InitiatorError::InvalidService(self.service.clone()))?;
        if service.components.len() == 1 {
            service.components.push(host);
        }
        Ok(service)
    }
}

/// Returns the principal with which the KDC of `issuer` grants access to the KDC of `realm`.
fn granting_service(realm: &str, issuer: &str) -> Principal {
    Principal {
        components: vec!["krbtgt".to_owned(), realm.to_owned()],
        realm: issuer.to_owned(),
    }
}

/// Returns the authenticator for the first token of a login.
pub(crate) fn authenticator(
    client: &Principal,
    is_mutual: bool,
    now: SystemTime,
) -> Authenticator<'_> {
    // The checksum has the length of the channel bindings, empty bindings, and the flags.
    let mut checksum = vec![0; GSS_FLAGS_OFFSET + 4];
    checksum[0] = 16;
    checksum[GSS_FLAGS_OFFSET] = GSS_SEQUENCE_AND_INTEGRITY | (u8::from(is_mutual) * GSS_MUTUAL);
    Authenticator {
        client,
        checksum: Checksum {
            cksumtype: GSS_CHECKSUM,
            checksum,
        },
        time: now,
        sequence_number: random_number(),
    }
}

fn first_token(
    credential: &Credential,
    authenticator: &Authenticator<'_>,
    is_mutual: bool,
) -> Vec<u8> {
    let encrypted = encrypt(&credential.key, KU_AP_REQ_AUTH, &authenticator.encode());
    let options = u32::from(is_mutual) * AP_OPTS_MUTUAL_REQUIRED;
    let request = ap_request(options, &credential.ticket, &encrypted);
    initial_context_token(TOK_ID_AP_REQ, &request)
}

impl Login {
    /// Returns a login and its first token.
    pub(crate) fn start(
        credential: &Credential,
        is_mutual: bool,
        now: SystemTime,
    ) -> (Self, Vec<u8>) {
        let authenticator = authenticator(&credential.client, is_mutual, now);
        let key = &credential.key;
        let direction = |is_from_server| Direction {
            key: key.clone(),
            is_from_server,
            is_server_key: false,
            sequence_number: authenticator.sequence_number,
        };
        let login = Self {
            session_key: key.clone(),
            timestamp: authenticator.timestamp(),
            outgoing: direction(false),
            incoming: (!is_mutual).then(|| direction(true)),
        };
        (login, first_token(credential, &authenticator, is_mutual))
    }

    /// Verifies a token of the server. Returns the response, and whether it is the last one.
    ///
    /// # Errors
    /// Fails if the token does not come from the service, or if it requires a security layer.
    pub fn step(&mut self, token: &[u8]) -> Result<(Vec<u8>, bool), LoginError> {
        let Some(incoming) = &self.incoming else {
            let incoming = self.verify_server(token);
            self.incoming = Some(incoming.ok_or(LoginError::Integrity("reply of the server"))?);
            return Ok((Vec::new(), false));
        };
        match incoming.unwrap(token)?[..] {
            [layers, _, _, _] if layers & NO_SECURITY_LAYER != 0 => {
                Ok((self.outgoing.wrap(&CHOICE), true))
            }
            _ => Err(LoginError::SecurityLayer),
        }
    }

    /// Checks that the server could decrypt the timestamp of the authenticator.
    fn verify_server(&mut self, token: &[u8]) -> Option<Direction> {
        let Ok((TOK_ID_AP_REP, reply)) = parse_initial_context_token(token) else {
            return None;
        };
        let encrypted = parse_ap_rep(&reply).ok()?.cipher;
        let plaintext = self.session_key.decrypt(KU_AP_REP_ENC_PART, &encrypted);
        let (KerberosTime(seconds), microseconds) = &self.timestamp;
        let reply = verify_ap_rep(&plaintext.ok()?, seconds, *microseconds).ok()?;
        if let Some(subkey) = &reply.subkey {
            self.outgoing.key = aes_key(subkey.keytype, &subkey.keyvalue).ok()?;
            self.outgoing.is_server_key = true;
        }
        Some(Direction {
            key: self.outgoing.key.clone(),
            is_from_server: true,
            is_server_key: self.outgoing.is_server_key,
            sequence_number: reply.seq_number.unwrap_or(0),
        })
    }
}
