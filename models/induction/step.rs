//! One step of a server, by the handlers of the production actor.
//!
//! What it must never do: anything that the actor has not asked for.

use crate::Writes;
use crate::facts::snapshot_at;
use crate::ghost::{SERVERS, membership};
use crate::servers::subsets;
use stateright::actor::{Actor, Command, Id};
use std::borrow::Cow;
use types::quorum::ServerSet;
use types::{ServerId, Zxid};
use zab::torn;
use zab::{Config, Elections, Message, Msg, Mutant, Out, Role, Stage, State, Storage, Timer, Zab};

/// A server that is up.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Server {
    pub id: ServerId,
    /// What is durable.
    pub disk: Storage<Writes>,
    /// What is on its way to the disk, oldest first.
    pub unsaved: Vec<Storage<Writes>>,
    pub state: State<Writes>,
}

impl Server {
    /// The end of its history, as much of it as is in memory.
    pub fn last(&self) -> Zxid {
        self.state.storage().history.last_zxid()
    }

    /// What is on its disk, and what will be.
    pub fn saves(&self) -> impl Iterator<Item = &Storage<Writes>> + Clone {
        std::iter::once(&self.disk).chain(&self.unsaved)
    }

    /// Whether the latest epoch that it has promised is on its disk.
    pub fn has_saved_promise(&self) -> bool {
        self.disk.accepted_epoch == self.state.storage().accepted_epoch
    }
}

/// A message on its way.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Datagram {
    pub src: ServerId,
    pub dst: ServerId,
    pub message: Message<Writes>,
}

/// What a server reacts to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Input<D> {
    Arrives(D),
    /// The election, which is held elsewhere, says whom to follow.
    Elected(ServerId),
    /// A client writes.
    Write,
    Fires(Timer),
    /// It has heard from nobody for long: every timer fires.
    AllTimeouts,
    /// The service takes a snapshot of everything up to there, while a leader hears from these.
    Snapshot(Zxid, ServerSet),
    /// The oldest save is durable.
    Saved,
    /// It crashes, and starts again from its disk.
    Crash(CrashOutcome),
}

/// What a crash leaves of the saves that are on their way to the disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct CrashOutcome {
    /// So many of the oldest turn out to be durable.
    pub kept: u8,
    /// How the next one is found: 0 if not at all, or one of the states of the disk on the way to it.
    pub torn: u8,
}

impl<D> Input<D> {
    /// The same with a datagram that is given in another way.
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

/// What has come of a step.
pub struct Outcome {
    pub server: Server,
    pub sent: Vec<Datagram>,
}

impl Outcome {
    /// Epochs have no names here. So a server that has a snapshot of an epoch takes what the leader had before that for another
    /// history, if it hears of it again. It refuses to follow then, which is to nobody more than silence is.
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
            *state = plain(*id, State::imagined(disk, unsaved, committed, role));
        }
    }
}

/// The actor that all servers are.
pub fn actor(variant: Mutant) -> Zab<Writes> {
    Zab::new(Config {
        elections: Elections::External,
        retain: 0,
        variant,
        ..Config::new(membership())
    })
}

/// Every snapshot that the service of a server may take.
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

/// Every crash of a server that leaves something else.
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

/// What a server finds on its disk after a crash.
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

/// What a server that has just started is.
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
    Some(carried_out(zab, server, out, Disks::Slow))
}

/// When a save is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disks {
    /// At once.
    Fast,
    /// At some later time, if no crash comes before.
    Slow,
}

/// What an input makes of a server; `None` if nothing.
pub fn taken(
    zab: &Zab<Writes>,
    server: &Server,
    input: Input<&Datagram>,
    disks: Disks,
) -> Option<Outcome> {
    let id = Id::from(server.id);
    let variant = zab.config.variant;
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
                leader.active = active; // Otherwise it keeps what the others have not acknowledged yet.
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
    Some(carried_out(zab, server, out, disks))
}

/// Sends and saves what the actor wants.
fn carried_out(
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
            server.state = plain(server.id, server.state);
            return Outcome { server, sent };
        }
        let mut state = Cow::Owned(server.state);
        zab.on_msg(id, &mut state, id, Msg::Saved(saves), &mut out);
        server.state = state.into_owned();
    }
}

/// The state without what no later step reads, or what may as well be otherwise: what the leader of a server had, once the
/// server is in the epoch; and whom a leader has heard of since its epoch began, because it answers everybody.
pub fn plain(id: ServerId, mut state: State<Writes>) -> State<Writes> {
    let others = SERVERS.into_iter().filter(|other| *other != id).collect();
    match state.role_mut() {
        Role::Looking(_) => state,
        Role::Following(_) => state.without_hearsay(),
        Role::Leading(leader) => {
            if let Stage::Broadcast(_) = leader.stage {
                leader.active = others;
            }
            state
        }
    }
}
