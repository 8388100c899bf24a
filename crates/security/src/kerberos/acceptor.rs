//! The server side of a login (RFC 4752, section 3.2).
//!
//! ```text
//! client                                  server
//! ticket and authenticator (AP-REQ)  ->
//!                                    <-   proof of its identity (AP-REP)  \ only with mutual
//! empty token                        ->                                   / authentication
//!                                    <-   signed offer: no security layer
//! signed choice                      ->
//! ```
//!
//! Spec: `spec/server/kerberos.md`. Differs from ZooKeeper: D186 in `spec/deviations.toml`.

use crate::kerberos::messages::{AES_TYPES, GSS_CHECKSUM, GSS_FLAGS_OFFSET, GSS_MUTUAL};
use crate::kerberos::messages::{aes_key, parse_time, random_number, unix_seconds};
use crate::kerberos::replay::ReplayCache;
use crate::kerberos::wrap::{Direction, NO_SECURITY_LAYER};
use crate::kerberos::{Keytab, LoginError, Principal, Settings, Step};
use keepright_platform::fs::{FileId, change_time};
use kerbcore::KerberosKey;
use kerbcore::acceptor::{ApReq, Authenticator, EncTicketPart, build_ap_rep};
use kerbcore::acceptor::{parse_ap_req, parse_authenticator, parse_enc_ticket_part};
use kerbcore::client::{AP_OPTS_MUTUAL_REQUIRED, KU_AP_REQ_AUTH};
use kerbcore::gss::{TOK_ID_AP_REP, TOK_ID_AP_REQ};
use kerbcore::gss::{initial_context_token, parse_initial_context_token};
use kerbcore::messages::Ticket;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::SystemTime;

/// The size limit of a token. Active Directory issues the largest tickets, of up to 64 kB.
const MAX_TOKEN_BYTES: usize = 1 << 17;
/// The capacity of the replay cache. With the default clock skew of five minutes, it allows 3,000
/// logins per second.
const MAX_REPLAY_ENTRIES: usize = 1_000_000;
/// The flag of a postdated ticket that the KDC has not validated yet.
pub(crate) const INVALID_TICKET: u32 = 1 << 24;
/// ZooKeeper's offer: no security layer, and a buffer size of 65,536 bytes.
const OFFER: [u8; 4] = [NO_SECURITY_LAYER, 1, 0, 0];

/// Verifies logins. All connections of a server share one acceptor.
pub struct Acceptor {
    settings: Settings,
    keytab: Mutex<(FileVersion, Arc<Keytab>)>,
    replay_cache: Mutex<ReplayCache>,
}

/// The id, the size and the time of the last change of a file, or `None` if it does not exist.
type FileVersion = Option<(FileId, u64, i128)>;

/// The state of the login on one connection.
#[derive(Debug, Default)]
pub struct Exchange(State);

#[derive(Debug, Default)]
enum State {
    #[default]
    AwaitingTicket,
    /// The server has authenticated, and the client must acknowledge that.
    AwaitingAcknowledgement {
        offer: Vec<u8>,
        client: Client,
    },
    AwaitingChoice(Client),
    Finished,
}

/// The content of a valid first token.
struct Verified {
    principal: Principal,
    session_key: KerberosKey,
    authenticator: Authenticator,
    is_mutual: bool,
}

/// A client whose first token was valid, and that must still send its choice.
#[derive(Debug)]
struct Client {
    principal: Principal,
    incoming: Direction,
}

impl Acceptor {
    /// Creates an acceptor, and reads its keytab. While the keytab is unusable, all logins fail.
    /// Use [`Keytab::load`] to check it beforehand.
    pub fn new(settings: Settings) -> Self {
        let acceptor = Self {
            settings,
            keytab: Mutex::default(),
            replay_cache: Mutex::new(ReplayCache::new(MAX_REPLAY_ENTRIES)),
        };
        acceptor.current_keytab();
        acceptor
    }

