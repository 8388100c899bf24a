//! Client authentication.
//!
//! Credentials are verified here, and the actor receives only the resulting identities, never a
//! secret. If the configuration enforces authentication, no request reaches the actor before the
//! client has authenticated.
//!
//! Spec: `spec/server/clients.md`.

pub mod audit;
pub(crate) mod digest_md5;
pub(crate) mod owner;

use crate::config::{Mechanism, Security};
use crate::port::auth::digest_md5::{DigestMd5, TokenOutcome, hex};
use keepright_data::jute::{Request, Response};
use keepright_data::znode::{AuthId, Data, ErrorCode};
use keepright_security::kerberos::{Acceptor, Exchange, Step};
use std::collections::BTreeSet;
use std::error::Error;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

/// The delay before a failed authentication is reported. It slows down password guessing.
pub(crate) const AUTH_FAILURE_DELAY: Duration = Duration::from_millis(250);

/// The settings and keys with which one server verifies credentials.
pub(crate) struct Verifier {
    security: Security,
    /// The keys and the replay cache for Kerberos logins, if they are configured.
    kerberos: Option<Acceptor>,
}

/// The authentication state of one connection.
pub(crate) struct Authenticator {
    verifier: Arc<Verifier>,
    from: SocketAddr,
    /// The schemes under which the client has an identity.
    schemes: BTreeSet<String>,
    sasl: Sasl,
}

/// The state of the SASL exchange on one connection.
enum Sasl {
    DigestMd5(DigestMd5),
    /// The state is boxed, because it is large and each connection has an authenticator.
    Gssapi(Box<Exchange>),
}

/// The result of accepting a SASL token: the server's token, and the user if the login is complete.
type SaslStep = (Data, Option<String>);

impl Sasl {
    fn step(&mut self, verifier: &Verifier, token: &[u8]) -> Result<SaslStep, Box<dyn Error>> {
        Ok(
            match (self, &verifier.security.mechanism, &verifier.kerberos) {
                (Self::DigestMd5(exchange), Some(Mechanism::DigestMd5(users)), _) => {
                    match exchange.step(users, token, nonce)? {
                        TokenOutcome::Challenge(token) => (token.into(), None),
                        TokenOutcome::Authenticated { user, token } => (token.into(), Some(user)),
                        TokenOutcome::Nothing => (Data::NULL, None),
                    }
                }
                (Self::Gssapi(exchange), _, Some(acceptor)) => {
                    match acceptor.step(exchange, token, SystemTime::now())? {
                        Step::Challenge(token) => (token.into(), None),
                        // The Java client waits for a null token before it sends other requests.
                        Step::Authenticated(user) => (Data::NULL, Some(user)),
                        Step::Nothing => (Data::NULL, None),
                    }
                }
                // ZooKeeper sends a null token if SASL is not configured. Clients treat it as a
                // failure.
                _ => (Data::NULL, None),
            },
        )
    }
}

impl Verifier {
    pub(crate) fn new(security: Security) -> Arc<Self> {
        let kerberos = match &security.mechanism {
            Some(Mechanism::Gssapi(settings)) => Some(Acceptor::new(settings.clone())),
            Some(Mechanism::DigestMd5(_)) | None => None,
        };
        Arc::new(Self { security, kerberos })
    }
}

/// The result of comparing the ensemble name that a client expects with `ensembleAuthName`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EnsembleMatch {
    /// The client sent no name, or this ensemble has none.
    Any,
    /// The client expects this ensemble.
    This,
    /// The client expects a different ensemble.
    Other,
}

/// The authenticator's decision about a request.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    /// An ordinary request, which goes to the actor.
    Request(Request),
    /// The request named the ensemble that the client expects, which prevents writes to the wrong
    /// ensemble. On a mismatch the server closes the connection without a response. The client then
    /// tries its next address, whereas an error would make it stop.
    Ensemble(EnsembleMatch),
    /// The result of an authentication request, or the rejection of a request from a client that
    /// had to authenticate first. An error closes the connection.
    Authentication {
        auth_ids: Vec<AuthId>,
        result: Result<Response, ErrorCode>,
    },
}

impl Authenticator {
    /// Creates the authenticator of a connection whose TLS certificate established `ids`.
    pub(crate) fn new(verifier: &Arc<Verifier>, from: SocketAddr, ids: &[AuthId]) -> Self {
        // Every client has an identity of the scheme `ip`.
        let schemes = ids.iter().map(|id| id.scheme.clone());
        Self {
            verifier: Arc::clone(verifier),
            from,
            schemes: schemes.chain(["ip".to_owned()]).collect(),
            sasl: match verifier.kerberos {
                Some(_) => Sasl::Gssapi(Box::default()),
                None => Sasl::DigestMd5(DigestMd5::Fresh),
            },
        }
    }

