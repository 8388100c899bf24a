//! The invariants, known weaknesses and mutants of primary-backup replication, and the descriptions
//! of its states.
//!
//! Spec: `spec/introduction/consensus.md`.

use super::{Rule::*, *};
use crate::prelude::*;
use crate::protocol::list;
use std::fmt::Write as _;

impl Protocol for PrimaryBackup {
    type Ghost = ();

    const MIN_SERVERS: u8 = 2;
    const INFO: ProtocolInfo = ProtocolInfo {
        name: "primary_backup",
        about: "primary-backup replication: a write is done when every server has it",
        bounds: &[
            THREE.writes(2).crashes(1),
            THREE.writes(2).crashes(1).timely(),
        ],
        durable: "every server: its log, before it sends or acknowledges an entry",
    };

    const INVARIANTS: &'static [Invariant<Self>] = &[
        Invariant {
            id: "backup_prefix",
            category: Agreement,
            prose: "The log of each backup is a prefix of the primary's log.",
            broken: |model, world| {
                let primary = log(world, model.protocol.primary());
                let mut backups = model.protocol.backups().iter();
                let id = *backups.find(|id| !primary.starts_with(log(world, **id)))?;
                let backup = describe(log(world, id));
                let primary = describe(primary);
                let name = model.protocol.name_of(id);
                Some(format!(
                    "{name} has {backup}, but the primary has {primary}"
                ))
            },
            witness_id: "backup_behind",
            witness: |_, world| {
                let some_log_has = |length| world.ids().any(|id| log(world, id).len() == length);
                some_log_has(2) && some_log_has(1)
            },
            mutants: &[("pb_gap", InOrder, THREE.writes(2))],
        },
        Invariant {
            id: "request_once",
            category: Validity,
            prose: "The primary's log contains only requested commands, each at most once.",
            broken: |model, world| {
                let log = log(world, model.protocol.primary());
                let asked = 1..=model.bounds.writes;
                log.iter().enumerate().find_map(|(index, command)| {
                    let number = command.0;
                    let again = log[..index].contains(command);
                    let why = if again { "twice" } else { "without a request" };
                    (again || !asked.contains(&number))
                        .then(|| format!("command {number} is in the log {why}"))
                })
            },
            witness_id: "two_commands_logged",
            witness: |model, world| log(world, model.protocol.primary()).len() == 2,
            mutants: &[("pb_twice", Once, THREE)],
        },
        Invariant {
            id: "done_everywhere",
            category: Stability,
            prose: "Every acknowledged write is on every server's disk.",
            broken: |model, world| {
                world.responses().find_map(|response| {
                    let Msg::Done(command) = response else {
                        return None;
                    };
                    let id = world.ids().find(|id| !log(world, *id).contains(command))?;
                    let number = command.0;
                    let name = model.protocol.name_of(id);
                    Some(format!("command {number} is done, but {name} lacks it"))
                })
            },
            witness_id: "everything_done",
            witness: |model, world| world.is_done(model.bounds.writes),
            mutants: &[
                ("pb_done_early", WaitsForAll, THREE),
                ("pb_forgets", SavesLog, THREE),
            ],
        },
        Invariant {
            id: "all_up_goes_on",
            category: Progress,
            prose: "While all servers are up, every write can complete.",
            broken: |model, world| {
                let stuck = world.down() == 0 && !model.leads_to(world, all_done);
                stuck.then(|| "all servers are up, but a write cannot complete".to_owned())
            },
            witness_id: "all_up_after_crash",
            witness: Ensemble::has_recovered,
            mutants: &[("pb_silent", AcknowledgesAgain, THREE.crashes(1).timely())],
        },
    ];

    const CLAIMS: &'static [Claim<Self>] = &[Claim {
        id: "one_backup_blocks",
        category: Progress,
        prose: "The failure of a single server blocks all writes",
        bounds: THREE.crashes(1),
        found: |model, world| {
            let State { log, stored } = world.state(model.protocol.primary())?;
            let has_log = |id: &Id| stored.get(id) == Some(&Length(log.len()));
            let mut backups = model.protocol.backups().iter();
            let others_have_log = backups.all(|id| has_log(id) || !world.is_up(*id));
            let waits = log.len() == usize::from(model.bounds.writes) && others_have_log;
            let stuck = waits && world.down() == 1 && !model.leads_to(world, all_done);
            let why = "one backup is down, and a write that all others have cannot complete";
            stuck.then(|| why.to_owned())
        },
    }];

    fn requests(&self, writes: u8) -> Vec<(Id, Msg)> {
        let commands = (1..=writes).map(|number| Msg::Request(Command(number)));
        commands.map(|request| (self.primary(), request)).collect()
    }
}

impl Roles for PrimaryBackup {
    type Rule = Rule;

    fn new(bounds: &Bounds, broken: Option<Rule>) -> Self {
        let servers = bounds.ids();
        Self { servers, broken }
    }

    fn name_of(&self, id: Id) -> String {
        match usize::from(id) {
            0 => "the primary".to_owned(),
            number => format!("backup {number}"),
        }
    }
}

impl Describe for PrimaryBackup {
    fn state(state: &State) -> (LaneRole, String) {
        let mut text = Self::disk(&state.log);
        for (&backup, Length(length)) in &state.stored {
            let _ = write!(text, "; backup {} has {length}", usize::from(backup));
        }
        (if state.log.is_empty() { Idle } else { Follows }, text)
    }

    fn label(state: &State) -> String {
        Self::disk(&state.log)
    }

    fn disk(log: &Vec<Command>) -> String {
        format!("log: {}", describe(log))
    }

    fn message(message: &Msg) -> String {
        match message {
            Msg::Request(command) => format!("a request for command {}", command.0),
            Msg::Replicate(Length(before), command) => {
                format!("Replicate command {} as entry {}", command.0, before + 1)
            }
            Msg::Stored(length) => format!("Stored {}", length.0),
            Msg::Done(command) => format!("Done command {}", command.0),
        }
    }

    fn timeout(_: &Resend) -> &'static str {
        "retransmits the entries that backups lack"
    }
}

const THREE: Bounds = Bounds::servers(3);

/// Returns the log on a server's disk.
fn log(world: &World<PrimaryBackup>, id: Id) -> &[Command] {
    world.node(id).disk.as_deref().unwrap_or_default()
}

fn describe(log: &[Command]) -> String {
    list(log.iter().map(|command| command.0), "empty")
}
