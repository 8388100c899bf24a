//! Raft (Ongaro and Ousterhout, 2014): a majority elects one leader per term, which replicates its
//! log to the followers.
//!
//! The paper's `AppendEntries` is split into two messages: one entry with its predecessor, and the
//! commit index. Each states a fact that stays true. The leader sends every entry that a follower
//! has not acknowledged, so followers never send rejections.
//!
//! Spec: `spec/introduction/consensus.md`.

mod explain;
mod properties;
mod split_votes;

use super::environment::client;
use super::protocol::is_majority;
use super::replicas::{ELECTION_TIMEOUT, HEARTBEAT, Replicas, Timer};
use keepright_types::small::{VecMap, VecSet};
use serde::{Deserialize, Serialize};
use stateright::actor::{Actor, Id, Out};
use std::borrow::Cow;

/// The configuration of an ensemble of identical servers.
pub type Raft = Replicas<Rule>;

/// A rule of the protocol that a mutant can disable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Rule {
    /// A server votes at most once per term.
    VotesOnce,
    /// A vote is durable before it is sent.
    SavesVotes,
    /// A candidate needs the votes of a majority.
    Majority,
    /// A server votes only for a candidate whose log is at least as up to date as its own.
    ComparesLogs,
    /// A follower appends an entry only if its log contains the preceding entry.
    ChecksBefore,
    /// An entry is durable before it is sent or acknowledged.
    SavesLog,
    /// A leader commits by counting replicas only for entries of its own term.
    CountsOwnTerm,
    /// A follower commits only entries that match the leader's log.
    CommitsInCommon,
    /// A leader appends a command once, even if the request is duplicated.
    Once,
    /// A new leader with uncommitted entries appends a no-op, so that it can commit them.
    NoOp,
}

/// A term, which has at most one leader.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Term(u8);

/// A client's command, identified by a number. The number 0 is a new leader's no-op.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Command(u8);

/// A number of log entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Length(usize);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Entry {
    /// The term of the leader that created the entry.
    term: Term,
    command: Command,
}

/// The end of a log prefix: its last term and its length. The order is Raft's "up to date" order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LogPosition {
    term: Term,
    length: Length,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Msg {
    Request(Command),
    /// A candidate requests a vote and reports the end of its log.
    RequestVote(Term, LogPosition),
    Vote(Term),
    /// The leader's log has this entry directly after the given prefix.
    Append(Term, LogPosition, Entry),
    /// The follower's log matches the leader's up to this length.
    Appended(Term, Length),
    /// The leader has committed this prefix. With an empty prefix, it serves as a heartbeat.
    Committed(Term, LogPosition),
    /// The response to the client.
    Done(Command),
}

/// The state that is durable before the server sends any message that depends on it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize)]
pub struct Disk {
    term: Term,
    /// The candidate for which the server has voted in this term.
    vote: Option<Id>,
    log: Vec<Entry>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    disk: Disk,
    committed: Length,
    role: Role,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Role {
    Follower,
    /// The servers that have voted for this candidate.
    Candidate(VecSet<Id>),
    /// The log length that each follower has acknowledged (`matchIndex`).
    Leader(VecMap<Id, Length>),
}

impl Actor for Raft {
    type Msg = Msg;
    type Timer = Timer;
    type State = State;
    type Storage = Disk;
    type Random = ();

    fn on_start(&self, _: Id, disk: &Option<Disk>, out: &mut Out<Self>) -> State {
        out.set_timer(Timer::Election, ELECTION_TIMEOUT);
        State {
            disk: disk.clone().unwrap_or_default(),
            committed: Length(0),
            role: Role::Follower,
        }
    }

    fn on_msg(&self, id: Id, state: &mut Cow<'_, State>, src: Id, msg: Msg, out: &mut Out<Self>) {
        let state = state.to_mut();
        match msg {
            Msg::Request(command) => self.on_request(id, state, command, out),
            Msg::RequestVote(term, last) => self.on_request_vote(state, src, term, last, out),
            Msg::Vote(term) => self.on_vote(id, state, src, term, out),
            Msg::Append(term, before, entry) => {
                self.on_append(state, src, term, before, entry, out)
            }
            Msg::Appended(term, length) => self.on_appended(id, state, src, term, length, out),
            Msg::Committed(term, end) => self.on_committed(state, term, end, out),
            Msg::Done(_) => {} // Only the client receives this message.
        }
    }

