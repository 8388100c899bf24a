//! Describes the state of a replayed server in one line.

use service::ZooKeeper;
use types::ServerId;
use zab::{State, Storage};

/// Describes a server's role, epochs and history. `state` is `None` while the server is down.
pub fn line(id: ServerId, state: Option<&State<ZooKeeper>>, disk: &Storage<ZooKeeper>) -> String {
    let Some(state) = state else {
        return format!("s{id} down; {}", stored(disk));
    };
    let role = state.role();
    let (current, durable) = (stored(state.storage()), stored(disk));
    let on_disk = if current == durable {
        String::new()
    } else {
        format!("; on disk {durable}")
    };
    format!(
        "s{id} {role}; {current}; committed {}{on_disk}",
        state.committed()
    )
}

/// Summarizes the epochs (current/accepted) and the history.
fn stored(storage: &Storage<ZooKeeper>) -> String {
    let (current, accepted) = (storage.current_epoch, storage.accepted_epoch);
    let (history, last) = (&storage.history, storage.history.last_zxid());
    let snapshot = match history.snapshot().zxid.0 {
        0 => String::new(),
        _ => format!(" with a snapshot at {}", history.snapshot().zxid),
    };
    format!("epochs {current}/{accepted}, history to {last}{snapshot}")
}
