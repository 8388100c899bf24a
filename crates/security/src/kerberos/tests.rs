//! Tests of logins, of the mapping of names, and of the file formats.
//!
//! `tests/system/security/test_kerberos.py` repeats the logins with a real KDC and real clients.

use super::*;
use crate::kerberos::replay::ReplayCache;
use crate::kerberos::testing::{SERVICE, Ticket, keytab, principal, settings};
use std::fs;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tempfile::TempDir;

const NOW_S: i64 = 1_800_000_000;

/// Returns the time that is `offset_s` seconds after the start of the test.
fn at(offset_s: i64) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs((NOW_S + offset_s) as u64)
}

struct Server {
    acceptor: Acceptor,
    dir: TempDir,
}

impl Server {
    fn new() -> Self {
        Self::with_keytab(&keytab(&[(SERVICE, 1, 18)]))
    }

    fn with_keytab(content: &[u8]) -> Self {
        let dir = TempDir::new().unwrap();
        fs::write(dir.path().join("keytab"), content).unwrap();
        let acceptor = Acceptor::new(settings(&dir.path().join("keytab")));
        Self { acceptor, dir }
    }

    fn replace_keytab(&self, content: &[u8]) {
        fs::write(self.dir.path().join("new"), content).unwrap();
        fs::rename(self.dir.path().join("new"), self.dir.path().join("keytab")).unwrap();
    }

    /// Runs a whole login. Returns the user name and the number of round trips.
    fn run(&self, (mut login, mut token): (Login, Vec<u8>)) -> Result<(String, usize), LoginError> {
        let mut exchange = Exchange::default();
        for round_trips in 1..=3 {
            match self.acceptor.step(&mut exchange, &token, at(0))? {
                Step::Challenge(challenge) => token = login.step(&challenge)?.0,
                Step::Authenticated(user) => return Ok((user, round_trips)),
                Step::Nothing => break,
            }
        }
        panic!("the login does not end");
    }

    fn log_in(&self, ticket: &Ticket) -> Result<String, LoginError> {
        self.run(ticket.login(true, at(0))).map(|(user, _)| user)
    }

    /// Sends only a first token.
    fn present(&self, token: &[u8], now: SystemTime) -> Result<Step, LoginError> {
        self.acceptor.step(&mut Exchange::default(), token, now)
    }
}

fn ann() -> Ticket {
    Ticket::new("ann", at(0))
}

fn changed(change: impl FnOnce(&mut Ticket)) -> Ticket {
    let mut ticket = ann();
    change(&mut ticket);
    ticket
}

#[test]
fn each_aes_type_logs_in_with_and_without_mutual_authentication() {
    let server = Server::with_keytab(&keytab(&[17, 18, 19, 20, 23].map(|it| (SERVICE, 1, it))));
    for encryption_type in 17..=20 {
        let ticket = changed(|it| it.encryption_type = encryption_type);
        for (is_mutual, round_trips) in [(false, 2), (true, 3)] {
            let result = server.run(ticket.login(is_mutual, at(0)));
            assert_eq!(result, Ok(("ann@EXAMPLE.ORG".to_owned(), round_trips)));
        }
    }
    let rc4 = server.log_in(&changed(|it| it.encryption_type = 23));
    assert_eq!(rc4, Err(LoginError::UnsupportedEncryption(23)));
}

#[test]
fn ticket_for_another_service_in_the_same_keytab_is_rejected() {
    let server = Server::with_keytab(&keytab(&[(SERVICE, 1, 18), ("web/localhost", 2, 18)]));
    let mut ticket = changed(|it| (it.service, it.key_version) = (principal("web/localhost"), 2));
    let error = server.log_in(&ticket).unwrap_err();
    assert!(matches!(error, LoginError::WrongService { .. }), "{error}");
    // The name of the service is outside the encrypted part, so a client can change it.
    ticket.service = principal(SERVICE);
    let error = server.log_in(&ticket).unwrap_err();
    assert!(matches!(error, LoginError::UnknownKey { .. }), "{error}");
}

