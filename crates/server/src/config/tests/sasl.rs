//! Tests of the keys for Kerberos, and for SASL between servers.

use super::*;
use keepright_security::kerberos;
use keepright_security::kerberos::testing::{SERVICE, keytab, principal};

/// Loads the Kerberos settings for these options of the JAAS module and these lines of `zoo.cfg`.
fn settings(options: &str, lines: &str) -> Result<kerberos::Settings, String> {
    let dir = tempfile::tempdir().unwrap();
    let home = dir.path().display();
    let jaas = format!(
        "Server {{ a.DigestLoginModule required user_a=b principal=no;\n\
         com.sun.security.auth.module.Krb5LoginModule required {options};\n\
         a.Other optional keyTab=no; }};"
    );
    let krb5 = "[libdefaults]\ndefault_realm = EXAMPLE.ORG\nclockskew = 7\n";
    fs::write(
        dir.path().join("jaas"),
        jaas.replace("HOME", &home.to_string()),
    )
    .unwrap();
    fs::write(dir.path().join("krb5.conf"), krb5).unwrap();
    fs::write(dir.path().join("keytab"), keytab(&[(SERVICE, 1, 18)])).unwrap();
    let text = format!(
        "dataDir=DIR\nclientPort=1\njava.security.auth.login.config={home}/jaas\n\
         java.security.krb5.conf={home}/krb5.conf\nsessionRequireClientSASLAuth=true\n{lines}"
    );
    let config = load(&text, None).map_err(|error| error.to_string())?;
    assert_eq!(config.warnings, [""; 0]);
    match config.security.mechanism {
        Some(Mechanism::Gssapi(settings)) => Ok(settings),
        other => panic!("{other:?}"),
    }
}

const MODULE: &str = r#"useKeyTab=true keyTab="HOME/keytab" principal="zookeeper/localhost""#;

#[test]
fn kerberos_is_configured_by_the_jaas_file_and_krb5_conf() {
    let plain = settings(MODULE, "").unwrap();
    assert_eq!(
        (&plain.principal, plain.clock_skew_s),
        (&principal(SERVICE), 7)
    );
    let user = |lines| {
        settings(MODULE, lines)
            .unwrap()
            .names
            .user(&principal("a.b/one"))
    };
    assert_eq!(user(""), "a.b/one@EXAMPLE.ORG");
    assert_eq!(
        user("kerberos.removeHostFromPrincipal=true"),
        "a.b@EXAMPLE.ORG"
    );
    assert_eq!(user("kerberos.removeRealmFromPrincipal=true"), "a.b/one");
    let rule = r"security.auth_to_local=RULE:[2:$1]s/\\./-/";
    assert_eq!(user(rule), "a-b/one@EXAMPLE.ORG");
}

#[test]
fn unusable_kerberos_settings_prevent_startup() {
    for (options, lines, problem) in [
        ("useTicketCache=true", "", "needs a keytab and a principal"),
        (
            &MODULE.replace("keytab", "missing"),
            "",
            if cfg!(windows) {
                "(os error 2)"
            } else {
                "missing: No such file"
            },
        ),
        (&MODULE.replace("keytab", "jaas"), "", "not a keytab"),
        (
            &MODULE.replace("localhost", "b"),
            "",
            "no key of zookeeper/b@EXAMPLE.ORG",
        ),
        (
            MODULE,
            "java.security.krb5.realm=B",
            "no key of zookeeper/localhost@B",
        ),
        (
            MODULE,
            "security.auth_to_local=DEFAULT RULE:[1",
            "rule at `RULE:[1`",
        ),
    ] {
        let error = settings(options, lines).unwrap_err();
        assert!(error.contains(problem), "{error}");
    }
}

#[test]
fn there_can_be_several_superusers() {
    let text = "dataDir=DIR\nclientPort=1\nsuperUser=a\nzookeeper.superUser.1=b\nsuperUser.x=\n";
    let users = load(text, None).unwrap().security.super_users;
    assert_eq!(Vec::from_iter(users), ["a", "b"]);
}

#[test]
fn sasl_between_servers_needs_a_replacement_that_admits_only_members() {
    let tls = "sslQuorum=true\nssl.quorum.keyStore.location=/a\nssl.quorum.trustStore.location=/b";
    let peers = |lines: &str| {
        let text = format!("{THREE}quorum.auth.serverRequireSasl=true\n{lines}");
        load(&text, Some("1"))
    };
    for lines in ["ensembleKeyFile=/key", tls] {
        let warnings = peers(lines).unwrap().warnings;
        assert!(warnings.concat().contains("instead of SASL"), "{lines}");
    }
    for (lines, hint) in [
        (String::new(), "set ensembleKeyFile=FILE"),
        (
            format!("{tls}\nportUnification=true"),
            "portUnification=false",
        ),
        (
            format!("{tls}\nreconfigEnabled=true"),
            "reconfigEnabled=false",
        ),
        (
            format!("{tls}\nssl.quorum.clientHostnameVerification=false"),
            "clientHostnameVerification=true",
        ),
    ] {
        let error = peers(&lines).unwrap_err();
        assert!(error.hint.contains(hint), "{error}");
    }
}
