//! Random walks over the service model.

use super::rng::Rng;
use super::swarm::{EventKind, Goals, Labels, RandomWalk, Swarm, kinds};
use crate::service::Mutant;
use crate::service::bounds::Bounds;
use crate::service::state::World;
use crate::service::{Action, Model, script};
use service::PeerMsg;
use smallvec::smallvec;

kinds! {
    step Start: "a variant of a scenario starts",
    step Connect: "a client connects",
    step Send: "a client sends a request",
    step Receive: "a client receives a message",
    step DeliverLate: "a late request arrives",
    step Forward: "Forward arrives",
    step Accepted: "Accepted arrives",
    step StreamRejected: "StreamRejected arrives",
    step Touch: "Touch arrives",
    step Zab: "a Zab message arrives",
    step Commit: "a proposal is committed",
    step LearnCommit: "a server learns of a commit",
    step Follow: "a server follows the leader",
    step Tick: "a session tick passes",
    step Restart: "a server starts",
    step Retransmit: "a server retransmits",
    step Confirm: "a server obtains a read index",
    step DetectCrash: "a client detects a crashed server",
    fault Disconnect: "a client drops its connection",
    fault Elect: "a leader is elected",
    fault LoseLeader: "a server loses its leader",
    fault InstallSnapshot: "a server is sent a snapshot",
    fault Crash: "a server crashes",
    fault Expire: "a session expires",
    fault Sweep: "the leader deletes unused znodes",
}

/// Generates service models with random bounds.
pub struct ServiceSwarm {
    pub mutant: Mutant,
    /// The ids of the invariants to check.
    pub invariants: Vec<&'static str>,
}

impl Swarm for ServiceSwarm {
    type Model = Model;

    fn draw(&self, rng: &mut Rng) -> Model {
        let scenario = rng.pick(script::ALL);
        let servers = *rng.pick(&[3, 3, 3, 4, 5]);
        let mut fault = |most: u8| if rng.one_in(2) { 0 } else { rng.few(most) };
        let (elections, crashes, reconnects) = (fault(8), fault(6), fault(8));
        let (expirations, snapshots, sweeps) = (fault(2), fault(4), fault(4));
        let bounds = Bounds {
            servers,
            snapshots,
            sweeps,
            ..Bounds::new(scenario).with(elections, crashes, reconnects, expirations)
        };
        Model::new(bounds, self.mutant, &self.invariants, true)
    }
}

impl Labels for ServiceSwarm {
    fn kinds(&self) -> &'static [EventKind] {
        KINDS
    }

    fn expects(&self, kind: usize) -> bool {
        // The model drops Zab's messages as obsolete.
        !matches!(EVENTS[kind], Event::Zab)
    }

    fn goals(&self) -> &'static [&'static str] {
        &["epochs", "transactions committed", "requests completed"]
    }
}

impl RandomWalk for Model {
    fn kind(action: &Action) -> usize {
        let name = match action {
            Action::Start { .. } => Event::Start,
            Action::Tick(_) => Event::Tick,
            Action::Connect { .. } => Event::Connect,
            Action::Send { .. } => Event::Send,
            Action::Receive { .. } => Event::Receive,
            Action::Disconnect { .. } => Event::Disconnect,
            Action::DetectCrash(_) => Event::DetectCrash,
            Action::DeliverLate { .. } => Event::DeliverLate,
            Action::Deliver(envelope) => match envelope.message {
                PeerMsg::Forward(_) => Event::Forward,
                PeerMsg::Accepted { .. } => Event::Accepted,
                PeerMsg::StreamRejected { .. } => Event::StreamRejected,
                // Digests differ only in mutants, and the model has no leadership transfer.
                PeerMsg::Touch { .. }
                | PeerMsg::DigestMismatch { .. }
                | PeerMsg::LeaderAddress { .. }
                | PeerMsg::DeclineLeadership { .. } => Event::Touch,
                PeerMsg::Zab(_) | PeerMsg::ReadIndex(..) | PeerMsg::Renewal(..) => Event::Zab,
            },
            Action::Commit(_) => Event::Commit,
            Action::LearnCommit { .. } => Event::LearnCommit,
            Action::Elect { .. } => Event::Elect,
            Action::Follow(_) => Event::Follow,
            Action::LoseLeader(_) => Event::LoseLeader,
            Action::InstallSnapshot(_) => Event::InstallSnapshot,
            Action::Crash(_) => Event::Crash,
            Action::Restart(_) => Event::Restart,
            Action::Expire(_) => Event::Expire,
            Action::Sweep => Event::Sweep,
            Action::Confirm(_) => Event::Confirm,
            Action::Retransmit(_) => Event::Retransmit,
        };
        name as usize
    }

    fn parties(action: &Action) -> [u8; 2] {
        match action {
            Action::Deliver(envelope) => [envelope.dst.0 as u8, envelope.src.0 as u8],
            Action::Connect { server, .. }
            | Action::Send { server, .. }
            | Action::LearnCommit { server, .. }
            | Action::Elect { server, .. }
            | Action::Follow(server)
            | Action::LoseLeader(server)
            | Action::InstallSnapshot(server)
            | Action::Crash(server)
            | Action::Restart(server)
            | Action::Tick(server)
            | Action::Confirm(server)
            | Action::Retransmit(server) => [server.0 as u8, 0],
            _ => [0, 0],
        }
    }

    fn message(action: &Action) -> Option<u32> {
        match action {
            Action::Deliver(envelope) => Some(envelope.number()),
            _ => None,
        }
    }

    fn goals(&self, world: &World) -> Goals {
        let clients = world.clients.iter();
        let completed: u32 = clients.map(|client| client.completed.count_ones()).sum();
        let committed = world.log.committed.len() as u64;
        smallvec![world.log.epoch.0.into(), committed, completed.into()]
    }
}