#[test]
fn ticket_is_valid_only_during_its_lifetime() {
    let server = Server::new();
    let user = principal("ann");
    let lifetime = |start, end| {
        let ticket = changed(|it| (it.starts_at, it.expires_at) = (NOW_S + start, NOW_S + end));
        server.log_in(&ticket).err()
    };
    assert_eq!(lifetime(300, 900), None);
    assert_eq!(
        lifetime(301, 900),
        Some(LoginError::NotYetValid(user.clone()))
    );
    assert_eq!(lifetime(-900, -300), None);
    assert_eq!(
        lifetime(-900, -301),
        Some(LoginError::Expired(user.clone()))
    );
    let postdated = changed(|it| it.flags = acceptor::INVALID_TICKET);
    assert_eq!(
        server.log_in(&postdated),
        Err(LoginError::NotYetValid(user))
    );
}

#[test]
fn clock_skew_is_limited_in_both_directions() {
    let server = Server::new();
    for offset_s in [-301_i64, -300, 300, 301] {
        let expected = (offset_s.abs() > 300).then(|| LoginError::ClockSkew {
            client: principal("ann"),
            offset_s,
            limit_s: 300,
        });
        assert_eq!(server.run(ann().login(true, at(offset_s))).err(), expected);
    }
}

#[test]
fn token_succeeds_once_even_if_a_clock_is_wrong() {
    let server = Server::new();
    let replay = Err(LoginError::Replay(principal("ann")));
    // The client's clock is ahead, so its token stays fresh for twice the allowed skew.
    let (_, token) = ann().login(false, at(300));
    assert!(server.present(&token, at(0)).is_ok());
    for now in [0, 301, 600] {
        assert_eq!(server.present(&token, at(now)), replay, "{now}");
    }
    // Another login with the same timestamp is not a replay.
    let (_, other) = ann().login(false, at(300));
    assert!(server.present(&other, at(0)).is_ok());
    // A later login makes the server forget the token, and then its clock is set back.
    let (_, later) = ann().login(false, at(1000));
    assert!(server.present(&later, at(1000)).is_ok());
    assert_eq!(server.present(&token, at(0)), replay);
}

#[test]
fn full_replay_cache_rejects_logins_until_entries_expire() {
    let mut cache = ReplayCache::new(1);
    let user = principal("ann");
    assert_eq!(cache.insert(&user, 10, [1; 12]), Ok(()));
    cache.expire(10);
    let full = cache.insert(&user, 11, [2; 12]);
    assert_eq!(full, Err(LoginError::ReplayCacheFull));
    cache.expire(11);
    assert_eq!(cache.insert(&user, 11, [2; 12]), Ok(()));
}

#[test]
fn identity_comes_only_from_the_ticket() {
    let server = Server::new();
    let ticket = ann();
    let claim = Ticket::new("admin", at(0)).authenticator(at(0));
    let result = server.present(&ticket.token_with(&ticket.plaintext(), &claim), at(0));
    assert_eq!(result, Err(LoginError::OtherClient(principal("ann"))));

    let (login, token) = ticket.login(false, at(0));
    let mut exchange = Exchange::default();
    server.acceptor.step(&mut exchange, &token, at(0)).unwrap();
    let choice = login.outgoing.wrap(b"\x01\0\0\0admin@EXAMPLE.ORG");
    let result = server.acceptor.step(&mut exchange, &choice, at(0));
    assert_eq!(result, Ok(Step::Authenticated("ann@EXAMPLE.ORG".into())));
}

#[test]
fn ambiguous_principals_are_rejected() {
    let server = Server::new();
    for components in [
        &["hbase/node1"][..],
        &["a@B"],
        &["a", "b", "c"],
        &[""],
        &["a\n"],
        &[],
    ] {
        let components = components.iter().map(|it| (*it).to_owned()).collect();
        let ticket = changed(|it| it.client.components = components);
        let expected = LoginError::UnusableName(ticket.client.clone());
        assert!(!expected.to_string().contains('\n'));
        assert_eq!(server.log_in(&ticket), Err(expected));
    }
}

