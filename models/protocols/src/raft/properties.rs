//! The invariants, known weaknesses and mutants of Raft.
//!
//! Spec: `spec/introduction/consensus.md`.

use super::explain::describe;
use super::split_votes::split_votes;
use super::{Rule::*, *};
use crate::environment::insert_sorted;
use crate::prelude::*;
use crate::protocol::neighbours;
use crate::replicas;

/// The ghost state. Its lists are sorted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Ghost {
    /// The votes of each server in its current term: the voter, the term and the candidate.
    votes: Vec<(Id, Term, Id)>,
    /// The leaders of each term.
    pub leaders: Vec<(Term, Id)>,
    /// Each entry that any server has committed, with its index starting at 1, and the term in
    /// which it was first committed.
    committed: VecMap<(usize, Entry), Term>,
}

impl Protocol for Raft {
    type Ghost = Ghost;

    const SYMMETRIC: bool = true;
    const INFO: ProtocolInfo = ProtocolInfo {
        name: "raft",
        about: "Raft: a majority elects one leader per term, which replicates its log",
        bounds: &[
            THREE.writes(1).timeouts(2).crashes(1),
            THREE.writes(2).timeouts(1).crashes(1),
            THREE.writes(2).timeouts(2),
        ],
        durable: "every server: its term, vote and log, before it sends a message that depends on them",
    };