    /// Handles the next token of a client at the time `now`.
    ///
    /// # Errors
    /// Fails if the token is invalid. The exchange is then finished.
    pub fn step(
        &self,
        exchange: &mut Exchange,
        token: &[u8],
        now: SystemTime,
    ) -> Result<Step, LoginError> {
        let (state, step) = match std::mem::replace(&mut exchange.0, State::Finished) {
            _ if token.len() > MAX_TOKEN_BYTES => return Err(LoginError::Malformed("token")),
            State::AwaitingTicket => self.on_ticket(token, unix_seconds(now))?,
            State::AwaitingAcknowledgement { offer, client } if token.is_empty() => {
                (State::AwaitingChoice(client), Step::Challenge(offer))
            }
            State::AwaitingAcknowledgement { .. } => {
                return Err(LoginError::Malformed("acknowledgement"));
            }
            State::AwaitingChoice(client) => (State::Finished, self.on_choice(&client, token)?),
            State::Finished if token.is_empty() => (State::Finished, Step::Nothing),
            State::Finished => return Err(LoginError::Finished),
        };
        exchange.0 = state;
        Ok(step)
    }

    fn on_ticket(&self, token: &[u8], now: i64) -> Result<(State, Step), LoginError> {
        let Verified {
            principal,
            session_key,
            authenticator,
            is_mutual,
        } = self.verify(token, now)?;
        let key = match &authenticator.subkey {
            Some(subkey) => aes_key(subkey.keytype, &subkey.keyvalue)?,
            None => session_key.clone(),
        };
        let direction = |is_from_server, sequence_number| Direction {
            key: key.clone(),
            is_from_server,
            is_server_key: false,
            sequence_number,
        };
        let client_number = authenticator.seq_number.unwrap_or(0);
        let client = Client {
            principal,
            incoming: direction(false, client_number),
        };
        if !is_mutual {
            // Without an AP-REP, both sides start with the client's sequence number.
            let offer = direction(true, client_number).wrap(&OFFER);
            return Ok((State::AwaitingChoice(client), Step::Challenge(offer)));
        }
        let server_number = random_number();
        let reply = build_ap_rep(&session_key, &authenticator, None, Some(server_number));
        let offer = direction(true, server_number).wrap(&OFFER);
        Ok((
            State::AwaitingAcknowledgement { offer, client },
            Step::Challenge(initial_context_token(TOK_ID_AP_REP, &reply)),
        ))
    }

    fn on_choice(&self, client: &Client, token: &[u8]) -> Result<Step, LoginError> {
        // After the layer and a buffer size, the choice contains the name under which the client
        // wants to act. It is ignored, because only the ticket determines the identity.
        match client.incoming.unwrap(token)?[..] {
            [NO_SECURITY_LAYER, _, _, _, ..] => {
                let user = self.settings.names.user(&client.principal);
                Ok(Step::Authenticated(user))
            }
            _ => Err(LoginError::SecurityLayer),
        }
    }

    /// Performs the checks of RFC 4120, section 3.2.3, on the first token of a client.
    fn verify(&self, token: &[u8], now: i64) -> Result<Verified, LoginError> {
        if token.len() > MAX_TOKEN_BYTES {
            return Err(LoginError::Malformed("token"));
        }
        let Ok((TOK_ID_AP_REQ, request)) = parse_initial_context_token(token) else {
            return Err(LoginError::OtherMechanism);
        };
        let request = parse_ap_req(&request).map_err(|_| LoginError::Malformed("first token"))?;
        let ticket = self.open_ticket(&request.ticket)?;
        let principal = Principal::from_wire(&ticket.cname, &ticket.crealm);
        if !principal.is_plain() {
            return Err(LoginError::UnusableName(principal));
        }
        let session_key = aes_key(ticket.key.keytype, &ticket.key.keyvalue)?;
        let plaintext = session_key.decrypt(KU_AP_REQ_AUTH, &request.enc_auth.cipher);
        let plaintext = plaintext.map_err(|_| LoginError::Integrity("authenticator"))?;
        let authenticator =
            parse_authenticator(&plaintext).map_err(|_| LoginError::Malformed("authenticator"))?;
        if Principal::from_wire(&authenticator.cname, &authenticator.crealm) != principal {
            return Err(LoginError::OtherClient(principal));
        }
        let is_mutual = is_mutual(&request, &authenticator)?;
        let client_time = parse_time(&authenticator.ctime)?;
        self.check_times(&principal, &ticket, client_time, now)?;
        self.check_replay(&principal, &request, client_time, now)?;
        Ok(Verified {
            principal,
            session_key,
            authenticator,
            is_mutual,
        })
    }