    /// Handles the connection's next request.
    pub(crate) fn admit(&mut self, request: Request) -> Admission {
        if let (Request::Auth { scheme, auth }, Some(names)) =
            (&request, &self.verifier.security.ensemble)
            && scheme == "ensemble"
        {
            return Admission::Ensemble(if names.is_empty() || auth.is_empty() {
                EnsembleMatch::Any
            } else if names.iter().any(|name| name.as_bytes() == &**auth) {
                EnsembleMatch::This
            } else {
                EnsembleMatch::Other
            });
        }
        let (auth_ids, result) = match request {
            Request::Auth { scheme, auth } => self.on_auth(&scheme, &auth),
            Request::Sasl { token } => self.on_sasl(&token),
            request if self.is_authenticated() => return Admission::Request(request),
            _ => {
                let schemes = Vec::from_iter(self.verifier.security.enforced.clone()).join(", ");
                tracing::warn!(client = %self.from, %schemes, "closing connection: client has not authenticated as enforce.auth.schemes requires");
                (Vec::new(), Err(ErrorCode::SessionClosedRequireSaslAuth))
            }
        };
        self.schemes
            .extend(auth_ids.iter().map(|id| id.scheme.clone()));
        Admission::Authentication { auth_ids, result }
    }

    fn is_authenticated(&self) -> bool {
        let enforced = &self.verifier.security.enforced;
        enforced.is_empty()
            || !enforced.is_disjoint(&self.schemes)
            || self.schemes.contains(owner::SCHEME)
    }

    fn on_auth(&self, scheme: &str, auth: &Data) -> (Vec<AuthId>, Result<Response, ErrorCode>) {
        let auth_ids = match scheme {
            "digest" if !auth.is_null() && !self.verifier.security.no_digest => {
                let id = self.verifier.security.digest.identify(auth);
                self.verifier.security.identities(id)
            }
            owner::SCHEME if owner::accepts(&self.verifier.security, self.from.ip(), auth) => {
                vec![AuthId::superuser(), AuthId::new(scheme, "dataDir")]
            }
            // These identities come from the connection itself, so the client's claim is ignored.
            "ip" => Vec::new(),
            "x509" if self.schemes.contains("x509") => Vec::new(),
            _ => {
                tracing::warn!(client = %self.from, ?scheme, "closing connection: unusable authentication scheme");
                return (Vec::new(), Err(ErrorCode::AuthFailed));
            }
        };
        (auth_ids, Ok(Response::Empty))
    }

    fn on_sasl(&mut self, token: &[u8]) -> (Vec<AuthId>, Result<Response, ErrorCode>) {
        let respond = |token: Data| Ok(Response::Sasl(token));
        match self.sasl.step(&self.verifier, token) {
            Ok((token, None)) => (Vec::new(), respond(token)),
            Ok((token, Some(user))) => {
                tracing::debug!(client = %self.from, ?user, "SASL authentication succeeded");
                let ids = self.verifier.security.identities(AuthId::new("sasl", user));
                (ids, respond(token))
            }
            Err(error) => {
                let required = self.verifier.security.enforced.contains("sasl");
                let stays = self.verifier.security.allow_sasl_failed && !required;
                tracing::warn!(client = %self.from, %error, closed = !stays, "SASL authentication failed");
                let result = match (stays, required) {
                    (true, _) => respond(Data::NULL),
                    (false, true) => Err(ErrorCode::SessionClosedRequireSaslAuth),
                    (false, false) => Err(ErrorCode::AuthFailed),
                };
                (Vec::new(), result)
            }
        }
    }
}

