//! Tests the forms of server addresses, and address changes by reconfiguration.
//!
//! Spec: `spec/server/server.md`.

use super::*;
use keepright_data::jute::Reconfiguration;
use std::net::{TcpListener, UdpSocket};
use std::os::unix::fs::PermissionsExt;

/// Returns the addresses of three servers as they appear in the configuration of server `own`.
type Lines = fn(own: usize, ports: &[u16; 6]) -> [String; 3];

fn hosts(hosts: [&str; 3], ports: &[u16; 6]) -> [String; 3] {
    [0, 1, 2].map(|at| format!("{}:{}:{}", hosts[at], ports[at], ports[at]))
}

#[test]
fn every_address_form_forms_an_ensemble() {
    let ways: [(&str, Lines); 5] = [
        (
            "0.0.0.0 for itself, and a distinct address for each server",
            |own, ports| {
                let mut all = ["127.0.0.11", "127.0.0.12", "127.0.0.13"];
                all[own - 1] = "0.0.0.0";
                hosts(all, ports)
            },
        ),
        ("[::] for itself, 127.0.0.1 for the others", |own, ports| {
            let mut all = ["127.0.0.1"; 3];
            all[own - 1] = "[::]";
            hosts(all, ports)
        }),
        ("both families in one list", |_, ports| {
            hosts(["[::1]", "127.0.0.1", "127.0.0.1"], ports)
        }),
        ("a non-local address for itself", |own, ports| {
            let mut all = ["127.0.0.1"; 3];
            all[own - 1] = "192.0.2.1";
            hosts(all, ports)
        }),
        ("two addresses for each", |_, ports| {
            let first = hosts(["127.0.0.1"; 3], ports);
            [0, 1, 2].map(|at| {
                let port = ports[at + 3];
                format!("{}|127.0.0.1{at}:{port}:{port}", first[at])
            })
        }),
    ];
    let has_ipv6 = std::net::UdpSocket::bind("[::1]:0").is_ok();
    for (way, lines) in ways {
        if !has_ipv6 && (way.contains("[::]") || way.contains("families")) {
            println!("{way}: skipped, because this machine has no IPv6");
            continue;
        }
        if !cfg!(target_os = "linux") && way.contains("for each") {
            println!("{way}: skipped, because it needs further loopback addresses");
            continue;
        }
        let ports = [(); 6].map(|()| free_port());
        let all = |own: usize| {
            let lines = lines(own, &ports);
            let numbered = (1..)
                .zip(lines)
                .map(|(id, line)| format!("server.{id}={line}\n"));
            let everywhere = "quorumListenOnAllIPs=true\n";
            let more = if way.contains("non-local") {
                everywhere
            } else {
                ""
            };
            numbered.collect::<String>() + more
        };
        println!("{way}");
        Ensemble::start_with("", |own, _| all(own)).all_serve();
    }
}

#[test]
fn status_omits_no_server_that_the_operator_names() {
    let mut ensembles = [(); 2].map(|()| Ensemble::start_with_client_ports());
    ensembles.iter_mut().for_each(Ensemble::all_serve);
    let [one, other] = ensembles.each_ref().map(|it| it.servers[0].port);
    let status = |hosts: String| run(&["status", &hosts], "");
    eventually("two addresses of one server are healthy", || {
        status(format!("127.0.0.1:{one},localhost:{one}")).2 == 0
    });
    let (report, _, code) = status(format!("127.0.0.1:{one},127.0.0.1:{other}"));
    assert!(code == 1 && report.contains("has this id"), "{report}");
}

#[test]
fn a_server_whose_ports_are_changed_by_reconfig_listens_at_the_new_ones() {
    let mut ensemble = ensemble_to_reconfigure();
    for id in [2, 3] {
        let peer_port = free_port();
        let client_port = free_port();
        let line = format!("server.{id}=127.0.0.1:{peer_port}:{peer_port};127.0.0.1:{client_port}");
        reconfigure(&mut ensemble, line);
        let server = &mut ensemble.servers[id - 1];
        let former = std::mem::replace(&mut server.port, client_port);
        server.wait_until(|server| server.connect().is_ok());
        server.wait_until(|_| TcpStream::connect(("127.0.0.1", former)).is_err());
        assert_done(server, &[&create(&format!("/moved-{id}"), b"x")]);
    }
}