    const INVARIANTS: &'static [Invariant<Self>] = &[
        Invariant {
            id: "raft_one_vote",
            category: Leadership,
            prose: "A server votes for at most one candidate in a term.",
            broken: |model, world| {
                let mut pairs = neighbours(world.ghost.votes.iter());
                let ((voter, term, _), _) = pairs.find(|((one, ..), (other, ..))| one == other)?;
                let name = model.protocol.name_of(*voter);
                Some(format!("{name} has voted for two candidates in {term}"))
            },
            witness_id: "two_candidates_in_a_term",
            witness: |_, world| {
                let is_candidate = |state: &State| matches!(state.role, Role::Candidate(_));
                let candidates = |term| world.count(|s| is_candidate(s) && s.disk.term == term);
                world.up().any(|(_, state)| candidates(state.disk.term) > 1)
            },
            mutants: &[
                ("raft_votes_twice", VotesOnce, IDLE.timeouts(2)),
                ("raft_forgets_vote", SavesVotes, IDLE.timeouts(2).crashes(1)),
            ],
        },
        Invariant {
            id: "raft_election_safety",
            category: Leadership,
            prose: "A term has at most one leader.",
            broken: |_, world| {
                let mut pairs = neighbours(world.ghost.leaders.iter());
                let ((term, _), _) = pairs.find(|((one, _), (other, _))| one == other)?;
                Some(format!("{term} has two leaders"))
            },
            witness_id: "leaders_of_two_terms",
            witness: |_, world| {
                neighbours(world.ghost.leaders.iter()).any(|((one, _), (other, _))| one != other)
            },
            mutants: &[
                ("raft_forgets_vote", SavesVotes, IDLE.timeouts(2).crashes(1)),
                ("raft_leads_alone", Majority, IDLE.timeouts(2)),
            ],
        },
        Invariant {
            id: "raft_log_matching",
            category: Agreement,
            prose: "If two logs have the same term at an index, they are identical up to that index.",
            broken: |model, world| {
                let prefix = |id, length| &log(world, id)[..length];
                let (one, other, index) = same_terms(world)
                    .find(|&(one, other, index)| prefix(one, index) != prefix(other, index))?;
                let has = |id| model.protocol.name_of(id) + " has " + &describe(log(world, id));
                let both = [has(one), has(other)].join(", ");
                Some(format!("the terms are the same at index {index}: {both}"))
            },
            witness_id: "second_entry_in_common",
            witness: |_, world| same_terms(world).any(|(_, _, index)| index > 1),
            mutants: &[("raft_gap", ChecksBefore, THREE.writes(2).timeouts(1))],
        },
        Invariant {
            id: "raft_leader_completeness",
            category: Stability,
            prose: "A committed entry is in the log of every leader of a later term.",
            broken: |model, world| {
                let lacking = |(&(index, entry), term): (&(usize, Entry), &Term)| {
                    let mut leaders = later_leaders(world, *term);
                    let (id, disk) = leaders.find(|(_, d)| d.log.get(index - 1) != Some(&entry))?;
                    let name = model.protocol.name_of(id);
                    let log = describe(&disk.log);
                    let leader = format!("{name} leads {} with {log}", disk.term);
                    Some(format!(
                        "{entry} as entry {index} is committed, and {leader}"
                    ))
                };
                world.ghost.committed.iter().find_map(lacking)
            },
            witness_id: "leader_after_commit",
            witness: |_, world| {
                let mut terms = world.ghost.committed.values();
                terms.any(|term| later_leaders(world, *term).next().is_some())
            },
            mutants: &[
                ("raft_any_log", ComparesLogs, THREE.timeouts(2)),
                ("raft_forgets_log", SavesLog, THREE.timeouts(2).crashes(1)),
                ("raft_figure_8", CountsOwnTerm, THREE.timeouts(4)),
            ],
        },
        Invariant {
            id: "raft_state_machine_safety",
            category: Agreement,
            prose: "No two servers commit different entries at the same index.",
            broken: |_, world| {
                let mut pairs = neighbours(world.ghost.committed.keys());
                let ((index, one), (_, other)) = pairs.find(|((i, _), (j, _))| i == j)?;
                Some(format!(
                    "both {one} and {other} are committed as entry {index}"
                ))
            },
            witness_id: "two_servers_commit",
            witness: |_, world| world.count(|state| state.committed > Length(0)) > 1,
            mutants: &[("raft_commits_unseen", CommitsInCommon, THREE.timeouts(2))],
        },
        Invariant {
            id: "raft_validity",
            category: Validity,
            prose: "A log contains only requested commands and no-ops, and each command at most once.",
            broken: |model, world| {
                let is_wrong = |log: &[Entry], index: usize| {
                    let command = log[index].command;
                    let again = log[..index].iter().any(|entry| entry.command == command);
                    command != NO_OP && (again || command.0 > model.bounds.writes)
                };
                let mut logs = world.ids().map(|id| log(world, id));
                let log = logs.find(|log| (0..log.len()).any(|index| is_wrong(log, index)))?;
                Some(format!("a log has {}", describe(log)))
            },
            witness_id: "two_commands_logged",
            witness: |_, world| world.ids().any(|id| log(world, id).len() > 1),
            mutants: &[("raft_twice", Once, THREE.timeouts(1))],
        },
        Invariant {
            id: "raft_majority_goes_on",
            category: Progress,
            prose: "With a minority of the servers down, every command can complete.",
            broken: replicas::minority_blocks,
            witness_id: "server_down",
            witness: |_, world| world.down() == 1,
            mutants: &[("raft_no_no_op", NoOp, THREE.timeouts(1).crashes(1))],
        },
    ];

    const CLAIMS: &'static [Claim<Self>] = &[
        Claim {
            id: "raft_split_votes",
            category: Progress,
            prose: "Simultaneous candidates may split the vote forever",
            bounds: THREE.timeouts(3),
            found: split_votes,
        },
        Claim {
            id: "raft_majority_down",
            category: Progress,
            prose: "No command completes while a majority of the servers is down",
            bounds: THREE.timeouts(1).crashes(2),
            found: replicas::majority_blocks,
        },
    ];

    fn requests(&self, writes: u8) -> Vec<(Id, Msg)> {
        let request = |number| Msg::Request(Command(number));
        replicas::requests(&self.servers, writes, request)
    }

    fn is_obsolete(&self, receiver: &State, envelope: &Envelope<Msg>) -> bool {
        let State { disk, role, .. } = receiver;
        match &envelope.message {
            // The server has already voted, unless a mutant lets it vote again.
            Msg::RequestVote(term, _) if *term == disk.term => {
                disk.vote.is_some()
                    && !matches!(self.broken, Some(Rule::VotesOnce | Rule::SavesVotes))
            }
            Msg::Vote(term) => match role {
                Role::Candidate(votes) => *term < disk.term || votes.contains(&envelope.src),
                Role::Follower | Role::Leader(_) => *term <= disk.term,
            },
            // The server has received this entry from the current leader and has acknowledged it.
            Msg::Append(term, before, entry) if *term == disk.term => {
                let known = disk.log.get(before.length.0) == Some(entry);
                known && entry.term == *term && self.broken != Some(Rule::SavesLog)
            }
            Msg::Appended(term, length) => match role {
                Role::Leader(copies) => {
                    *term < disk.term || copies.get(&envelope.src) >= Some(length)
                }
                Role::Follower | Role::Candidate(_) => *term <= disk.term,
            },
            // After a crash, the server needs the commit index again.
            Msg::Committed(term, position) if *term == disk.term => {
                position.length == Length(0) && !matches!(role, Role::Candidate(_))
            }
            Msg::RequestVote(term, _) | Msg::Append(term, ..) | Msg::Committed(term, _) => {
                *term < disk.term
            }
            Msg::Request(_) | Msg::Done(_) => false,
        }
    }

    fn update_ghost(&self, world: &World<Self>, ghost: &mut Self::Ghost) {
        for (index, node) in world.nodes.iter().enumerate() {
            let Some(state) = &node.state else { continue };
            let id = Id::from(index);
            let Disk { term, vote, log } = &state.disk;
            let is_current = |(voter, old, _): &(Id, Term, Id)| *voter != id || old >= term;
            ghost.votes.retain(is_current);
            if let Some(candidate) = vote {
                insert_sorted(&mut ghost.votes, (id, *term, *candidate));
            }
            if matches!(state.role, Role::Leader(_)) {
                insert_sorted(&mut ghost.leaders, (*term, id));
            }
            for (index, entry) in (1..=state.committed.0).zip(log) {
                ghost.committed.entry((index, *entry)).or_insert(*term);
            }
        }
        // No server can lead a term that all servers have left, so forget such terms.
        let disks = world.nodes.iter().map(|node| node.disk.as_ref());
        let oldest = disks.map(|disk| disk.map_or(Term(0), |d| d.term)).min();
        ghost.leaders.retain(|(term, _)| Some(*term) >= oldest);
    }
}

const THREE: Bounds = Bounds::servers(3);

/// Bounds without writes, for mutants of the election.
const IDLE: Bounds = THREE.writes(0);

/// Returns the log on a server's disk.
fn log(world: &World<Raft>, id: Id) -> &[Entry] {
    world.node(id).disk.as_ref().map_or(&[], |disk| &disk.log)
}

/// Iterates over each pair of servers and each index, starting at 1, at which their logs have the
/// same term.
fn same_terms(world: &World<Raft>) -> impl Iterator<Item = (Id, Id, usize)> {
    let earlier = |id: Id| (0..id.into()).map(move |other| (Id::from(other), id));
    world.ids().flat_map(earlier).flat_map(|(one, other)| {
        let entries = log(world, one).iter().zip(log(world, other)).zip(1..);
        entries.filter_map(move |((a, b), index)| (a.term == b.term).then_some((one, other, index)))
    })
}

/// Iterates over the leaders of terms after `term`, with their durable states.
fn later_leaders(world: &World<Raft>, term: Term) -> impl Iterator<Item = (Id, &Disk)> {
    world
        .up()
        .filter_map(move |(id, State { disk, role, .. })| {
            (matches!(role, Role::Leader(_)) && disk.term > term).then_some((id, disk))
        })
}
