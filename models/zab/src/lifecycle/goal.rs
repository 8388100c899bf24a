//! The goal of a stage, and the explanation of a stall.
//!
//! Once the faults of a stage have ended, every member that can reach the leader must serve, and
//! must have delivered every request. The ensemble must then keep its leader while it is idle.

use super::model::Lifecycle;

use super::server::Input;
use super::world::{MAX_BUSY, Millis, Settled, World};
use keepright_properties::transaction;
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use keepright_zab::{Message, Role, Stage};

/// The time for which the ensemble is idle at the end of each stage. It exceeds syncLimit,
/// initLimit, and the time until a leader forgets a failure.
pub const IDLE: Millis = 70_000;

/// The number of messages that the explanation of a stall lists.
const MAX_LISTED: usize = 6;

/// The reason why the ensemble has not reached the goal.
pub enum Obstacle {
    NoLeader,
    /// This leader should have handed over.
    WrongLeader(ServerId),
    /// This leader has not committed this transaction.
    Uncommitted(ServerId, u8),
    NotServing(ServerId),
    /// This member lacks a part of the leader's history or of its commits.
    Behind(ServerId),
    /// This member or the leader considers its disk or its synchronization incomplete.
    NotCounted(ServerId),
    /// This member serves, although it cannot reach the leader, or has foreign data.
    ServesAlone(ServerId),
    /// This leader has not kept the log that follows its snapshot, although nothing has failed.
    SecondSnapshot(ServerId),
}

impl Lifecycle {
    /// Checks whether the ensemble has reached the goal of its stage.
    pub(super) fn goal(&self, world: &World) -> Result<Settled, Obstacle> {
        let (leader, leads) = world.leader().ok_or(Obstacle::NoLeader)?;
        let zab = self.actor(world, leader);
        let requests = &world.requests;
        let config = zab.voter_config(leads);
        let last = leads.storage.history.last_zxid();
        let is_delivered = |txn: &u8| world.record.delivered.iter().any(|it| it.txn == *txn);
        let write = requests.writes.clone().find(|txn| !is_delivered(txn));
        let is_active = |voters: &ServerSet| config.next.is_none() && config.now.voters == *voters;
        let due = zab
            .due_membership(leader, leads)
            .map(|it| it.voters.clone());
        let change = requests.voters.clone().filter(|it| !is_active(it)).or(due);
        if let Some(txn) = write.or(change.map(transaction::proposing)) {
            return Err(Obstacle::Uncommitted(leader, txn));
        }
        let is_expected = requests
            .leaders
            .as_ref()
            .is_none_or(|it| it.contains(leader));
        let preferred = (self.bounds.life.preferred).filter(|_| requests.successor.is_none());
        // A leader that has crashed twice without a commit ranks last until the next commit.
        let has_crashed = |id| {
            let mut known = world
                .running()
                .filter_map(|(_, it)| it.election.unproductive.get(&id));
            known.any(|it| it.has_restarted)
        };
        let has_better =
            preferred.is_some_and(|it| world.links(leader).contains(it) && !has_crashed(it));
        if !is_expected || has_better || !config.votes(leader) || leads.service_declines {
            return Err(Obstacle::WrongLeader(leader));
        }
        if requests.slow_snapshots > 1 && world.deviations == self.bounds.deviations {
            return Err(Obstacle::SecondSnapshot(leader));
        }
        let reachable = world.links(leader).union(&ServerSet::of(leader));
        let counted = zab.up_to_date_servers(leads, leader);
        let mut members = ServerSet::EMPTY;
        for id in config.voters().union(&config.observers()).iter() {
            let Some(state) = world.state(id).filter(|_| !world.member(id).hangs) else {
                continue;
            };
            let follows = state.leader(id) == Some(leader) && state.epoch() == leads.epoch();
            if !reachable.contains(id) || world.member(id).is_silent || world.is_foreign(id) {
                if state.serving() {
                    return Err(Obstacle::ServesAlone(id));
                }
            } else if !state.serving() || !follows {
                return Err(Obstacle::NotServing(id));
            } else if state.durable.last_zxid != last || zab.deliverable(state) != last {
                return Err(Obstacle::Behind(id));
            } else if !state.is_ready() || !counted.contains(id) {
                return Err(Obstacle::NotCounted(id));
            } else {
                members.insert(id);
            }
        }
        Ok(Settled {
            since: world.now,
            leader,
            epoch: leads.epoch(),
            members,
        })
    }

