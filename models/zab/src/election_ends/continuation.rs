//! Runs all phases from the end of an election, with one order of messages.

use super::situation::{Server, has_healthy_quorum, index};
use super::table::Mode;
use crate::liveness::scheduler::{WRITE, has_write};
use keepright_properties::runtime::Input;
use keepright_properties::{Envelope, Writes};
use keepright_types::ServerId;
use keepright_zab::{DiskHealth, Msg, Out, Role, State, Storage, Timer};
use stateright::actor::Command;
use std::borrow::Cow;
use std::collections::VecDeque;

/// The number of heartbeats within which the write must be committed.
const MAX_HEARTBEATS: usize = 12;

/// The number of messages after which an exchange counts as endless.
const MAX_MESSAGES: usize = 2000;

/// The number of saves in a row after one input. A mutant can propose a new epoch after each one.
const MAX_SAVES: usize = 8;

/// Checks that a leader commits a write, and that all its peers with working disks deliver it.
///
/// Also passes if the servers have adopted a membership that has no healthy quorum. Otherwise it
/// returns the messages of the last heartbeat.
pub fn commits_write(servers: &mut [Server]) -> Result<(), Vec<Envelope>> {
    let mut queue = VecDeque::new();
    let mut delivered = Vec::new();
    for server in servers.iter_mut().filter(|it| it.is_slow) {
        handle(
            server,
            Input::Local(Msg::Disk(DiskHealth::Slow)),
            &mut queue,
        );
    }
    for _ in 0..MAX_HEARTBEATS {
        for server in &mut *servers {
            let timer = Mode::of(server.id, &server.state).timer();
            for timer in timer.into_iter().chain([Timer::Heartbeat]) {
                handle(server, Input::Timeout(timer), &mut queue);
            }
        }
        delivered.clear();
        while let Some(envelope) = queue.pop_front() {
            handle(
                &mut servers[index(envelope.dst)],
                Input::Deliver(&envelope),
                &mut queue,
            );
            delivered.push(envelope);
            if delivered.len() == MAX_MESSAGES {
                return Err(delivered);
            }
        }
        let has_delivered = |id: ServerId| {
            let state = &servers[index(id)].state;
            state.serving() && has_write(state) && state.committed == state.summary().last_zxid
        };
        let is_done = |leader: &Server| {
            let mut peers = leader
                .peers()
                .filter(|id| !is_stalled(&servers[index(*id)].state));
            leader.state.is_leading() && has_delivered(leader.id) && peers.all(has_delivered)
        };
        if servers.iter().any(is_done) {
            return Ok(());
        }
    }
    if has_healthy_quorum(servers) {
        Err(delivered)
    } else {
        Ok(())
    }
}

/// Runs the handler for `input`, completes the saves, and submits the write to a new leader.
fn handle(server: &mut Server, input: Input<'_>, queue: &mut VecDeque<Envelope>) {
    let src = server.id;
    let placeholder = State::restored(Storage::default(), Role::Looking);
    let mut state = Cow::Owned(std::mem::replace(&mut server.state, placeholder));
    let mut out = Out::new();
    let _ = input.run(&server.zab, src, &mut state, &mut out);
    if state.next_zxid().is_some() && !has_write(&state) {
        let _ = Input::Local(Msg::Propose(vec![WRITE])).run(&server.zab, src, &mut state, &mut out);
    }
    for _ in 0..MAX_SAVES {
        if state.pending_saves() == 0 || is_stalled(&state) {
            break;
        }
        let saved = Input::Local(Msg::Saved(state.pending_saves()));
        let _ = saved.run(&server.zab, src, &mut state, &mut out);
    }
    server.state = state.into_owned();
    for command in out {
        if let Command::Send(to, Msg::Peer(message)) = command
            && let Some(dst) = server.peers().find(|peer| to == (*peer).into())
        {
            queue.push_back(Envelope { src, dst, message });
        }
    }
}

fn is_stalled(state: &State<Writes>) -> bool {
    state.disk_health == DiskHealth::Stalled
}
