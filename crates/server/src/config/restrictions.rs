//! ZooKeeper keys that restrict or record something and that keepright does not support.
//!
//! If such a key is in effect, loading fails. Ignoring it would start a server that allows what its
//! configuration forbids.
//!
//! Spec: `spec/server/server.md`. `docs/src/reference/restrictions.md` lists all restricting keys.

use crate::config::error::ConfigError;
use crate::config::keys;
use crate::config::parser::Parser;

const NIO_FACTORY: &str = "org.apache.zookeeper.server.NIOServerCnxnFactory";

/// The prefixes of keys that concern only TLS or authentication. An unknown one may be misspelled,
/// or may be from a later release of ZooKeeper.
const SECURITY_PREFIXES: [&str; 8] = [
    "DigestAuthenticationProvider.",
    "SASLAuthenticationProvider.",
    "X509AuthenticationProvider.",
    "admin.ssl.",
    "enforce.auth.",
    "metricsProvider.ssl.",
    "quorum.auth.",
    "ssl.",
];

impl Parser {
    /// Checks a restricting key. Returns `false` if `key` is not one, and fails if its value asks
    /// for an unsupported feature.
    pub(crate) fn on_restriction(&self, key: &str, value: &str) -> Result<bool, ConfigError> {
        // Each key has no effect if its value is `harmless` or empty.
        let (harmless, hint) = match key {
            "audit.impl.class" => (
                "org.apache.zookeeper.audit.Slf4jAuditLogger",
                "remove the line: audit records are written to the server's log",
            ),
            // A custom factory may check clients in ways that keepright does not know.
            "serverCnxnFactory" if value == NIO_FACTORY => return Ok(true),
            "serverCnxnFactory" => (
                "org.apache.zookeeper.server.NettyServerCnxnFactory",
                "remove the line: keepright cannot load Java classes",
            ),
            "fips-mode" => (
                "false",
                "remove the line: keepright has no FIPS 140 validated module",
            ),
            "netty.server.outstandingHandshake.limit" => (
                "-1",
                "remove the line, and use connection_throttle_tokens to limit the rate of new connections",
            ),
            "ssl.context.supplier.class" | "ssl.quorum.context.supplier.class" => (
                "",
                "remove the line, and specify files in ssl.keyStore.location and the related keys",
            ),
            "ssl.authProvider" => (
                "x509",
                "remove the line: client certificates always use the scheme x509",
            ),
            "ssl.clientHostnameVerification" => (
                "false",
                "remove the line: keepright does not compare client certificates with client addresses",
            ),
            "messageTracker.Enabled" => (
                "false",
                "remove the line, and start with --journal DIR, which records all messages",
            ),
            "pathStats.enabled" => (
                "false",
                "remove the line: keepright does not count requests by path",
            ),
            // In ZooKeeper 3.10, these properties of Java are the defaults of ssl.crl and ssl.ocsp.
            "com.sun.net.ssl.checkRevocation" | "ocsp.enable" => (
                "false",
                "remove the line, and set ssl.crl and ssl.quorum.crl",
            ),
            "IPAuthenticationProvider.usexforwardedfor" => (
                "false",
                "remove the line: the scheme ip always uses the address of the connection",
            ),
            "requireKerberosConfig" => {
                ("false", "remove the line, and set java.security.krb5.realm")
            }
            _ if SECURITY_PREFIXES.iter().any(|it| key.starts_with(it)) && !value.is_empty() => {
                // The error omits the value, which may be a password.
                let hint = keys::nearest(key).map(|meant| format!("did you mean {meant}?"));
                let problem = format!("{key} is not a supported security setting");
                return Err(self.error(&problem, hint.as_deref().unwrap_or("remove the line")));
            }
            _ => return Ok(false),
        };
        if value.is_empty() || value.eq_ignore_ascii_case(harmless) {
            return Ok(true);
        }
        Err(self.error(&format!("{key}: `{value}` is not supported"), hint))
    }
}