#[test]
fn login_needs_an_intact_choice_from_the_same_exchange() {
    let server = Server::new();
    // `choose` receives the valid choice, the offer and the client.
    type Choose<'a> = &'a dyn Fn(Vec<u8>, Vec<u8>, &Login) -> Vec<u8>;
    let finish = |choose: Choose<'_>| {
        let (mut login, token) = ann().login(false, at(0));
        let mut exchange = Exchange::default();
        let Ok(Step::Challenge(offer)) = server.acceptor.step(&mut exchange, &token, at(0)) else {
            panic!("the ticket is rejected");
        };
        let (valid, _) = login.step(&offer).unwrap();
        let choice = choose(valid.clone(), offer, &login);
        let result = server.acceptor.step(&mut exchange, &choice, at(0));
        let again = server.acceptor.step(&mut exchange, &valid, at(0));
        assert_eq!(again, Err(LoginError::Finished));
        result
    };
    assert!(finish(&|valid, _, _| valid).is_ok());
    assert!(finish(&|_, _, _| Vec::new()).is_err());
    assert!(finish(&|_, offer, _| offer).is_err());
    let foreign = ann().login(false, at(0)).0.outgoing.wrap(&[1, 0, 0, 0]);
    assert!(finish(&|_, _, _| foreign.clone()).is_err());
    // Changing byte 6 rotates the 16 bytes of the body by 256, which leaves the token valid.
    for index in (0..foreign.len()).filter(|index| *index != 6) {
        let flip = |mut valid: Vec<u8>, _, _: &Login| {
            valid[index] ^= 1;
            valid
        };
        assert!(finish(&flip).is_err(), "byte {index}");
    }
    let encryption = finish(&|_, _, login| login.outgoing.wrap(&[4, 1, 0, 0]));
    assert_eq!(encryption, Err(LoginError::SecurityLayer));
    let rotate = |mut valid: Vec<u8>, _, _: &Login| {
        valid[7] = 12;
        valid[16..].rotate_right(12);
        valid
    };
    assert!(finish(&rotate).is_ok());
}

#[test]
fn client_rejects_a_reply_that_was_made_for_another_login() {
    let (_, token) = ann().login(true, at(0));
    let Ok(Step::Challenge(reply)) = Server::new().present(&token, at(0)) else {
        panic!("the ticket is rejected");
    };
    assert!(ann().login(true, at(1)).0.step(&reply).is_err());
}

#[test]
fn other_mechanisms_are_rejected() {
    let result = Server::new().present(b"", at(0));
    assert_eq!(result, Err(LoginError::OtherMechanism));
}

#[test]
fn keytab_is_reloaded_before_the_next_login() {
    let server = Server::new();
    let old = ann();
    let new = changed(|it| it.key_version = 300);
    let unknown = |version, known: u32| {
        Err(LoginError::UnknownKey {
            version,
            encryption_type: 18,
            known: vec![known],
        })
    };
    assert_eq!(server.log_in(&new), unknown(300, 1));
    server.replace_keytab(&keytab(&[(SERVICE, 1, 18), (SERVICE, 300, 18)]));
    assert!(server.log_in(&old).is_ok() && server.log_in(&new).is_ok());
    server.replace_keytab(&keytab(&[(SERVICE, 300, 18)]));
    assert_eq!(server.log_in(&old), unknown(1, 300));
    server.replace_keytab(b"");
    assert!(server.log_in(&new).is_ok(), "the previous keys remain");
}

#[test]
fn keytab_errors_name_the_cause() {
    let parse = |bytes: &[u8]| Keytab::parse(bytes, &principal(SERVICE));
    let valid = keytab(&[(SERVICE, 1, 18)]);
    for (bytes, problem) in [
        (&b"text"[..], "not a keytab"),
        (&valid[..valid.len() - 1], "truncated"),
        (&keytab(&[("web/a", 1, 18)]), "[web/a@EXAMPLE.ORG]"),
        (&keytab(&[(SERVICE, 1, 23)]), "no AES key"),
    ] {
        let error = parse(bytes).unwrap_err().to_string();
        assert!(error.contains(problem), "{problem}");
    }
    let hole = [&valid[..2], &(-3_i32).to_be_bytes(), &[9; 3], &valid[2..]].concat();
    assert_eq!(parse(&hole).unwrap().versions(), [1].into());
}

