//! The parts of Kerberos messages (RFC 4120) that the server and the tools share.

use crate::kerberos::{LoginError, Principal};
use kerbcore::KerberosKey;
use kerbcore::client::unix_to_kerberos_time;
use kerbcore::der::{self, TAG_BIT_STRING, encode_integer};
use kerbcore::messages::Ticket;
use kerbcore::types::{Checksum, EncryptedData, KerberosTime, encode_realm};
use std::ops::RangeInclusive;
use std::time::{SystemTime, UNIX_EPOCH};
use time::{Date, Month};

/// The encryption types of RFC 3962 and RFC 8009. The older types are broken (RFC 8429).
pub(crate) const AES_TYPES: RangeInclusive<i32> = 17..=20;
/// The checksum type with which an authenticator carries GSS-API flags (RFC 4121, section 4.1.1).
pub(crate) const GSS_CHECKSUM: i32 = 0x8003;
/// The position of the GSS-API flags in the checksum.
pub(crate) const GSS_FLAGS_OFFSET: usize = 20;
/// The GSS-API flag that asks the server to authenticate too.
pub(crate) const GSS_MUTUAL: u8 = 2;

/// Returns a key of one of the AES encryption types.
pub(crate) fn aes_key(encryption_type: i32, bytes: &[u8]) -> Result<KerberosKey, LoginError> {
    if !AES_TYPES.contains(&encryption_type) {
        return Err(LoginError::UnsupportedEncryption(encryption_type));
    }
    KerberosKey::from_i32(encryption_type, bytes.to_vec()).map_err(|_| LoginError::Malformed("key"))
}

/// Returns the seconds since the Unix epoch.
pub(crate) fn unix_seconds(time: SystemTime) -> i64 {
    let elapsed = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    elapsed.as_secs().try_into().unwrap_or(i64::MAX)
}

/// Parses a time of the form `YYYYMMDDhhmmssZ` into seconds since the Unix epoch.
pub(crate) fn parse_time(text: &str) -> Result<i64, LoginError> {
    let parse = || {
        let digits = text.strip_suffix('Z').filter(|it| it.len() == 14)?;
        let field = |at: usize| digits.get(at..at + 2)?.parse::<u8>().ok();
        let year = i32::from(field(0)?) * 100 + i32::from(field(2)?);
        let date = Date::from_calendar_date(year, Month::try_from(field(4)?).ok()?, field(6)?);
        let time = date.ok()?.with_hms(field(8)?, field(10)?, field(12)?);
        Some(time.ok()?.assume_utc().unix_timestamp())
    };
    parse().ok_or(LoginError::Malformed("timestamp"))
}

/// Converts seconds since the Unix epoch to the form `YYYYMMDDhhmmssZ`.
pub(crate) fn format_time(seconds: i64) -> KerberosTime {
    KerberosTime(unix_to_kerberos_time(seconds.try_into().unwrap_or(0)))
}

/// Returns a random nonce or sequence number. It has 30 bits, because some implementations treat
/// these numbers as signed.
pub(crate) fn random_number() -> u32 {
    // This fails only early during boot.
    getrandom::u32().expect("the operating system provides random numbers") >> 2
}

/// The proof that a client knows the session key of its ticket.
pub(crate) struct Authenticator<'a> {
    pub(crate) client: &'a Principal,
    pub(crate) checksum: Checksum,
    pub(crate) time: SystemTime,
    pub(crate) sequence_number: u32,
}

impl Authenticator<'_> {
    /// Returns the timestamp as the message contains it: the seconds, and the microseconds.
    pub(crate) fn timestamp(&self) -> (KerberosTime, i32) {
        let elapsed = self.time.duration_since(UNIX_EPOCH).unwrap_or_default();
        let seconds = format_time(unix_seconds(self.time));
        (seconds, elapsed.subsec_micros().cast_signed())
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let (seconds, microseconds) = self.timestamp();
        let fields = [
            (0, encode_integer(5)),
            (1, encode_realm(&self.client.realm)),
            (2, self.client.wire_name().encode()),
            (3, self.checksum.encode()),
            (4, encode_integer(microseconds.into())),
            (5, seconds.encode()),
            (7, encode_integer(self.sequence_number.into())),
        ];
        der::application(2, &sequence(&fields))
    }
}

/// Encodes the message that presents a ticket and an encrypted authenticator (AP-REQ).
pub(crate) fn ap_request(options: u32, ticket: &Ticket, authenticator: &EncryptedData) -> Vec<u8> {
    let fields = [
        (0, encode_integer(5)),
        (1, encode_integer(14)),
        (2, flags(options)),
        (3, ticket.encode()),
        (4, authenticator.encode()),
    ];
    der::application(14, &sequence(&fields))
}

pub(crate) fn encrypt(key: &KerberosKey, usage: u32, plaintext: &[u8]) -> EncryptedData {
    EncryptedData {
        etype: key.enctype().to_i32(),
        kvno: None,
        cipher: key.encrypt(usage, plaintext),
    }
}

/// Encodes a sequence of encoded fields, each with its tag number.
pub(crate) fn sequence(fields: &[(u8, Vec<u8>)]) -> Vec<u8> {
    let tagged = fields.iter().flat_map(|(tag, it)| der::explicit(*tag, it));
    der::encode_sequence(&Vec::from_iter(tagged))
}

pub(crate) fn flags(bits: u32) -> Vec<u8> {
    der::tlv(TAG_BIT_STRING, &[&[0][..], &bits.to_be_bytes()].concat())
}