    fn on_timeout(&self, id: Id, state: &mut Cow<'_, State>, timer: &Timer, out: &mut Out<Self>) {
        match timer {
            Timer::Election => self.start_election(id, state.to_mut(), out),
            Timer::Heartbeat => self.replicate(id, state, out),
        }
    }
}

impl Raft {
    /// Appends a command if this server is the leader and the command is not in its log yet. The
    /// client sends each request to all servers.
    fn on_request(&self, id: Id, state: &mut State, command: Command, out: &mut Out<Self>) {
        let known = state.disk.log.iter().any(|entry| entry.command == command);
        let again = known && self.broken != Some(Rule::Once);
        if matches!(state.role, Role::Leader(_)) && !again {
            self.append(state, command, out);
            self.replicate(id, state, out);
        }
    }

    fn start_election(&self, id: Id, state: &mut State, out: &mut Out<Self>) {
        state.disk.term.0 += 1;
        state.disk.vote = Some(id);
        state.role = Role::Candidate(VecSet::new());
        self.save(state, out);
        let term = state.disk.term;
        let request = Msg::RequestVote(term, state.end());
        out.broadcast(self.peers(id), &request);
        out.set_timer(Timer::Election, ELECTION_TIMEOUT);
        self.on_vote(id, state, id, term, out);
    }

    fn on_request_vote(
        &self,
        state: &mut State,
        src: Id,
        term: Term,
        last: LogPosition,
        out: &mut Out<Self>,
    ) {
        self.observe_term(state, term, out);
        let is_free =
            state.disk.vote.is_none_or(|vote| vote == src) || self.broken == Some(Rule::VotesOnce);
        let lacks_nothing = last >= state.end() || self.broken == Some(Rule::ComparesLogs);
        // A rejected candidate receives no response and retries in a later term.
        if term == state.disk.term && is_free && lacks_nothing {
            state.disk.vote = Some(src);
            self.save(state, out);
            out.set_timer(Timer::Election, ELECTION_TIMEOUT);
            out.send(src, Msg::Vote(term));
        }
    }

    fn on_vote(&self, id: Id, state: &mut State, src: Id, term: Term, out: &mut Out<Self>) {
        let Role::Candidate(votes) = &mut state.role else {
            return; // This server already leads or follows.
        };
        if term != state.disk.term {
            return; // The vote is for an earlier term.
        }
        votes.insert(src);
        if !is_majority(votes.len(), self.servers.len()) && self.broken != Some(Rule::Majority) {
            return;
        }
        state.role = Role::Leader(VecMap::new());
        out.cancel_timer(Timer::Election);
        if state.disk.log.len() > state.committed.0 && self.broken != Some(Rule::NoOp) {
            self.append(state, NO_OP, out);
        }
        self.replicate(id, state, out);
    }

    fn append(&self, state: &mut State, command: Command, out: &mut Out<Self>) {
        let term = state.disk.term;
        state.disk.log.push(Entry { term, command });
        self.save(state, out);
    }

    /// Sends each follower its unacknowledged entries and the commit index.
    fn replicate(&self, id: Id, state: &State, out: &mut Out<Self>) {
        let Role::Leader(copies) = &state.role else {
            return;
        };
        let term = state.disk.term;
        for peer in self.peers(id) {
            let copied = copies.get(peer).map_or(0, |length| length.0);
            for (index, entry) in state.disk.log.iter().enumerate().skip(copied) {
                let before = state.position(Length(index));
                out.send(*peer, Msg::Append(term, before, *entry));
            }
            out.send(*peer, Msg::Committed(term, state.position(state.committed)));
        }
        out.set_timer(Timer::Heartbeat, HEARTBEAT);
    }

