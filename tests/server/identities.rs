//! Tests of real servers that have large ids or that replace other machines.

use super::elections::await_reason;
use super::ensemble::Ensemble;
use super::recovery::{start, stop};
use super::*;

/// Adds a line with new addresses to `lines`, and starts an empty server with the result.
fn add(lines: &mut String, id: u64, more: &str) -> Server {
    let [peer, election, client] = [free_port(), free_port(), free_port()];
    *lines += &format!("server.{id}=127.0.0.1:{peer}:{election};127.0.0.1:{client}\n");
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("myid"), id.to_string()).unwrap();
    Server::start_at(
        client,
        Command::new(PROGRAM),
        dir,
        &format!("{lines}{more}"),
    )
}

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
        stop(&mut old);
        ensemble.lines = ensemble.lines.split_inclusive('\n').take(2).collect();
        ensemble.servers.push(add(&mut ensemble.lines, id, ""));
        ensemble.restart(1, "");
        ensemble.restart(2, "");
        ensemble.all_serve();

        let servers = &mut ensemble.servers;
        stop(&mut servers[1]);
        // The restart ensures that server 1 no longer follows the stopped server.
        servers[0].restart(nix::sys::signal::Signal::SIGTERM);
        write(&mut servers[0], "/kept");
        stop(&mut servers[0]);
        stop(&mut servers[2]);
        fs::write(servers[1].dir.path().join("log"), "").unwrap();
        start(&mut old);
        start(&mut servers[1]);
        await_reason(&mut servers[1], &[reason]);
        stop(&mut old);
        start(&mut servers[0]);
        start(&mut servers[2]);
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
    let new = add(&mut ensemble.lines, (1 << 62) + 1, settings);
    ensemble.servers.push(new);
    ensemble.all_serve();
    let request = Request::Reconfig(jute::Reconfiguration {
        joining: ensemble.lines.lines().last().unwrap().to_owned(),
        leaving: String::new(),
        members: String::new(),
        version: -1,
    });
    let reply = ensemble.servers[0].client().ask(&request);
    assert!(reply.result.is_ok(), "{reply:?}");
    for (server, prefix) in ensemble.servers.iter_mut().zip(["1", "ff", "fe", "fd"]) {
        let _client = server.client();
        server.wait_until(|it| it.word("cons").contains(&format!("sid=0x{prefix}")));
    }
}
