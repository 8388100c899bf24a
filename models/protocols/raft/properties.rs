//! The invariants, known weaknesses and mutants of Raft.
//!
//! Spec: `spec/consensus.md`.

use super::explain::describe;
use super::split_votes::split_votes;
use super::*;
use crate::bounds::Bounds;
use crate::environment::{Envelope, World};
use crate::protocol::{
    Claim, Describe, Invariant, Mutant, PropertyKind, Protocol, ProtocolInfo, mutant,
};
use crate::replicas;
use stateright::actor::Id;

impl Protocol for Raft {
    type Rule = Rule;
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
            term: PropertyKind::Leadership,
            prose: "A server votes for at most one candidate in a term.",
            broken: |model, world| {
                let mut votes = world.ghost.votes.iter();
                let (voter, votes) = votes.find(|(_, votes)| votes.candidates.len() > 1)?;
                let name = model.protocol.name_of(*voter);
                let (count, term) = (votes.candidates.len(), votes.term);
                Some(format!("{name} has voted for {count} candidates in {term}"))
            },
            witness_id: "two_candidates_in_a_term",
            witness: |_, world| {
                let candidate_term = |state: &State| {
                    matches!(state.role, Role::Candidate(_)).then_some(state.disk.term)
                };
                let terms: Vec<_> = world
                    .up()
                    .filter_map(|(_, state)| candidate_term(state))
                    .collect();
                terms
                    .iter()
                    .enumerate()
                    .any(|(index, term)| terms[..index].contains(term))
            },
        },
        Invariant {
            id: "raft_election_safety",
            term: PropertyKind::Leadership,
            prose: "A term has at most one leader.",
            broken: |_, world| {
                let mut leaders = world.ghost.leaders.iter();
                let (term, leaders) = leaders.find(|(_, leaders)| leaders.len() > 1)?;
                Some(format!("{term} has {} leaders", leaders.len()))
            },
            witness_id: "leaders_of_two_terms",
            witness: |_, world| world.ghost.leaders.len() > 1,
        },
        Invariant {
            id: "raft_log_matching",
            term: PropertyKind::Agreement,
            prose: "If two logs have the same term at an index, they are identical up to that index.",
            broken: |model, world| {
                let (one, other, length) = pairs(world).find(|(one, other, length)| {
                    let log = |id| log(world, id);
                    let Length(length) = *length;
                    log(*one)[length - 1].term == log(*other)[length - 1].term
                        && log(*one)[..length] != log(*other)[..length]
                })?;
                let describe = |id| {
                    format!(
                        "{} has {}",
                        model.protocol.name_of(id),
                        describe(log(world, id))
                    )
                };
                let both = [describe(one), describe(other)].join(", ");
                Some(format!(
                    "the terms are the same at index {}: {both}",
                    length.0
                ))
            },
            witness_id: "second_entry_in_common",
            witness: |_, world| {
                pairs(world).any(|(one, other, length)| {
                    let term = |id| log(world, id)[length.0 - 1].term;
                    length > Length(1) && term(one) == term(other)
                })
            },
        },
        Invariant {
            id: "raft_leader_completeness",
            term: PropertyKind::Stability,
            prose: "A committed entry is in the log of every leader of a later term.",
            broken: |model, world| {
                let committed = world.ghost.committed.iter();
                let mut pairs =
                    committed.flat_map(|c| later_leaders(world, *c.1).map(move |l| (c.0, l)));
                let (index, (id, state)) = pairs.find(|(index, (_, state))| {
                    state.disk.log.get(index.length.0 - 1) != Some(&index.entry)
                })?;
                let (name, has) = (model.protocol.name_of(id), describe(&state.disk.log));
                Some(format!(
                    "{index} is committed, and {name} leads {} with {has}",
                    state.disk.term
                ))
            },
            witness_id: "leader_after_commit",
            witness: |_, world| {
                let mut terms = world.ghost.committed.values();
                terms.any(|term| later_leaders(world, *term).next().is_some())
            },
        },
        Invariant {
            id: "raft_state_machine_safety",
            term: PropertyKind::Agreement,
            prose: "No two servers commit different entries at the same index.",
            broken: |_, world| {
                let all = &world.ghost.committed;
                let mut twice = all.keys().zip(all.keys().skip(1));
                let (one, other) = twice.find(|(one, other)| one.length == other.length)?;
                Some(format!("both {one} and {other} are committed"))
            },
            witness_id: "two_servers_commit",
            witness: |_, world| {
                let commits = |(_, state): &(Id, &State)| state.committed > Length(0);
                world.up().filter(commits).count() > 1
            },
        },
        Invariant {
            id: "raft_validity",
            term: PropertyKind::Validity,
            prose: "A log contains only requested commands and no-ops, and each command at most once.",
            broken: |model, world| {
                let asked = 0..=model.bounds.writes;
                let wrong = |id| {
                    let commands: Vec<_> =
                        log(world, id).iter().map(|entry| entry.command).collect();
                    let mut indexed = commands.iter().enumerate();
                    let wrong = indexed.find(|(index, command)| {
                        let again = **command != NO_OP && commands[..*index].contains(command);
                        !asked.contains(&command.0) || again
                    });
                    wrong.map(|_| describe(log(world, id)))
                };
                let log = world.ids().find_map(wrong)?;
                Some(format!("a log has {log}"))
            },
            witness_id: "two_commands_logged",
            witness: |_, world| world.ids().any(|id| log(world, id).len() > 1),
        },
        Invariant {
            id: "raft_majority_goes_on",
            term: PropertyKind::Progress,
            prose: "With a minority of the servers down, every command can complete.",
            broken: replicas::minority_blocks,
            witness_id: "server_down",
            witness: |_, world| world.down() == 1,
        },
    ];

    const CLAIMS: &'static [Claim<Self>] = &[
        Claim {
            id: "raft_split_votes",
            term: PropertyKind::Progress,
            prose: "Simultaneous candidates may split the vote forever",
            bounds: THREE.timeouts(3),
            found: split_votes,
        },
        Claim {
            id: "raft_majority_down",
            term: PropertyKind::Progress,
            prose: "No command completes while a majority of the servers is down",
            bounds: THREE.timeouts(1).crashes(2),
            found: replicas::majority_blocks,
        },
    ];

    const MUTANTS: &'static [Mutant<Rule>] = &[
        mutant(
            "raft_votes_twice",
            Rule::VotesOnce,
            IDLE.timeouts(2),
            "raft_one_vote",
        ),
        mutant(
            "raft_forgets_vote",
            Rule::SavesVotes,
            IDLE.timeouts(2).crashes(1),
            "raft_one_vote",
        ),
        mutant(
            "raft_forgets_vote",
            Rule::SavesVotes,
            IDLE.timeouts(2).crashes(1),
            "raft_election_safety",
        ),
        mutant(
            "raft_leads_alone",
            Rule::Majority,
            IDLE.timeouts(2),
            "raft_election_safety",
        ),
        mutant(
            "raft_any_log",
            Rule::ComparesLogs,
            THREE.timeouts(2),
            "raft_leader_completeness",
        ),
        mutant(
            "raft_gap",
            Rule::ChecksBefore,
            THREE.writes(2).timeouts(1),
            "raft_log_matching",
        ),
        mutant(
            "raft_forgets_log",
            Rule::SavesLog,
            THREE.timeouts(2).crashes(1),
            "raft_leader_completeness",
        ),
        mutant(
            "raft_figure_8",
            Rule::CountsOwnTerm,
            THREE.timeouts(4),
            "raft_leader_completeness",
        ),
        mutant(
            "raft_commits_unseen",
            Rule::CommitsInCommon,
            THREE.timeouts(2),
            "raft_state_machine_safety",
        ),
        mutant("raft_twice", Rule::Once, THREE.timeouts(1), "raft_validity"),
        mutant(
            "raft_no_no_op",
            Rule::NoOp,
            THREE.timeouts(1).crashes(1),
            "raft_majority_goes_on",
        ),
    ];

    fn new(bounds: &Bounds, broken: Option<Rule>) -> Self {
        Self {
            servers: (0..bounds.size()).map(Id::from).collect(),
            broken,
        }
    }

    fn requests(&self, writes: u8) -> Vec<(Id, Msg)> {
        replicas::requests(&self.servers, writes, |number| {
            Msg::Request(Command(number))
        })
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

    fn update_ghost(&self, world: &mut World<Self>) {
        let Ghost {
            votes,
            leaders,
            committed,
        } = &mut world.ghost;
        let mut oldest = None;
        for (index, node) in world.nodes.iter().enumerate() {
            let id = Id::from(index);
            let term = node.disk.as_ref().map_or(Term(0), |disk| disk.term);
            oldest = Some(oldest.map_or(term, |oldest| term.min(oldest)));
            let Some(State {
                disk,
                committed: length,
                role,
            }) = &node.state
            else {
                continue;
            };
            if votes.get(&id).is_some_and(|votes| votes.term < disk.term) {
                votes.remove(&id);
            }
            if let Some(candidate) = disk.vote {
                let votes = votes.entry(id).or_default();
                votes.term = disk.term;
                votes.candidates.insert(candidate);
            }
            if matches!(role, Role::Leader(_)) {
                leaders.entry(disk.term).or_default().insert(id);
            }
            for (before, entry) in disk.log.iter().enumerate().take(length.0) {
                let index = IndexedEntry {
                    length: Length(before + 1),
                    entry: *entry,
                };
                committed.entry(index).or_insert(disk.term);
            }
        }
        // No server can lead a term that all servers have left, so forget such terms.
        leaders.retain(|term, _| Some(*term) >= oldest);
    }
}

const THREE: Bounds = Bounds::servers(3);

/// Bounds without writes, for mutants of the election.
const IDLE: Bounds = THREE.writes(0);

/// Returns the log on a server's disk.
fn log(world: &World<Raft>, id: Id) -> &[Entry] {
    world.node(id).disk.as_ref().map_or(&[], |disk| &disk.log)
}

/// Iterates over each pair of servers and each index that both of their logs have.
fn pairs(world: &World<Raft>) -> impl Iterator<Item = (Id, Id, Length)> {
    let others = |one: Id| {
        world
            .ids()
            .filter(move |other| *other > one)
            .map(move |other| (one, other))
    };
    world.ids().flat_map(others).flat_map(|(one, other)| {
        let both = log(world, one).len().min(log(world, other).len());
        (1..=both).map(move |length| (one, other, Length(length)))
    })
}

fn later_leaders(world: &World<Raft>, term: Term) -> impl Iterator<Item = (Id, &State)> {
    world
        .up()
        .filter(move |(_, state)| matches!(state.role, Role::Leader(_)) && state.disk.term > term)
}