/// Returns a fresh nonce of 128 random bits, in hexadecimal.
fn nonce() -> String {
    let mut bytes = [0; 16];
    // This fails only early during boot, and then the server could not have started.
    getrandom::fill(&mut bytes).expect("the operating system provides random numbers");
    hex(&bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::jaas::Password;
    use bytes::Bytes;
    use std::assert_matches;

    fn authenticator(security: &Security) -> Authenticator {
        Authenticator::new(
            &Verifier::new(security.clone()),
            ([10, 0, 0, 1], 7).into(),
            &[],
        )
    }

    fn auth(scheme: &str, auth: &'static str) -> Request {
        Request::Auth {
            scheme: scheme.into(),
            auth: auth.as_bytes().into(),
        }
    }

    fn sasl(token: &'static [u8]) -> Request {
        let token = Bytes::from_static(token);
        Request::Sasl { token }
    }

    fn success(auth_ids: &[AuthId]) -> Admission {
        let auth_ids = auth_ids.to_vec();
        let result = Ok(Response::Empty);
        Admission::Authentication { auth_ids, result }
    }

    fn failure(error: ErrorCode) -> Admission {
        Admission::Authentication {
            auth_ids: Vec::new(),
            result: Err(error),
        }
    }

    fn with_sasl() -> Security {
        Security {
            mechanism: Some(Mechanism::DigestMd5(
                [("ann".into(), Password("secret".into()))].into(),
            )),
            ..Security::default()
        }
    }

    #[test]
    fn only_the_super_digest_password_grants_superuser() {
        let super_digest = Some("super:D/InIHSb7yEEbrWz8b9l71RjZJU=".to_owned());
        let security = Security {
            super_digest,
            ..Security::default()
        };
        let test = AuthId::digest(b"super:test");
        assert_eq!(
            authenticator(&security).admit(auth("digest", "super:test")),
            success(&[AuthId::superuser(), test.clone()])
        );
        let other = AuthId::digest(b"super:guess");
        assert_eq!(
            authenticator(&security).admit(auth("digest", "super:guess")),
            success(&[other])
        );
        let none = Security::default();
        assert_eq!(
            authenticator(&none).admit(auth("digest", "super:test")),
            success(&[test])
        );
    }

    #[test]
    fn schemes_that_a_client_cannot_claim_are_rejected() {
        let security = Security::default();
        assert_eq!(
            authenticator(&security).admit(auth("ip", "1.2.3.4")),
            success(&[])
        );
        for scheme in ["world", "super", "sasl", "x509", "kerberos", ""] {
            assert_eq!(
                authenticator(&security).admit(auth(scheme, "x")),
                failure(ErrorCode::AuthFailed)
            );
        }
        let subject = [AuthId::new("x509", "CN=ann")];
        let mut authenticator = Authenticator::new(
            &Verifier::new(security.clone()),
            ([10, 0, 0, 1], 7).into(),
            &subject,
        );
        assert_eq!(authenticator.admit(auth("x509", "")), success(&[]));
    }

    #[test]
    fn digest_authentication_fails_if_disabled() {
        let security = Security {
            no_digest: true,
            ..Security::default()
        };
        assert_eq!(
            authenticator(&security).admit(auth("digest", "a:b")),
            failure(ErrorCode::AuthFailed)
        );
    }

    #[test]
    fn the_expected_ensemble_name_is_checked() {
        let names = |names: &[&str]| Security {
            ensemble: Some(names.iter().map(|name| (*name).to_owned()).collect()),
            ..Security::default()
        };
        let expect =
            |security: &Security, name| authenticator(security).admit(auth("ensemble", name));
        let blue = names(&["blue", "azure"]);
        assert_eq!(
            expect(&blue, "azure"),
            Admission::Ensemble(EnsembleMatch::This)
        );
        assert_eq!(expect(&blue, ""), Admission::Ensemble(EnsembleMatch::Any));
        assert_eq!(
            expect(&blue, "red"),
            Admission::Ensemble(EnsembleMatch::Other)
        );
        assert_eq!(
            expect(&names(&[]), "red"),
            Admission::Ensemble(EnsembleMatch::Any)
        );
        let unconfigured = expect(&Security::default(), "red");
        assert_eq!(unconfigured, failure(ErrorCode::AuthFailed));
    }

    #[test]
    fn requests_are_rejected_until_an_enforced_scheme_authenticates() {
        let security = Security {
            enforced: ["digest".to_owned(), "x509".to_owned()].into(),
            ..Security::default()
        };
        let rejected = failure(ErrorCode::SessionClosedRequireSaslAuth);
        let served = || Admission::Request(Request::Ping);
        assert_eq!(authenticator(&security).admit(Request::Ping), rejected);
        let mut late = authenticator(&security);
        assert_eq!(late.admit(auth("ip", "")), success(&[]));
        assert_eq!(late.admit(Request::CloseSession), rejected);
        late.admit(auth("digest", "a:b"));
        assert_eq!(late.admit(Request::Ping), served());
        let subject = [AuthId::new("x509", "CN=ann")];
        let mut authenticator = Authenticator::new(
            &Verifier::new(security.clone()),
            ([10, 0, 0, 1], 7).into(),
            &subject,
        );
        assert_eq!(authenticator.admit(Request::Ping), served());
    }

    #[test]
    fn failed_sasl_closes_the_connection_or_leaves_it_unauthenticated() {
        let rejected_with = |security: &Security| {
            let mut authenticator = authenticator(security);
            assert_matches!(
                authenticator.admit(sasl(b"")),
                Admission::Authentication { result: Ok(_), .. }
            );
            let respond = authenticator.admit(sasl(b"username=\"ann\""));
            assert_eq!(
                authenticator.schemes.len(),
                1,
                "only the `ip` identity remains"
            );
            respond
        };
        let mut security = with_sasl();
        assert_eq!(rejected_with(&security), failure(ErrorCode::AuthFailed));
        security.allow_sasl_failed = true;
        let stays = Admission::Authentication {
            auth_ids: Vec::new(),
            result: Ok(Response::Sasl(Data::NULL)),
        };
        assert_eq!(rejected_with(&security), stays);
        assert_eq!(authenticator(&Security::default()).admit(sasl(b"")), stays);
        security.enforced = ["sasl".to_owned()].into();
        let closed = failure(ErrorCode::SessionClosedRequireSaslAuth);
        assert_eq!(rejected_with(&security), closed);
    }

    #[test]
    fn nonces_differ() {
        assert_ne!(nonce(), nonce());
    }
}