    /// Decrypts a ticket with a key of this server's principal. Other keys in the keytab are never
    /// used, so a ticket for another service on the same host is rejected.
    fn open_ticket(&self, ticket: &Ticket) -> Result<EncTicketPart, LoginError> {
        let requested = Principal::from_wire(&ticket.sname, &ticket.realm);
        if !requested.is_same_service(&self.settings.principal) {
            let own = self.settings.principal.clone();
            return Err(LoginError::WrongService { requested, own });
        }
        if !AES_TYPES.contains(&ticket.enc_part.etype) {
            return Err(LoginError::UnsupportedEncryption(ticket.enc_part.etype));
        }
        let plaintext = self.current_keytab().decrypt(&ticket.enc_part)?;
        parse_enc_ticket_part(&plaintext).map_err(|_| LoginError::Malformed("ticket"))
    }

    fn check_times(
        &self,
        client: &Principal,
        ticket: &EncTicketPart,
        client_time: i64,
        now: i64,
    ) -> Result<(), LoginError> {
        let offset_s = client_time - now;
        let limit_s = i64::from(self.settings.clock_skew_s);
        if offset_s.abs() > limit_s {
            return Err(LoginError::ClockSkew {
                client: client.clone(),
                offset_s,
                limit_s,
            });
        }
        let start = parse_time(ticket.starttime.as_ref().unwrap_or(&ticket.authtime))?;
        if start - now > limit_s || ticket.flags & INVALID_TICKET != 0 {
            return Err(LoginError::NotYetValid(client.clone()));
        }
        if now - parse_time(&ticket.endtime)? > limit_s {
            return Err(LoginError::Expired(client.clone()));
        }
        Ok(())
    }

    fn check_replay(
        &self,
        client: &Principal,
        request: &ApReq,
        client_time: i64,
        now: i64,
    ) -> Result<(), LoginError> {
        let tag = request.enc_auth.cipher.last_chunk();
        let tag = tag.ok_or(LoginError::Malformed("authenticator"))?;
        let mut cache = self.replay_cache.lock();
        cache.expire(now - i64::from(self.settings.clock_skew_s));
        cache.insert(client, client_time, *tag)
    }

    /// Returns the keys, after reading the keytab again if it has changed.
    ///
    /// The KDC issues tickets with a new key immediately, so a periodic check would reject some
    /// logins. If the new file is unusable, the previous keys remain.
    fn current_keytab(&self) -> Arc<Keytab> {
        let path = &self.settings.keytab;
        let principal = &self.settings.principal;
        let file = FileId::at(path).ok().zip(path.metadata().ok());
        let version = file.map(|(id, it)| (id, it.len(), change_time(&it)));
        let (known_version, keytab) = &mut *self.keytab.lock();
        if std::mem::replace(known_version, version) != version {
            match Keytab::load(path, principal) {
                Ok(new) => {
                    tracing::info!(%principal, key_versions = ?new.versions(), "loaded keytab");
                    *keytab = Arc::new(new);
                }
                Err(error) => {
                    tracing::error!(%error, "failed to reload keytab; keeping the old keys");
                }
            }
        }
        Arc::clone(keytab)
    }
}

/// Returns whether the client expects an AP-REP. Fails if the authenticator belongs to a protocol
/// that uses Kerberos without the GSS-API.
fn is_mutual(request: &ApReq, authenticator: &Authenticator) -> Result<bool, LoginError> {
    let checksum = authenticator.cksum.as_ref();
    let checksum = checksum.filter(|it| it.cksumtype == GSS_CHECKSUM);
    let flags = checksum.and_then(|it| it.checksum.get(GSS_FLAGS_OFFSET));
    let flags = flags.ok_or(LoginError::Malformed("checksum of the authenticator"))?;
    Ok(flags & GSS_MUTUAL != 0 || request.ap_options & AP_OPTS_MUTUAL_REQUIRED != 0)
}
