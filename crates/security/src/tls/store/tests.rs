//! Tests with stores that keytool and OpenSSL created. `tests/tls/README.md` describes them.

use super::decoding::decode;
use super::*;
use crate::tls::subject;
use der::asn1::AnyRef;

fn store(name: &str, password: &str) -> Store {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/tls");
    let mut store = Store::new("ssl.keyStore.location", folder.join(name));
    store.password.0 = password.to_owned();
    store
}

fn problem(store: &Store) -> String {
    let error = keys(store).err();
    error.map(|error| error.to_string()).unwrap_or_default()
}

#[test]
fn every_format_yields_the_same_key_and_needs_its_password() {
    let expected = certificates(&store("server.pem", "")).unwrap();
    for (name, password, chain) in [
        ("encrypted.pem", "secret", 1),
        ("encrypted-sha1.pem", "secret", 1),
        ("encrypted-3des.pem", "secret", 1),
        ("store.jks", "secret", 2),
        ("umlaut.jks", "geheimä", 2),
        ("store.p12", "secret", 2),
        ("legacy.p12", "secret", 2),
        ("empty-password.p12", "", 2),
    ] {
        let found = &keys(&store(name, password)).unwrap()[0].certified.cert;
        assert_eq!((&found[0], found.len()), (&expected[0], chain), "{name}");
        let wrong = problem(&store(name, "wrong"));
        assert!(wrong.contains("check ssl.keyStore.password"), "{wrong}");
    }
}

#[test]
fn nested_lengths_are_checked_before_decoding() {
    // A sequence in a sequence contains a string of one byte. The second copy lacks that byte.
    assert!(decode::<AnyRef>(&[0x30, 5, 0x30, 3, 4, 1, 0]).is_ok());
    assert!(decode::<AnyRef>(&[0x30, 4, 0x30, 2, 4, 1]).is_err());
}

#[test]
fn only_trusted_entries_are_trusted() {
    let authority = certificates(&store("ca.pem", "")).unwrap();
    for name in ["trust.jks", "trust.p12", "legacy.p12", "unmarked.p12"] {
        assert_eq!(certificates(&store(name, "secret")).unwrap(), authority);
    }
    for name in ["store.jks", "store.p12", "make.sh"] {
        assert!(certificates(&store(name, "secret")).is_err(), "{name}");
    }
}

#[test]
fn keys_from_keytool_are_ordered_by_preference() {
    let keys = keys(&store("several.p12", "secret")).unwrap();
    let names = keys.iter().filter_map(|it| subject(&it.certified.cert[0]));
    let expected = ["CN=ec", "CN=rsa", "CN=client", "CN=expired"];
    assert_eq!(Vec::from_iter(names), expected);
}

#[test]
fn password_file_takes_precedence_and_loses_one_line_feed() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let mut store = store("store.jks", "another");
    store.password_path = Some(file.path().into());
    for (text, is_right) in [("secret", true), ("secret\n", true), ("secret\n\n", false)] {
        std::fs::write(&file, text).unwrap();
        assert_eq!(keys(&store).is_ok(), is_right, "{text:?}");
    }
}

#[test]
fn unusable_files_are_explained() {
    for (name, message) in [
        ("key-password.jks", "keytool -keypasswd"),
        ("encrypted-traditional.pem", "openssl pkcs8 -topk8"),
        ("encrypted-scrypt.pem", "unsupported algorithm"),
        ("encrypted-slow.pem", "more than 3000000 iterations"),
        ("p521.pem", "not P-521"),
        ("trust.jks", "contains no private key"),
        ("ca.pem", "contains no private key"),
        ("none.pem", "cannot be read"),
        #[cfg(unix)]
        ("/dev/zero", "larger than 16 MiB"),
    ] {
        let problem = problem(&store(name, "secret"));
        assert!(problem.contains(message), "{name}: {problem}");
    }
    let mixed = ["ca.pem", "server.pem"].map(|name| read(&store(name, "").path).unwrap());
    let mismatch = parse_keys(&mixed.concat(), "");
    assert!(matches!(mismatch, Err(StoreProblem::KeyMismatch)));
}
