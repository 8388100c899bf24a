//! Describes the states and messages of Multi-Paxos in traces.

use super::{Disk, Msg, MultiPaxos, NO_OP, Role, State, Timer, Votes};
use crate::acceptor::{Value, Vote};
use crate::protocol::Describe;
use display::svg::{LaneRole, LaneState};
use stateright::actor::Id;

impl Describe for MultiPaxos {
    fn name_of(&self, id: Id) -> String {
        format!("server {}", usize::from(id) + 1)
    }

    fn state(&self, State { disk, chosen, role }: &State) -> String {
        let role = match role {
            Role::Follower => "follows".to_owned(),
            Role::Preparing(promises, _) => format!("prepares, promises: {}", promises.len()),
            Role::Leader(_) => "leads".to_owned(),
        };
        let slots: Vec<_> = chosen.keys().map(|slot| slot.0.to_string()).collect();
        let known = if slots.is_empty() {
            String::new()
        } else {
            format!("; chosen: {}", slots.join(", "))
        };
        format!("{role}, {}{known}", self.disk(disk))
    }

    fn disk(&self, Disk { promised, votes }: &Disk) -> String {
        let promised = promised.map_or("nothing promised".to_owned(), |ballot| {
            format!("promised {ballot}")
        });
        format!("{promised}; accepted: {}", describe(votes))
    }

    fn message(&self, message: &Msg) -> String {
        match message {
            Msg::Request(value) => format!("a request for {}", describe_value(*value)),
            Msg::Prepare(ballot) => format!("Prepare {ballot}"),
            Msg::Promise(ballot, votes) => {
                format!("Promise {ballot} (accepted: {})", describe(votes))
            }
            Msg::Accept(slot, vote) => {
                format!("Accept {} for slot {}", describe_vote(vote), slot.0)
            }
            Msg::Accepted(slot, ballot) => format!("Accepted slot {} in ballot {ballot}", slot.0),
            Msg::Chosen(slot, vote) => {
                format!("Chosen {} for slot {}", describe_vote(vote), slot.0)
            }
            Msg::Done(value) => format!("Done {}", describe_value(*value)),
        }
    }

    fn timeout(&self, timer: &Timer) -> &'static str {
        match timer {
            Timer::Election => "times out without a leader and starts a new ballot",
            Timer::Heartbeat => "retransmits its messages",
        }
    }

    fn lane(&self, state: &State) -> LaneState {
        let kind = match state.role {
            Role::Follower => LaneRole::Follows,
            Role::Preparing(..) => LaneRole::Idle,
            Role::Leader(_) => LaneRole::Leads,
        };
        let words = describe(&state.disk.votes);
        LaneState { kind, label: words }
    }
}

fn describe(votes: &Votes) -> String {
    let all = votes
        .iter()
        .map(|(slot, vote)| format!("{}: {}", slot.0, describe_vote(vote)));
    let all: Vec<_> = all.collect();
    if all.is_empty() {
        "nothing".to_owned()
    } else {
        all.join(", ")
    }
}

pub(super) fn describe_vote(vote: &Vote) -> String {
    format!("{} in ballot {}", describe_value(vote.value), vote.ballot)
}

pub(super) fn describe_value(value: Value) -> String {
    match value {
        NO_OP => "a no-op".to_owned(),
        Value(number) => format!("command {number}"),
    }
}
