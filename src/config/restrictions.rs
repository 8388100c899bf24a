//! Keys of ZooKeeper that forbid or record something, and that this server does not serve: if they ask for anything, it does not start.
//!
//! Spec: `spec/6-server.md`, "Configuration"; the list of all such keys is `docs/src/reference/restrictions.md`. What it must never do:
//! let a server start that allows what its file forbids.

use super::{ConfigError, Parser};

/// A key, and the values that ask for nothing.
struct Restriction {
    key: &'static str,
    harmless: &'static [&'static str],
    /// What does the same here, or what is left to do.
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

const NO_SUPPLIER: &str = "remove the line, and name files in ssl.keyStore.location and the like";

const RESTRICTIONS: [Restriction; 9] = [
    restriction(
        "audit.impl.class",
        &["org.apache.zookeeper.audit.Slf4jAuditLogger"],
        "remove the line: the records are in the log of this process",
    ),
    restriction(
        "fips-mode",
        &["false"],
        "remove the line: no module here has been validated for FIPS 140",
    ),
    restriction(
        "netty.server.outstandingHandshake.limit",
        &["-1"],
        "remove the line: connection_throttle_tokens limits how many clients connect at a time",
    ),
    restriction("ssl.context.supplier.class", &[], NO_SUPPLIER),
    restriction("ssl.quorum.context.supplier.class", &[], NO_SUPPLIER),
    restriction(
        "ssl.authProvider",
        &["x509"],
        "remove the line: certificates prove identities of the scheme x509",
    ),
    restriction(
        "ssl.clientHostnameVerification",
        &["false"],
        "remove the line: the names in clients' certificates are not compared with their addresses here",
    ),
    restriction(
        "messageTracker.Enabled",
        &["false"],
        "remove the line, and start with --journal DIR, which records all messages",
    ),
    restriction(
        "pathStats.enabled",
        &["false"],
        "remove the line: requests are not counted by path here",
    ),
];

impl Parser {
    /// Says whether a key is one of this file.
    ///
    /// # Errors
    /// If it asks for what is not done here.
    pub(super) fn on_restriction(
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
        let problem = format!("{key}: `{value}` is not served");
        Err(self.error(line, problem, known.instead))
    }
}
