//! The models: what each leaves out, what it checks, and the bounds that `check` explores.

use super::bounds::{Bounds, Reconfiguration, Weights};
use super::features::{
    COUNTER, DISK_ERROR, LINK_FAILURE, OBSERVER, OUTAGE, PENDING, RECONFIG, SNAPSHOT,
};
use super::features::{WEIGHTS, WIPE, with_features};
use super::model::{Disks, Environment, Setting};
use zab::{Elections, Mutant};

/// A model and the bounds in which it is explored by default.
pub struct Spec {
    pub setting: Setting,
    pub about: &'static str,
    pub bounds: &'static [Bounds],
    /// The invariants that it checks, by id, in lists.
    invariants: &'static [&'static [&'static str]],
}

const ELECTION: Setting = Setting {
    name: "election",
    elections: Elections::Held,
    start_down: true,
    election_alone: true,
    heartbeats: false,
    keeps_obsolete: false,
    symmetry: false,
    disks: Disks::Intact,
    links: false,
};

const ZAB: Setting = Setting {
    name: "zab",
    elections: Elections::External,
    start_down: false,
    election_alone: false,
    heartbeats: false,
    keeps_obsolete: false,
    symmetry: true,
    disks: Disks::Intact,
    links: false,
};

const ENSEMBLE: Setting = Setting {
    name: "ensemble",
    elections: Elections::Held,
    start_down: false,
    election_alone: false,
    heartbeats: false,
    keeps_obsolete: false,
    symmetry: false,
    disks: Disks::Intact,
    links: false,
};

const REPLACED: Setting = Setting {
    name: "replaced",
    // A leader goes on speaking to a server whose disk is gone, and what it said before is dropped.
    heartbeats: true,
    disks: Disks::Replaced,
    ..ZAB
};

const ALONE: Setting = Setting {
    name: "alone",
    disks: Disks::UsedAlone,
    ..ZAB
};

const LINKS: Setting = Setting {
    name: "links",
    links: true,
    ..ENSEMBLE
};

const ELECTION_INVARIANTS: &[&str] = &["one_leader_per_round", "highest_vote_wins"];

/// What one write suffices to ask.
const SINGLE_WRITE_INVARIANTS: &[&str] = &[
    "leadership1",
    "leadership2",
    "integrity",
    "committed_survives",
    "initial_history",
    "epochs_ordered",
    "durable_before_sent",
    "history_consistency",
    "leader_completeness",
    "acknowledged_is_held",
    "commit_held",
    "up_to_date",
    "late_joiner_caught_up",
];

/// What it takes several writes, or changes of the members, to ask.
const MULTI_WRITE_INVARIANTS: &[&str] = &[
    "prefix_consistency",
    "agreement",
    "total_order",
    "local_primary_order",
    "global_primary_order",
    "primary_integrity",
    "history_identified",
    "reconfigured_by_both",
    "activated_after_commit",
];

/// What holds whatever becomes of one disk at a time.
const DISK_FAULT_INVARIANTS: &[&str] = &[
    "prefix_consistency",
    "agreement",
    "total_order",
    "epochs_ordered",
    "durable_before_sent",
    "leader_completeness",
];

/// What holds when the disk of one server is replaced.
const REPLACED_DISK_INVARIANTS: &[&str] = &["leadership1", "leadership2", "history_identified"];

/// What holds when one server has run alone.
const STANDALONE_INVARIANTS: &[&str] = &["standalone_writes_kept"];

/// What it takes three epochs to ask.
pub const THREE_EPOCH_INVARIANTS: &[&str] = &["initial_history_integrity"];

/// Every model, in the order in which `check` runs them.
pub const ALL: &[Spec] = &[
    Spec {
        setting: ELECTION,
        about: "the election alone: every order of start, crash and restart",
        bounds: &[Bounds::new(3, 0, 0, 1), Bounds::new(3, 0, 1, 1)],
        invariants: &[ELECTION_INVARIANTS],
    },
    Spec {
        setting: ZAB,
        about: "discovery, synchronization and broadcast under an election that says anything",
        bounds: &[
            Bounds::new(3, 2, 1, 1),
            Bounds::new(3, 1, 3, 0).with_por(),
            Bounds::new(3, 1, 1, 1).with_pending_saves().with_por(),
            Bounds::new(3, 1, 2, 0).with_pending_saves(),
            Bounds {
                snapshots: 1,
                ..Bounds::new(3, 2, 1, 0)
            },
            Bounds {
                snapshots: 1,
                ..Bounds::new(3, 2, 0, 1).with_pending_saves()
            },
            Bounds {
                max_counter: 1,
                ..Bounds::new(3, 2, 1, 0)
            },
            Bounds {
                observers: 1,
                wipes: 1,
                ..Bounds::new(3, 1, 1, 0)
            },
            Bounds {
                link_failures: 1,
                ..Bounds::new(3, 2, 1, 0)
            },
            Bounds {
                weights: Weights::of_three([3, 1, 1]),
                ..Bounds::new(3, 1, 1, 0)
            },
            Bounds {
                outages: 1,
                ..Bounds::new(3, 1, 0, 0).with_pending_saves()
            },
            Bounds::new(3, 2, 0, 1).with_pending_saves(),
            Bounds {
                outages: 1,
                ..Bounds::new(3, 2, 0, 0).with_pending_saves()
            },
            Bounds {
                disk_errors: 1,
                ..Bounds::new(3, 1, 1, 0).with_pending_saves().with_por()
            },
            Bounds {
                reconfigure: Some(Reconfiguration::of_range(1, 2, 3)),
                ..Bounds::new(2, 2, 1, 0)
            },
            Bounds {
                reconfigure: Some(Reconfiguration::of_range(1, 2, 3)),
                ..Bounds::new(2, 1, 1, 1)
            },
            Bounds {
                reconfigure: Some(Reconfiguration::of_range(1, 2, 3)),
                max_counter: 1,
                ..Bounds::new(2, 1, 1, 0)
            },
            Bounds {
                snapshots: 1,
                reconfigure: Some(Reconfiguration::of_range(2, 1, 2)),
                ..Bounds::new(3, 2, 1, 0)
            },
            Bounds {
                reconfigure: Some(Reconfiguration::of_range(1, 2, 2)),
                ..Bounds::new(1, 2, 1, 1).with_pending_saves()
            },
            Bounds::new(3, 2, 2, 0),
            Bounds::new(3, 3, 1, 0),
            Bounds::new(4, 1, 1, 0),
            Bounds::new(5, 1, 0, 0),
            Bounds::new(5, 0, 1, 0),
            // Small ones, in which kinds of events meet that the others have apart.
            Bounds {
                weights: Weights::of_three([2, 1, 1]),
                ..Bounds::new(2, 2, 2, 0).with_pending_saves()
            },
            Bounds {
                snapshots: 1,
                reconfigure: Some(Reconfiguration::of_range(1, 2, 3)),
                ..Bounds::new(2, 2, 1, 0)
            },
            Bounds {
                observers: 1,
                snapshots: 1,
                reconfigure: Some(Reconfiguration::of_range(1, 2, 3)),
                ..Bounds::new(2, 2, 0, 1)
            },
            Bounds {
                observers: 1,
                outages: 1,
                link_failures: 1,
                snapshots: 1,
                max_counter: 1,
                reconfigure: Some(Reconfiguration::of_range(1, 1, 2)),
                ..Bounds::new(1, 2, 0, 0)
            },
            Bounds {
                disk_errors: 1,
                snapshots: 1,
                weights: Weights::of_three([2, 1, 1]),
                reconfigure: Some(Reconfiguration::of_range(1, 1, 2)),
                ..Bounds::new(1, 2, 0, 0)
                    .with_pending_saves()
                    .without_reductions()
            },
            Bounds {
                link_failures: 1,
                max_counter: 1,
                weights: Weights::of_three([2, 1, 1]),
                ..Bounds::new(2, 2, 0, 1)
            },
            Bounds {
                disk_errors: 1,
                link_failures: 1,
                max_counter: 1,
                ..Bounds::new(2, 2, 0, 0)
                    .with_pending_saves()
                    .without_reductions()
            },
            Bounds {
                observers: 1,
                wipes: 1,
                link_failures: 1,
                weights: Weights::of_three([2, 1, 1]),
                ..Bounds::new(2, 1, 0, 0).without_reductions()
            },
            Bounds {
                observers: 1,
                disk_errors: 1,
                ..Bounds::new(2, 1, 0, 0).with_pending_saves()
            },
            Bounds {
                outages: 1,
                weights: Weights::of_three([2, 1, 1]),
                ..Bounds::new(2, 1, 1, 1)
            },
            Bounds {
                disk_errors: 1,
                ..Bounds::new(2, 1, 0, 1).with_pending_saves()
            },
            Bounds {
                outages: 1,
                ..Bounds::new(2, 2, 0, 0)
                    .with_pending_saves()
                    .without_reductions()
            },
            Bounds {
                outages: 1,
                disk_errors: 1,
                weights: Weights::of_three([2, 1, 1]),
                ..Bounds::new(2, 1, 0, 0).with_pending_saves()
            },
            Bounds {
                observers: 1,
                wipes: 1,
                ..Bounds::new(2, 2, 0, 1)
            },
            Bounds::new(3, 1, 0, 1).without_reductions(),
            Bounds::new(3, 2, 1, 0).without_reductions(),
            // Every three kinds meet somewhere.
            with_features(1, 2, OBSERVER | SNAPSHOT | WIPE | LINK_FAILURE | PENDING),
            with_features(2, 1, OBSERVER | PENDING | COUNTER | WEIGHTS),
            with_features(2, 1, LINK_FAILURE | OUTAGE | PENDING | WEIGHTS | RECONFIG),
            with_features(2, 2, SNAPSHOT | OUTAGE | COUNTER | WEIGHTS),
            with_features(1, 1, OBSERVER | DISK_ERROR | COUNTER | RECONFIG),
            with_features(1, 1, OBSERVER | LINK_FAILURE | OUTAGE | DISK_ERROR),
            with_features(2, 2, OBSERVER | SNAPSHOT | LINK_FAILURE | WEIGHTS),
            with_features(1, 2, OBSERVER | SNAPSHOT | WIPE | COUNTER),
            with_features(1, 2, OBSERVER | SNAPSHOT | WIPE | OUTAGE),
            with_features(2, 2, SNAPSHOT | DISK_ERROR | COUNTER),
            with_features(2, 2, SNAPSHOT | OUTAGE | DISK_ERROR),
            with_features(2, 1, LINK_FAILURE | DISK_ERROR | COUNTER | WEIGHTS),
            with_features(1, 2, OBSERVER | SNAPSHOT | LINK_FAILURE | DISK_ERROR),
            with_features(2, 1, OBSERVER | OUTAGE | WEIGHTS),
            with_features(2, 1, OBSERVER | WEIGHTS | RECONFIG),
            with_features(1, 1, LINK_FAILURE | DISK_ERROR | RECONFIG),
            with_features(2, 1, OBSERVER | DISK_ERROR | WEIGHTS),
            with_features(2, 1, OBSERVER | WIPE | DISK_ERROR),
            with_features(2, 1, OUTAGE | DISK_ERROR | COUNTER),
            with_features(1, 1, OUTAGE | DISK_ERROR | RECONFIG),
        ],
        invariants: &[
            SINGLE_WRITE_INVARIANTS,
            MULTI_WRITE_INVARIANTS,
            THREE_EPOCH_INVARIANTS,
        ],
    },
    Spec {
        setting: ENSEMBLE,
        about: "everything, with the election that the servers hold",
        bounds: &[
            Bounds::new(3, 1, 0, 0),
            Bounds::new(3, 0, 0, 1),
            Bounds::new(3, 2, 1, 0),
            Bounds::new(3, 1, 0, 1),
            Bounds::new(3, 1, 1, 1),
            Bounds::new(2, 2, 1, 1),
            Bounds::new(2, 2, 1, 1).with_pending_saves(),
            Bounds {
                observers: 1,
                ..Bounds::new(2, 1, 0, 0)
            },
            Bounds {
                reconfigure: Some(Reconfiguration::of_range(1, 2, 3)),
                ..Bounds::new(2, 1, 2, 0)
            },
            Bounds {
                malformed_votes: 1,
                ..Bounds::new(2, 1, 1, 1).without_reductions()
            },
            Bounds::new(3, 1, 0, 0).without_reductions(),
        ],
        invariants: &[
            SINGLE_WRITE_INVARIANTS,
            MULTI_WRITE_INVARIANTS,
            ELECTION_INVARIANTS,
        ],
    },
    Spec {
        setting: REPLACED,
        about: "the protocol, where the disk of one server is replaced by an empty one",
        bounds: &[
            Bounds {
                wipes: 1,
                ..Bounds::new(3, 2, 1, 0)
            },
            Bounds {
                wipes: 1,
                ..Bounds::new(3, 1, 1, 1)
            },
            Bounds {
                wipes: 1,
                reconfigure: Some(Reconfiguration::of_range(1, 2, 3)),
                ..Bounds::new(2, 1, 1, 0)
            },
            Bounds {
                wipes: 1,
                snapshots: 1,
                reconfigure: Some(Reconfiguration::of_range(1, 3, 3)),
                ..Bounds::new(2, 2, 0, 0)
            },
            Bounds {
                wipes: 1,
                disk_errors: 1,
                reconfigure: Some(Reconfiguration::of_range(1, 1, 1)),
                ..Bounds::new(2, 1, 0, 0).with_pending_saves()
            },
            Bounds {
                wipes: 1,
                max_counter: 1,
                ..Bounds::new(3, 2, 0, 0)
            },
            Bounds {
                wipes: 1,
                outages: 1,
                ..Bounds::new(3, 1, 0, 0)
            },
            // Every three kinds meet somewhere.
            with_features(3, 1, WIPE | COUNTER | WEIGHTS | RECONFIG),
            with_features(2, 1, WIPE | OUTAGE | PENDING | COUNTER),
            with_features(2, 1, WIPE | LINK_FAILURE | OUTAGE | RECONFIG),
            with_features(2, 1, WIPE | LINK_FAILURE | DISK_ERROR | COUNTER),
            with_features(2, 1, OBSERVER | WIPE | RECONFIG),
            with_features(3, 1, WIPE | PENDING | WEIGHTS),
            with_features(2, 2, SNAPSHOT | WIPE | DISK_ERROR),
            with_features(2, 1, WIPE | OUTAGE | DISK_ERROR),
            with_features(3, 1, SNAPSHOT | WIPE | WEIGHTS),
            with_features(3, 0, WIPE | OUTAGE | WEIGHTS),
            with_features(3, 0, WIPE | DISK_ERROR | WEIGHTS),
        ],
        invariants: &[DISK_FAULT_INVARIANTS, REPLACED_DISK_INVARIANTS],
    },
    Spec {
        setting: ALONE,
        about: "the protocol, where one server runs for a while without the others",
        bounds: &[
            Bounds {
                wipes: 1,
                ..Bounds::new(3, 2, 0, 0)
            },
            Bounds {
                wipes: 1,
                ..Bounds::new(3, 1, 1, 0)
            },
        ],
        invariants: &[DISK_FAULT_INVARIANTS, STANDALONE_INVARIANTS],
    },
    Spec {
        setting: LINKS,
        about: "everything, where servers find out with whom they can speak, rightly or wrongly",
        bounds: &[Bounds {
            link_failures: 1,
            ..Bounds::new(3, 1, 0, 0)
        }],
        invariants: &[SINGLE_WRITE_INVARIANTS, ELECTION_INVARIANTS],
    },
];

/// The model with this name.
pub fn find(name: &str) -> Option<&'static Spec> {
    ALL.iter().find(|spec| spec.setting.name == name)
}

impl Spec {
    /// The invariants that it checks, by id.
    pub fn invariants(&self) -> Vec<&'static str> {
        self.invariants.concat()
    }

    /// These bounds, if each of them can have an effect in this model.
    pub fn sensible(&self, bounds: Bounds) -> Result<Bounds, String> {
        let wipes = match self.setting.disks {
            Disks::Intact => bounds.wipes,
            Disks::Replaced | Disks::UsedAlone => 0, // Voters have disks, too.
        };
        let is_zab = self.setting.name == ZAB.name;
        if bounds.por && !is_zab {
            return Err("--por is for the model zab".to_owned());
        }
        Bounds { wipes, ..bounds }.sensible()?;
        Ok(bounds)
    }

    /// The protocol as it should be, within `bounds`.
    pub fn unmodified(&self, bounds: Bounds) -> Environment {
        Environment::new(
            self.setting,
            bounds,
            Mutant::Unmodified,
            &self.invariants(),
            true,
        )
    }
}
