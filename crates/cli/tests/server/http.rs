//! Tests the AdminServer, the status page and the Prometheus endpoint.

use super::*;
use rustls::pki_types::{CertificateDer, pem::PemObject};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use serde_json::Value;
use std::net::TcpListener;

/// The configuration line that enables the Prometheus endpoint.
pub const PROMETHEUS: &str =
    "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider\n";

/// Sends an HTTP request, and returns the response's status and body.
pub fn ask(port: u16, request: &str) -> (u16, String) {
    ask_with(port, request, "")
}

/// Like [`ask`], with additional header lines.
pub fn ask_with(port: u16, request: &str, headers: &str) -> (u16, String) {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
    stream.set_read_timeout(Some(LIMIT)).unwrap();
    let host = if headers.contains("Host:") {
        ""
    } else {
        "Host: localhost\r\n"
    };
    let request = format!("{request} HTTP/1.1\r\n{host}{headers}\r\n");
    stream.write_all(request.as_bytes()).unwrap();
    let mut response = Vec::new();
    stream.read_to_end(&mut response).unwrap();
    let response = String::from_utf8_lossy(&response);
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    let status = head.split(' ').nth(1).unwrap().parse().unwrap();
    (status, body.to_owned())
}

fn tls_file(name: &str) -> PathBuf {
    keepright_test_support::root().join("tests/tls").join(name)
}

/// Sends an HTTPS request. Fails unless the test CA signed the server's certificate for
/// `localhost`.
pub fn ask_securely(port: u16, request: &str) -> io::Result<String> {
    let mut roots = RootCertStore::empty();
    let authority = CertificateDer::from_pem_file(tls_file("ca.pem")).unwrap();
    roots.add(authority).unwrap();
    let config = ClientConfig::builder_with_provider(keepright_security::tls::provider().into());
    let config = config.with_safe_default_protocol_versions().unwrap();
    let config = config.with_root_certificates(roots).with_no_client_auth();
    let name = "localhost".try_into().unwrap();
    let connection = ClientConnection::new(config.into(), name).unwrap();
    let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    stream.set_read_timeout(Some(LIMIT))?;
    let mut stream = StreamOwned::new(connection, stream);
    stream.write_all(format!("{request} HTTP/1.1\r\nHost: localhost\r\n\r\n").as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response)
}

#[test]
fn the_admin_server_uses_tls_and_reloads_its_certificate() {
    let dir = tempfile::tempdir().unwrap();
    let own = dir.path().join("own.pem");
    fs::copy(tls_file("server.pem"), &own).unwrap();
    let port = free_port();
    let keys = format!(
        "admin.serverPort={port}\nadmin.forceHttps=true\nssl.quorum.keyStore.location={}\n",
        own.display()
    );
    let mut server = Server::start(&keys);
    let response = ask_securely(port, "GET /commands/ruok").unwrap();
    assert!(response.starts_with("HTTP/1.1 200 OK"), "{response}");
    let mut clear = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
    clear.set_read_timeout(Some(LIMIT)).unwrap();
    clear
        .write_all(b"GET /commands/ruok HTTP/1.1\r\n\r\n")
        .unwrap();
    let mut response = String::new();
    // The connection may also be reset.
    let _ = clear.read_to_string(&mut response);
    assert_eq!(response, "", "a plaintext request gets no response");

    // An invalid file is ignored. The client certificate is loaded, but is not for `localhost`.
    fs::write(&own, "half of a file").unwrap();
    server.wait_until(|server| server.log().contains("failed to reload credentials"));
    assert!(ask_securely(port, "GET /live").is_ok());
    fs::copy(tls_file("client.pem"), &own).unwrap();
    server.wait_until(|server| server.log().contains("loaded new certificate"));
    let rejected = ask_securely(port, "GET /live").unwrap_err().to_string();
    assert!(rejected.contains("invalid peer certificate"), "{rejected}");
}

#[test]
fn the_admin_server_can_accept_both_protocols_and_counts_plaintext_requests() {
    let port = free_port();
    let own = tls_file("server.pem");
    let keys = format!(
        "admin.serverPort={port}\nadmin.portUnification=true\nssl.quorum.keyStore.location={}\n",
        own.display()
    );
    let mut server = Server::start(&keys);
    // Metrics are available only once the server serves.
    drop(server.client());
    assert!(ask_securely(port, "GET /live").unwrap().contains("200 OK"));
    let count = |server: &Server| {
        let mntr = server.word("mntr");
        let mut lines = mntr.lines();
        let value = lines.find_map(|line| line.strip_prefix("zk_insecure_admin_count\t"));
        value.unwrap().to_owned()
    };
    assert_eq!(count(&server), "0");
    assert_eq!(ask(port, "GET /live").0, 200);
    assert_eq!(count(&server), "1");
}

