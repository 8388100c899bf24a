//! Runs one step of a server with the handlers of the production actor.

use crate::Writes;
use crate::facts::snapshot_at;
use crate::state::{Datagram, SERVERS, Server, membership, subsets};
use stateright::actor::{Actor, Command, Id};
use std::borrow::Cow;
use types::quorum::ServerSet;
use types::{ServerId, Zxid};
use verification::prelude::*;
use verification::{Mutant, torn};
use zab::{Config, Elections, Message, Msg, Out, Role, Stage, State, Storage, Timer, Zab};

/// An input to a server. `D` is a message or a reference to one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Input<D> {
    Arrives(D),
    /// The election oracle names a leader.
    Elected(ServerId),
    /// A client sends a write.
    Write,
    Fires(Timer),
    /// All peer timers and the establish timer fire.
    AllTimeouts,
    /// The server takes a snapshot at this zxid. For a leader, the set lists its active learners.
    Snapshot(Zxid, ServerSet),
    /// The oldest save is durable.
    Saved,
    /// The server crashes and restarts from its disk.
    Crash(CrashOutcome),
}

/// The part of a server's pending saves that survives a crash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct CrashOutcome {
    /// The number of pending saves that are completely durable, counted from the oldest.
    pub kept: u8,
    /// The state of the next save: 0 if none of it was written, otherwise the 1-based index of an
    /// intermediate disk state.
    pub torn: u8,
}

impl<D> Input<D> {
    /// Converts the representation of the message.
    pub fn map<E>(self, given: impl FnOnce(D) -> E) -> Input<E> {
        match self {
            Self::Arrives(datagram) => Input::Arrives(given(datagram)),
            Self::Elected(leader) => Input::Elected(leader),
            Self::Write => Input::Write,
            Self::Fires(timer) => Input::Fires(timer),
            Self::AllTimeouts => Input::AllTimeouts,
            Self::Snapshot(zxid, active) => Input::Snapshot(zxid, active),
            Self::Saved => Input::Saved,
            Self::Crash(left) => Input::Crash(left),
        }
    }
}

/// The result of a step.
pub struct Outcome {
    pub server: Server,
    pub sent: Vec<Datagram>,
}

impl Outcome {
    /// Removes Reject messages and clears the set of diverged peers. This model has no epoch ids,
    /// so a server with a snapshot from an epoch can mistake a repeated NewEpoch for a different
    /// history and reject it. For safety, a rejection is equivalent to a lost message.
    pub fn drop_refuse_messages(&mut self) {
        let is_refuse_message = |sent: &Datagram| matches!(sent.message, Message::Reject(_));
        self.sent.retain(|sent| !is_refuse_message(sent));
        let Server {
            id,
            disk,
            unsaved,
            state,
        } = &mut self.server;
        if !state.diverged().is_empty() {
            let (committed, role) = (state.committed(), state.role().clone());
            *state = normalized(*id, State::synthesized(disk, unsaved, committed, role));
        }
    }
}

/// Returns the actor that all servers run.
pub fn actor(variant: Mutant) -> Zab<Writes> {
    variant.actor(Config {
        elections: Elections::External,
        retain: 0,
        ..Config::new(membership())
    })
}

/// Returns every snapshot that a server can take.
pub fn snapshots(server: &Server) -> Vec<Input<u32>> {
    let history = &server.state.storage().history;
    let entries = history.after(history.snapshot().zxid);
    let committed = entries.take_while(|entry| entry.zxid <= server.state.committed());
    let active = match server.state.broadcast() {
        Some(_) => subsets(server.id),
        None => vec![ServerSet::EMPTY],
    };
    let at = |zxid| {
        active
            .iter()
            .map(move |active| Input::Snapshot(zxid, *active))
    };
    committed.flat_map(|entry| at(entry.zxid)).collect()
}

/// Returns every possible outcome of a crash of this server.
pub fn crashes(variant: Mutant, server: &Server) -> Vec<CrashOutcome> {
    let of = |(kept, before): (usize, &Storage<Writes>)| {
        let next = server.unsaved.get(kept);
        let torn = next.map_or(0, |next| torn::between(variant, before, next).len());
        (0..=torn).map(move |torn| CrashOutcome {
            kept: kept as u8,
            torn: torn as u8,
        })
    };
    server.saves().enumerate().flat_map(of).collect()
}

/// Returns the disk contents of a server after a crash.
fn found(variant: Mutant, server: &Server, left: CrashOutcome) -> Option<Storage<Writes>> {
    let mut saves = server.saves().skip(left.kept.into());
    let before = saves.next()?;
    match left.torn {
        0 => Some(before.clone()),
        torn => {
            let between = torn::between(variant, before, saves.next()?);
            between.into_iter().nth(usize::from(torn) - 1)
        }
    }
}

