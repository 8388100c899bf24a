//! The lives of an ensemble: what its clients, its operator and its environment do, and in which
//! order.

use super::world::Millis;
use keepright_types::ServerId;
use keepright_types::quorum::{Membership, ServerSet};
use keepright_zab::{Config, FlowControl, Settings};

/// A script whose servers are all down at first, and have empty disks.
pub struct Life {
    /// The name on the command line.
    pub name: &'static str,
    /// One sentence for `check list`.
    pub about: &'static str,
    /// The smallest number of voters with which a quorum survives the faults of the script.
    pub min_voters: u8,
    /// The largest number of servers in the first membership. A membership change can encode only
    /// the ids up to 6.
    pub max_members: u8,
    /// The largest number of deviations after which the expectations of the script still apply.
    pub max_deviations: u8,
    /// The number of further servers that start as non-members.
    pub joiners: u8,
    /// The server with a higher `leaderPriority`, if there is one. It must lead while it runs.
    pub preferred: Option<ServerId>,
    /// Whether the zxid counter rolls over after a few transactions.
    pub has_short_epochs: bool,
    /// The number of transactions that a leader keeps for a learner.
    pub learner_log: usize,
    pub stages: &'static [Stage],
}

/// A part of a life. It begins with its operations, and ends when the ensemble has reached its
/// [goal](super::goal) and has then been idle for a while.
pub struct Stage {
    /// A clause that describes the operations.
    pub text: &'static str,
    pub operations: &'static [Operation],
    /// The time within which the ensemble must reach the goal after the last fault.
    pub limit: Millis,
}

/// A server, by its role at the start of a stage.
#[derive(Clone, Copy)]
pub enum Target {
    Leader,
    /// The running voter with the lowest id, apart from the leader.
    Follower,
    /// The running voter with the highest id, apart from the leader.
    LastFollower,
    /// The observer with the lowest id, or else the first follower.
    Learner,
}

