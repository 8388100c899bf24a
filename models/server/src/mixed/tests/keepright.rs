//! A keepright server: the production code of Zab and of the gateway, with a disk.

use crate::mixed::payload::Zxids;
use crate::mixed::zookeeper::Disk;
use keepright_service::migration::{Event, Gateway, Host, Input, Output};
use keepright_service::replica::Restriction;
use keepright_types::{ServerId, Zxid};
use keepright_zab::{Contact, History, Msg, Snapshot, State, Storage, Timer, Zab};
use stateright::actor::{Actor, Command, Out};
use std::borrow::Cow;
use std::collections::VecDeque;

/// Returns all transactions of a history, including those in its snapshot.
pub fn transactions(history: &History<Zxids>) -> Vec<Zxid> {
    let snapshot = history.snapshot();
    let later = history.after(snapshot.zxid).map(|entry| entry.zxid);
    snapshot.state.iter().copied().chain(later).collect()
}

/// The files of both kinds of server have the same content.
impl From<&Storage<Zxids>> for Disk {
    fn from(storage: &Storage<Zxids>) -> Self {
        Self {
            accepted: storage.accepted_epoch,
            current: storage.current_epoch,
            log: transactions(&storage.history),
            snapshot: storage.history.snapshot().zxid,
            lists: None,
        }
    }
}

impl From<&Disk> for Storage<Zxids> {
    fn from(disk: &Disk) -> Self {
        let zxid = disk.snapshot;
        let (state, later): (_, Vec<_>) = disk.log.iter().partition(|it| **it <= zxid);
        let mut history = History::from_snapshot(Snapshot { zxid, state });
        later.into_iter().for_each(|zxid| history.append(zxid, ()));
        Self {
            accepted_epoch: disk.accepted,
            current_epoch: disk.current,
            history,
            ..Self::default()
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Keepright {
    pub zab: Cow<'static, State<Zxids>>,
    pub gateway: Gateway<Zxids>,
    pub restriction: Restriction,
    pub disk: Disk,
    /// The saves that are not durable yet.
    pub saves: VecDeque<Disk>,
}

/// Something that a keepright server asks its runtime to do.
pub enum Effect {
    Zab(Command<Msg<Zxids>, Timer, (), Storage<Zxids>>),
    Gateway(Output<Zxids>),
}

/// An input from the runtime.
pub enum Stimulus {
    Gateway(Event<Zxids>),
    Zab(Msg<Zxids>),
    Timeout(Timer),
    Saved,
}

/// A keepright server while it handles one input.
struct Server<'a> {
    id: ServerId,
    zab: &'a Zab<Zxids>,
    state: &'a mut Cow<'static, State<Zxids>>,
    restriction: &'a mut Restriction,
    saves: &'a mut VecDeque<Disk>,
    effects: Vec<Effect>,
}

impl Keepright {
    pub fn start(id: ServerId, zab: &Zab<Zxids>, disk: Disk) -> (Self, Vec<Effect>) {
        let mut out = Out::new();
        let state = zab.on_start(id.into(), &Some((&disk).into()), &mut out);
        let server = Self {
            zab: Cow::Owned(state),
            gateway: Gateway::default(),
            restriction: Restriction::None,
            disk,
            saves: VecDeque::new(),
        };
        (server, out.into_iter().map(Effect::Zab).collect())
    }

    /// Handles an input as one iteration of the event loop does.
    pub fn handle(&mut self, id: ServerId, zab: &Zab<Zxids>, stimulus: Stimulus) -> Vec<Effect> {
        let mut server = Server {
            id,
            zab,
            state: &mut self.zab,
            restriction: &mut self.restriction,
            saves: &mut self.saves,
            effects: Vec::new(),
        };
        match stimulus {
            Stimulus::Gateway(event) => self.gateway.handle(&mut server, event),
            Stimulus::Zab(msg) => server.receive(id, msg),
            Stimulus::Timeout(timer) => server.time_out(timer),
            Stimulus::Saved => {
                self.disk = server.saves.pop_front().expect("a save is pending");
                server.receive(id, Msg::Saved(1));
            }
        }
        self.gateway.review(&mut server);
        server.effects
    }
}

impl Server<'_> {
    fn receive(&mut self, from: ServerId, msg: Msg<Zxids>) {
        let mut out = Out::new();
        (self.zab).on_msg(self.id.into(), self.state, from.into(), msg, &mut out);
        self.collect(out);
    }

    fn time_out(&mut self, timer: Timer) {
        let mut out = Out::new();
        (self.zab).on_timeout(self.id.into(), self.state, &timer, &mut out);
        self.collect(out);
    }

    fn decline(&mut self, declines: bool) {
        let mut out = Out::new();
        let _ = (self.zab).decline_leadership(self.id, self.state, declines, &mut out);
        self.collect(out);
    }

    fn collect(&mut self, out: Out<Zab<Zxids>>) {
        for command in out {
            match command {
                Command::Save(storage) => self.saves.push_back((&storage).into()),
                command => self.effects.push(Effect::Zab(command)),
            }
        }
    }
}

impl Host<Zxids> for Server<'_> {
    fn id(&self) -> ServerId {
        self.id
    }

    fn zab(&self) -> &Zab<Zxids> {
        self.zab
    }

    fn state(&self) -> &State<Zxids> {
        self.state
    }

    fn run(&mut self, input: Input<Zxids>) {
        match input {
            Input::RunsZooKeeper(_) => {}
            Input::Receive(peer, message) => self.receive(peer, Msg::Peer(message)),
            Input::HasData(peer) => {
                let has_data = true;
                self.receive(self.id, Msg::Contact(Contact { peer, has_data }));
            }
            Input::Members(_) => unreachable!("these tests never change the member list"),
            Input::ForbidAdoption(forbids) => {
                let mut out = Out::new();
                let _ = (self.zab).forbid_adoption(self.id, self.state, forbids, &mut out);
                self.collect(out);
            }
            Input::Restrict(restriction) => {
                *self.restriction = restriction;
                self.decline(restriction == Restriction::Declines);
            }
        }
    }

    fn emit(&mut self, output: Output<Zxids>) {
        self.effects.push(Effect::Gateway(output));
    }
}