#[test]
#[cfg(target_os = "linux")] // macOS has only one loopback address.
fn changing_only_the_client_host_moves_the_listener() {
    let mut ensemble = ensemble_to_reconfigure();
    let peer_port = free_port();
    let client_port = ensemble.servers[1].port;
    // Move from the wildcard address to a specific one, to another, and back to the wildcard.
    let hosts = ["127.0.0.21", "127.0.0.22", "0.0.0.0"];
    for (host, former) in hosts.into_iter().zip(["127.0.0.1", "127.0.0.21", ""]) {
        reconfigure(
            &mut ensemble,
            format!("server.2=127.0.0.1:{peer_port}:{peer_port};{host}:{client_port}"),
        );
        let is_served = |host| TcpStream::connect((host, client_port)).is_ok();
        ensemble.servers[1]
            .wait_until(|_| is_served(host) && (former.is_empty() || !is_served(former)));
    }
}

#[test]
fn moved_member_starts_at_its_new_ports_with_any_version_of_its_file() {
    let mut ensemble = ensemble_to_reconfigure();
    let file = ensemble.servers[1].dir.path().join("zoo.cfg");
    let original = fs::read_to_string(&file).unwrap();
    let peer_port = free_port();
    let client_port = free_port();
    let line =
        format!("server.2=127.0.0.1:{peer_port}:{peer_port}:participant;127.0.0.1:{client_port}");
    reconfigure(&mut ensemble, line.clone());
    for server in &mut ensemble.servers {
        server.wait_until(|server| dynamic_file(server).contains(&line));
    }

    // Another program takes the old ports.
    let server = &mut ensemble.servers[1];
    let old_client = std::mem::replace(&mut server.port, client_port);
    let old_line = original.lines().find(|line| line.starts_with("server.2="));
    let old_peer: u16 = old_line
        .unwrap()
        .split(':')
        .nth(1)
        .unwrap()
        .parse()
        .unwrap();
    server.stop();
    let _taken = (
        TcpListener::bind(("127.0.0.1", old_client)).unwrap(),
        UdpSocket::bind(("127.0.0.1", old_peer)).unwrap(),
    );
    for (text, mode) in [
        (None, 0o644),
        (Some(&original), 0o644),
        (Some(&original), 0o444),
    ] {
        if let Some(text) = text {
            fs::write(&file, text).unwrap();
        }
        fs::set_permissions(&file, fs::Permissions::from_mode(mode)).unwrap();
        server.respawn();
        assert_done(
            server,
            &[&Request::Sync {
                path: Some("/".to_owned()),
            }],
        );
        server.stop();
    }
    assert_eq!(fs::read_to_string(&file).unwrap(), original);
    let warnings = server.log().matches("cannot write the member list").count();
    assert_eq!(warnings, 1, "{}", server.log());
}

#[test]
fn reconfigured_ensemble_moves_to_the_addresses_in_its_files() {
    // Each server lists itself as 0.0.0.0, so the leader must learn its own address.
    let lines = |own: usize, ports: &[u16; 3]| -> String {
        let host = |id| if id == own { "0.0.0.0" } else { "127.0.0.1" };
        let line = |(id, port)| format!("server.{id}={}:{port}:{port}\n", host(id));
        (1..).zip(ports).map(line).collect::<String>() + RECONFIGURABLE
    };
    let lists_all = |server: &Server, ports: &[u16; 3]| {
        let file = dynamic_file(server);
        let mut ports = (1..).zip(ports);
        ports.all(|(id, port)| file.contains(&format!("server.{id}=127.0.0.1:{port}:")))
    };
    let [old, new] = [(); 2].map(|()| [(); 3].map(|()| free_port()));
    let mut ensemble = Ensemble::start_with("", |own, _| lines(own, &old));
    ensemble.all_serve();
    let observer = format!("server.4=127.0.0.1:{0}:{0}:observer;{0}", free_port());
    reconfigure(&mut ensemble, observer);
    for server in &mut ensemble.servers {
        server.wait_until(|server| lists_all(server, &old));
    }
    ensemble.servers.iter_mut().for_each(Server::stop);

    for (own, server) in (1..).zip(&mut ensemble.servers) {
        let first = fs::read_to_string(server.dir.path().join("zoo.cfg.bak")).unwrap();
        let edited = first.replace(&lines(own, &old), &lines(own, &new));
        fs::write(server.dir.path().join("zoo.cfg"), edited).unwrap();
        server.respawn();
    }
    let shows = Request::GetData {
        path: "/zookeeper/config".to_owned(),
        watch: false,
    };
    for server in &mut ensemble.servers {
        server.wait_until(|server| lists_all(server, &new));
        assert!(
            dynamic_file(server).contains("server.4="),
            "the history decides who is a member"
        );
        server.wait_until(|server| {
            let client = server.connect().and_then(Client::try_to_connect);
            let reply = client.and_then(|mut client| client.call(&shows));
            let Ok(Ok(Response::Data(data, _))) = reply.map(|reply| reply.result) else {
                return false;
            };
            String::from_utf8_lossy(&data).starts_with(&dynamic_file(server))
        });
    }
}

