//! Fuzz targets for operator input: configuration, membership lists, JAAS files and PEM files.

use super::{BASE_BYTES, BYTES_PER_INPUT_BYTE, Target, pieces, stores};
use keepright_data::members::Members;
use keepright_security::tls;
use keepright_server::config::Config;
use keepright_server::config::{ClientAuth, Store, Tls, TlsProtocols, Trust, jaas};
use rustls::pki_types::CertificateDer;
use std::fs;
use tempfile::TempDir;

/// The placeholder in an input for the path of the temporary directory.
const DIR: &str = "DIR";

/// Writes the pieces of an input to files with these names in a temporary directory.
fn unpack(bytes: &[u8], names: &[&str]) -> TempDir {
    let dir = TempDir::new_in("/dev/shm")
        .or_else(|_| TempDir::new())
        .expect("a directory");
    for (name, content) in names.iter().zip(pieces::split(bytes)) {
        let content = String::from_utf8_lossy(content);
        let content = content.replace(DIR, &dir.path().display().to_string());
        fs::write(dir.path().join(name), content).expect("a file");
    }
    dir
}

const ENSEMBLE: &str = "server.1=10.0.0.1:2888:3888;2181\nserver.2=[::1]:2888:3888:observer;[::1]:2182\n\
    server.3=c.example:2888:3888|d.example:2888:3888\n";

/// Loads `zoo.cfg`, `myid`, the dynamic configuration and a JAAS file. Every error must have a
/// hint.
pub const ZOO_CFG: Target = Target {
    name: "zoo_cfg",
    seeds: || {
        let alone = "dataDir=DIR\nclientPort=2181\ntickTime=2000\nsnapshot.compression.method=gz\n\
            4lw.commands.whitelist=*\nzookeeper.request_throttle_max_requests=0x10\n";
        let named = "dataDir=DIR\ndataLogDir=/logs\ninitLimit=5\nsyncLimit=2\nreconfigEnabled=true\n\
            standaloneEnabled=false\ndynamicConfigFile=DIR/dynamic\nauthProvider.1=\
            org.apache.zookeeper.server.auth.SASLAuthenticationProvider\njava.security.auth.login.config=DIR/jaas\n";
        let groups = format!("{ENSEMBLE}group.1=1:3\nweight.1=2\n");
        vec![
            pieces::join([alone]),
            pieces::join([named, "1", ENSEMBLE, USERS]),
            pieces::join([named, "3\n", &groups, USERS]),
        ]
    },
    run: |bytes| {
        let text = String::from_utf8_lossy(bytes);
        if text.contains("/dev") || text.contains("/proc") {
            return; // Some files in these directories are endless.
        }
        let dir = unpack(bytes, &["zoo.cfg", "myid", "dynamic", "jaas"]);
        match Config::load(&dir.path().join("zoo.cfg")) {
            Ok(config) => {
                if let Some(members) = config.members {
                    assert_eq!(Members::parse(&members.to_string()).as_ref(), Ok(&members));
                }
            }
            Err(error) => assert!(!error.hint.is_empty(), "{error}"),
        }
    },
    memory_limit: (BASE_BYTES, 4 * BYTES_PER_INPUT_BYTE),
};

/// Parses a membership list. A parsed list must survive formatting and parsing.
pub const MEMBERS: Target = Target {
    name: "members",
    seeds: || {
        let groups = "group.1=1:3\nweight.1=2\nversion=0000000100000002";
        vec![ENSEMBLE.into(), format!("{ENSEMBLE}{groups}").into()]
    },
    run: |bytes| {
        let text = String::from_utf8_lossy(bytes);
        if let Ok(members) = Members::parse(&text) {
            assert_eq!(Members::parse(&members.to_string()).as_ref(), Ok(&members));
        }
        // Also use the input as the arguments of an incremental `reconfig`.
        let list = Members::parse(ENSEMBLE).expect("a list");
        let changes: Vec<_> = text.split(',').collect();
        let _ = list.change(&[], &changes);
        let _ = list.change(&changes, &[]);
    },
    memory_limit: (BASE_BYTES, 4 * BYTES_PER_INPUT_BYTE),
};

const USERS: &str = "Server { /* those of\n DIGEST-MD5 */ a.B required # three\n user_ann=\"a \\\"b\\\"\" \
    user_super=secret;\n};\n// Others\nClient { a.B required username='c'; };";

/// Parses a JAAS file. The parsed users must survive formatting and parsing.
pub const JAAS: Target = Target {
    name: "jaas",
    seeds: || vec![USERS.into()],
    run: |bytes| {
        let read = |text: &str| jaas::section(text, "Server").map(|it| it.map(|it| it.users));
        let Ok(Some(users)) = read(&String::from_utf8_lossy(bytes)) else {
            return;
        };
        let quoted = |text: &str| {
            let text = text.replace('\\', "\\\\").replace('"', "\\\"");
            format!("\"{text}\"")
        };
        let options = users
            .iter()
            .map(|(user, password)| {
                let key = quoted(&format!("user_{user}"));
                format!("{key}={}", quoted(&password.0))
            })
            .collect::<Vec<_>>();
        let text = format!("Server {{ a.B required {}; }};", options.join(" "));
        // A quoted string cannot contain an unescaped newline.
        if !text.contains('\n') {
            assert_eq!(read(&text), Ok(Some(users)), "{text}");
        }
    },
    memory_limit: (BASE_BYTES, 4 * BYTES_PER_INPUT_BYTE),
};

/// Parses a PEM key store, trust store and revocation list, and a client's DER certificate.
pub const PEM: Target = Target {
    name: "pem",
    seeds: || {
        let files = ["server.pem", "client-v1.pem", "ca.pem"].map(stores::test_file);
        let [server, client, authority] = &files;
        let lists = stores::test_file("revoked.crl");
        let pem = [server, client].map(|key| pieces::join([key, authority, &lists]));
        let shown = files.iter().filter_map(|file| {
            use rustls::pki_types::pem::PemObject;
            CertificateDer::from_pem_slice(file).ok()
        });
        pem.into_iter()
            .chain(shown.map(|shown| shown.to_vec()))
            .collect()
    },
    run: |bytes| {
        let _ = tls::subject(&CertificateDer::from(bytes));
        let dir = unpack(bytes, &["key", "trust", "lists"]);
        let tls = Tls {
            key_store: Store::new("key", dir.path().join("key")),
            trust: Some(Trust {
                store: Store::new("trust", dir.path().join("trust")),
                revocation_lists: Some(Store::new("lists", dir.path().join("lists"))),
            }),
            client_auth: ClientAuth::Need,
            offered: TlsProtocols::default(),
        };
        let _ = tls::ReloadingAcceptor::new(&tls);
    },
    memory_limit: (4 * BASE_BYTES, BYTES_PER_INPUT_BYTE),
};
