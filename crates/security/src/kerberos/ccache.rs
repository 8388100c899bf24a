//! Reads the tickets that `kinit` has stored in a file.
//!
//! The format is version 4 of MIT's "Credential cache file format".
//!
//! Spec: `spec/server/kerberos.md`.

use crate::kerberos::Principal;
use crate::kerberos::messages::aes_key;
use crate::kerberos::reader::{Reader, text};
use kerbcore::KerberosKey;
use kerbcore::messages::Ticket;

pub(crate) const MAGIC: [u8; 2] = [5, 4];

/// A ticket, and the session key with which its client proves that it owns the ticket.
#[derive(Clone, Debug)]
pub(crate) struct Credential {
    pub(crate) client: Principal,
    pub(crate) service: Principal,
    pub(crate) key: KerberosKey,
    /// The end of the ticket's lifetime, in seconds since the Unix epoch.
    pub(crate) expires_at: i64,
    pub(crate) ticket: Ticket,
}

/// The tickets of one user.
#[derive(Debug)]
pub struct TicketCache {
    pub(crate) user: Principal,
    pub(crate) credentials: Vec<Credential>,
}

impl TicketCache {
    /// Parses the content of a credential cache. Returns `None` if it is malformed.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let mut file = Reader(bytes.strip_prefix(&MAGIC)?);
        let _header = file.bytes16()?;
        let user = principal(&mut file)?;
        let mut credentials = Vec::new();
        while !file.0.is_empty() {
            let client = principal(&mut file)?;
            let service = principal(&mut file)?;
            let key = aes_key(file.u16()?.into(), file.bytes32()?);
            let _authenticated_at = file.u32()?;
            let _starts_at = file.u32()?;
            let expires_at = file.u32()?.into();
            let _renewable_until = file.u32()?;
            let _is_user_to_user = file.u8()?;
            let _flags = file.u32()?;
            // The addresses and the authorization data are lists of typed values.
            for _ in 0..2 {
                for _ in 0..file.u32()? {
                    let _type = file.u16()?;
                    let _value = file.bytes32()?;
                }
            }
            let ticket = Ticket::decode(file.bytes32()?);
            let _second_ticket = file.bytes32()?;
            // The cache also stores settings in entries that have neither a key nor a ticket.
            if let (Ok(key), Ok(ticket)) = (key, ticket) {
                credentials.push(Credential {
                    client,
                    service,
                    key,
                    expires_at,
                    ticket,
                });
            }
        }
        Some(Self { user, credentials })
    }

    /// Returns the user's ticket for `service`, unless it has expired.
    pub(crate) fn find(&self, service: &Principal, now: i64) -> Option<&Credential> {
        let mut valid = self.credentials.iter().filter(|it| it.expires_at > now);
        valid.rfind(|it| it.client == self.user && it.service == *service)
    }
}

fn principal(file: &mut Reader<'_>) -> Option<Principal> {
    let _name_type = file.u32()?;
    let count = file.u32()?;
    let realm = text(file.bytes32()?);
    let components = (0..count).map(|_| file.bytes32().map(text));
    let components = components.collect::<Option<_>>()?;
    Some(Principal { components, realm })
}