/// Starts a server from `disk`. Returns `None` if the disk lacks a part of the initial history of
/// its current epoch, because a real server refuses to start from such a disk.
pub fn started(zab: &Zab<Writes>, id: ServerId, disk: Storage<Writes>) -> Option<Outcome> {
    if disk.incomplete_epoch().is_some() {
        return None;
    }
    let mut out = Out::new();
    let state = zab.on_start(id.into(), &Some(disk.clone()), &mut out);
    let server = Server {
        id,
        disk,
        unsaved: Vec::new(),
        state,
    };
    Some(execute_commands(zab, server, out, Disks::Slow))
}

/// The time at which a save becomes durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disks {
    /// In the step that requests it.
    Fast,
    /// In a later step, unless the server crashes first.
    Slow,
}

/// Runs the handlers for an input. Returns `None` if the input has no effect.
pub fn taken(
    zab: &Zab<Writes>,
    server: &Server,
    input: Input<&Datagram>,
    disks: Disks,
) -> Option<Outcome> {
    let id = Id::from(server.id);
    let variant = zab.mutant();
    let (mut disk, mut unsaved) = (server.disk.clone(), server.unsaved.clone());
    let (mut state, mut out) = (Cow::Borrowed(&server.state), Out::new());
    let own = |msg, state: &mut Cow<'_, State<Writes>>, out: &mut Out<Writes>| {
        zab.on_msg(id, state, id, msg, out);
    };
    match input {
        Input::Arrives(Datagram { src, message, .. }) => {
            let message = Msg::Peer(message.clone());
            zab.on_msg(id, &mut state, (*src).into(), message, &mut out);
        }
        Input::Elected(leader) => own(Msg::Elected(leader), &mut state, &mut out),
        Input::Write => own(Msg::Propose(server.id.0), &mut state, &mut out),
        Input::Fires(timer) => zab.on_timeout(id, &mut state, &timer, &mut out),
        Input::AllTimeouts => {
            let peers = SERVERS.into_iter().filter(|peer| *peer != server.id);
            for timer in peers.map(Timer::Peer).chain([Timer::Establish]) {
                zab.on_timeout(id, &mut state, &timer, &mut out);
            }
        }
        Input::Snapshot(zxid, active) => {
            if server.state.broadcast().is_some()
                && let Role::Leading(leader) = state.to_mut().role_mut()
            {
                leader.active = active; // The leader retains the transactions that its active learners have not acknowledged.
            }
            let snapshot = snapshot_at(&server.state.storage().history, zxid);
            own(Msg::Snapshot(snapshot), &mut state, &mut out);
        }
        Input::Saved => {
            let save = (!unsaved.is_empty()).then(|| unsaved.remove(0))?;
            disk = torn::reported(variant, &disk, save);
            own(Msg::Saved(1), &mut state, &mut out);
        }
        Input::Crash(left) => return started(zab, server.id, found(variant, server, left)?),
    }
    let has_effect =
        |command: &Command<_, _, _, _>| matches!(command, Command::Send(..) | Command::Save(_));
    if matches!(state, Cow::Borrowed(_)) && !out.iter().any(has_effect) {
        return None;
    }
    let server = Server {
        id: server.id,
        disk,
        unsaved,
        state: state.into_owned(),
    };
    Some(execute_commands(zab, server, out, disks))
}

/// Executes the actor's send and save commands.
fn execute_commands(
    zab: &Zab<Writes>,
    mut server: Server,
    mut out: Out<Writes>,
    disks: Disks,
) -> Outcome {
    let mut sent = Vec::new();
    let id = Id::from(server.id);
    loop {
        let mut saves = 0;
        for command in std::mem::take(&mut out) {
            match command {
                Command::Send(dst, Msg::Peer(message)) => {
                    let dst = ServerId::from_actor(dst).unwrap_or_default();
                    sent.push(Datagram {
                        src: server.id,
                        dst,
                        message,
                    });
                }
                Command::Save(storage) if disks == Disks::Slow => server.unsaved.push(storage),
                Command::Save(storage) => {
                    server.disk = storage;
                    saves += 1;
                }
                Command::Send(..)
                | Command::SetTimer(..)
                | Command::CancelTimer(_)
                | Command::ChooseRandom(..) => {}
            }
        }
        if saves == 0 {
            server.state = normalized(server.id, server.state);
            return Outcome { server, sent };
        }
        let mut state = Cow::Owned(server.state);
        zab.on_msg(id, &mut state, id, Msg::Saved(saves), &mut out);
        server.state = state.into_owned();
    }
}

/// Normalizes fields that do not affect later steps. A follower that has joined the epoch forgets
/// the leader's earlier history. A leader whose epoch has started treats all peers as active,
/// because it responds to all of them.
pub fn normalized(id: ServerId, mut state: State<Writes>) -> State<Writes> {
    let others = SERVERS.into_iter().filter(|other| *other != id).collect();
    match state.role_mut() {
        Role::Looking(_) => state,
        Role::Following(_) => state.without_dead_fields(),
        Role::Leading(leader) => {
            if let Stage::Broadcast(_) = leader.stage {
                leader.active = others;
            }
            state
        }
    }
}
