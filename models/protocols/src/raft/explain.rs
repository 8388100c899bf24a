//! Describes the states and messages of Raft in traces.

use super::*;
use crate::prelude::*;
use crate::protocol::{list, number};
use std::fmt;

impl Describe for Raft {
    fn state(state: &State) -> (LaneRole, String) {
        let (lane, role) = match &state.role {
            Role::Follower => (Follows, "follows".to_owned()),
            Role::Candidate(votes) => (Idle, format!("is a candidate, votes: {}", votes.len())),
            Role::Leader(_) => (Leads, "leads".to_owned()),
        };
        let disk = Self::disk(&state.disk);
        let Length(committed) = state.committed;
        (lane, format!("{role}, {disk}; committed: {committed}"))
    }

    fn label(state: &State) -> String {
        format!("{}: {}", state.disk.term, describe(&state.disk.log))
    }

    fn disk(Disk { term, vote, log }: &Disk) -> String {
        let vote = vote.map_or(String::new(), |id| format!(", vote for {}", number(id)));
        format!("{term}{vote}; log: {}", describe(log))
    }

    fn message(message: &Msg) -> String {
        match message {
            Msg::Request(command) => format!("a request for {command}"),
            Msg::RequestVote(term, last) => format!("RequestVote {term} (log ends at {last})"),
            Msg::Vote(term) => format!("Vote {term}"),
            Msg::Append(term, before, entry) => format!("Append {term}: {entry} (after {before})"),
            Msg::Appended(term, length) => format!("Appended {term} up to {}", length.0),
            Msg::Committed(term, position) => format!("Committed {term} up to {position}"),
            Msg::Done(command) => format!("Done {command}"),
        }
    }

    fn timeout(timer: &Timer) -> &'static str {
        match timer {
            Timer::Election => "times out without a leader and starts an election",
            Timer::Heartbeat => "retransmits unacknowledged entries",
        }
    }
}

pub(super) fn describe(log: &[Entry]) -> String {
    list(log.iter(), "empty")
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "term {}", self.0)
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            NO_OP => write!(f, "no-op"),
            Self(number) => write!(f, "command {number}"),
        }
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {}", self.command, self.term)
    }
}

impl fmt::Display for LogPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.length {
            Length(0) => write!(f, "the beginning"),
            Length(length) => write!(f, "entry {length} of {}", self.term),
        }
    }
}
