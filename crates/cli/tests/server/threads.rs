//! Tests reads that are served from the read view, with and without client threads.

use super::client::{Client, create, get, read_message};
use super::{LIMIT, Server};
use keepright_data::jute::{Request, Response, decode_event, decode_reply};
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Instant;

const WRITES: i32 = 300;

fn version(client: &mut Client) -> i32 {
    match client.ask(&get("/a")).result {
        Ok(Response::Data(_, stat)) => stat.version,
        other => panic!("{other:?}"),
    }
}

fn from_view(server: &Server) -> u64 {
    let mntr = server.word("mntr");
    let count = |line: &str| line.strip_prefix("zk_reads_from_view\t")?.parse().ok();
    mntr.lines().find_map(count).unwrap()
}

/// Reads repeatedly under a persistent watch. Each read must show exactly as many writes as the
/// client has received events.
fn watch_and_read(client: &mut Client) {
    let mut events = 0;
    let read = get("/a");
    while events < WRITES {
        (0..4).for_each(|_| client.send(&read));
        let mut xid = client.xid - 4;
        while xid < client.xid {
            let message = read_message(&mut client.stream).unwrap();
            if message.starts_with(&(-1_i32).to_be_bytes()) {
                decode_event(&message).unwrap();
                events += 1;
                continue;
            }
            let reply = decode_reply(&message, &read).unwrap();
            xid += 1;
            let shows_them =
                matches!(reply.result, Ok(Response::Data(_, stat)) if stat.version == events);
            assert!(shows_them && reply.xid == xid, "{events} {xid} {reply:?}");
        }
    }
}

#[test]
fn reads_reflect_acknowledged_writes_and_never_precede_their_events() {
    for threads in [0, 3] {
        let more = format!("clientThreads={threads}\n4lw.commands.whitelist=*\n");
        let mut server = Server::start(&more);
        let [mut writer, mut watcher, mut reader] = [(); 3].map(|()| server.client());
        writer.ask(&create("/a", b"")).result.unwrap();
        let path = "/a".to_owned();
        let mode = 0;
        let watch = Request::AddWatch { path, mode };
        watcher.ask(&watch).result.unwrap();
        let acknowledged = AtomicI32::new(0);
        let start = Instant::now();
        std::thread::scope(|scope| {
            scope.spawn(|| watch_and_read(&mut watcher));
            scope.spawn(|| {
                while let known @ ..WRITES = acknowledged.load(Ordering::SeqCst) {
                    assert!(version(&mut reader) >= known && start.elapsed() < LIMIT * 4);
                }
            });
            for written in 1..=WRITES {
                let set = Request::SetData {
                    path: "/a".to_owned(),
                    data: Vec::new().into(),
                    version: -1,
                };
                writer.ask(&set).result.unwrap();
                acknowledged.store(written, Ordering::SeqCst);
                assert_eq!(version(&mut writer), written);
            }
        });
        assert!(from_view(&server) > 0, "with {threads} threads");
    }
}

#[test]
fn a_client_that_only_reads_keeps_its_session() {
    let mut server = Server::start("maxSessionTimeout=2000\n4lw.commands.whitelist=*\n");
    let [mut reader, mut silent] = [(); 2].map(|()| server.client());
    reader.ask(&create("/a", b"")).result.unwrap();
    silent.ask(&get("/a")).result.unwrap();
    std::thread::scope(|scope| {
        let expiry = scope.spawn(|| read_message(&mut silent.stream).unwrap_err());
        while !expiry.is_finished() {
            version(&mut reader);
        }
    });
    reader.ask(&create("/b", b"")).result.unwrap();
    assert!(from_view(&server) > 0);
}
