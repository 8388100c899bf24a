//! The invariants, known weaknesses and mutants of primary-backup replication, and the descriptions
//! of its states.
//!
//! Spec: `spec/consensus.md`.

use super::{Command, Length, Msg, PrimaryBackup, Resend, Rule, State};
use crate::bounds::Bounds;
use crate::environment::World;
use crate::protocol::{
    Claim, Describe, Invariant, Mutant, PropertyKind, Protocol, ProtocolInfo, mutant,
};
use crate::reachability::all_done;
use display::svg::{LaneRole, LaneState};
use stateright::actor::Id;
use std::fmt::Write as _;

impl Protocol for PrimaryBackup {
    type Rule = Rule;
    type Ghost = ();

    const INFO: ProtocolInfo = ProtocolInfo {
        name: "primary_backup",
        about: "primary-backup replication: a write is done when every server has it",
        bounds: &[
            Bounds::servers(3).writes(2).crashes(1),
            Bounds::servers(3).writes(2).crashes(1).timely(),
        ],
        durable: "every server: its log, before it sends or acknowledges an entry",
    };

    const INVARIANTS: &'static [Invariant<Self>] = &[
        Invariant {
            id: "backup_prefix",
            term: PropertyKind::Agreement,
            prose: "The log of each backup is a prefix of the primary's log.",
            broken: |model, world| {
                let primary = log(world, model.protocol.primary());
                let mut backups = model.protocol.backups().iter();
                let other = backups.find(|id| !primary.starts_with(log(world, **id)))?;
                let (has, lacks) = (describe(log(world, *other)), describe(primary));
                let name = model.protocol.name_of(*other);
                Some(format!("{name} has {has}, but the primary has {lacks}"))
            },
            witness_id: "backup_behind",
            witness: |model, world| {
                let lengths = model
                    .protocol
                    .servers
                    .iter()
                    .map(|id| log(world, *id).len());
                let lengths: Vec<_> = lengths.collect();
                lengths.contains(&2) && lengths.contains(&1)
            },
        },
        Invariant {
            id: "request_once",
            term: PropertyKind::Validity,
            prose: "The primary's log contains only requested commands, each at most once.",
            broken: |model, world| {
                let log = log(world, model.protocol.primary());
                let asked = 1..=model.bounds.writes;
                let wrong = log.iter().enumerate().find(|(index, command)| {
                    !asked.contains(&command.0) || log[..*index].contains(command)
                });
                wrong.map(|(_, command)| format!("command {} is in the log twice", command.0))
            },
            witness_id: "two_commands_logged",
            witness: |model, world| log(world, model.protocol.primary()).len() == 2,
        },
        Invariant {
            id: "done_everywhere",
            term: PropertyKind::Stability,
            prose: "Every acknowledged write is on every server's disk.",
            broken: |_, world| {
                let mut received = world.responses().filter_map(|message| match message {
                    Msg::Done(command) => Some(command),
                    Msg::Request(_) | Msg::Replicate(..) | Msg::Stored(_) => None,
                });
                let lacks = |command| world.ids().find(|id| !log(world, *id).contains(command));
                let (command, id) =
                    received.find_map(|command| Some((command, lacks(command)?)))?;
                let (command, server) = (command.0, usize::from(id) + 1);
                Some(format!(
                    "command {command} is done, and server {server} lacks it"
                ))
            },
            witness_id: "everything_done",
            witness: |model, world| Self::done(world, model.bounds.writes),
        },
        Invariant {
            id: "all_up_goes_on",
            term: PropertyKind::Progress,
            prose: "While all servers are up, every write can complete.",
            broken: |model, world| {
                let stuck = world.down() == 0 && !model.leads_to(world, all_done);
                stuck.then(|| "all servers are up, but a write cannot complete".to_owned())
            },
            witness_id: "all_up_after_crash",
            witness: |model, world| world.down() == 0 && world.left.crashes < model.bounds.crashes,
        },
    ];

    const CLAIMS: &'static [Claim<Self>] = &[Claim {
        id: "one_backup_blocks",
        term: PropertyKind::Progress,
        prose: "The failure of a single server blocks all writes",
        bounds: Bounds::servers(3).crashes(1),
        found: |model, world| {
            let primary = model.protocol.primary();
            let waits = world.state(primary)?.stored.len() + world.down() == 2;
            let stuck = waits && world.down() == 1 && !model.leads_to(world, all_done);
            stuck.then(|| {
                "one backup is down, and the write cannot complete although all other servers have it"
                    .to_owned()
            })
        },
    }];

    const MUTANTS: &'static [Mutant<Rule>] = &[
        mutant("pb_done_early", Rule::WaitsForAll, THREE, "done_everywhere"),
        mutant("pb_gap", Rule::InOrder, THREE.writes(2), "backup_prefix"),
        mutant("pb_twice", Rule::Once, THREE, "request_once"),
        mutant("pb_forgets", Rule::SavesLog, THREE, "done_everywhere"),
        mutant(
            "pb_silent",
            Rule::AcknowledgesAgain,
            THREE.crashes(1).timely(),
            "all_up_goes_on",
        ),
    ];

    fn new(bounds: &Bounds, broken: Option<Rule>) -> Self {
        Self {
            servers: (0..bounds.size()).map(Id::from).collect(),
            broken,
        }
    }

    fn requests(&self, writes: u8) -> Vec<(Id, Msg)> {
        let commands = (1..=writes).map(|number| Msg::Request(Command(number)));
        commands.map(|request| (self.primary(), request)).collect()
    }
}

impl Describe for PrimaryBackup {
    fn name_of(&self, id: Id) -> String {
        if id == self.primary() {
            "the primary".to_owned()
        } else {
            format!("backup {}", usize::from(id))
        }
    }

    fn state(&self, state: &State) -> String {
        let mut words = self.disk(&state.log);
        for (backup, Length(length)) in &state.stored {
            let _ = write!(words, "; {} has {length}", self.name_of(*backup));
        }
        words
    }

    fn disk(&self, log: &Vec<Command>) -> String {
        format!("log: {}", describe(log))
    }

    fn message(&self, message: &Msg) -> String {
        match message {
            Msg::Request(command) => format!("a request for command {}", command.0),
            Msg::Replicate(Length(before), command) => {
                format!("Replicate command {} as entry {}", command.0, before + 1)
            }
            Msg::Stored(length) => format!("Stored {}", length.0),
            Msg::Done(command) => format!("Done command {}", command.0),
        }
    }

    fn timeout(&self, _: &Resend) -> &'static str {
        "retransmits the entries that backups lack"
    }

    fn lane(&self, state: &State) -> LaneState {
        LaneState {
            kind: if state.log.is_empty() {
                LaneRole::Idle
            } else {
                LaneRole::Follows
            },
            label: format!("log: {}", describe(&state.log)),
        }
    }
}

const THREE: Bounds = Bounds::servers(3);

/// Returns the log on a server's disk.
fn log(world: &World<PrimaryBackup>, id: Id) -> &[Command] {
    world.node(id).disk.as_deref().unwrap_or_default()
}

fn describe(log: &[Command]) -> String {
    let numbers: Vec<_> = log.iter().map(|command| command.0.to_string()).collect();
    if numbers.is_empty() {
        "empty".to_owned()
    } else {
        numbers.join(", ")
    }
}
