//! Fuzz targets for Kerberos: the tokens of a client, and the files and rules of an operator.

use super::{BASE_BYTES, BYTES_PER_INPUT_BYTE, Target, pieces};
use keepright_security::kerberos::testing::{SERVICE, Ticket, keytab, principal, settings};
use keepright_security::kerberos::{Acceptor, Exchange, Keytab, Rules, Step, TicketCache};
use std::io::Write;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tempfile::NamedTempFile;

/// Returns the time of all logins. It is fixed, so that a saved input stays valid.
fn now() -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(1_800_000_000)
}

/// Returns an acceptor with an empty replay cache, and its keytab.
fn acceptor() -> (Acceptor, NamedTempFile) {
    let file = NamedTempFile::new_in("/dev/shm").or_else(|_| NamedTempFile::new());
    let mut file = file.expect("a file");
    let content = keytab(&[(SERVICE, 1, 18), (SERVICE, 1, 20)]);
    file.write_all(&content).expect("a file");
    (Acceptor::new(settings(file.path())), file)
}

/// Returns the tokens of a complete login.
fn login(encryption_type: i32, is_mutual: bool) -> Vec<u8> {
    let ticket = Ticket {
        encryption_type,
        ..Ticket::new("ann", now())
    };
    let (mut login, first) = ticket.login(is_mutual, now());
    let (acceptor, _keytab) = acceptor();
    let mut exchange = Exchange::default();
    let tokens = std::iter::successors(Some(first), |token| {
        match acceptor.step(&mut exchange, token, now()) {
            Ok(Step::Challenge(challenge)) => Some(login.step(&challenge).expect("a response").0),
            Ok(Step::Authenticated(_)) => None,
            other => panic!("{other:?}"),
        }
    });
    pieces::join(tokens)
}

/// Passes the tokens of a connection to the server. No mutation may give another identity, a first
/// token must not succeed twice, and an error must fit on one log line.
pub const TOKENS: Target = Target {
    name: "kerberos_tokens",
    seeds: || vec![login(18, false), login(20, true)],
    run: |bytes| {
        let (acceptor, _keytab) = acceptor();
        let mut exchange = Exchange::default();
        for token in pieces::split(bytes) {
            match acceptor.step(&mut exchange, token, now()) {
                Ok(Step::Authenticated(user)) => assert_eq!(user, "ann@EXAMPLE.ORG"),
                Ok(_) => {}
                Err(error) => assert!(!error.to_string().contains('\n'), "{error}"),
            }
        }
        if let Some(first) = pieces::split(bytes).next() {
            let again = acceptor.step(&mut Exchange::default(), first, now());
            assert!(again.is_err(), "{again:?}");
        }
    },
    memory_limit: (BASE_BYTES, BYTES_PER_INPUT_BYTE),
};

/// Encrypts an arbitrary ticket and authenticator with valid keys, which a fuzzer cannot guess. A
/// user of the realm controls the authenticator in this way.
pub const PLAINTEXTS: Target = Target {
    name: "kerberos_plaintexts",
    seeds: || {
        let ticket = Ticket::new("hbase/node1", now());
        vec![pieces::join([
            ticket.plaintext(),
            ticket.authenticator(now()),
        ])]
    },
    run: |bytes| {
        let mut pieces = pieces::split(bytes);
        let [ticket, authenticator] = [(); 2].map(|()| pieces.next().unwrap_or_default());
        let token = Ticket::new("ann", now()).token_with(ticket, authenticator);
        if let Err(error) = acceptor().0.step(&mut Exchange::default(), &token, now()) {
            assert!(!error.to_string().contains('\n'), "{error}");
        }
    },
    memory_limit: (BASE_BYTES, BYTES_PER_INPUT_BYTE),
};

/// Parses a keytab or a ticket cache.
pub const KEYTABS: Target = Target {
    name: "keytabs",
    seeds: || {
        let entries = [(SERVICE, 1, 17), ("ann", 2, 23), (SERVICE, 300, 20)];
        vec![keytab(&entries), Ticket::new("ann", now()).cache()]
    },
    run: |bytes| {
        let _ = Keytab::parse(bytes, &principal(SERVICE));
        let _ = TicketCache::parse(bytes);
    },
    memory_limit: (BASE_BYTES, BYTES_PER_INPUT_BYTE),
};

/// Parses and applies `security.auth_to_local`. The name is simple, or it is the whole principal.
pub const RULES: Target = Target {
    name: "kerberos_rules",
    seeds: || vec![br"RULE:[1:$1] RULE:[2:$1@$0](hb.*@EX\w+\.ORG)s/(.)@.*/$1/g DEFAULT".into()],
    run: |bytes| {
        let Ok(rules) = Rules::parse(&String::from_utf8_lossy(bytes)) else {
            return;
        };
        let mut names = settings(Path::new("")).names;
        (names.rules, names.remove_host, names.remove_realm) = (rules, true, true);
        let user = names.user(&principal("hbase/node1"));
        assert!(!user.contains(['/', '@']) || user == "hbase/node1@EXAMPLE.ORG");
    },
    // A short expression with repetitions can reach the library's size limit of 10 MiB.
    memory_limit: (64 << 20, 1 << 20),
};