fn command(port: u16, name: &str) -> Value {
    let (status, body) = ask(port, &format!("GET /commands/{name}"));
    assert_eq!(status, 200, "{body}");
    serde_json::from_str(&body).unwrap()
}

/// Returns the value of a metric in Prometheus's text format.
fn metric(text: &str, name: &str) -> f64 {
    let mut lines = text.lines();
    let value = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value
        .unwrap_or_else(|| panic!("{name}: {text}"))
        .parse()
        .unwrap()
}

#[test]
fn prometheus_and_admin_commands_report_client_activity() {
    let admin = free_port();
    let metrics = free_port();
    let keys =
        format!("admin.serverPort={admin}\nmetricsProvider.httpPort={metrics}\n{PROMETHEUS}");
    let mut server = Server::start(&keys);
    let mut client = server.client();
    for path in ["/a", "/b", "/c"] {
        assert!(client.ask(&create(path, b"data")).result.is_ok());
    }
    let watch = Request::GetData {
        path: "/a".to_owned(),
        watch: true,
    };
    assert!(client.ask(&watch).result.is_ok());
    let (status, text) = ask(metrics, "GET /metrics");
    assert_eq!(status, 200);
    // One session and three znodes. The server's internal transactions do not count.
    assert_eq!(metric(&text, "updatelatency_count"), 4.0);
    assert_eq!(metric(&text, "readlatency_count"), 1.0);
    assert_eq!(metric(&text, "watch_count"), 1.0);
    assert!(metric(&text, "fsynctime_count") >= 4.0);
    assert!(metric(&text, "proposal_count") >= metric(&text, "commit_count"));
    assert!(metric(&text, "commit_count") >= 4.0);
    assert!(metric(&text, "process_resident_memory_bytes") > 1e6);
    assert_eq!(ask(metrics, "GET /").0, 404);

    let monitor = command(admin, "mntr");
    assert_eq!(monitor["command"], "monitor");
    assert_eq!(monitor["error"], Value::Null);
    assert_eq!(monitor["cnt_updatelatency"], 4);
    assert_eq!(monitor["server_state"], "standalone");
    let connections = command(admin, "connections");
    let connection = &connections["connections"][0];
    assert_eq!(connection["session_id"], client.session.id.0);
    assert_eq!(connection["last_operation"], "GETD");
    let watches = command(admin, "watches_by_path");
    assert_eq!(watches["path_to_session_ids"]["/a"][0], client.session.id.0);
    let stats = command(admin, "stats");
    assert_eq!(stats["connections"][0]["packets_received"], 5);
    assert_eq!(
        command(admin, "leader")["error"],
        "server is not initialized"
    );
    assert_eq!(command(admin, "nosuch")["error"], "Unknown command: nosuch");
    let (status, list) = ask(admin, "GET /commands");
    assert!(
        status == 200 && list.contains("\"/commands/monitor\""),
        "{list}"
    );
}

#[test]
fn unsupported_commands_have_an_error_status_and_change_nothing() {
    let admin = free_port();
    let mut server = Server::start(&format!("admin.serverPort={admin}\n"));
    drop(server.client());
    for request in [
        "POST /commands/restore",
        "PUT /commands/monitor",
        "DELETE /ready",
    ] {
        assert_eq!(ask(admin, request).0, 405, "{request}");
    }
    for name in [
        "stat_reset",
        "crst",
        "snap?streaming=false",
        "restore",
        "system_properties",
    ] {
        let (status, body) = ask(admin, &format!("GET /commands/{name}"));
        assert!(
            status == 503 && body.contains("does not support"),
            "{status} {body}"
        );
    }
    assert_ne!(
        command(admin, "stats")["server_stats"]["packets_received"],
        0
    );
}

#[test]
fn a_server_is_ready_when_it_serves_and_alive_before() {
    let ports: Vec<u16> = (0..3).map(|_| free_port()).collect();
    let key = |id: usize| format!("admin.serverPort={}\n", ports[id - 1]);
    let mut ensemble = Ensemble::start(|id, _| key(id));
    ensemble.all_serve();
    // A server that starts after the others have data serves briefly before it counts toward a
    // quorum.
    for (server, port) in ensemble.servers.iter_mut().zip(&ports) {
        server.wait_until(|_| ask(*port, "GET /ready").0 == 200);
    }
    let leaders = ports.iter().filter(|port| {
        assert_eq!(command(**port, "zabstate")["zabstate"], "broadcast");
        let view = command(**port, "voting_view");
        assert_eq!(view["current_config"].as_object().unwrap().len(), 3);
        command(**port, "leader")["is_leader"] == true
    });
    assert_eq!(leaders.count(), 1);
    for server in &mut ensemble.servers[1..] {
        server.kill();
    }
    let first = ports[0];
    ensemble.servers[0].wait_until(|_| ask(first, "GET /ready").0 == 503);
    assert_eq!(ask(first, "GET /live").0, 200);
    let error = command(first, "monitor")["error"].clone();
    assert_eq!(
        error,
        "This ZooKeeper instance is not currently serving requests"
    );
    assert_eq!(command(first, "zabstate")["zabstate"], "election");
}