#[test]
fn ticket_cache_returns_only_valid_tickets() {
    let cache = TicketCache::parse(&ann().cache()).unwrap();
    assert!(cache.find(&principal(SERVICE), NOW_S).is_some());
    assert!(cache.find(&principal(SERVICE), NOW_S + 3600).is_none());
    assert!(cache.find(&principal("web/localhost"), NOW_S).is_none());
}

fn user(rules: &str, remove_host: bool, remove_realm: bool, name: &str) -> String {
    let mapping = NameMapping {
        rules: Rules::parse(rules).unwrap(),
        default_realm: "EX".to_owned(),
        remove_host,
        remove_realm,
    };
    mapping.user(&principal(name))
}

#[test]
fn host_and_realm_are_removed_as_in_zookeeper() {
    let rules = "RULE:[2:$1](hbase)s/hbase/hb/ DEFAULT";
    for (host, realm, expected) in [
        (false, false, ["ann@EX", "hb/one@EX"]),
        (true, false, ["ann@EX", "hb@EX"]),
        (false, true, ["ann", "hb/one"]),
        (true, true, ["ann", "hb"]),
    ] {
        let names = ["ann@EX", "hbase/one@EX", "ann/one@OTHER"];
        let [ann, hbase, foreign] = names.map(|name| user(rules, host, realm, name));
        assert_eq!([ann, hbase], expected);
        assert_eq!(foreign, "ann/one@OTHER");
    }
}

#[test]
fn first_matching_rule_gives_the_name() {
    for (rules, name, expected) in [
        (r"RULE:[1:$1@$0](.*@AD\.ORG)s/@.*//", "bob@AD.ORG", "bob"),
        (r"RULE:[1:$1@$0](.*@AD)s/@.*//", "bob@AD2", "bob@AD2"),
        ("RULE:[1:$1](a|b)s/.*/x/", "ab@EX", "ab@EX"),
        ("RULE:[2:$2]\nRULE:[1:x$1]DEFAULT", "ann@EX", "xann"),
        ("RULE:[1:$1]s/n/m/", "ann@EX", "amn"),
        ("RULE:[1:$1]s/n/m/g", "ann@EX", "amm"),
        (r"RULE:[1:$1]s/(a)(.*)/$2x$1\$/", "ann@EX", "nnxa$"),
        // A result that is not a simple name ends the search.
        ("RULE:[1:$1@$0] DEFAULT", "ann@EX", "ann@EX"),
    ] {
        assert_eq!(user(rules, true, true, name), expected, "{rules}");
    }
    for invalid in [
        "default",
        "RULE:[x:$1]",
        "RULE:[1:$1](",
        "RULE:[1:$1]s/[//",
        "DEFAULT/L",
    ] {
        assert!(Rules::parse(invalid).is_err(), "{invalid}");
    }
}

#[test]
fn profile_follows_includes_and_prefers_the_first_value() {
    let dir = TempDir::new().unwrap();
    let write = |name: &str, text: &str| {
        let text = text.replace("DIR", dir.path().to_str().unwrap());
        fs::write(dir.path().join(name), text).unwrap();
        dir.path().join(name)
    };
    fs::create_dir(dir.path().join("more")).unwrap();
    write("more/a.rpmsave", "[libdefaults]\nclockskew = 1");
    write("more/b.conf", "[libdefaults]\n clockskew = 60");
    let main = "includedir DIR/more\n[libdefaults]\n# default_realm = NO\ndefault_realm = Ex\n\
                clockskew = 5\n[realms]\nEx = {\n kdc = a:1\n names = {\n kdc = no\n }\n kdc = b\n}\n\
                AD =\n{\n kdc = c\n}\n[domain_realm]\n.ad.org = AD\none.ad.org = Ex\n";
    let profile = Profile::load(Some(&write("main", main))).unwrap();
    assert_eq!(
        (profile.default_realm(), profile.clock_skew_s()),
        (Some("Ex"), 60)
    );
    assert_eq!(
        (profile.kdcs("Ex"), profile.kdcs("AD")),
        (vec!["a:1", "b"], vec!["c"])
    );
    let realms = ["one.ad.org", "x.y.ad.org", "bad.org"].map(|it| profile.realm_of_host(it));
    assert_eq!(realms, [Some("Ex"), Some("AD"), None]);
    assert!(Profile::load(Some(&write("cycle", "include DIR/cycle"))).is_err());
}