#[test]
fn reconfig_opens_the_tls_port_and_closes_the_plaintext_port() {
    let [peer, first, second] = [(); 3].map(|()| free_port());
    let line = |ports: String| format!("server.1=127.0.0.1:{peer}:{peer}:participant;{ports}");
    let stores = secure_port::stores(&secure_port::file("server.pem"));
    let keys = format!(
        "{RECONFIGURABLE}{stores}standaloneEnabled=false\n{}",
        line(String::new())
    );
    let dir = member_dir(1);
    let mut ensemble = Ensemble {
        servers: vec![Server::start_in(dir, &keys)],
        lines: String::new(),
    };
    let plain = ensemble.servers[0].port;
    let is_open = |port| TcpStream::connect(("127.0.0.1", port)).is_ok();
    let expect_tls = |server: &mut Server, port, ports: String| {
        server.port = port;
        server.wait_until(|server| is_open(port) && dynamic_file(server) == line(ports.clone()));
        assert_eq!(secure_port::ruok(server).unwrap(), "imok");
    };
    let both = format!("0.0.0.0:{plain};127.0.0.1:{first}");
    reconfigure(&mut ensemble, line(both.clone()));
    let server = &mut ensemble.servers[0];
    expect_tls(server, first, both);
    server.port = plain;
    let mut client = server.client();
    let file = server.dir.path().join("zoo.cfg");
    let outdated = fs::read(&file).unwrap();

    // The change closes this connection, so it may have no response.
    let only_tls = format!(";127.0.0.1:{second}");
    let [auth, request] = reconfig_requests(line(only_tls.clone()));
    client.ask(&auth);
    client.send(&request);
    expect_tls(server, second, only_tls.clone());
    server.wait_until(|_| !is_open(plain) && !is_open(first));
    for text in [fs::read(&file).unwrap(), outdated] {
        server.stop();
        fs::write(&file, text).unwrap();
        server.respawn();
        expect_tls(server, second, only_tls.clone());
        assert!(!is_open(plain) && !is_open(first));
    }
}

/// Returns the dynamic configuration file that the server's `zoo.cfg` names, or an empty string.
fn dynamic_file(server: &Server) -> String {
    let text = fs::read_to_string(server.dir.path().join("zoo.cfg")).unwrap();
    let path = text
        .lines()
        .find_map(|line| line.strip_prefix("dynamicConfigFile="));
    path.map_or(String::new(), |path| fs::read_to_string(path).unwrap())
}

/// The keys that let the superuser `super:test` reconfigure an ensemble.
const RECONFIGURABLE: &str = "reconfigEnabled=true\nDigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=\n";

/// Starts three servers with reconfiguration enabled, and waits until they serve.
fn ensemble_to_reconfigure() -> Ensemble {
    let mut ensemble = Ensemble::start(|_, _| RECONFIGURABLE.to_owned());
    ensemble.all_serve();
    ensemble
}

/// Replaces a member's `server.N` line with a `reconfig` request to the first server.
fn reconfigure(ensemble: &mut Ensemble, joining: String) {
    assert_done(
        &mut ensemble.servers[0],
        &reconfig_requests(joining).each_ref(),
    );
}

/// Returns the requests with which the superuser replaces a member's `server.N` line.
fn reconfig_requests(joining: String) -> [Request; 2] {
    let scheme = "digest".to_owned();
    let auth = b"super:test"[..].into();
    let auth = Request::Auth { scheme, auth };
    let request = Request::Reconfig(Reconfiguration {
        joining,
        version: -1,
        ..Reconfiguration::default()
    });
    [auth, request]
}

/// Retries the requests until all succeed, because the server may be in an election.
fn assert_done(server: &mut Server, requests: &[&Request]) {
    let mut is_done = || {
        let Ok(mut client) = server.try_to_be_client() else {
            return false;
        };
        let mut replies = requests.iter().map(|request| client.call(request));
        replies.all(|reply| reply.is_ok_and(|reply| reply.result.is_ok()))
    };
    assert!((0..20).any(|_| is_done()), "{}", server.log());
}