#[test]
fn the_status_page_of_each_server_shows_the_whole_ensemble_and_who_is_missing() {
    let ports: Vec<u16> = (0..3).map(|_| free_port()).collect();
    let key = |id: usize| format!("admin.serverPort={}\n", ports[id - 1]);
    let mut ensemble = Ensemble::start(|id, _| key(id));
    ensemble.all_serve();
    let mut client = ensemble.servers[0].client();
    assert!(client.ask(&create("/a", b"")).result.is_ok());
    let status = |port: u16| -> Value {
        let (status, body) = ask(port, "GET /status.json");
        assert_eq!(status, 200, "{body}");
        serde_json::from_str(&body).unwrap()
    };
    let roles = |port: u16| -> Vec<String> {
        let servers = status(port)["servers"].as_array().unwrap().clone();
        let roles = servers
            .iter()
            .map(|server| server["role"].as_str().unwrap());
        roles.map(str::to_owned).collect()
    };
    for (server, port) in ensemble.servers.iter_mut().zip(&ports) {
        server.wait_until(|_| status(*port)["health"] == "healthy");
        // The `server.N` lines have no client ports, so a follower knows only that the other
        // follower is running.
        let all = roles(*port);
        assert_eq!(all.iter().filter(|role| *role == "leader").count(), 1);
        assert!(!all.iter().any(|role| role == "no answer"), "{all:?}");
        let (code, page) = ask(*port, "GET /");
        assert_eq!((code, page.matches("class=\"server\"").count()), (200, 3));
        assert!(page.contains("data-is=\"leader\">leader</td>"), "{page}");
    }
    ensemble.servers[2].kill();
    ensemble.servers[0].wait_until(|_| {
        let status = status(ports[0]);
        status["health"] == "degraded" && status["servers"][2]["role"] == "no answer"
    });
}

#[test]
fn the_leader_and_the_followers_measure_each_transaction_stage() {
    let mut ensemble = Ensemble::start(|_, _| String::new());
    ensemble.all_serve();
    let mut client = ensemble.servers[0].client();
    for i in 0..10 {
        assert!(client.ask(&create(&format!("/{i}"), b"")).result.is_ok());
    }
    let value = |server: &Server, name: &str| -> u64 {
        let text = server.word("mntr");
        let mut lines = text.lines();
        let value = lines.find_map(|line| line.strip_prefix(&format!("zk_{name}\t")));
        value
            .unwrap_or_else(|| panic!("{name}: {text}"))
            .parse()
            .unwrap()
    };
    for server in &mut ensemble.servers {
        let leads = server.word("srvr").contains("Mode: leader");
        let names = if leads {
            ["proposal_count", "commit_count", "cnt_quorum_ack_latency"]
        } else {
            [
                "learner_proposal_received_count",
                "learner_commit_received_count",
                "cnt_commit_propagation_latency",
            ]
        };
        let everywhere = [
            "cnt_propagation_latency",
            "cnt_proposal_ack_creation_latency",
        ];
        for name in names.into_iter().chain(everywhere) {
            server.wait_until(|server| value(server, name) >= 10);
        }
        assert!(value(server, "looking_count") >= 1);
        assert!(value(server, "cnt_election_time") >= 1);
        let brought = value(server, "diff_count") + value(server, "snap_count");
        assert!(!leads || brought >= 2, "{}", server.word("mntr"));
        let conf = server.word("conf");
        let version = conf.lines().last();
        let is_shown =
            version.is_some_and(|line| line.starts_with("version=") && line != "version=0");
        assert!(is_shown && conf.contains("\nelectionAlg=3\n"), "{conf}");
    }
}

#[test]
fn an_admin_port_in_use_causes_a_warning_and_clients_are_served() {
    let taken = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let port = taken.local_addr().unwrap().port();
    let keys = format!("admin.serverAddress=127.0.0.1\nadmin.serverPort={port}\n");
    let mut server = Server::start(&keys);
    assert!(server.client().ask(&create("/a", b"")).result.is_ok());
    let log = server.log();
    let warning = format!("configure another port server=AdminServer port={port} ");
    assert!(log.contains(&warning), "{log}");
}

