//! Describes the states and messages of Raft in traces.

use super::{
    Command, Disk, Entry, IndexedEntry, Length, LogPosition, Msg, NO_OP, Raft, Role, State, Term,
    Timer,
};
use crate::protocol::Describe;
use display::svg::{LaneRole, LaneState};
use stateright::actor::Id;
use std::fmt;

impl Describe for Raft {
    fn name_of(&self, id: Id) -> String {
        format!("server {}", usize::from(id) + 1)
    }

    fn state(&self, state: &State) -> String {
        let role = match &state.role {
            Role::Follower => "follows".to_owned(),
            Role::Candidate(votes) => format!("is a candidate, votes: {}", votes.len()),
            Role::Leader(_) => "leads".to_owned(),
        };
        let Length(committed) = state.committed;
        format!("{role}, {}; committed: {committed}", self.disk(&state.disk))
    }

    fn disk(&self, Disk { term, vote, log }: &Disk) -> String {
        let vote = vote.map_or(String::new(), |id| {
            format!(", vote for {}", usize::from(id) + 1)
        });
        format!("{term}{vote}; log: {}", describe(log))
    }

    fn message(&self, message: &Msg) -> String {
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

    fn timeout(&self, timer: &Timer) -> &'static str {
        match timer {
            Timer::Election => "times out without a leader and starts an election",
            Timer::Heartbeat => "retransmits unacknowledged entries",
        }
    }

    fn lane(&self, state: &State) -> LaneState {
        let kind = match state.role {
            Role::Follower => LaneRole::Follows,
            Role::Candidate(_) => LaneRole::Idle,
            Role::Leader(_) => LaneRole::Leads,
        };
        let words = format!("{}: {}", state.disk.term, describe(&state.disk.log));
        LaneState { kind, label: words }
    }
}

pub(super) fn describe(log: &[Entry]) -> String {
    let entries: Vec<_> = log.iter().map(Entry::to_string).collect();
    if entries.is_empty() {
        "empty".to_owned()
    } else {
        entries.join(", ")
    }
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

impl fmt::Display for IndexedEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} as entry {}", self.entry, self.length.0)
    }
}
