//! Describes the states and messages of Multi-Paxos in traces.

use super::*;
use crate::prelude::*;
use crate::protocol::list;
impl Describe for MultiPaxos {
    fn state(State { disk, chosen, role }: &State) -> (LaneRole, String) {
        let (lane, role) = match role {
            Role::Follower => (Follows, "follows".to_owned()),
            Role::Preparing(promises, _) => {
                (Idle, format!("prepares, promises: {}", promises.len()))
            }
            Role::Leader(_) => (Leads, "leads".to_owned()),
        };
        let mut text = format!("{role}, {}", Self::disk(disk));
        if !chosen.is_empty() {
            text = text + "; chosen: " + &list(chosen.keys().map(|slot| slot.0), "");
        }
        (lane, text)
    }

    fn label(state: &State) -> String {
        describe(&state.disk.votes)
    }

    fn disk(Disk { promised, votes }: &Disk) -> String {
        match promised {
            None => format!("nothing promised; accepted: {}", describe(votes)),
            Some(ballot) => format!("promised {ballot}; accepted: {}", describe(votes)),
        }
    }

    fn message(message: &Msg) -> String {
        match message {
            Msg::Request(value) => format!("a request for {}", describe_value(*value)),
            Msg::Prepare(ballot) => format!("Prepare {ballot}"),
            Msg::Promise(ballot, votes) => {
                format!("Promise {ballot} (accepted: {})", describe(votes))
            }
            Msg::Accept(slot, vote) => format!("Accept {}", for_slot(*slot, *vote)),
            Msg::Accepted(slot, ballot) => format!("Accepted slot {} in ballot {ballot}", slot.0),
            Msg::Chosen(slot, vote) => format!("Chosen {}", for_slot(*slot, *vote)),
            Msg::Done(value) => format!("Done {}", describe_value(*value)),
        }
    }

    fn timeout(timer: &Timer) -> &'static str {
        match timer {
            Timer::Election => "times out without a leader and starts a new ballot",
            Timer::Heartbeat => "retransmits its messages",
        }
    }
}

fn describe(votes: &Votes) -> String {
    let entry = |(slot, vote): (&Slot, &Vote)| format!("{}: {}", slot.0, describe_vote(*vote));
    list(votes.iter().map(entry), "nothing")
}

pub(super) fn for_slot(slot: Slot, vote: Vote) -> String {
    format!("{} for slot {}", describe_vote(vote), slot.0)
}

pub(super) fn describe_vote(vote: Vote) -> String {
    format!("{} in ballot {}", describe_value(vote.value), vote.ballot)
}

pub(super) fn describe_value(value: Value) -> String {
    match value {
        NO_OP => "a no-op".to_owned(),
        Value(number) => format!("command {number}"),
    }
}