    /// Describes which server is stuck in which phase, and the messages that it keeps exchanging.
    pub(super) fn explain_stall(&self, world: &World) -> String {
        let when = if world.busy >= MAX_BUSY {
            "the servers respond to each other forever".to_owned()
        } else {
            format!(
                "{} ms have passed without a fault",
                world.now - world.last_fault
            )
        };
        let (stuck, problem) = match self.goal(world) {
            Ok(_) => (None, "the clock cannot advance".to_owned()),
            Err(obstacle) => obstacle.describe(world),
        };
        let messages = self.next_messages(world, stuck);
        let messages = if messages.is_empty() {
            "No message follows".to_owned()
        } else {
            format!("The next messages: {}", messages.join("; "))
        };
        format!("{when}, and {problem}. {messages}")
    }

    /// Describes the distinct messages from and to the `stuck` server in the next heartbeats. It
    /// omits the statuses if there are other messages.
    fn next_messages(&self, world: &World, stuck: Option<ServerId>) -> Vec<String> {
        let mut all: Vec<(bool, String)> = Vec::new();
        self.observe_continuation(world, |world, next| {
            if let Input::Deliver(envelope) = &next.input
                && stuck.is_none_or(|id| [envelope.src, envelope.dst].contains(&id))
            {
                let id = next.server;
                let reason = next
                    .input
                    .reason(self.actor(world, id), id, world.process(id));
                let reason = reason.map_or(String::new(), |it| format!(" ({it})"));
                let text = format!("s{} to s{id}: {}{reason}", envelope.src, envelope.message);
                let entry = (matches!(envelope.message, Message::Status(_)), text);
                all.extend((!all.contains(&entry)).then_some(entry));
            }
        });
        let has_others = all.iter().any(|(is_status, _)| !is_status);
        all.retain(|(is_status, _)| *is_status != has_others);
        all.into_iter().take(MAX_LISTED).map(|it| it.1).collect()
    }
}

impl Obstacle {
    /// Returns the server that is stuck, if there is one, and a description.
    fn describe(self, world: &World) -> (Option<ServerId>, String) {
        let in_phase = |id| format!("server {id} is in {}", phase(world, id));
        match self {
            Self::NoLeader => {
                let all = Vec::from_iter(world.running().map(|(id, _)| in_phase(id)));
                (
                    None,
                    format!("no leader is established: {}", all.join(", ")),
                )
            }
            Self::WrongLeader(id) => (Some(id), format!("server {id} has not handed over")),
            Self::Uncommitted(id, txn) => {
                let name = transaction::name(txn);
                (
                    Some(id),
                    format!("server {id} has not committed {name} in the broadcast phase"),
                )
            }
            Self::NotServing(id) => (Some(id), format!("{} and does not serve", in_phase(id))),
            Self::Behind(id) => {
                let text = format!(
                    "{}, but has not saved and delivered all writes",
                    in_phase(id)
                );
                (Some(id), text)
            }
            Self::NotCounted(id) => {
                let text = format!("{}, but does not count as up to date", in_phase(id));
                (Some(id), text)
            }
            Self::SecondSnapshot(id) => {
                let text = format!("server {id} has had to send a learner a second snapshot");
                (Some(id), text)
            }
            Self::ServesAlone(id) => (Some(id), format!("server {id} serves without the leader")),
        }
    }
}

/// Names the phase of the protocol that a running server is in.
fn phase(world: &World, id: ServerId) -> &'static str {
    let Some(state) = world.state(id) else {
        return "no phase";
    };
    let has_begun = |leader| {
        world
            .state(leader)
            .is_some_and(|it| it.broadcast().is_some())
    };
    match &state.role {
        Role::Looking => "the election",
        Role::Following(it) if it.serving => "the broadcast phase",
        Role::Following(it) if it.epoch.is_some() && has_begun(it.leader) => "synchronization",
        Role::Following(_) => "discovery",
        Role::Leading(it) => match &it.stage {
            Stage::Discovery { .. } | Stage::NewEpoch { .. } => "discovery",
            Stage::Broadcast(it) if it.established => "the broadcast phase",
            Stage::Broadcast(_) => "synchronization",
        },
    }
}
