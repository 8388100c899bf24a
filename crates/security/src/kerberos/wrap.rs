//! The signed tokens in which the two sides agree on a security layer (RFC 4752, section 3.3).
//!
//! They are Wrap tokens without confidentiality (RFC 4121, section 4.2.6.2). `kerbcore` computes
//! the checksum, but this module adds the header: the library's own Wrap tokens use a key usage
//! that MIT Kerberos and Java reject.
//!
//! Spec: `spec/server/kerberos.md`.

use crate::kerberos::LoginError;
use kerbcore::KerberosKey;
use kerbcore::crypto::{KG_USAGE_ACCEPTOR_SEAL, KG_USAGE_INITIATOR_SEAL};
use subtle::ConstantTimeEq;

/// The bit for "no security layer" in the first byte of an offer or a choice.
pub(crate) const NO_SECURITY_LAYER: u8 = 1;

const HEADER_BYTES: usize = 16;
const SENT_BY_ACCEPTOR: u8 = 1;
const ACCEPTOR_SUBKEY: u8 = 4;

/// The key and the header fields for the one Wrap token that a side sends.
#[derive(Debug)]
pub(crate) struct Direction {
    pub(crate) key: KerberosKey,
    pub(crate) is_from_server: bool,
    /// Whether the server chose the key. keepright and ZooKeeper never do.
    pub(crate) is_server_key: bool,
    pub(crate) sequence_number: u32,
}

impl Direction {
    /// Returns the token for a payload.
    pub(crate) fn wrap(&self, payload: &[u8]) -> Vec<u8> {
        let checksum = self.checksum(payload);
        [&self.header(checksum.len() as u16, 0), payload, &checksum].concat()
    }

    /// Verifies a token, and returns its payload.
    pub(crate) fn unwrap(&self, token: &[u8]) -> Result<Vec<u8>, LoginError> {
        const PART: &str = "security layer token";
        let parts = token.split_first_chunk::<HEADER_BYTES>();
        let (header, body) = parts.ok_or(LoginError::Malformed(PART))?;
        let checksum_bytes = u16::from_be_bytes([header[4], header[5]]);
        let rotation = u16::from_be_bytes([header[6], header[7]]);
        let payload_bytes = body.len().checked_sub(checksum_bytes.into());
        let payload_bytes = payload_bytes.ok_or(LoginError::Malformed(PART))?;
        // Windows rotates the checksum in front of the payload.
        let mut payload = body.to_vec();
        payload.rotate_left(usize::from(rotation) % body.len().max(1));
        let checksum = payload.split_off(payload_bytes);
        let is_authentic = bool::from(self.checksum(&payload).ct_eq(&checksum));
        if !is_authentic || header[..] != self.header(checksum_bytes, rotation) {
            return Err(LoginError::Integrity(PART));
        }
        Ok(payload)
    }

    fn header(&self, checksum_bytes: u16, rotation: u16) -> Vec<u8> {
        let flags = (u8::from(self.is_from_server) * SENT_BY_ACCEPTOR)
            | (u8::from(self.is_server_key) * ACCEPTOR_SUBKEY);
        let mut header = vec![5, 4, flags, 0xff];
        header.extend(checksum_bytes.to_be_bytes());
        header.extend(rotation.to_be_bytes());
        header.extend(u64::from(self.sequence_number).to_be_bytes());
        header
    }

    fn checksum(&self, payload: &[u8]) -> Vec<u8> {
        let usage = if self.is_from_server {
            KG_USAGE_ACCEPTOR_SEAL
        } else {
            KG_USAGE_INITIATOR_SEAL
        };
        let signed = [payload, &self.header(0, 0)].concat();
        self.key.checksum(usage, &signed)
    }
}
