//! Tests the view slot with loom, which explores every interleaving of the threads.

#[path = "../view_slot.rs"]
#[allow(clippy::duplicate_mod)] // This copy is compiled with loom's locks.
mod view_slot;

use loom::sync::atomic::AtomicUsize;
use loom::sync::{Arc, Mutex, RwLock};
use view_slot::ViewSlot;

/// A message to a client, with the number of the iteration that it reflects.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Delivered {
    Event(u8),
    Read(u8),
}

/// A server whose view is the iteration number. Both clients get an event in every iteration.
struct Server {
    view_slot: ViewSlot<u8>,
    clients: [Mutex<Vec<Delivered>>; 2],
}

impl Server {
    fn new() -> Self {
        let view_slot = ViewSlot::new();
        let clients = Default::default();
        Self { view_slot, clients }
    }

    fn iteration(&self, number: u8) {
        let deliver =
            |client: &Mutex<Vec<Delivered>>| client.lock().unwrap().push(Delivered::Event(number));
        let deliver_all = || self.clients.iter().for_each(deliver);
        self.view_slot.publish(deliver_all, || Some(number));
    }

    fn read(&self, client: usize) -> Option<u8> {
        self.view_slot.read(|view| {
            self.clients[client]
                .lock()
                .unwrap()
                .push(Delivered::Read(*view));
            *view
        })
    }

    fn last(&self, client: usize) -> Option<u8> {
        let (Delivered::Event(iteration) | Delivered::Read(iteration)) =
            *self.clients[client].lock().unwrap().last()?;
        Some(iteration)
    }
}

/// One reader at a time is enough, because readers share the lock and do not modify the view.
#[test]
fn a_read_matches_the_last_event_and_is_not_older_than_other_clients_events() {
    static SHOWN: std::sync::Mutex<[bool; 3]> = std::sync::Mutex::new([false; 3]);
    for client in [0, 1] {
        loom::model(move || {
            let server = Arc::new(Server::new());
            // Earn a view for each of the three iterations.
            (0..3).for_each(|_| assert_eq!(server.read(client), None));
            server.iteration(0);
            let own = Arc::clone(&server);
            let reader = loom::thread::spawn(move || {
                let other = own.last(1 - client);
                let iteration = own.read(client).expect("there is a view");
                assert!(Some(iteration) >= other);
                SHOWN.lock().unwrap()[usize::from(iteration)] = true;
            });
            server.iteration(1);
            server.iteration(2);
            reader.join().unwrap();
            for two in server.clients[client].lock().unwrap().windows(2) {
                if let [Delivered::Event(before), Delivered::Read(iteration)] = two {
                    assert_eq!(before, iteration);
                }
            }
        });
    }
    assert_eq!(*SHOWN.lock().unwrap(), [true; 3]);
}

#[test]
fn each_read_earns_one_view() {
    loom::model(|| {
        let view_slot = ViewSlot::new();
        let mut views = 0;
        for reads in [0, 1, 0, 0, 2, 0, 0] {
            (0..reads).for_each(|_| view_slot.read(|()| ()).unwrap_or_default());
            view_slot.publish(
                || (),
                || {
                    views += 1;
                    Some(())
                },
            );
        }
        assert_eq!((views, view_slot.read(|()| ())), (3, None));
    });
}
