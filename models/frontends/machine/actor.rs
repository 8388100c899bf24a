//! Adapts the library's [`Replica`] to the environment of the protocol models. This module is the
//! runtime of a modeled server: it makes no protocol decision.

use crate::subject::Subject;
use bytes::Bytes;
use machine::BoxError;
use machine::format::{Commands, Message, Request};
use machine::replica::{Effect, Input, Machine, Output, Replica, State};
use protocols::prelude::{Actor, Bounds, Id, Out, Roles};
use protocols::protocol::number;
use std::borrow::Cow;
use std::cmp::Ordering;
use std::collections::VecDeque;
use std::fmt::{self, Debug, Formatter};
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use types::quorum::Membership;
use types::small::VecSet;
use types::{ServerId, Zxid};
use zab::{Difference, Storage, Timer, Zab};

/// The user's part of the model.
#[derive(Debug, PartialEq, Eq, Hash)]
pub struct Setup {
    pub initial: Subject,
    /// Each command, encoded and as text.
    pub commands: Vec<(Bytes, String)>,
}

/// The actor of all servers.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Replicated {
    pub size: u8,
    pub zab: Protocol,
    setup: Option<Arc<Setup>>,
    /// The servers after their first election.
    established: Vec<Server>,
}

/// The Zab actor. The size of the ensemble determines it, so comparisons ignore it.
#[derive(Clone, Debug)]
pub struct Protocol(pub Zab<Commands>);

impl PartialEq for Protocol {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Protocol {}

impl Hash for Protocol {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

/// One running server.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Server {
    pub replica: State,
    pub machine: Observed,
    /// The commands that the client has submitted here, by their index.
    submitted: VecSet<u8>,
    /// The error that would stop a real node.
    pub failure: Option<String>,
}

/// The state machine of a server, and what has happened to it since the server started.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Observed {
    pub subject: Subject,
    pub applied: Vec<(Zxid, Request)>,
    pub was_restored: bool,
    /// The first state that violated the user's invariant. One step may apply several commands.
    pub violation: Option<Subject>,
}

/// A server's storage, and its submitted commands. The client submits no command again.
pub type Disk = (Storage<Commands>, VecSet<u8>);

/// A message in the network. Its text and its encoding define the order of messages.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Msg {
    pub text: String,
    encoded: Vec<u8>,
    pub content: Content,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Content {
    /// The client submits the command with this index.
    Submit(u8),
    Peer(Message),
}

impl Roles for Replicated {
    type Rule = ();

    fn new(bounds: &Bounds, _: Option<()>) -> Self {
        let voters = (1..=bounds.servers).map(|id| ServerId(id.into())).collect();
        let config = zab::Config {
            retain: 0,
            learner_log_bytes: 0,
            ..zab::Config::new(Membership::majority(voters)).without(zab::Feature::ALL)
        };
        Self {
            size: bounds.servers,
            zab: Protocol(Zab::new(config)),
            setup: None,
            established: Vec::new(),
        }
    }
}

impl Actor for Replicated {
    type Msg = Msg;
    type Timer = Timer;
    type State = Server;
    type Storage = Disk;
    type Random = ();

    fn on_start(&self, id: Id, disk: &Option<Disk>, out: &mut Out<Self>) -> Server {
        let (server, effects) = match disk {
            Some(disk) => self.start(server_id(id), disk.clone()),
            None => {
                let server = self.established[usize::from(id)].clone();
                let partners = server.replica.zab().partners();
                let timer = |peer| Effect::SetTimer(Timer::Peer(peer), Default::default());
                (server, partners.iter().map(timer).collect())
            }
        };
        self.finish(&server, effects, out);
        server
    }

    fn on_msg(&self, id: Id, server: &mut Cow<Server>, src: Id, msg: Msg, out: &mut Out<Self>) {
        let server = server.to_mut();
        let input = match msg.content {
            Content::Peer(message) => Input::Peer(server_id(src), message),
            Content::Submit(index) if server.submitted.insert(index) => {
                let number = server.submitted.len() as u64;
                Input::Submit(number, self.command(index).0.clone())
            }
            Content::Submit(_) => return,
        };
        let effects = self.step(server_id(id), server, input);
        self.finish(server, effects, out);
    }

