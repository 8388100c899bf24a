//! Tests of real servers that have large ids or that replace other machines.

use super::elections::await_reason;
use super::*;
use keepright_data::jute;

fn write(server: &mut Server, path: &str) {
    let reply = server.client().ask(&create(path, b""));
    assert!(reply.result.is_ok(), "{reply:?}");
}

#[test]
fn replaced_machine_does_not_count_as_its_successor() {
    for (id, reason) in [
        (3, "servers 3 run with other disks"),
        (258, "servers 1,258 are unreachable"),
    ] {
        let mut ensemble = Ensemble::start_with_client_ports();
        ensemble.all_serve();
        write(&mut ensemble.servers[2], "/before");
        let mut old = ensemble.servers.remove(2);
        old.stop();
        ensemble.lines = ensemble.lines.split_inclusive('\n').take(2).collect();
        ensemble.add(keepright(), id, "");
        ensemble.restart(1, "");
        ensemble.restart(2, "");
        ensemble.all_serve();

        // The old voters must not stop while the change of the members still needs them.
        let servers = &mut ensemble.servers;
        for server in servers.iter_mut() {
            eventually("the new members", || {
                let reply = server.client().ask(&get("/zookeeper/config"));
                matches!(reply.result, Ok(jute::Response::Data(data, _))
                    if String::from_utf8_lossy(&data).contains(&format!("server.{id}=")))
            });
        }
        // This write follows the transaction that activates them.
        write(&mut servers[0], "/after");
        servers[1].stop();
        // The restart ensures that server 1 no longer follows the stopped server.
        servers[0].restart(nix::sys::signal::Signal::SIGTERM);
        write(&mut servers[0], "/kept");
        servers[0].stop();
        servers[2].stop();
        fs::write(servers[1].dir.path().join("log"), "").unwrap();
        old.start_again();
        servers[1].start_again();
        await_reason(&mut servers[1], &[reason]);
        old.stop();
        servers[0].start_again();
        servers[2].start_again();
        for server in servers {
            assert!(server.client().ask(&get("/kept")).result.is_ok());
        }
    }
}

#[test]
fn ids_with_the_same_lowest_byte_are_reconfigured_and_have_their_own_sessions() {
    let settings = "reconfigEnabled=true\nskipACL=yes\n";
    let mut ensemble = Ensemble::start_with_ids([1, 257, (1 << 32) + 1], settings);
    ensemble.all_serve();
    ensemble.add(keepright(), (1 << 62) + 1, settings);
    ensemble.all_serve();
    let request = Request::Reconfig(jute::Reconfiguration {
        joining: ensemble.lines.lines().last().unwrap().to_owned(),
        leaving: String::new(),
        members: String::new(),
        version: -1,
    });
    let reply = ensemble.servers[0].client().reconfigure(&request);
    assert!(reply.result.is_ok(), "{reply:?}");
    for (server, prefix) in ensemble.servers.iter_mut().zip(["1", "ff", "fe", "fd"]) {
        let _client = server.client();
        server.wait_until(|it| it.word("cons").contains(&format!("sid=0x{prefix}")));
    }
}
