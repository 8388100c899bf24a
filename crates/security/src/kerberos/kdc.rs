//! Requests a service ticket from a key distribution center (RFC 4120, section 3.3), over TCP.
//!
//! Spec: `spec/server/kerberos.md`.

use crate::kerberos::ccache::Credential;
use crate::kerberos::messages::{AES_TYPES, Authenticator, aes_key, ap_request, encrypt};
use crate::kerberos::messages::{format_time, parse_time, random_number};
use crate::kerberos::{InitiatorError, Principal, Profile};
use kerbcore::Enctype;
use kerbcore::client::{KU_TGS_REP_ENC_PART, KU_TGS_REQ_AUTH, KU_TGS_REQ_AUTH_CKSUM};
use kerbcore::client::{PA_TGS_REQ, verify_kdc_rep};
use kerbcore::messages::{KdcRep, KdcReq, KdcReqBody, KrbError};
use kerbcore::types::{Checksum, PaData};
use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::{Duration, SystemTime};

const DEFAULT_PORT: u16 = 88;
const TIMEOUT: Duration = Duration::from_secs(2);
const MAX_REPLY_BYTES: usize = 1 << 20;
const TGS_REQUEST: i32 = 12;
const UNKNOWN_SERVICE: i32 = 7;
const CLOCK_SKEW: i32 = 37;

/// Exchanges a ticket-granting ticket for a ticket for `service`.
pub(crate) fn request_ticket(
    profile: &Profile,
    granting: &Credential,
    service: &Principal,
) -> Result<Credential, InitiatorError> {
    let failure = |problem: String| InitiatorError::NoServiceTicket(service.clone(), problem);
    let nonce = random_number();
    let request = encode_request(granting, service, nonce);
    let mut problem = format!("krb5.conf lists no KDC for the realm {}", service.realm);
    for kdc in profile.kdcs(&service.realm) {
        match call(kdc, &request) {
            Ok(reply) => {
                let credential = decode_reply(&reply, granting, service, nonce);
                return credential.ok_or_else(|| failure(explain(&reply)));
            }
            Err(error) => problem = format!("the KDC {kdc} is unreachable: {error}"),
        }
    }
    Err(failure(problem))
}

/// Encodes a TGS-REQ. The function for this in `kerbcore` lacks the encryption types of RFC 8009.
fn encode_request(granting: &Credential, service: &Principal, nonce: u32) -> Vec<u8> {
    let body = KdcReqBody {
        kdc_options: 0,
        cname: None,
        realm: service.realm.clone(),
        sname: Some(service.wire_name()),
        from: None,
        till: format_time(granting.expires_at),
        rtime: None,
        nonce,
        etypes: AES_TYPES.rev().collect(),
        addresses: None,
        enc_authorization_data: None,
        additional_tickets: None,
    };
    let key = &granting.key;
    let authenticator = Authenticator {
        client: &granting.client,
        checksum: Checksum {
            cksumtype: match key.enctype() {
                Enctype::Aes128CtsHmacSha1_96 => 15,
                Enctype::Aes256CtsHmacSha1_96 => 16,
                // RFC 8009 gives a checksum type the number of its encryption type.
                other => other.to_i32(),
            },
            checksum: key.checksum(KU_TGS_REQ_AUTH_CKSUM, &body.encode()),
        },
        time: SystemTime::now(),
        sequence_number: 0,
    };
    let authenticator = encrypt(key, KU_TGS_REQ_AUTH, &authenticator.encode());
    let request = KdcReq {
        msg_type: TGS_REQUEST,
        padata: vec![PaData {
            padata_type: PA_TGS_REQ,
            padata_value: ap_request(0, &granting.ticket, &authenticator),
        }],
        req_body: body,
    };
    request.encode()
}

/// Returns the ticket in a reply, if the KDC made it for this request and this service.
fn decode_reply(
    reply: &[u8],
    granting: &Credential,
    service: &Principal,
    nonce: u32,
) -> Option<Credential> {
    let reply = KdcRep::decode(reply).ok()?;
    let key = &granting.key;
    let encrypted = &reply.enc_part.cipher;
    let part = verify_kdc_rep(&key.decrypt(KU_TGS_REP_ENC_PART, encrypted).ok()?, nonce).ok()?;
    if !Principal::from_wire(&part.sname, &part.srealm).is_same_service(service) {
        return None;
    }
    Some(Credential {
        client: granting.client.clone(),
        service: service.clone(),
        key: aes_key(part.key.keytype, &part.key.keyvalue).ok()?,
        expires_at: parse_time(&part.endtime).ok()?,
        ticket: reply.ticket,
    })
}

/// Describes a reply that contains no usable ticket.
fn explain(reply: &[u8]) -> String {
    match KrbError::decode(reply).map(|error| error.error_code) {
        Ok(UNKNOWN_SERVICE) => "the KDC does not know this principal; connect with the host name \
                                in the server's principal, or use --kerberos-service"
            .to_owned(),
        Ok(CLOCK_SKEW) => "the clocks of this machine and the KDC differ too much".to_owned(),
        Ok(code) => format!("the KDC returned error {code} (RFC 4120, section 7.5.9)"),
        Err(_) => "the reply of the KDC is invalid".to_owned(),
    }
}

/// Sends a message to a KDC, and returns the reply. Each message follows its 32-bit length.
fn call(kdc: &str, request: &[u8]) -> io::Result<Vec<u8>> {
    let kdc = kdc.strip_prefix("tcp/").unwrap_or(kdc);
    let with_default_port = |_| (kdc.trim_matches(['[', ']']), DEFAULT_PORT).to_socket_addrs();
    let mut result = Err(ErrorKind::AddrNotAvailable.into());
    for address in kdc.to_socket_addrs().or_else(with_default_port)? {
        result = result.or_else(|_| TcpStream::connect_timeout(&address, TIMEOUT));
    }
    let mut stream = result?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(&[&(request.len() as u32).to_be_bytes(), request].concat())?;
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let length = u32::from_be_bytes(length) as usize;
    if length > MAX_REPLY_BYTES {
        return Err(ErrorKind::InvalidData.into());
    }
    let mut reply = vec![0; length];
    stream.read_exact(&mut reply)?;
    Ok(reply)
}