    fn on_timeout(&self, id: Id, server: &mut Cow<Server>, timer: &Timer, out: &mut Out<Self>) {
        let effects = self.step(server_id(id), server.to_mut(), Input::Timeout(*timer));
        self.finish(server, effects, out);
    }
}

impl Replicated {
    /// Starts the servers with empty disks, and delivers their messages in order until none is left.
    pub fn establish(&mut self, setup: &Arc<Setup>) {
        self.setup = Some(Arc::clone(setup));
        let mut servers = Vec::new();
        let mut queue = VecDeque::new();
        // The last server starts first, so its vote is the first that the others receive.
        for me in (1..=self.size).rev().map(|id| ServerId(id.into())) {
            let (server, effects) = self.start(me, Disk::default());
            queue.extend(effects.into_iter().map(|effect| (me, effect)));
            servers.insert(0, server);
        }
        while let Some((from, effect)) = queue.pop_front() {
            if let Effect::Send(to, message) = effect {
                let server = &mut servers[(to.0 - 1) as usize];
                let effects = self.step(to, server, Input::Peer(from, message));
                queue.extend(effects.into_iter().map(|effect| (to, effect)));
            }
        }
        let all_serve = servers.iter().all(|it| it.replica.zab().serving());
        assert!(all_serve, "the first election must succeed");
        self.established = servers;
    }

    pub fn setup(&self) -> &Setup {
        self.setup.as_ref().expect("the ensemble is established")
    }

    /// Returns the message with which the client submits a command.
    pub fn submission(&self, index: u8) -> Msg {
        Msg {
            text: self.command(index).1.clone(),
            encoded: vec![index],
            content: Content::Submit(index),
        }
    }

    /// Returns the text of a request's command.
    pub fn describe(&self, request: &Request) -> &str {
        let mut commands = self.setup().commands.iter();
        let found = commands.find(|(bytes, _)| *bytes == request.command);
        found.map_or("an unknown command", |(_, text)| text)
    }

    fn replica(&self, me: ServerId) -> Replica {
        Replica {
            me,
            zab: self.zab.0.clone(),
            snap_count: 1,
        }
    }

    fn command(&self, index: u8) -> &(Bytes, String) {
        let commands = &self.setup().commands;
        &commands[usize::from(index) % commands.len()]
    }

    fn start(&self, me: ServerId, (mut storage, submitted): Disk) -> (Server, Vec<Effect>) {
        storage.incarnation += 1;
        let mut machine = Observed {
            subject: self.setup().initial.clone(),
            applied: Vec::new(),
            was_restored: false,
            violation: None,
        };
        machine.check();
        let replica = self.replica(me);
        let mut effects = Vec::new();
        let started = replica.start(storage, &mut machine, &mut effects);
        let failure = started.as_ref().err().map(ToString::to_string);
        // A failure ends the search, so the trace only needs some state to show.
        let empty = |_| replica.start(Storage::default(), &mut machine, &mut Vec::new());
        let mut server = Server {
            replica: started.or_else(empty).expect("there is no snapshot"),
            machine,
            submitted,
            failure,
        };
        let effects = self.settle(me, &mut server, effects);
        (server, effects)
    }

    fn step(&self, me: ServerId, server: &mut Server, input: Input) -> Vec<Effect> {
        let state = &mut server.replica;
        let mut effects = Vec::new();
        let result = (self.replica(me)).step(state, &mut server.machine, input, &mut effects);
        if let Err(failure) = result {
            server.failure.get_or_insert(failure.to_string());
            return Vec::new();
        }
        self.settle(me, server, effects)
    }

