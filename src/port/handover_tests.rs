//! The hand-over under loom, which tries every order in which threads can take their steps.

#[path = "handover.rs"]
#[allow(clippy::duplicate_mod)] // Here it has the locks of loom.
mod handover;

use handover::Handover;
use loom::sync::atomic::AtomicUsize;
use loom::sync::{Arc, Mutex, RwLock};

/// What a client is told, with the number of the turn.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Told {
    Event(u8),
    Read(u8),
}

/// The view is the number of its turn. Two clients watch what each turn changes.
struct Server {
    handover: Handover<u8>,
    clients: [Mutex<Vec<Told>>; 2],
}

impl Server {
    fn new() -> Self {
        let (handover, clients) = (Handover::new(), Default::default());
        Self { handover, clients }
    }

    fn turn(&self, number: u8) {
        let tell = |client: &Mutex<Vec<Told>>| client.lock().unwrap().push(Told::Event(number));
        let tell_all = || self.clients.iter().for_each(tell);
        self.handover.publish(tell_all, || Some(number));
    }

    fn read(&self, client: usize) -> Option<u8> {
        self.handover.read(|view| {
            self.clients[client].lock().unwrap().push(Told::Read(*view));
            *view
        })
    }

    fn last(&self, client: usize) -> Option<u8> {
        let (Told::Event(turn) | Told::Read(turn)) =
            *self.clients[client].lock().unwrap().last()?;
        Some(turn)
    }
}

/// Readers share the lock and change nothing of it, so one of them at a time says it all.
#[test]
fn a_read_shows_the_turn_of_the_last_event_and_no_older_one_than_another_client_has_seen() {
    static SHOWN: std::sync::Mutex<[bool; 3]> = std::sync::Mutex::new([false; 3]);
    for client in [0, 1] {
        loom::model(move || {
            let server = Arc::new(Server::new());
            // So many turns have a view.
            (0..3).for_each(|_| assert_eq!(server.read(client), None));
            server.turn(0);
            let own = Arc::clone(&server);
            let reader = loom::thread::spawn(move || {
                let other = own.last(1 - client);
                let turn = own.read(client).expect("there is a view");
                assert!(Some(turn) >= other);
                SHOWN.lock().unwrap()[usize::from(turn)] = true;
            });
            server.turn(1);
            server.turn(2);
            reader.join().unwrap();
            for two in server.clients[client].lock().unwrap().windows(2) {
                if let [Told::Event(before), Told::Read(turn)] = two {
                    assert_eq!(before, turn);
                }
            }
        });
    }
    assert_eq!(*SHOWN.lock().unwrap(), [true; 3]);
}

#[test]
fn each_view_is_paid_for_by_a_read() {
    loom::model(|| {
        let handover = Handover::new();
        let mut views = 0;
        for reads in [0, 1, 0, 0, 2, 0, 0] {
            (0..reads).for_each(|_| handover.read(|()| ()).unwrap_or_default());
            handover.publish(
                || (),
                || {
                    views += 1;
                    Some(())
                },
            );
        }
        assert_eq!((views, handover.read(|()| ())), (3, None));
    });
}
