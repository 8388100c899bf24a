//! Tests clients that receive many watch events and read at different speeds.

use super::Server;
use super::client::{Client, create, get, read_message};
use keepright_data::jute::{Request, decode_event};

/// Long paths give many bytes of events for little work.
const PATH_BYTES: usize = 100_000;
const EVENTS_PER_ROUND: usize = 10;
const ROUNDS: usize = 24;

fn start(limit_bytes: usize) -> Server {
    let timeouts = "minSessionTimeout=600000\nmaxSessionTimeout=600000";
    Server::start(&format!(
        "{timeouts}\nclientThreads=0\nmaxQueuedEventBytes={limit_bytes}\n"
    ))
}

/// Reads at most `count` events, and returns how many arrive before the connection closes.
fn read_events(client: &mut Client, count: usize) -> usize {
    let messages = (0..count).map_while(|_| read_message(&mut client.stream).ok());
    messages.filter(|it| decode_event(it).is_ok()).count()
}

/// Causes events for a client that reads them at once, and for the returned one, which does not.
fn cause_events(server: &mut Server) -> Client {
    let [mut writer, mut attentive, mut paused] = [(); 3].map(|()| server.client());
    let path = format!("/{}", "a".repeat(PATH_BYTES));
    writer.ask(&create(&path, b"")).result.unwrap();
    for watcher in [&mut attentive, &mut paused] {
        let watch = Request::AddWatch {
            path: "/".to_owned(),
            mode: 1,
        };
        watcher.ask(&watch).result.unwrap();
    }
    let set = Request::SetData {
        path,
        data: b"x".as_slice().into(),
        version: -1,
    };
    let round = Request::Multi(vec![set; EVENTS_PER_ROUND]);
    for _ in 0..ROUNDS {
        writer.ask(&round).result.unwrap();
        assert_eq!(
            read_events(&mut attentive, EVENTS_PER_ROUND),
            EVENTS_PER_ROUND
        );
    }
    paused
}

#[test]
fn paused_watcher_catches_up_before_its_next_response() {
    let mut server = start(256 << 20);
    let mut paused = cause_events(&mut server);
    paused.send(&get("/"));
    let count = ROUNDS * EVENTS_PER_ROUND;
    assert_eq!(read_events(&mut paused, count), count);
    paused.receive(&get("/")).result.unwrap();
}

#[test]
fn only_the_watcher_that_does_not_read_is_closed_at_the_limit() {
    let mut server = start(4 << 20);
    let mut paused = cause_events(&mut server);
    let count = ROUNDS * EVENTS_PER_ROUND;
    assert!(read_events(&mut paused, count) < count);
}
