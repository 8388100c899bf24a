//! Counts the work and the memory that many clients cause.

use super::*;

#[test]
fn a_list_is_encoded_once_for_all_clients_unless_it_is_sent_in_parts() {
    let mut server = Server::start("maxSessionTimeout=60000\n");
    let mut clients = [(); 3].map(|()| server.client());
    let (mut misses, mut hits) = (0, 0);
    // The last list has few names, but they are much longer than the estimate.
    for (count, width) in [(20, 5), (500, 5), (2100, 20), (17, 20_000)] {
        let path = format!("/{count}");
        let names = Vec::from_iter((0..=count).map(|n| format!("{n:0width$}")));
        assert!(clients[0].ask(&create(&path, b"")).result.is_ok());
        for added in [0..count, count..count + 1] {
            let expected = Ok(Response::Children(names[..added.end].to_vec()));
            let creates = names[added]
                .iter()
                .map(|name| create(&format!("{path}/{name}"), b""));
            let zxid = clients[0].ask(&Request::Multi(creates.collect())).zxid;
            for client in &mut clients {
                let reply = client.ask(&Request::GetChildren {
                    path: path.clone(),
                    watch: false,
                    with_stat: false,
                });
                assert!(reply.xid == client.xid && reply.zxid >= zxid);
                assert!(reply.result == expected, "{path}");
            }
            let is_cached = width < 1000;
            misses += if is_cached { 1 } else { 3 };
            hits += if is_cached { 2 } else { 0 };
            let mntr = server.word("mntr");
            for (name, count) in [("misses", misses), ("hits", hits)] {
                assert!(
                    mntr.contains(&format!("children_cache_{name}\t{count}\n")),
                    "{path}: {name}"
                );
            }
        }
    }
}

#[test]
#[cfg(target_os = "linux")]
fn connections_wait_in_the_backlog_while_the_server_is_busy() {
    let limit = fs::read_to_string("/proc/sys/net/core/somaxconn").unwrap();
    let attempts = limit.trim().parse::<usize>().unwrap().min(200);
    // Linux queues one connection more than the backlog.
    for (line, expected) in [("", attempts), ("clientPortListenBacklog=9\n", 10)] {
        let mut server = Server::start(line);
        drop(server.client());
        server.pause();
        let address = (Ipv4Addr::LOCALHOST, server.port).into();
        // A closed connection stays in the queue. A dropped attempt can never succeed.
        let is_queued =
            |_: &usize| TcpStream::connect_timeout(&address, Duration::from_secs(2)).is_ok();
        assert_eq!((0..attempts).take_while(is_queued).count(), expected);
    }
}

#[test]
#[cfg(target_os = "linux")]
fn a_session_that_was_busy_takes_little_memory_while_it_is_idle() {
    const SESSIONS: usize = 400;
    let mut program = keepright();
    // With huge pages, the resident memory would grow in steps of 2 MB.
    program.env("MIMALLOC_ALLOW_THP", "0");
    let keys = "maxClientCnxns=0\nclientThreads=0\nscrub.bytesPerSecond=0\n\
                minSessionTimeout=600000\nmaxSessionTimeout=600000\n";
    let mut server = Server::start_by(program, tempfile::tempdir().unwrap(), keys);
    assert!(server.client().ask(&create("/a", &[0; 500])).result.is_ok());
    // The reads wait behind the write, so they pass through every queue.
    let mut requests = vec![get("/a"); 30];
    requests[0] = keepright_client::requests::set_data("/", Vec::new());
    let pipeline = Vec::from_iter(
        (1..)
            .zip(&requests)
            .flat_map(|(xid, it)| encode_request(xid, it)),
    );
    let mut clients = Vec::new();
    let [before, after] = [100, SESSIONS].map(|count| {
        for _ in 0..count {
            let mut client = Client::connect(server.connect().unwrap());
            client.stream.write_all(&pipeline).unwrap();
            assert!(requests.iter().all(|it| client.receive(it).result.is_ok()));
            clients.push(client);
        }
        let memory =
            fs::read_to_string(format!("/proc/{}/smaps_rollup", server.process.id())).unwrap();
        let mut words = memory
            .split_whitespace()
            .skip_while(|it| *it != "Anonymous:");
        1024 * words.nth(1).unwrap().parse::<usize>().unwrap()
    });
    let bytes = after.saturating_sub(before) / SESSIONS;
    println!("an idle session takes {bytes} bytes");
    assert!(bytes <= 7000);
}