    fn on_append(
        &self,
        state: &mut State,
        src: Id,
        term: Term,
        before: LogPosition,
        entry: Entry,
        out: &mut Out<Self>,
    ) {
        if !self.follows(state, term, out) {
            return;
        }
        if !state.has(before) && self.broken != Some(Rule::ChecksBefore) {
            return; // The preceding entry is missing.
        }
        let log = &mut state.disk.log;
        let index = before.length.0.min(log.len());
        if log.get(index).is_none_or(|known| known.term != entry.term) {
            // An entry that conflicts with the leader's log was never committed, so remove it.
            log.truncate(index);
            log.push(entry);
            self.save(state, out);
        }
        out.send(src, Msg::Appended(term, Length(index + 1)));
    }

    fn on_appended(
        &self,
        id: Id,
        state: &mut State,
        src: Id,
        term: Term,
        length: Length,
        out: &mut Out<Self>,
    ) {
        let Role::Leader(copies) = &mut state.role else {
            return; // This server no longer leads.
        };
        if term != state.disk.term {
            return; // The acknowledgement is for an earlier term.
        }
        let known = copies.entry(src).or_insert(length);
        *known = length.max(*known);
        let own = Length(state.disk.log.len());
        let mut lengths: Vec<_> = copies.values().copied().chain([own]).collect();
        lengths.resize(self.servers.len(), Length(0));
        lengths.sort_unstable_by(|one, other| other.cmp(one));
        let common = lengths[self.servers.len() / 2];
        // An entry of an older term can be overwritten even if a majority has it (figure 8 of the
        // paper). It is safe once a majority has a later entry of the current term.
        let counts =
            state.position(common).term == term || self.broken == Some(Rule::CountsOwnTerm);
        if common > state.committed && counts {
            let done = &state.disk.log[state.committed.0..common.0];
            for entry in done.iter().filter(|entry| entry.command != NO_OP) {
                out.send(client(), Msg::Done(entry.command));
            }
            state.committed = common;
            self.replicate(id, state, out);
        }
    }

    fn on_committed(&self, state: &mut State, term: Term, end: LogPosition, out: &mut Out<Self>) {
        if !self.follows(state, term, out) {
            return;
        }
        // If two logs have the same term at an index, they are identical up to that index.
        if state.has(end) || self.broken == Some(Rule::CommitsInCommon) {
            state.committed = state.committed.max(end.length);
        }
    }

    /// Moves to `term` as a follower if it is newer than the current term.
    fn observe_term(&self, state: &mut State, term: Term, out: &mut Out<Self>) {
        if term > state.disk.term {
            state.disk.term = term;
            state.disk.vote = None;
            state.role = Role::Follower;
            self.save(state, out);
            out.cancel_timer(Timer::Heartbeat);
            out.set_timer(Timer::Election, ELECTION_TIMEOUT);
        }
    }

    /// Follows the leader of `term` unless that term is stale. Returns whether the server follows
    /// it.
    fn follows(&self, state: &mut State, term: Term, out: &mut Out<Self>) -> bool {
        self.observe_term(state, term, out);
        let current = term == state.disk.term && !matches!(state.role, Role::Leader(_));
        if current {
            state.role = Role::Follower;
            out.set_timer(Timer::Election, ELECTION_TIMEOUT);
        }
        current
    }

    fn save(&self, state: &State, out: &mut Out<Self>) {
        let mut disk = state.disk.clone();
        match self.broken {
            Some(Rule::SavesVotes) => disk.vote = None,
            Some(Rule::SavesLog) => disk.log.clear(),
            _ => {}
        }
        out.save(disk);
    }
}

impl State {
    /// Returns the end of the log prefix with this length.
    fn position(&self, length: Length) -> LogPosition {
        let index = length.0.checked_sub(1);
        let last = index.and_then(|index| self.disk.log.get(index));
        let term = last.map_or(Term(0), |entry| entry.term);
        LogPosition { term, length }
    }

    fn end(&self) -> LogPosition {
        self.position(Length(self.disk.log.len()))
    }

    fn has(&self, position: LogPosition) -> bool {
        position.length.0 <= self.disk.log.len() && self.position(position.length) == position
    }
}

/// The command that a new leader appends to commit the entries of earlier terms.
const NO_OP: Command = Command(0);
