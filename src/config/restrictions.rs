//! ZooKeeper keys that restrict or record something and that keepright does not support.
//!
//! If such a key is in effect, loading fails. Ignoring it would start a server that allows what its
//! configuration forbids.
//!
//! Spec: `spec/6-server.md`. `docs/src/reference/restrictions.md` lists all restricting keys.

use crate::error::ConfigError;
use crate::parser::Parser;

/// An unsupported key, and the values with which it has no effect.
struct Restriction {
    key: &'static str,
    harmless: &'static [&'static str],
    /// The advice in the error message.
    instead: &'static str,
}

const fn restriction(
    key: &'static str,
    harmless: &'static [&'static str],
    instead: &'static str,
) -> Restriction {
    Restriction {
        key,
        harmless,
        instead,
    }
}

const NO_SUPPLIER: &str =
    "remove the line, and specify PEM files in ssl.keyStore.location and the related keys";

const RESTRICTIONS: [Restriction; 9] = [
    restriction(
        "audit.impl.class",
        &["org.apache.zookeeper.audit.Slf4jAuditLogger"],
        "remove the line: audit records are written to the server's log",
    ),
    restriction(
        "fips-mode",
        &["false"],
        "remove the line: keepright has no FIPS 140 validated module",
    ),
    restriction(
        "netty.server.outstandingHandshake.limit",
        &["-1"],
        "remove the line, and use connection_throttle_tokens to limit the rate of new connections",
    ),
    restriction("ssl.context.supplier.class", &[], NO_SUPPLIER),
    restriction("ssl.quorum.context.supplier.class", &[], NO_SUPPLIER),
    restriction(
        "ssl.authProvider",
        &["x509"],
        "remove the line: client certificates always use the scheme x509",
    ),
    restriction(
        "ssl.clientHostnameVerification",
        &["false"],
        "remove the line: keepright does not compare client certificates with client addresses",
    ),
    restriction(
        "messageTracker.Enabled",
        &["false"],
        "remove the line, and start with --journal DIR, which records all messages",
    ),
    restriction(
        "pathStats.enabled",
        &["false"],
        "remove the line: keepright does not count requests by path",
    ),
];

impl Parser {
    /// Checks a restricting key. Returns `false` if `key` is not one, and fails if its value asks
    /// for an unsupported feature.
    pub(crate) fn on_restriction(
        &self,
        line: Option<usize>,
        key: &str,
        value: &str,
    ) -> Result<bool, ConfigError> {
        let Some(known) = RESTRICTIONS.iter().find(|known| known.key == key) else {
            return Ok(false);
        };
        let mut harmless = known.harmless.iter();
        if value.is_empty() || harmless.any(|word| word.eq_ignore_ascii_case(value)) {
            return Ok(true);
        }
        let problem = format!("{key}: `{value}` is not supported");
        Err(self.error(line, problem, known.instead))
    }
}
