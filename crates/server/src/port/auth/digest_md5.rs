//! The server side of the SASL mechanism DIGEST-MD5 (RFC 2831).
//!
//! As in ZooKeeper, the quality of protection is `auth`, and there is no subsequent authentication.
//! Each nonce is accepted once, digests are compared in constant time, and malformed input results
//! in an error.
//!
//! Spec: `spec/server/clients.md`.

use crate::config::jaas::Users;
use md5::{Digest, Md5};
use std::collections::BTreeMap;
use subtle::ConstantTimeEq;

/// The realm and host name that ZooKeeper servers use.
const REALM: &str = "zk-sasl-md5";
/// The required value of the `digest-uri` directive.
const DIGEST_URI: &str = "zookeeper/zk-sasl-md5";
/// The size limit of a response (RFC 2831, section 2.1.2).
const MAX_RESPONSE_BYTES: usize = 4096;
/// The required value of the `nc` directive: a nonce is used only once.
const NONCE_COUNT: &str = "00000001";

/// The state of an exchange.
#[derive(Debug)]
pub(crate) enum DigestMd5 {
    /// The client has sent nothing yet.
    Fresh,
    /// The server has sent a challenge with this nonce.
    Challenged { nonce: String },
    /// The exchange has succeeded or failed.
    Done,
}

/// The result of accepting a client token.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum TokenOutcome {
    /// The client must respond to this challenge.
    Challenge(Vec<u8>),
    /// The client authenticated as `user`. `token` authenticates the server to the client.
    Authenticated { user: String, token: Vec<u8> },
    /// The token was empty and came after the exchange. Some clients finish in this way.
    Nothing,
}