#[test]
fn idle_http_connections_do_not_block_clients() {
    let admin = free_port();
    let mut server = Server::start(&format!("admin.serverPort={admin}\n"));
    let connect = || TcpStream::connect((Ipv4Addr::LOCALHOST, admin)).unwrap();
    let silent: Vec<TcpStream> = (0..100).map(|_| connect()).collect();
    assert!(server.client().ask(&create("/a", b"")).result.is_ok());
    // Connections beyond the limit are closed at once.
    let mut last = &silent[99];
    last.set_read_timeout(Some(LIMIT)).unwrap();
    assert_eq!(last.read(&mut [0]).unwrap(), 0);
    drop(silent);
    server.wait_until(|_| {
        let mut stream = connect();
        let _ = stream.write_all(b"GET /live HTTP/1.0\r\n\r\n");
        let mut response = String::new();
        stream.read_to_string(&mut response).is_ok() && response.contains(" 200 ")
    });
}

#[test]
fn every_metric_is_in_the_book() {
    let mut ensemble = Ensemble::start(|_, _| String::new());
    ensemble.all_serve();
    let book = keepright_test_support::root().join("docs/src/reference/metrics.md");
    let book = fs::read_to_string(book).unwrap();
    for server in &ensemble.servers {
        for line in server.word("mntr").lines() {
            let (name, _) = line.split_once('\t').unwrap();
            let name = name.trim_start_matches("zk_");
            let name = &*name.replace("_zookeeper_write_per_", "_write_per_");
            let name = if name.ends_with("_ack_latency")
                && name.contains(char::is_numeric)
                && !name.contains("quorum")
            {
                "ack_latency"
            } else {
                name
            };
            let parts = [
                "avg_", "min_", "max_", "cnt_", "sum_", "p50_", "p95_", "p99_", "p999_",
            ];
            let summary = parts.iter().find_map(|part| name.strip_prefix(part));
            let per_peer = ["_1", "_2", "_3"]
                .iter()
                .find_map(|id| name.strip_suffix(id));
            let alarm = name.starts_with("alarm_").then_some("alarm");
            let names = [Some(name), summary, per_peer, alarm].into_iter().flatten();
            let is_there = |name: &str| book.contains(&format!("`{name}`"));
            assert!(names.clone().any(is_there), "{name} is missing");
        }
    }
}

#[test]
fn only_pages_with_paths_or_sessions_check_the_host_name() {
    let port = free_port();
    let mut server = Server::start(&format!(
        "admin.serverPort={port}\nadmin.allowedHosts=zk.example.com\n"
    ));
    drop(server.client());
    let status =
        |page, host| ask_with(port, &format!("GET {page}"), &format!("Host: {host}\r\n")).0;
    for page in [
        "/commands/dump",
        "/commands/wchp",
        "/commands/stats",
        "/znodes.json",
    ] {
        assert_eq!(status(page, "example.org:8080"), 403, "{page}");
        for host in [
            "10.0.0.1:8080",
            "[::1]",
            "zoo1",
            "zk.default.svc.cluster.local",
            "ZK.example.com",
        ] {
            assert_eq!(status(page, host), 200, "{page} at {host}");
        }
    }
    for page in ["/ready", "/live", "/commands/ruok", "/commands/monitor"] {
        assert_eq!(status(page, "example.org:8080"), 200, "{page}");
    }
}

#[test]
fn only_the_superuser_downloads_a_snapshot_or_sheds_connections() {
    let port = free_port();
    let digest = AuthId::digest(b"super:test").id;
    let mut server = Server::start(&format!(
        "admin.serverPort={port}\nDigestAuthenticationProvider.superDigest={digest}\n"
    ));
    assert!(
        server
            .client()
            .ask(&create("/important", b""))
            .result
            .is_ok()
    );
    let send = |request, user| ask_with(port, request, &format!("Authorization: {user}\r\n"));
    let owner = AuthId::digest(b"root:x").id;
    let acl = format!("digest:{owner}:cdrwa,ip:127.0.0.1:cdrwa");
    shell(&server, &["setAcl", "/", &acl]);
    for request in ["GET /commands/snapshot", "POST /commands/shed"] {
        assert_eq!(ask(port, request).0, 401);
        let users = ["ip", "digest root:x", "digest super:guess"];
        assert_eq!(users.map(|it| send(request, it).0), [401, 403, 403]);
    }
    let (status, body) = send("GET /commands/snapshot?streaming=true", "digest super:test");
    assert!(status == 200 && body.contains("ZKSN") && body.contains("/important"));
}

#[test]
fn collectors_accept_each_line_of_mntr() {
    let mut server = Server::start("");
    assert!(server.client().ask(&create("/a b%", b"")).result.is_ok());
    for line in server.word("mntr").lines().skip(2) {
        let (name, value) = line.split_once('\t').unwrap();
        let is_plain = |it: char| it.is_ascii_alphanumeric() || "_.-".contains(it);
        assert!(
            name.chars().all(is_plain) && value.parse::<f64>().is_ok(),
            "{line}"
        );
    }
}
