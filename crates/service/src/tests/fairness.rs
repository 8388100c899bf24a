//! Tests that count the bytes for which a write waits behind the writes of other sessions.

use super::*;

/// Queues 40 MB of writes of `size` bytes on the server `sid`, and then one write of `own_size`
/// bytes from another session. Returns the bytes that are committed before that write.
fn bytes_ahead(sid: u64, size: usize, own_size: usize) -> usize {
    let mut harness = Harness::new(2);
    let busy = [1, 2, 3, 4].map(|client| harness.connect(sid, client));
    let quiet = harness.connect(sid, 5);
    let write = |size| Request::SetData {
        path: "/".into(),
        data: vec![0; size].into(),
        version: -1,
    };
    harness.commits = false;
    let request = write(size);
    for xid in 0..40_000_000 / size {
        harness.send(busy[xid % 4].id, xid as i32, request.clone());
    }
    harness.order();
    harness.send(quiet.id, 1, write(own_size));
    harness.commits = true;
    let is_own = |(_, txn): &(Zxid, Txn)| txn.session == quiet.session && txn.cxid == 1;
    for _ in 0..10_000 {
        if let Some(index) = harness.log.iter().position(is_own) {
            return harness.log[..index]
                .iter()
                .map(|(_, txn)| txn.body.weight())
                .sum();
        }
        if let Some((from, to, message)) = harness.in_flight.pop_front() {
            harness.deliver(from, to, message);
        }
        harness.order();
    }
    panic!("the write was not proposed");
}

#[test]
fn write_waits_for_one_window_of_other_sessions() {
    for sid in [LEADER, 2] {
        for (size, own_size) in [(20_000, 1), (60_000, 1), (60_000, 100_000), (500_000, 1)] {
            let bytes = bytes_ahead(sid, size, own_size);
            assert!(
                bytes < 13_000_000,
                "{bytes} bytes of writes of {size} on server {sid}"
            );
        }
    }
}
