//! Tests authentication between servers with a key or certificates, and how servers identify
//! each other.
//!
//! Spec: `spec/server/server.md`.

use super::*;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// Returns whether both the log and `quor` report a problem with a peer.
fn reports(server: &Server, peer: u8, problem: &str) -> bool {
    let has = |text: String, peer: String| {
        let mut lines = text.lines();
        lines.any(|line| line.contains(&peer) && line.contains(problem))
    };
    has(server.log(), format!("peer={peer}"))
        && has(server.word("quor"), format!("Link to server {peer}"))
}

fn new_key() -> String {
    let output = keepright().arg("keygen").output().unwrap();
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn a_key_is_replaced_under_load_without_an_election() {
    let [old, new] = [new_key(), new_key()];
    let key_file = |dir: &Path| dir.join("ensemble.key");
    let mut ensemble = Ensemble::start(|_, dir| {
        fs::write(key_file(dir), &old).unwrap();
        format!("ensembleKeyFile={}\n", key_file(dir).display())
    });
    ensemble.all_serve();
    let mut client = ensemble.servers[0].client();
    let epoch = ensemble.epoch();
    let mut count = 0;
    for (round, keys) in (1..).zip([format!("{old}{new}"), format!("{new}{old}"), new]) {
        for server in &ensemble.servers {
            let temporary = server.dir.path().join("new.key");
            fs::write(&temporary, &keys).unwrap();
            fs::rename(temporary, key_file(server.dir.path())).unwrap();
        }
        let reloads = |it: &Server| it.log().matches("reloaded peer credentials").count();
        eventually("the reload", || {
            let is_done = ensemble.servers.iter().all(|it| reloads(it) == round);
            count += 1;
            client
                .ask(&create(&format!("/{count}"), b"x"))
                .result
                .unwrap();
            is_done
        });
    }
    assert_eq!(ensemble.epoch(), epoch, "there was no election");
}

#[test]
fn a_server_with_another_key_is_rejected_and_both_sides_log_it() {
    let [ours, another] = [new_key(), new_key()];
    let mut ensemble = Ensemble::start(|id, dir| {
        let file = dir.join("ensemble.key");
        fs::write(&file, if id == 3 { &another } else { &ours }).unwrap();
        format!("ensembleKeyFile={}\nbootstrapWait=1000\n", file.display())
    });
    for at in [0, 1] {
        ensemble.servers[at].wait_until(|server| server.word("srvr").contains("Mode: "));
        ensemble.servers[at].wait_until(|server| reports(server, 3, "handshake rejected"));
    }
    ensemble.servers[2].wait_until(|server| reports(server, 1, "handshake rejected"));
    assert!(
        ensemble.servers[2]
            .word("srvr")
            .contains("not currently serving")
    );
}

#[test]
fn an_ensemble_adopts_a_key_by_rolling_restarts() {
    let mut ensemble = Ensemble::start(|_, _| String::new());
    ensemble.all_serve();
    let file = ensemble.servers[0].dir.path().join("ensemble.key");
    fs::write(&file, new_key()).unwrap();
    let key = format!("ensembleKeyFile={}\n", file.display());
    for more in [format!("{key}portUnification=true\n"), key] {
        for id in 1..=3 {
            ensemble.restart(id, &more);
            ensemble.all_serve();
        }
    }
    let mut client = ensemble.servers[2].client();
    assert!(client.ask(&create("/a", b"x")).result.is_ok());
}

/// The administrator's guide of ZooKeeper makes such certificates.
#[test]
fn self_signed_certificates_with_only_a_common_name_form_an_ensemble() {
    let store =
        |number| keepright_test_support::root().join(format!("tests/tls/named-{number}.pem"));
    let trusted = [1, 2].map(|number| fs::read_to_string(store(number)).unwrap());
    let line = |id| format!("server.{id}=localhost:{}:{}\n", free_port(), free_port());
    let lines: String = (1..=3).map(line).collect();
    let mut ensemble = Ensemble::start_with(&lines, |id, dir| {
        let trust_store = dir.join("trusted.pem");
        fs::write(&trust_store, trusted.concat()).unwrap();
        format!(
            "{lines}sslQuorum=true\nssl.quorum.keyStore.location={}\nssl.quorum.trustStore.location={}\n",
            store(id.min(2)).display(),
            trust_store.display()
        )
    });
    ensemble.all_serve();
}

#[test]
fn peers_with_java_key_stores_in_different_formats_form_an_ensemble() {
    let stores = [
        ("store.jks", "trust.jks"),
        ("store.p12", "trust.p12"),
        ("legacy.p12", "trust.jks"),
    ];
    let mut ensemble = Ensemble::start(|id, dir| {
        let (own, trusted) = stores[id - 1];
        let [own, trusted] =
            [own, trusted].map(|it| keepright_test_support::root().join("tests/tls").join(it));
        let password = dir.join("password");
        fs::write(&password, "secret\n").unwrap();
        format!(
            "sslQuorum=true\nssl.quorum.keyStore.location={}\n\
             ssl.quorum.keyStore.password=secret\nssl.quorum.trustStore.location={}\n\
             ssl.quorum.trustStore.passwordPath={}\n",
            own.display(),
            trusted.display(),
            password.display()
        )
    });
    ensemble.all_serve();
    let mut client = ensemble.servers[0].client();
    assert!(client.ask(&create("/a", b"x")).result.is_ok());
}

/// The copy has the id and the member list of server 3, but listens on another port.
#[test]
fn a_second_process_with_the_id_of_a_member_is_rejected_and_both_sides_log_it() {
    let mut ensemble = Ensemble::start(|_, _| String::new());
    ensemble.all_serve();
    for server in &mut ensemble.servers {
        server.wait_until(|server| server.word("quor").matches(": up, RTT").count() == 2);
    }
    let epoch = ensemble.epoch();
    let mut client = ensemble.servers[2].client();
    let original = fs::read_to_string(ensemble.servers[2].dir.path().join("zoo.cfg")).unwrap();
    let others = original.lines().filter(|line| line.starts_with("server."));
    let others: String = others.take(2).map(|line| format!("{line}\n")).collect();
    let own = format!("server.3=127.0.0.1:{}:{}\n", free_port(), free_port());
    let dir = member_dir(3);
    let mut copy = Server::start_in(dir, &(others + &own));
    copy.wait_until(|copy| reports(copy, 1, "conflict") && reports(copy, 2, "conflict"));
    ensemble.servers[0].wait_until(|server| reports(server, 3, "conflict"));
    assert!(client.ask(&create("/a", b"x")).result.is_ok());
    assert_eq!(ensemble.epoch(), epoch, "there was no election");
    assert!(copy.word("srvr").contains("not currently serving"));
}

#[test]
fn a_key_is_written_to_a_new_file_that_only_its_owner_may_read() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("ensemble.key");
    let keygen = || keepright().arg("keygen").arg(&file).output().unwrap();
    assert!(keygen().status.success());
    let mode = fs::metadata(&file).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    let before = fs::read(&file).unwrap();
    let again = keygen();
    assert!(!again.status.success());
    assert!(String::from_utf8_lossy(&again.stderr).contains("specify a new file"));
    assert_eq!(fs::read(&file).unwrap(), before);
    // An invalid key prevents startup, and the error names its line.
    fs::write(&file, "# old\nsecret\n").unwrap();
    let more = format!(
        "dataDir={}\nclientPort=1\nserver.1=a:1:1\nserver.2=b:1:1\nensembleKeyFile={}\n",
        dir.path().display(),
        file.display()
    );
    fs::write(dir.path().join("myid"), "1").unwrap();
    fs::write(
        dir.path().join("zoo.cfg"),
        more.replace("server.1=a", "server.1=127.0.0.1"),
    )
    .unwrap();
    let mut server = Server::spawn(0, keepright(), dir);
    let status = server.wait_for_exit();
    let log = server.log();
    assert!(
        !status.success() && log.contains("line 2: invalid key"),
        "{log}"
    );
}

#[test]
fn without_a_key_an_unlisted_server_gets_no_data_and_appears_in_the_status() {
    let mut ensemble = Ensemble::start_with_client_ports();
    ensemble.all_serve();
    ensemble.add(keepright(), 9, "");
    let host = format!("127.0.0.1:{}", ensemble.servers[0].port);
    eventually("the report", || {
        let (out, ..) = run(&["status", &host], "");
        out.ends_with("server 9 is not a member and is not connected")
    });
    assert!(!ensemble.servers[3].word("srvr").contains("Mode: "));
}