/// The reason for rejecting a response. It is logged, but never sent to the client.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SaslError {
    #[error("the response is malformed")]
    Malformed,
    #[error("the response lacks `{0}`")]
    Missing(&'static str),
    #[error("the response has an unexpected value for `{0}`")]
    Unexpected(&'static str),
    #[error("unknown user or wrong password")]
    BadCredentials,
    #[error("the exchange has already finished")]
    Finished,
}

impl DigestMd5 {
    /// Handles a client token. `fresh_nonce` must return a value that was never used before.
    pub(crate) fn step(
        &mut self,
        users: &Users,
        token: &[u8],
        fresh_nonce: impl FnOnce() -> String,
    ) -> Result<TokenOutcome, SaslError> {
        match std::mem::replace(self, Self::Done) {
            Self::Fresh if token.is_empty() => {
                let nonce = fresh_nonce();
                let challenge = format!(
                    "realm=\"{REALM}\",nonce=\"{nonce}\",qop=\"auth\",charset=utf-8,algorithm=md5-sess"
                );
                *self = Self::Challenged { nonce };
                Ok(TokenOutcome::Challenge(challenge.into_bytes()))
            }
            // RFC 2831 allows an initial response only for subsequent authentication.
            Self::Fresh => Err(SaslError::Malformed),
            Self::Challenged { nonce } => {
                let response = Response::parse(token)?;
                response.check(&nonce)?;
                let user = response.user()?;
                // Hash for an unknown user too, so that timing does not reveal which users exist.
                let password = users.get(&user);
                let hash = response.secret_hash(password.map_or("", |password| &password.0));
                let right = response.hash(hash, "AUTHENTICATE:");
                let given = response.field("response")?;
                if !bool::from(right.as_bytes().ct_eq(given)) || password.is_none() {
                    return Err(SaslError::BadCredentials);
                }
                let token = format!("rspauth={}", response.hash(hash, ":")).into_bytes();
                Ok(TokenOutcome::Authenticated { user, token })
            }
            Self::Done if token.is_empty() => Ok(TokenOutcome::Nothing),
            Self::Done => Err(SaslError::Finished),
        }
    }
}

/// The directives of a client's response, by their names in lower case.
struct Response(BTreeMap<String, Vec<u8>>);

impl Response {
    /// Parses comma-separated `name=value` and `name="value"` pairs. Rejects duplicate names.
    fn parse(token: &[u8]) -> Result<Self, SaslError> {
        if token.len() > MAX_RESPONSE_BYTES {
            return Err(SaslError::Malformed);
        }
        let mut fields = BTreeMap::new();
        let mut rest = token;
        loop {
            while let [b',', more @ ..] = rest.trim_ascii_start() {
                rest = more;
            }
            if rest.trim_ascii_start().is_empty() {
                return Ok(Self(fields));
            }
            let equals = rest.iter().position(|byte| *byte == b'=');
            let (name, value) = rest.split_at(equals.ok_or(SaslError::Malformed)?);
            let name = std::str::from_utf8(name.trim_ascii()).map_err(|_| SaslError::Malformed)?;
            let (value, after) = read_value(value[1..].trim_ascii_start())?;
            if name.is_empty() || fields.insert(name.to_ascii_lowercase(), value).is_some() {
                return Err(SaslError::Malformed);
            }
            rest = after;
        }
    }

    fn find(&self, name: &str) -> Option<&[u8]> {
        self.0.get(name).map(Vec::as_slice)
    }

    fn field(&self, name: &'static str) -> Result<&[u8], SaslError> {
        self.find(name).ok_or(SaslError::Missing(name))
    }

    /// Validates all directives except the user name and the digest.
    fn check(&self, nonce: &str) -> Result<(), SaslError> {
        let must_be = |name, value: &str| match self.field(name)? {
            given if given.eq_ignore_ascii_case(value.as_bytes()) => Ok(()),
            _ => Err(SaslError::Unexpected(name)),
        };
        if self.field("nonce")? != nonce.as_bytes() {
            return Err(SaslError::Unexpected("nonce"));
        }
        must_be("nc", NONCE_COUNT)?;
        must_be("digest-uri", DIGEST_URI)?;
        if self.field("cnonce")?.is_empty() {
            return Err(SaslError::Missing("cnonce"));
        }
        // The remaining directives are optional.
        if self.find("realm").unwrap_or(REALM.as_bytes()) != REALM.as_bytes() {
            return Err(SaslError::Unexpected("realm"));
        }
        for (name, value) in [("qop", "auth"), ("charset", "utf-8")] {
            if self.find(name).is_some() {
                must_be(name, value)?;
            }
        }
        Ok(())
    }

    /// Decodes the user name as UTF-8 if `charset` is present, and as Latin-1 otherwise.
    fn user(&self) -> Result<String, SaslError> {
        let name = self.field("username")?;
        match self.find("charset") {
            Some(_) => String::from_utf8(name.to_vec()).map_err(|_| SaslError::Malformed),
            None => Ok(name.iter().map(|byte| char::from(*byte)).collect()),
        }
    }

    /// Hashes user, realm and password. The RFC requires Latin-1 for each that is representable.
    fn secret_hash(&self, password: &str) -> [u8; 16] {
        let text = |bytes: &[u8]| match (self.find("charset"), std::str::from_utf8(bytes)) {
            (Some(_), Ok(text)) => latin_1(text),
            (Some(_), Err(_)) | (None, _) => bytes.to_vec(),
        };
        let user = self.find("username").unwrap_or_default();
        let realm = self.find("realm").unwrap_or_default();
        md5(&[&text(user), &text(realm), &latin_1(password)])
    }

    /// Computes `response` (if `what` is `AUTHENTICATE:`) or `rspauth` (if it is `:`), in
    /// hexadecimal.
    fn hash(&self, secret: [u8; 16], what: &str) -> String {
        let field = |name| self.find(name).unwrap_or_default();
        let nonce = field("nonce");
        let cnonce = field("cnonce");
        let mut a1 = vec![&secret, nonce, cnonce];
        a1.extend(self.find("authzid"));
        let a1 = hex(&md5(&a1)).into_bytes();
        let a2 = hex(&md5(&[&[what.as_bytes(), field("digest-uri")].concat()])).into_bytes();
        hex(&md5(&[&a1, nonce, field("nc"), cnonce, b"auth", &a2]))
    }
}

/// Hashes the parts with colons between them.
fn md5(parts: &[&[u8]]) -> [u8; 16] {
    Md5::digest(parts.join(&b':')).into()
}

/// Parses a quoted or unquoted value, and returns it with the remaining input.
fn read_value(bytes: &[u8]) -> Result<(Vec<u8>, &[u8]), SaslError> {
    let Some(quoted) = bytes.strip_prefix(b"\"") else {
        let end = bytes.iter().position(|byte| *byte == b',');
        let (value, rest) = bytes.split_at(end.unwrap_or(bytes.len()));
        return Ok((value.trim_ascii().to_vec(), rest));
    };
    let mut value = Vec::new();
    let mut bytes = quoted.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => value.push(*bytes.next().ok_or(SaslError::Malformed)?),
            b'"' => {
                let rest = bytes.as_slice().trim_ascii_start();
                return match rest.first() {
                    None | Some(b',') => Ok((value, rest)),
                    Some(_) => Err(SaslError::Malformed),
                };
            }
            byte => value.push(*byte),
        }
    }
    Err(SaslError::Malformed)
}