/// An event at the start of a stage.
#[derive(Clone, Copy)]
pub enum Operation {
    /// The members get the directories of a ZooKeeper ensemble, which have an epoch but no ids. They
    /// have logged these numbers of writes, in turn.
    Import(&'static [u8]),
    /// The first server gets a directory that the operator has created from a backup.
    Restore,
    /// The smallest quorum of the voters starts.
    StartQuorum,
    /// The members start, and so do the servers that are down.
    Start,
    /// The servers that are not members start, each with a file that lists all servers.
    StartJoiners,
    /// These servers start or restart with a file that lists these voters.
    Edit {
        servers: &'static [u64],
        voters: &'static [u64],
    },
    /// The stage continues until these servers are the voters.
    ExpectVoters(&'static [u64]),
    /// A client submits this number of writes at once, and repeats them until they are committed.
    Write(u8),
    /// A client submits one write to the leader, and does not repeat it.
    WriteOnce,
    /// In the next seconds, a client writes twice, and the servers take a snapshot each time.
    KeepWriting,
    /// Each running server takes a snapshot.
    Snapshot,
    /// All links of a server fail.
    Isolate(Target),
    /// The link between two servers fails.
    Cut(Target, Target),
    /// The disk of a server completes no save.
    Hang(Target),
    /// The network drops the transactions that a server sends, although its links appear to work.
    DropData(Target),
    /// The network drops all messages from and to a server, although its links appear to work.
    Silence(Target),
    /// The next server that gets the vote of a peer is silenced like that.
    SilenceCandidate,
    /// All servers send transactions again after two seconds, and no link reports a change.
    EndDropsSoon,
    /// The transfer of a snapshot takes longer than initLimit.
    SlowSnapshots,
    /// All links, disks and services work again.
    Heal,
    Crash(Target),
    Restart(Target),
    /// A server announces that it is about to exit, and does so a second later.
    Stop(Target),
    /// A server crashes, and restarts with an empty disk.
    Wipe(Target),
    /// A server restarts with the directory of a standalone server, which has a later epoch.
    Diverge(Target),
    /// A server restarts with a history whose last epoch has the same number, but another leader.
    /// If that epoch has no transaction, the server only restarts.
    Fork(Target),
    /// A server restarts with a history that has started with other voters.
    ForkVoters(Target),
    /// One follower fails permanently. The directory of the other one runs under its id for a few
    /// seconds, before the leader notices the exchange, and then under its own id again.
    UseWrongId,
    /// The second server crashes, and gets a copy of the directory of the first one. All servers
    /// then start together.
    RestartWithCopy(Target, Target),
    /// The operator copies the disk of a server.
    CopyDisk(Target),
    /// That server restarts from the copy, and the servers that are down start. None of them has a
    /// link to the leader.
    StartOldCopy,
    /// The operator resets the data of the diverged server.
    Reset,
    /// The service of a server declines leadership from now on.
    Decline(Target),
    /// The round trips of a server become much longer than all others.
    MoveAway(Target),
    /// The links of a server begin to lose many packets.
    LosePackets(Target),
    /// The operator makes all servers voters, except for this one, until that has succeeded.
    Reconfigure {
        without: Option<Target>,
    },
    /// The operator asks the leader to hand over, until that has succeeded.
    Transfer(Target),
    /// The stage continues until another server than this one leads.
    ExpectOtherLeader(Target),
}

/// The usual limit of a stage. It is below syncLimit, so a recovery must not wait for that.
const PROMPTLY: Millis = 8_000;

/// The limit of a stage in which a leader first waits to see whether a reason to hand over lasts.
const EVENTUALLY: Millis = 120_000;

const fn stage(text: &'static str, operations: &'static [Operation]) -> Stage {
    Stage {
        text,
        operations,
        limit: PROMPTLY,
    }
}

const fn slow_stage(text: &'static str, operations: &'static [Operation]) -> Stage {
    Stage {
        text,
        operations,
        limit: EVENTUALLY,
    }
}

use Operation::*;
use Target::{Follower, LastFollower, Leader, Learner};

const START: Stage = stage("the servers start with empty disks", &[Start]);

const HEAL: Stage = stage("the faults end", &[Heal, Start]);

const FAILOVER_WITH_LATECOMERS: Stage = stage(
    "the other members start, and the leader restarts",
    &[Start, Restart(Leader), Write(1)],
);

const LONG: Life = Life {
    name: "long",
    about: "writes, a snapshot, a lagging follower, two failovers and a membership change",
    min_voters: 3,
    max_members: 6,
    max_deviations: u8::MAX,
    joiners: 0,
    preferred: None,
    has_short_epochs: false,
    learner_log: 3,
    stages: &[
        START,
        stage("a client writes", &[Write(3)]),
        stage("a follower misses writes", &[Isolate(Follower), Write(4)]),
        stage(
            "the servers take snapshots, and the follower returns",
            &[Snapshot, Heal, Write(1)],
        ),
        stage(
            "the leader crashes during a write that one follower misses",
            &[Cut(Leader, Follower), WriteOnce, Crash(Leader), Write(1)],
        ),
        stage("the previous leader restarts", &[Heal, Start]),
        stage(
            "the leader is cut off during a write",
            &[Isolate(Leader), WriteOnce, ExpectOtherLeader(Leader)],
        ),
        stage("the previous leader returns", &[Heal, Write(1)]),
        stage(
            "the operator removes the leader, and makes all other servers voters",
            &[Reconfigure {
                without: Some(Leader),
            }],
        ),
        stage("a client writes", &[Snapshot, Write(1)]),
    ],
};

/// All lives.
pub const ALL: &[Life] = &[
    LONG,
    Life {
        name: "short",
        about: "writes and a failover, which leaves time for more deviations",
        stages: &[
            stage(START.text, &[Start, Write(3)]),
            stage("the leader crashes", &[Crash(Leader), Write(1)]),
        ],
        ..LONG
    },
    Life {
        name: "import",
        about: "the servers start with the directories of a ZooKeeper ensemble",
        stages: &[stage(
            "the servers start with ZooKeeper's directories",
            &[Import(&[0]), Start, Write(1)],
        )],
        ..LONG
    },
    Life {
        name: "migration",
        about: "a quorum starts with ZooKeeper's logs, which differ, and the others start later",
        stages: &[
            stage(
                "a quorum starts with ZooKeeper's directories",
                &[Import(&[2, 1, 3]), StartQuorum, Write(1)],
            ),
            FAILOVER_WITH_LATECOMERS,
        ],
        ..LONG
    },
    Life {
        name: "restore",
        about: "one server starts from a backup, and the others with empty disks",
        stages: &[
            stage(
                "a quorum starts, of which one server has a backup",
                &[Restore, StartQuorum, Write(1)],
            ),
            FAILOVER_WITH_LATECOMERS,
        ],
        ..LONG
    },
    Life {
        name: "late",
        about: "a quorum starts an ensemble before the other members have ever run",
        stages: &[
            slow_stage("a quorum starts with empty disks", &[StartQuorum, Write(1)]),
            FAILOVER_WITH_LATECOMERS,
        ],
        ..LONG
    },
    Life {
        name: "growth",
        about: "two servers with empty disks join an ensemble, whose leader then crashes",
        min_voters: 1,
        max_members: 4,
        joiners: 2,
        stages: &[
            START,
            stage("a client writes", &[Write(3)]),
            stage(
                "two new servers start, and the operator adds them",
                &[Snapshot, StartJoiners, Reconfigure { without: None }],
            ),
            stage("the leader crashes", &[Snapshot, Crash(Leader), Write(1)]),
            stage("the previous leader restarts", &[Start, Write(1)]),
        ],
        ..LONG
    },
    Life {
        name: "outdated",
        about: "a voter misses the addition of two servers, and must then form a quorum with them",
        max_members: 3,
        joiners: 2,
        stages: &[
            stage(START.text, &[Start, Write(1)]),
            stage("two new servers start", &[StartJoiners]),
            stage(
                "a follower crashes, and the operator adds those servers",
                &[Crash(Follower), Reconfigure { without: None }],
            ),
            stage(
                "the follower restarts, and the other old voters crash",
                &[Crash(Leader), Crash(Follower), Start, Write(1)],
            ),
            stage("those voters restart", &[Start, Write(1)]),
        ],
        ..LONG
    },
    Life {
        name: "copy",
        about: "an old copy of a voter and a removed server must not form a second ensemble",
        max_members: 3,
        // Only the status of the new server shows them that they are outdated.
        max_deviations: 0,
        joiners: 1,
        stages: &[
            stage(START.text, &[Start, Write(1)]),
            stage("a new server starts", &[StartJoiners]),
            stage(
                "the operator copies one follower, and replaces the other one, which crashes",
                &[
                    CopyDisk(LastFollower),
                    Crash(Follower),
                    Reconfigure {
                        without: Some(Follower),
                    },
                ],
            ),
            stage("a client writes", &[Write(1)]),
            stage(
                "the copy and the removed server start, and reach only the new server",
                // As a candidate, the new server would get their votes.
                &[Decline(LastFollower), StartOldCopy, Write(1)],
            ),
        ],
        ..LONG
    },
    Life {
        name: "identity",
        about: "a follower runs with a wrong id, and the leader with a copy of another directory",
        max_members: 3,
        max_deviations: 0,
        stages: &[
            stage(START.text, &[Start, Write(1)]),
            stage(
                "a follower briefly runs with the id of another one, which has failed",
                &[UseWrongId, Write(1)],
            ),
            stage(
                "all servers restart, and the leader has a copy of a follower's directory",
                &[RestartWithCopy(Follower, Leader), Write(1)],
            ),
        ],
        ..LONG
    },
    Life {
        name: "edits",
        about: "one server grows to three by edited files, and a fourth replaces the first",
        min_voters: 1,
        max_members: 1,
        joiners: 3,
        stages: &[
            stage(START.text, &[Start, Write(1)]),
            stage(
                "three servers start with a file that lists them all",
                &[
                    Edit {
                        servers: &[1, 2, 3],
                        voters: &[1, 2, 3],
                    },
                    ExpectVoters(&[1, 2, 3]),
                    Write(1),
                ],
            ),
            stage(
                "server 2 restarts with a file in which server 4 replaces server 1",
                &[
                    Edit {
                        servers: &[2],
                        voters: &[2, 3, 4],
                    },
                    ExpectVoters(&[1, 2, 3]),
                    Write(1),
                ],
            ),
            slow_stage(
                "servers 3 and 4 start with that file",
                &[
                    Edit {
                        servers: &[3, 4],
                        voters: &[2, 3, 4],
                    },
                    ExpectVoters(&[2, 3, 4]),
                ],
            ),
            stage("the leader crashes", &[Crash(Leader), Write(1)]),
        ],
        ..LONG
    },
    Life {
        name: "network",
        about: "the network drops messages over working links, and a quorum needs a slow snapshot",
        stages: &[
            stage(START.text, &[Start, Write(1)]),
            slow_stage(
                "the network drops all messages of an idle leader",
                &[Silence(Leader), ExpectOtherLeader(Leader)],
            ),
            stage("the network recovers", &[Heal]),
            slow_stage(
                "the leader restarts, and the network drops all messages of the next candidate",
                &[SilenceCandidate, Restart(Leader), Write(1)],
            ),
            stage("the network recovers", &[Heal]),
            slow_stage(
                "the network drops the transactions of the leader",
                &[DropData(Leader), Write(1), ExpectOtherLeader(Leader)],
            ),
            stage(
                "a follower misses writes",
                &[Heal, Isolate(Follower), Write(4)],
            ),
            slow_stage(
                "the leader crashes, and the follower returns for a slow snapshot",
                &[Snapshot, Heal, SlowSnapshots, Crash(Leader), Write(1)],
            ),
            stage(
                "the network briefly drops a write that needs both remaining servers",
                &[DropData(Leader), EndDropsSoon, Write(1)],
            ),
        ],
        ..LONG
    },
    Life {
        name: "overlaps",
        about: "a server has a lasting fault, and the leader fails or loses a link meanwhile",
        // With more voters, a leader with a hung disk still commits, and hands over later.
        max_members: 3,
        // After more, a leader whose transactions are dropped may have none to send, and stays.
        max_deviations: 1,
        stages: &[
            stage(START.text, &[Start, Write(1)]),
            stage(
                "the disk of the leader hangs, and its link to a follower fails",
                &[
                    Hang(Leader),
                    Cut(Leader, Follower),
                    Write(1),
                    ExpectOtherLeader(Leader),
                ],
            ),
            HEAL,
            stage(
                "the leader stops, and has no link to a follower",
                &[Cut(Leader, Follower), Stop(Leader), Write(1)],
            ),
            HEAL,
            stage(
                "the leader restarts, and has no link to a follower",
                &[Cut(Leader, Follower), Restart(Leader), Write(1)],
            ),
            HEAL,
            stage(
                "the leader restarts while the disk of a follower hangs",
                &[Hang(Follower), Restart(Leader), Write(1)],
            ),
            HEAL,
            slow_stage(
                "the leader restarts, and the network drops the transactions that it sends",
                &[
                    DropData(Leader),
                    Restart(Leader),
                    Write(1),
                    ExpectOtherLeader(Leader),
                ],
            ),
            HEAL,
            slow_stage(
                "the leader restarts while the network drops all messages of a follower",
                &[Silence(Follower), Restart(Leader), Write(1)],
            ),
            HEAL,
            stage(
                "the service of the leader declines, and its link to a follower fails",
                &[Cut(Leader, Follower), Decline(Leader), Write(1)],
            ),
            HEAL,
            stage(
                "the disk of the leader hangs, one follower is cut off from it, and one declines",
                &[
                    Cut(Leader, Follower),
                    Decline(Follower),
                    Hang(Leader),
                    Write(1),
                    ExpectOtherLeader(Leader),
                ],
            ),
            HEAL,
        ],
        ..LONG
    },
    Life {
        name: "foreign",
        about: "a member restarts with the data of another ensemble, until the operator resets it",
        stages: &[
            stage(START.text, &[Start, Write(1)]),
            stage(
                "a learner restarts with foreign data",
                &[Diverge(Learner), Write(1)],
            ),
            stage("the leader restarts", &[Restart(Leader), Write(1)]),
            stage("the operator resets the foreign data", &[Reset, Write(1)]),
            stage(
                "the leader restarts, and so does a follower, with a history of other voters",
                &[ForkVoters(Follower), Restart(Leader), Write(1)],
            ),
            stage("the operator resets that history", &[Reset, Write(1)]),
            stage(
                "a follower restarts with a fork of the current epoch",
                &[Fork(Follower), Write(1)],
            ),
        ],
        ..LONG
    },
    Life {
        name: "backlog",
        about: "a learner falls behind in several ways, and catches up through flow control",
        stages: &[
            START,
            stage("a client sends a burst of writes", &[Write(7)]),
            stage("a learner misses writes", &[Isolate(Learner), Write(7)]),
            stage("the learner returns", &[Heal, Write(1)]),
            stage("the disk of a learner hangs", &[Hang(Learner), Write(7)]),
            stage("the servers take snapshots", &[Snapshot, Write(1)]),
            stage("the disk recovers", &[Heal, Write(1)]),
            stage("the disk hangs briefly", &[Hang(Learner), Write(3)]),
            stage(
                "the servers take snapshots, and the disk recovers",
                &[Snapshot, Heal],
            ),
        ],
        ..LONG
    },
    Life {
        name: "transfer",
        about: "a learner receives a slow snapshot while the other servers write and compact",
        learner_log: 12,
        stages: &[
            stage(START.text, &[Start, Write(7)]),
            stage("a learner misses writes", &[Isolate(Learner), Write(7)]),
            slow_stage(
                "the learner returns for a slow snapshot, and a client keeps writing",
                &[Snapshot, Heal, SlowSnapshots, KeepWriting, Write(1)],
            ),
        ],
        ..LONG
    },
    Life {
        name: "rollover",
        about: "a follower misses more epochs than its peers remember, and then loses its disk",
        has_short_epochs: true,
        stages: &[
            START,
            stage("a client writes", &[Write(1)]),
            stage(
                "a follower is down while the zxid counter rolls over",
                &[Crash(Follower), Write(6)],
            ),
            stage("the follower restarts", &[Start, Write(1)]),
            stage(
                "a follower is down for another rollover",
                &[Crash(Follower), Write(3)],
            ),
            stage(
                "the servers take snapshots, and the follower restarts",
                &[Snapshot, Start],
            ),
            stage("a follower loses its disk", &[Snapshot, Wipe(Follower)]),
            stage("the leader crashes", &[Crash(Leader), Write(1)]),
        ],
        ..LONG
    },
    Life {
        name: "handover",
        about: "the leader moves on request, before an exit, and because of its disk or distance",
        stages: &[
            stage(START.text, &[Start, Write(1)]),
            stage(
                "the operator moves the leader",
                &[Transfer(Follower), Write(1)],
            ),
            stage("the leader stops", &[Stop(Leader), Write(1)]),
            stage("the previous leader restarts", &[Start]),
            slow_stage(
                "the disk of the leader hangs",
                &[Hang(Leader), Write(1), ExpectOtherLeader(Leader)],
            ),
            stage("the disk recovers", &[Heal]),
            stage(
                "the service of the leader declines leadership",
                &[Decline(Leader), Write(1)],
            ),
            slow_stage(
                "the round trips of the leader grow",
                &[MoveAway(Leader), ExpectOtherLeader(Leader)],
            ),
        ],
        ..LONG
    },
    Life {
        name: "priority",
        about: "the leader moves to a server with a higher priority",
        preferred: Some(ServerId(1)),
        stages: &[
            slow_stage(START.text, &[Start]),
            slow_stage("the preferred server crashes", &[Crash(Leader), Write(1)]),
            slow_stage("the preferred server restarts", &[Start]),
            slow_stage("the operator moves the leader", &[Transfer(Follower)]),
        ],
        ..LONG
    },
    Life {
        name: "loss",
        about: "the leader moves away from links that lose packets",
        stages: &[
            stage(START.text, &[Start, Write(1)]),
            slow_stage(
                "the links of the leader lose packets",
                &[LosePackets(Leader), ExpectOtherLeader(Leader)],
            ),
        ],
        ..LONG
    },
];

impl Life {
    /// Returns whether the operator sends reconfig requests, which needs `reconfigEnabled`.
    pub fn reconfigures(&self) -> bool {
        let mut operations = self.stages.iter().flat_map(|it| it.operations);
        operations.any(|it| matches!(it, Reconfigure { .. }))
    }

    /// Returns the configuration of the server `id`, whose file lists `members`, in a life with this
    /// number of servers.
    ///
    /// It is that of a real server with default settings. Only the sizes are smaller, so that a few
    /// transactions of one byte exceed them.
    pub fn config(&self, id: ServerId, members: Option<Membership>, servers: u8) -> Config {
        let settings = Settings {
            priority: Config::DEFAULT_PRIORITY + u16::from(self.preferred == Some(id)),
            is_standalone: members.is_none(),
            ..Settings::default()
        };
        let membership = members.unwrap_or_else(|| Membership::majority(ServerSet::of(id)));
        let server = Config::with_settings(membership, settings);
        // An epoch needs room for one no-op per learner that recovers.
        let short_epoch = self.has_short_epochs.then(|| u32::from(servers) - 1);
        Config {
            max_counter: short_epoch.unwrap_or(server.max_counter),
            reconfig_enabled: self.reconfigures(),
            retain: 2,
            retain_bytes: 2,
            remembered_epochs: 2,
            learner_log_bytes: self.learner_log,
            repeat_window: 2,
            max_batch_bytes: 2,
            flow_control: server.flow_control.map(|flow| FlowControl {
                repeat_bytes: 2,
                window_bytes: 3,
                early_bytes: 3,
                unsaved_bytes: 4,
                ..flow
            }),
            ..server
        }
    }
}

/// Returns the servers `1..=count`.
pub fn servers(count: u8) -> ServerSet {
    (1..=count).map(|id| ServerId(id.into())).collect()
}
