//! Tests of the authentication and TLS keys for clients and peers.

use super::*;

#[test]
fn secure_port_needs_a_key_store_and_a_trust_store() {
    let text = "dataDir=DIR\nsecureClientPort=2281\nsecureClientPortAddress=[::1]\n\
                ssl.keyStore.location=/k.pem\nssl.trustStore.location=/t.pem\n\
                serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n\
                ssl.keyStore.password=x\nX509AuthenticationProvider.superUser=CN=a\n";
    let config = load(text, None).unwrap();
    assert_eq!((config.client_port, &config.warnings[..]), (None, &[][..]));
    assert_eq!(config.security.secure_port, Some(2281));
    assert_eq!(config.security.secure_address.as_deref(), Some("::1"));
    let tls = config.security.tls.unwrap();
    assert_eq!(tls.key_store.password.0, "x");
    assert_eq!(tls.client_auth, ClientAuth::Need);
    assert_eq!(config.security.super_subject.as_deref(), Some("CN=a"));
    let secure = "secureClientPort=2281\n";
    let key = "secureClientPort=2281\nssl.keyStore.location=/k.pem\n";
    assert!(problem(secure).contains("ssl.keyStore.location"));
    assert!(problem(key).contains("ssl.trustStore.location"));
    assert_eq!(problem(&format!("{key}ssl.clientAuth=none\n")), "");
    assert!(problem(&format!("{key}ssl.clientAuth=no\n")).contains("none, want or need"));
    let revoked = format!("{key}ssl.clientAuth=none\nssl.crl=true\n");
    assert!(problem(&revoked).contains("set ssl.crl.location=FILE"));
    assert_eq!(problem(&format!("{revoked}ssl.crl.location=/c\n")), "");
    assert!(problem("ssl.crl.location=/c\n").contains("ssl.crl=true"));
    let typed = |kind| {
        problem(&format!(
            "{key}ssl.clientAuth=none\nssl.keyStore.type={kind}\n"
        ))
    };
    assert_eq!([typed("pkcs12"), typed("JKS"), typed("")], ["", "", ""]);
    assert!(typed("BCFKS").contains("ssl.keyStore.type: `BCFKS` is not supported"));
    let unified = problem("client.portUnification=true\n");
    assert!(unified.contains("client.portUnification: no private key"));
    assert!(problem("secureClientPort=x\n").contains("is not a port"));
    assert!(problem("secureClientPort=0\n").contains("ssl.keyStore.location"));
}

#[test]
fn digest_algorithm_applies_to_clients_and_to_the_superusers_file() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "digest super:test").unwrap();
    let path = file.path().display().to_string().replace('\\', "/");
    // The beginnings of the hashes are from Python's hashlib.
    for (name, hash) in [
        ("SHA-1", "D/InIHSb7yEEbrWz"),
        ("sha256", "wjySwxg860UATFtc"),
        ("SHA-384", "FA/2SgoedA21NnGc"),
        ("SHA-512", "cMAGk13FCMtJkaVQ"),
        ("SHA3-256", "cRy/KPYuDpW/dtse"),
        ("SHA3-384", "a3efqz9Fj+qRHgJM"),
        ("SHA3-512", "AdTSPtJYC1bEo1Z0"),
    ] {
        let text = format!(
            "dataDir=DIR\nclientPort=2181\nsuperDigestAuthFile={path}\n\
             DigestAuthenticationProvider.digestAlg={name}\n"
        );
        let security = load(&text, None).unwrap().security;
        let id = security.digest.identify(b"super:test").id;
        assert!(id.starts_with(&format!("super:{hash}")), "{name}: {id}");
        assert_eq!(security.super_digest, Some(id));
    }
}

#[test]
fn enforced_schemes_must_be_usable() {
    for (lines, message) in [
        ("enforce.auth.enabled=true\n", "no scheme is specified"),
        ("enforce.auth.enabled=yes\n", "true or false"),
        (
            "enforce.auth.enabled=true\nenforce.auth.schemes=digest,sasl\n",
            "`sasl`",
        ),
        (
            "enforce.auth.enabled=true\nenforce.auth.schemes=x509\n",
            "secureClientPort",
        ),
        (
            "enforce.auth.enabled=true\nenforce.auth.schemes=world\n",
            "`world`",
        ),
        (
            "sessionRequireClientSASLAuth=true\n",
            "java.security.auth.login.config",
        ),
        ("authProvider.2=com.example.Other\n", "com.example.Other"),
        ("DigestAuthenticationProvider.digestAlg=MD5\n", "SHA1"),
        (
            "DigestAuthenticationProvider.enabled=false\nenforce.auth.enabled=true\nenforce.auth.schemes=digest\n",
            "`digest`",
        ),
        (
            "java.security.auth.login.config=/no/such\n",
            "cannot be read",
        ),
    ] {
        let problem = problem(lines);
        assert!(problem.contains(message), "{lines}: {problem}");
    }
    let text = "dataDir=DIR\nclientPort=1\nenforce.auth.enabled=true\nenforce.auth.schemes=digest, ip\n\
                authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n";
    let config = load(text, None).unwrap();
    assert!(config.security.sasl);
    let enforced: Vec<&str> = config
        .security
        .enforced
        .iter()
        .map(String::as_str)
        .collect();
    assert_eq!(enforced, ["digest", "ip"]);
    let ensemble = |lines: &str| {
        let config = load(&format!("dataDir=DIR\nclientPort=1\n{lines}"), None).unwrap();
        let names = config.security.ensemble?;
        Some(names.into_iter().collect::<Vec<_>>())
    };
    let provider =
        "authProvider.1=org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider\n";
    assert_eq!(ensemble(""), None);
    assert_eq!(ensemble(provider), Some(Vec::new()));
    let named = ensemble("ensembleAuthName= foo,bar, baz \n").unwrap();
    assert_eq!(named, ["bar", "baz", "foo"]);
}