/// Encodes the text as Latin-1 if possible, and as UTF-8 otherwise.
fn latin_1(text: &str) -> Vec<u8> {
    let bytes: Result<Vec<u8>, _> = text.chars().map(u8::try_from).collect();
    bytes.unwrap_or_else(|_| text.into())
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::jaas::Password;
    use proptest::prelude::*;
    use std::assert_matches;

    fn users() -> Users {
        let pairs = [("ann", "secret"), ("jürgen", "pässword"), ("山", "川")];
        let pairs = pairs.map(|(user, password)| (user.to_owned(), Password(password.to_owned())));
        pairs.into_iter().collect()
    }

    /// Returns an exchange that has sent its challenge with the nonce `N`.
    fn challenged() -> DigestMd5 {
        let mut exchange = DigestMd5::Fresh;
        let step = exchange.step(&users(), b"", || "N".into());
        assert_matches!(step, Ok(TokenOutcome::Challenge(_)));
        exchange
    }

    const FIELDS: [(&str, &str); 8] = [
        ("charset", "utf-8"),
        ("username", "ann"),
        ("realm", "zk-sasl-md5"),
        ("nonce", "N"),
        ("cnonce", "C"),
        ("nc", "00000001"),
        ("qop", "auth"),
        ("digest-uri", "zookeeper/zk-sasl-md5"),
    ];

    /// Builds a client response from `fields` and a password.
    fn response(fields: &[(&str, &str)], password: &str) -> Vec<u8> {
        let pairs: Vec<String> = fields.iter().map(|(n, v)| format!("{n}=\"{v}\"")).collect();
        let pairs = pairs.join(",");
        let parsed = Response::parse(pairs.as_bytes()).unwrap();
        let hash = parsed.hash(parsed.secret_hash(password), "AUTHENTICATE:");
        format!("{pairs},response={hash}").into_bytes()
    }

    /// Returns [`FIELDS`] with one directive replaced or removed.
    fn with<'a>(name: &'a str, value: Option<&'a str>) -> Vec<(&'a str, &'a str)> {
        let mut fields = FIELDS.to_vec();
        fields.retain(|(known, _)| *known != name);
        fields.extend(value.map(|value| (name, value)));
        fields
    }

    fn respond(token: &[u8]) -> Result<TokenOutcome, SaslError> {
        challenged().step(&users(), token, || unreachable!())
    }

    #[test]
    fn hashes_match_the_examples_of_rfc_2831() {
        let imap = "charset=utf-8,username=\"chris\",realm=\"elwood.innosoft.com\",\
            nonce=\"OA6MG9tEQGm2hh\",nc=00000001,cnonce=\"OA6MHXh6VqTrRk\",\
            digest-uri=\"imap/elwood.innosoft.com\",response=d388dad90d4bbd760a152321f2143af7,qop=auth";
        let acap = "username=\"chris\",realm=\"elwood.innosoft.com\",nonce=\"OA9BSXrbuRhWay\",\
            cnonce=\"OA9BSuZWMSpW8m\",nc=00000001,qop=auth,digest-uri=\"acap/elwood.innosoft.com\",\
            response=6084c6db3fede7352c551284490fd0fc,charset=utf-8";
        let proofs = [
            (imap, "ea40f60335c427b5527b84dbabcdfffd"),
            (acap, "2f0b3d7c3c2e486600ef710726aa2eae"),
        ];
        for (text, rspauth) in proofs {
            let response = Response::parse(text.as_bytes()).unwrap();
            let secret = response.secret_hash("secret");
            let hash = response.hash(secret, "AUTHENTICATE:");
            assert_eq!(hash.as_bytes(), response.field("response").unwrap());
            assert_eq!(response.hash(secret, ":"), rspauth);
        }
    }

    #[test]
    fn a_valid_response_is_accepted_once() {
        let mut exchange = challenged();
        let token = response(&FIELDS, "secret");
        let step = exchange.step(&users(), &token, || unreachable!()).unwrap();
        assert_matches!(step, TokenOutcome::Authenticated { user, .. } if user == "ann");
        let again = exchange.step(&users(), &token, || unreachable!());
        assert_eq!(again, Err(SaslError::Finished));
        let end = exchange.step(&users(), b"", || unreachable!());
        assert_eq!(end, Ok(TokenOutcome::Nothing));
    }

    #[test]
    fn a_response_to_another_challenge_is_rejected() {
        let mut other = DigestMd5::Fresh;
        let challenge = other.step(&users(), b"", || "M".into()).unwrap();
        assert_matches!(challenge, TokenOutcome::Challenge(text) if text.windows(9).any(|w| w == b"nonce=\"M\""));
        let replayed = other.step(&users(), &response(&FIELDS, "secret"), || unreachable!());
        assert_eq!(replayed, Err(SaslError::Unexpected("nonce")));
        // The client gets no second attempt.
        let second = response(&with("nonce", Some("M")), "secret");
        assert_eq!(
            other.step(&users(), &second, || unreachable!()),
            Err(SaslError::Finished)
        );
    }

    #[test]
    fn wrong_passwords_and_unknown_users_give_the_same_error() {
        let unknown = with("username", Some("bob"));
        for (fields, password) in [
            (&FIELDS[..], "guess"),
            (&FIELDS[..], ""),
            (&unknown[..], ""),
            (&unknown[..], "secret"),
        ] {
            assert_eq!(
                respond(&response(fields, password)),
                Err(SaslError::BadCredentials)
            );
        }
        assert_eq!(
            DigestMd5::Fresh.step(&users(), b"x", || unreachable!()),
            Err(SaslError::Malformed)
        );
    }

    #[test]
    fn required_directives_must_be_present_and_valid() {
        for (name, value) in [
            ("realm", "elsewhere"),
            ("nonce", "n"),
            ("nc", "00000002"),
            ("qop", "auth-conf"),
            ("digest-uri", "imap/zk-sasl-md5"),
            ("charset", "latin-1"),
        ] {
            assert_eq!(
                respond(&response(&with(name, Some(value)), "secret")),
                Err(SaslError::Unexpected(name))
            );
        }
        for name in ["username", "nonce", "cnonce", "nc", "digest-uri"] {
            assert_eq!(
                respond(&response(&with(name, None), "secret")),
                Err(SaslError::Missing(name))
            );
        }
        for name in ["qop", "charset"] {
            assert!(respond(&response(&with(name, None), "secret")).is_ok());
        }
        let twice = [response(&FIELDS, "secret"), b",nonce=\"N\"".to_vec()].concat();
        assert_eq!(respond(&twice), Err(SaslError::Malformed));
    }

    #[test]
    fn names_and_passwords_may_contain_any_unicode() {
        for (user, password) in [("jürgen", "pässword"), ("山", "川")] {
            let step = respond(&response(&with("username", Some(user)), password)).unwrap();
            assert_matches!(step, TokenOutcome::Authenticated { user: auth_ids, .. } if auth_ids == user);
        }
    }

    proptest! {
        #[test]
        fn random_tokens_are_rejected(token in prop::collection::vec(any::<u8>(), 0..200)) {
            let step = respond(&token);
            prop_assert!(step.is_err());
        }

        #[test]
        fn a_modified_digest_is_rejected(at in 0..32_usize, flip in 1..128_u8) {
            let mut token = response(&FIELDS, "secret");
            let at = token.len() - 32 + at;
            token[at] ^= flip;
            prop_assert!(respond(&token).is_err());
        }

        #[test]
        fn parsing_directives_never_panics(text in r#"([a-z]{1,3} ?= ?("([a-z,=]|\\.)*"|[a-z]*)[ ,]*){0,6}"#) {
            let _ = Response::parse(text.as_bytes());
        }
    }
}
