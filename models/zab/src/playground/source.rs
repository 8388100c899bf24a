//! Finds the handlers of the actor in its source code, so that the page can show them.

use crate::bounded::model::Action;
use keepright_zab::Message;
use keepright_zab::hooks::SOURCES;
use serde::Serialize;
use std::ops::Range;

/// A method in a source file of the actor.
#[derive(Serialize)]
pub struct Method {
    /// The path of the file, relative to `src`.
    pub file: &'static str,
    /// The contents of the whole file.
    pub text: &'static str,
    /// The lines of the method and its documentation, counted from 0.
    pub lines: Range<usize>,
}

/// Returns the method with this name. It relies on the layout that rustfmt produces.
pub fn find(name: &str) -> Option<Method> {
    let head = format!(" fn {name}(");
    let &(file, text) = SOURCES.iter().find(|(_, text)| text.contains(&head))?;
    let lines = Vec::from_iter(text.lines());
    let first = lines.iter().position(|line| line.contains(&head))?;
    let before = lines[..first]
        .iter()
        .rposition(|line| !line.starts_with("    ///"))?;
    let length = lines[first..].iter().position(|line| *line == "    }")?;
    let lines = before + 1..first + length + 1;
    Some(Method { file, text, lines })
}

/// Returns the name of the handler that an action runs. Returns `None` for a fault, which runs no
/// code, and for the inputs of the extensions.
pub fn handler(action: Action) -> Option<&'static str> {
    Some(match action {
        Action::Deliver(envelope) => match envelope.message {
            Message::Status(_) => "on_status",
            Message::FollowerInfo(_) => "on_follower_info",
            Message::NewEpoch(_) => "on_new_epoch",
            Message::AckEpoch(_) => "on_ack_epoch",
            Message::Sync(_) => "on_sync",
            Message::NewLeader(_) => "on_new_leader",
            Message::Propose(_) => "on_proposal",
            Message::Ack(_) => "on_ack",
            Message::Commit(_) => "on_commit",
            Message::Inform(_) => "on_inform",
            Message::Fetch(_) => "on_fetch",
            Message::DiskReplaced(_)
            | Message::Reject(_)
            | Message::RepairRequest(_)
            | Message::RepairResponse(_) => return None,
        },
        Action::Restart(_) => "on_start",
        Action::Flush(_) => "on_saved",
        Action::Elect { .. } => "on_elected",
        Action::Finalize(_) => "on_finalize_timeout",
        Action::Links { .. } => "on_links",
        Action::Write(_) => "on_propose",
        Action::Timeout(_) | Action::PeerTimeout { .. } => "on_peer_timeout",
        Action::Snapshot(_) => "on_snapshot",
        Action::Heartbeat(_) => "on_heartbeat_timeout",
        _ => return None,
    })
}
