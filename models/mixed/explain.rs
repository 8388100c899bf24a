//! Describes the states and steps of the mixed model as text and as a diagram.

use crate::invariants;
use crate::keepright::Zxids;
use crate::model::{Action, Model, SERVERS, State};
use crate::world::{Internal, Item, Lane, Server};
use crate::zookeeper::{Disk, Role};
use explore::checked::{Checked, ModelInfo, StateLine};
use explore::display::svg::{Diagram, LaneRole, LaneState, Mark};
use explore::trace;
use migration::Packet;
use serde_json::Value;
use std::fmt;
use types::ServerId;

impl fmt::Display for Disk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let log = Vec::from_iter(self.log.iter().map(ToString::to_string)).join(" ");
        let accepted = self.accepted;
        let current = self.current;
        let snapshot = self.snapshot;
        write!(
            f,
            "epochs {accepted}/{current}, [{log}], snapshot {snapshot}"
        )
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Continue(step) | Self::Overtake(step) => match step {
                Internal::Connect(id) => write!(f, "server {id} connects to its leader"),
                Internal::Work(id) => write!(f, "server {id} finishes its next save or step"),
                Internal::Deliver((from, to, lane)) => {
                    let sender = match lane {
                        Lane::ToLeader => "follower",
                        Lane::ToLearner => "leader",
                        Lane::Native | Lane::Election => "server",
                    };
                    write!(f, "server {to} receives from {sender} {from}")
                }
            },
            Self::Elect(id, ref followers) => write!(f, "server {id} is elected by {followers:?}"),
            Self::Join(id, leader) => write!(f, "server {id} joins server {leader}"),
            Self::Write(id) => write!(f, "server {id} proposes a write"),
            Self::Restart(id, true) => write!(f, "server {id} crashes and restarts as keepright"),
            Self::Restart(id, false) => write!(f, "server {id} crashes and restarts as ZooKeeper"),
        }
    }
}

/// Describes a packet with ZooKeeper's name for it.
pub fn describe_packet(packet: &Packet<Zxids>) -> String {
    match packet {
        Packet::Info { accepted_epoch, .. } => format!("FOLLOWERINFO {accepted_epoch}"),
        Packet::LeaderInfo(epoch) => format!("LEADERINFO {epoch}"),
        Packet::AckEpoch {
            current_epoch,
            last_zxid,
        } => {
            let epoch = current_epoch.map_or(-1, |epoch| i64::from(epoch.0));
            format!("ACKEPOCH {epoch} {last_zxid}")
        }
        Packet::Diff => "DIFF".to_owned(),
        Packet::Trunc(zxid) => format!("TRUNC {zxid}"),
        Packet::Snap(snapshot) => format!("SNAP {}", snapshot.zxid),
        Packet::NewLeader(epoch, _) => format!("NEWLEADER {epoch}"),
        Packet::UpToDate => "UPTODATE".to_owned(),
        Packet::Ack(zxid) => format!("ACK {zxid}"),
        Packet::Proposal(entry) => format!("PROPOSAL {}", entry.zxid),
        Packet::Inform(entry) => format!("INFORM {}", entry.zxid),
        Packet::Commit(zxid) => format!("COMMIT {zxid}"),
        Packet::Ping(_) => "PING".to_owned(),
        Packet::Sync => "SYNC".to_owned(),
    }
}

impl Server {
    fn lane(&self) -> LaneState {
        let (kind, leader) = match self {
            Self::ZooKeeper(state) => match &state.role {
                Role::Following(it) => ("ZooKeeper", Some(it.leader)),
                _ => ("ZooKeeper", None),
            },
            Self::Keepright(it) => ("keepright", it.zab.following()),
            Self::Down(_) => return LaneState::new(LaneRole::Down, "down"),
        };
        match leader {
            _ if self.is_leading() => LaneState::new(LaneRole::Leads, format!("{kind} leads")),
            Some(id) => LaneState::new(LaneRole::Follows, format!("{kind} follows {id}")),
            None => LaneState::new(LaneRole::Idle, format!("{kind} looks")),
        }
    }

    pub(crate) fn describe(&self, id: ServerId) -> String {
        let serving = self.served().map_or("", |_| " and serves");
        format!(
            "s{id} {}{serving}; disk: {}",
            self.lane().label,
            self.disk()
        )
    }
}

impl Checked for Model {
    fn info(&self) -> ModelInfo {
        let invariants = self.invariants.iter().map(|index| invariants::ALL[*index]);
        ModelInfo::unmodified(crate::NAME, self.bounds.to_string(), self.bounds.flags())
            .with_invariants(invariants)
            .with_optional_mutant(self.mutant.map(|case| case.name))
    }

    fn lines(&self, before: Option<&State>, state: &State) -> Vec<StateLine> {
        let texts = |state: &State| SERVERS.map(|id| state.world.servers[&id].describe(id));
        StateLine::compare(before.map(texts), texts(state))
    }

    fn sent(&self, before: &State, after: &State) -> Vec<String> {
        let mut sent = Vec::new();
        for (channel @ (from, to, _), queue) in &after.world.channels {
            let earlier = before.world.channels.get(channel);
            for item in queue
                .iter()
                .filter(|it| earlier.is_none_or(|all| !all.contains(it)))
            {
                let item = match item {
                    Item::Packet(packet) => describe_packet(packet),
                    Item::Message(message) => message.to_string(),
                    Item::End => "the end of the connection".to_owned(),
                    Item::Notification(notification) => format!("{notification:?}"),
                };
                sent.push(format!("s{from} to s{to}: {item}"));
            }
        }
        sent
    }

    fn action_to_json(&self, action: &Action) -> Value {
        action.to_string().into()
    }

    fn explain(&self, id: &str, _: Option<(&State, &Action)>, state: &State) -> Option<String> {
        let index = invariants::ALL.iter().position(|ids| ids.id == id)?;
        state.world.violation(index)
    }

    fn diagram(&self, path: &[(State, Option<Action>)]) -> Diagram {
        let lanes = SERVERS.map(|id| format!("server {id}")).into();
        trace::diagram(self, path, lanes, |row, state, taken| {
            row.states = state.world.servers.values().map(|it| it.lane()).collect();
            row.marks
                .extend(taken.map(|(_, action)| action.clone().mark()));
        })
    }
}

impl Action {
    /// Returns the lane of the server that acts, and the symbol for the action.
    fn mark(self) -> (usize, Mark) {
        use Internal::{Connect, Deliver, Work};
        let (id, mark) = match self {
            Self::Continue(step) | Self::Overtake(step) => match step {
                Connect(id) | Work(id) | Deliver((_, id, _)) => (id, Mark::Step),
            },
            Self::Write(id) => (id, Mark::Step),
            Self::Elect(id, _) | Self::Join(id, _) => (id, Mark::Timeout),
            Self::Restart(id, _) => (id, Mark::Fault),
        };
        ((id.0 - 1) as usize, mark)
    }
}