    /// Completes the saves and the wait for better votes at once. Returns the remaining effects.
    fn settle(&self, me: ServerId, server: &mut Server, effects: Vec<Effect>) -> Vec<Effect> {
        let mut remaining = Vec::new();
        let mut inputs = Vec::new();
        for effect in effects {
            match effect {
                Effect::Save(_) => inputs.push(Input::Report(zab::Msg::Saved(1))),
                Effect::SetTimer(Timer::Finalize, _) => {
                    inputs.push(Input::Timeout(Timer::Finalize))
                }
                effect => remaining.push(effect),
            }
        }
        for input in inputs {
            remaining.extend(self.step(me, server, input));
        }
        remaining
    }

    /// Passes the messages, the disk and the timers that make a server leave its role to the model.
    fn finish(&self, server: &Server, effects: Vec<Effect>, out: &mut Out<Self>) {
        let zab = server.replica.zab();
        out.save((zab.storage().clone(), server.submitted.clone()));
        for effect in effects {
            match effect {
                // A notice only starts a timer early, and the model fires timers at any time.
                Effect::Send(_, Message::Zab(zab::Message::Notice(_))) => {}
                Effect::Send(to, message) => out.send(actor_id(to), self.peer_message(message)),
                Effect::SetTimer(timer @ (Timer::Peer(_) | Timer::Establish), delay) => {
                    out.set_timer(timer, delay);
                }
                Effect::CancelTimer(timer) => out.cancel_timer(timer),
                _ => {}
            }
        }
    }

    /// Wraps a message. Its text shows the commands in place of the ids of their requests.
    fn peer_message(&self, message: Message) -> Msg {
        let step = match &message {
            Message::Zab(zab::Message::Sync(sync)) => Some(&sync.step),
            Message::Zab(zab::Message::AckEpoch(ack)) => ack.newer.as_deref(),
            _ => None,
        };
        let requests: Vec<&Request> = match (&message, step) {
            (Message::Forward(forward), _) => vec![&forward.request],
            (Message::Zab(zab::Message::Propose(it)), _) => {
                it.batch.iter().flat_map(|entry| &entry.txn).collect()
            }
            (_, Some(Difference::Diff { entries, .. } | Difference::Snap { entries, .. })) => {
                entries.iter().flat_map(|entry| &entry.txn).collect()
            }
            _ => Vec::new(),
        };
        let name = |text: String, it: &Request| text.replace(&it.id.to_string(), self.describe(it));
        Msg {
            text: requests.into_iter().fold(message.to_string(), name),
            encoded: postcard::to_stdvec(&message).expect("a node can send every message"),
            content: Content::Peer(message),
        }
    }
}

/// The environment numbers its actors from 0, and Zab numbers its servers from 1.
pub fn server_id(id: Id) -> ServerId {
    ServerId(number(id) as u64)
}

fn actor_id(id: ServerId) -> Id {
    Id::from((id.0 - 1) as usize)
}

impl Observed {
    fn check(&mut self) {
        if self.violation.is_none() && !self.subject.holds() {
            self.violation = Some(self.subject.clone());
        }
    }
}

impl Machine for Observed {
    fn apply_request(&mut self, zxid: Zxid, request: &Request) -> Result<Output, BoxError> {
        let output = self.subject.apply_request(zxid, request)?;
        self.applied.push((zxid, request.clone()));
        self.check();
        Ok(output)
    }

    fn take_snapshot(&self) -> Result<Vec<u8>, BoxError> {
        self.subject.take_snapshot()
    }

    fn install_snapshot(&mut self, snapshot: &[u8]) -> Result<(), BoxError> {
        self.subject.install_snapshot(snapshot)?;
        self.was_restored = true;
        self.check();
        Ok(())
    }
}

impl Ord for Msg {
    fn cmp(&self, other: &Self) -> Ordering {
        (&self.encoded, &self.text).cmp(&(&other.encoded, &other.text))
    }
}

impl PartialOrd for Msg {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// A trace file identifies a message by this text.
impl Debug for Msg {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{} {:?}", self.text, self.encoded)
    }
}