#[test]
fn peer_credentials_are_parsed_and_plaintext_causes_a_warning() {
    let peers = |lines: &str| load(&format!("{THREE}{lines}"), Some("1")).unwrap();
    let warns = |config: &Config| {
        config
            .warnings
            .iter()
            .any(|w| w.contains("not authenticated"))
    };
    let clear = peers("sslQuorum=false\nquorum.auth.enableSasl=false\n");
    assert!(warns(&clear) && clear.peers.credentials.is_none() && clear.peers.is_exposed);
    let key = peers("ensembleKeyFile=/key\n");
    assert_eq!(
        key.peers.credentials,
        Some(Credentials::Secret("/key".into()))
    );
    assert!(!warns(&key));
    assert!(warns(&peers(
        "ensembleKeyFile=/key\nportUnification=true\n"
    )));
    let tls =
        "sslQuorum=true\nssl.quorum.keyStore.location=/own\nssl.quorum.trustStore.location=/all\n";
    let verify_hostnames = |lines: &str| match peers(&format!("{tls}{lines}")).peers.credentials {
        Some(Credentials::Certificates(files)) => files.verify_hostnames,
        other => panic!("{other:?}"),
    };
    assert_eq!(
        verify_hostnames("ssl.quorum.enabledProtocols=TLSv1.2, TLSv1.3\n"),
        [true, true]
    );
    assert_eq!(
        verify_hostnames("ssl.quorum.clientHostnameVerification=false\n"),
        [false, true]
    );
    assert_eq!(
        verify_hostnames("ssl.quorum.hostnameVerification=false\n"),
        [false, false]
    );
    let local = load(
        "dataDir=DIR\nclientPort=1\nserver.1=localhost:1:2\nserver.2=127.0.0.1:3:4\n",
        Some("1"),
    );
    assert!(!warns(&local.unwrap()), "loopback traffic is not exposed");
}

#[test]
fn unsupported_peer_protection_is_an_error() {
    let tls =
        "sslQuorum=true\nssl.quorum.keyStore.location=/own\nssl.quorum.trustStore.location=/all\n";
    for (lines, problem) in [
        (
            "quorum.auth.enableSasl=true\n".to_owned(),
            "keepright keygen",
        ),
        (
            "quorum.auth.serverRequireSasl=true\n".to_owned(),
            "SASL between servers",
        ),
        (
            "sslQuorum=true\n".to_owned(),
            "ssl.quorum.keyStore.location is not set",
        ),
        (
            format!("{tls}ensembleKeyFile=/key\n"),
            "either with a key or with certificates",
        ),
        (format!("{tls}ssl.quorum.crl=true\n"), "revocation"),
        (format!("{tls}ssl.quorum.protocol=TLSv1.2\n"), "TLSv1.3"),
        (
            format!("{tls}ssl.quorum.ciphersuites=TLS_CHACHA20_POLY1305_SHA256\n"),
            "TLS_AES_256_GCM_SHA384",
        ),
        (format!("{tls}ssl.quorum.clientAuth=want\n"), "write need"),
    ] {
        let error = load(&format!("{THREE}{lines}"), Some("1"))
            .unwrap_err()
            .to_string();
        assert!(error.contains(problem), "{lines}: {error}");
    }
}

#[test]
fn own_server_line_sets_the_tls_port() {
    let lines =
        "dataDir=DIR\nserver.1=a:1:2;;[::1]:2281\nserver.2=b:1:2;2181\nssl.clientAuth=none\n";
    let with = |more: &str| load(&format!("{lines}{more}"), Some("1"));
    let config = with("ssl.keyStore.location=/k.pem").unwrap();
    let ports = PortKind::ALL.map(|kind| config.client_endpoint(kind).map(|it| it.to_string()));
    assert_eq!(ports, [None, Some("[::1]:2281".to_owned())]);
    for (more, expected) in [("", "no private key"), ("secureClientPort=9", "disagree")] {
        let error = with(more).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
    assert!(load(lines, Some("2")).is_ok());
}

#[test]
fn unknown_security_key_prevents_the_start_without_showing_its_value() {
    for (key, hint) in [
        (
            "ssl.keystore.password",
            "did you mean ssl.keyStore.password?",
        ),
        ("enforce.auth.enable", "did you mean enforce.auth.enabled?"),
        ("metricsProvider.ssl.pinnedCertificates", "remove the line"),
    ] {
        let found = problem(&format!("{key}=hunter2"));
        assert!(
            found.contains(hint) && !found.contains("hunter2"),
            "{key}: {found}"
        );
    }
    assert_eq!(problem("ssl.quorum.sslProvider=JDK"), "");
}
