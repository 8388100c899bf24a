//! The catalogue of Zab models, with the settings, invariants and recorded bounds of each.

use super::bootstrap;
use super::bounds::{Bounds, BoundsError, Weights};
use super::features::*;
use super::model::{Disks, Environment, Setting};
use keepright_properties::Mutant;
use keepright_properties::invariants::Group;
use keepright_zab::Elections;

/// The definition of a model.
pub struct Spec {
    /// The name and the options of the model.
    pub setting: Setting,
    /// A few words for the overview that `check` prints.
    pub subject: &'static str,
    /// A one-line description for `check list`.
    pub about: &'static str,
    /// The configurations that `check --all` searches.
    pub bounds: &'static [Bounds],
    /// The groups of invariants that the model checks.
    invariants: &'static [Group],
}

const ELECTION: Setting = Setting {
    name: "election",
    start_down: true,
    election_alone: true,
    ..ENSEMBLE
};

const ZAB: Setting = Setting {
    name: "zab",
    elections: Elections::External,
    symmetry: true,
    ..ENSEMBLE
};

const ENSEMBLE: Setting = Setting {
    name: "ensemble",
    elections: Elections::Held,
    start_down: false,
    election_alone: false,
    symmetry: false,
    bootstrap: None,
    consultation: false,
    disks: Disks::Intact,
    links: false,
    health: false,
    flow_control: false,
    delays: false,
    strict_reconfig: false,
    whole_phases: false,
};

const PHASES: Setting = Setting {
    name: "reconfig",
    whole_phases: true,
    ..ZAB
};

const REPLACED: Setting = Setting {
    name: "replaced",
    disks: Disks::Replaced,
    ..ZAB
};

const JOINING: Setting = Setting {
    name: "joining",
    strict_reconfig: true,
    ..REPLACED
};

const ALONE: Setting = Setting {
    name: "alone",
    disks: Disks::UsedAlone,
    ..ZAB
};

const BOOTSTRAP: Setting = Setting {
    name: "bootstrap",
    bootstrap: Some(bootstrap::BOUNDED),
    disks: Disks::Replaced,
    ..ENSEMBLE
};

const STRICT: Setting = Setting {
    name: "strict",
    bootstrap: Some(bootstrap::STRICT),
    ..BOOTSTRAP
};

const LINKS: Setting = Setting {
    name: "links",
    links: true,
    ..ENSEMBLE
};

const HEALTH: Setting = Setting {
    name: "health",
    health: true,
    ..ENSEMBLE
};

const PROGRESS: Setting = Setting {
    name: "progress",
    flow_control: true,
    symmetry: false,
    ..ZAB
};

/// The features of a server, except for consultation and the rules of the first start. Those rules
/// would multiply the number of states by twenty, so only [`FRESH`] has them.
const PRODUCTION: Setting = Setting {
    name: "production",
    flow_control: true,
    delays: true,
    strict_reconfig: true,
    ..ENSEMBLE
};

const FRESH: Setting = Setting {
    name: "fresh",
    consultation: true,
    bootstrap: Some(bootstrap::BOUNDED),
    disks: Disks::Replaced,
    ..PRODUCTION
};

/// Three epochs of two writes each. The fourth epoch forgets the second.
const FORGOTTEN_EPOCH: Bounds = Bounds {
    max_counter: 2,
    ..Bounds::new(2, 6, 0, 0)
};

/// Every model, in the order in which `check --all` runs them.
///
/// A configuration earns its time by what it can detect. Tests verify that the case of each mutant
/// lies within one of them.
pub const ALL: &[Spec] = &[
    Spec {
        setting: ELECTION,
        subject: "leader election",
        about: "leader election only, with every order of starts, crashes and restarts",
        bounds: &[
            Bounds::new(3, 0, 0, 1),
            Bounds::new(3, 0, 1, 1),
            Bounds::new(3, 0, 0, 1).with_late_statuses(),
        ],
        invariants: &[Group::Election],
    },
    Spec {
        setting: ZAB,
        subject: "discovery, synchronization and broadcast",
        about: "discovery, synchronization and broadcast, with an oracle that may elect any server",
        bounds: &[
            // Leader changes, crashes and writes.
            Bounds::new(3, 1, 1, 0),
            Bounds::new(3, 1, 0, 1),
            Bounds::new(3, 1, 2, 0).with_por(),
            Bounds::new(3, 2, 1, 1).with_por(),
            Bounds::new(3, 2, 2, 0).with_por(),
            Bounds::new(3, 3, 1, 0),
            Bounds::new(3, 1, 1, 0).with(COUNTER).with_por(),
            Bounds::new(3, 1, 1, 0).with(LINK_FAILURE).with_por(),
            // A longer history, and epochs that outgrow 16 and 31 bits.
            Bounds::new(2, 5, 0, 0),
            Bounds::new(3, 1, 1, 0).with_accepted_epoch(0xfffe),
            Bounds::new(3, 1, 1, 0).with_accepted_epoch(0x7fff_fffe),
            // Other quorums.
            Bounds::new(4, 1, 1, 0),
            Bounds::new(5, 1, 0, 0),
            Bounds::new(5, 0, 1, 0),
            Bounds {
                weights: Weights::of_three([3, 1, 1]),
                ..Bounds::new(3, 1, 1, 0)
            },
            Bounds {
                weights: Weights::TWO_GROUPS,
                ..Bounds::new(3, 1, 1, 0)
            },
            // Saves that take time, and that a fault can lose.
            Bounds::new(3, 1, 1, 1).with(PENDING).with_por(),
            Bounds::new(3, 1, 2, 0).with(PENDING).with_por(),
            Bounds::new(3, 1, 0, 0).with(OUTAGE | PENDING).with_por(),
            Bounds::new(3, 1, 0, 0).with(DISK_ERROR),
            Bounds::new(2, 2, 2, 0).with(PENDING | WEIGHTS),
            Bounds::new(2, 2, 0, 0).with(SNAPSHOT | DISK_ERROR | COUNTER),
            // Batches, of which a server can receive, save or commit only a part.
            Bounds::new(3, 1, 0, 0).with(BATCHES),
            Bounds::new(2, 1, 1, 1).with(BATCHES | PENDING),
            Bounds::new(1, 2, 0, 0).with(BATCHES | OBSERVER | SNAPSHOT),
            Bounds {
                max_counter: 3,
                ..Bounds::new(2, 2, 0, 0).with(BATCHES)
            },
            // Snapshots.
            Bounds::new(3, 2, 1, 0).with(SNAPSHOT).with_por(),
            Bounds::new(3, 2, 0, 1).with(SNAPSHOT | PENDING).with_por(),
            // Observers.
            Bounds::new(3, 1, 1, 0).with(OBSERVER),
            Bounds::new(3, 1, 0, 0).with(OBSERVER | WIPE),
            Bounds::new(2, 2, 0, 1).with(OBSERVER | WIPE),
            Bounds::new(2, 1, 0, 0).with(OBSERVER | DISK_ERROR),
            Bounds::new(1, 2, 0, 0).with(OBSERVER | SNAPSHOT | WIPE | LINK_FAILURE | PENDING),
            // Reconfiguration with every order of messages. The model reconfig has more servers.
            Bounds::new(3, 1, 1, 0).with_reconfiguration(1, 1, 2),
            Bounds::new(3, 1, 1, 0).with_reconfiguration(1, 1, 1),
            Bounds::new(2, 1, 1, 0)
                .with_reconfiguration(1, 2, 3)
                .with_por(),
            Bounds::new(2, 1, 0, 1)
                .with_reconfiguration(1, 2, 3)
                .with_por(),
            Bounds::new(2, 2, 0, 0)
                .with(SNAPSHOT)
                .with_reconfiguration(1, 2, 3)
                .with_por(),
            Bounds::new(2, 2, 1, 0)
                .with(SNAPSHOT)
                .with_reconfiguration(2, 1, 1),
            Bounds::new(2, 1, 0, 0)
                .with(COUNTER)
                .with_reconfiguration(1, 2, 3)
                .with_por(),
            Bounds::new(2, 1, 1, 1).with(PENDING | RECONFIG),
            Bounds::new(1, 1, 1, 1)
                .with(PENDING)
                .with_reconfiguration(1, 2, 2)
                .with_por(),
            Bounds::new(1, 1, 0, 0).with(OBSERVER | SNAPSHOT | LINK_FAILURE | RECONFIG),
            // Pairs of features.
            Bounds::new(2, 2, 0, 0).with(SNAPSHOT | WEIGHTS | PENDING),
            Bounds::new(2, 2, 0, 0).with(OUTAGE | PENDING),
            Bounds::new(2, 2, 0, 0).with(LINK_FAILURE | DISK_ERROR | COUNTER),
            Bounds::new(2, 1, 0, 0).with(OBSERVER | WIPE | LINK_FAILURE | WEIGHTS),
            Bounds::new(1, 2, 0, 0).with(SNAPSHOT | DISK_ERROR | WEIGHTS | RECONFIG),
        ],
        invariants: &[
            Group::SingleWrite,
            Group::MultiWrite,
            Group::ThreeEpoch,
            Group::Rule,
        ],
    },
    Spec {
        setting: PHASES,
        subject: "growing, shrinking and replacing voters",
        about: "the model zab with up to five voters that change, and a whole phase in each step",
        bounds: &[
            // Grow from three voters to five.
            Bounds::new(3, 1, 1, 0).with_reconfiguration(1, 1, 5),
            // Replace one of three: by a new server, by an observer, and back again.
            Bounds::new(3, 2, 1, 0).with_voters(1, &[1, 2, 4], &[]),
            Bounds::new(3, 1, 1, 0)
                .with(OBSERVER)
                .with_reconfiguration(1, 2, 4),
            Bounds::new(3, 2, 1, 0).with_voters(1, &[1, 2, 4], &[1, 2, 3]),
            // Replace two of three by one, and shrink three voters to two after a write.
            Bounds::new(3, 2, 1, 0).with_voters(1, &[1, 4], &[]),
            Bounds::new(3, 2, 1, 0)
                .with(SNAPSHOT)
                .with_reconfiguration(2, 1, 2),
        ],
        invariants: &[Group::Quorum],
    },
    Spec {
        setting: ENSEMBLE,
        subject: "all four phases together",
        about: "all four phases, with the real leader election",
        bounds: &[
            Bounds::new(3, 1, 0, 0),
            Bounds::new(3, 0, 0, 1).with_por(),
            Bounds::new(3, 0, 1, 0).with_por(),
            Bounds::new(2, 2, 1, 1),
            Bounds::new(3, 0, 0, 0).with_late_statuses(),
            Bounds::new(2, 1, 1, 1).with_late_statuses(),
            Bounds::new(2, 2, 1, 1).with(PENDING).with_por(),
            Bounds::new(2, 1, 0, 0).with(OBSERVER),
            Bounds::new(2, 1, 0, 0).with_reconfiguration(1, 2, 3),
            Bounds {
                malformed_votes: 1,
                ..Bounds::new(2, 1, 1, 1)
            },
        ],
        invariants: &[Group::SingleWrite, Group::MultiWrite, Group::Election],
    },
    Spec {
        setting: REPLACED,
        subject: "voters whose disks are replaced",
        about: "the model zab, with the disk of one voter replaced by an empty one",
        bounds: &[
            Bounds::new(3, 1, 0, 0).with(WIPE).with_por(),
            Bounds::new(3, 0, 1, 0).with(WIPE).with_por(),
            Bounds::new(3, 1, 1, 0).with(WIPE).with_por(),
            Bounds::new(2, 1, 0, 0)
                .with(WIPE)
                .with_reconfiguration(1, 2, 3)
                .with_por(),
            Bounds::new(2, 2, 0, 0).with(SNAPSHOT | WIPE),
            Bounds::new(2, 1, 0, 0)
                .with(WIPE | DISK_ERROR | RECONFIG)
                .with_por(),
            Bounds::new(2, 1, 0, 0).with(WIPE | LINK_FAILURE | DISK_ERROR | COUNTER),
            FORGOTTEN_EPOCH.with(WIPE),
        ],
        invariants: &[
            Group::DiskFault,
            Group::ReplacedDisk,
            Group::Recovery,
            Group::Lineage,
        ],
    },
    Spec {
        setting: JOINING,
        subject: "new servers that become voters",
        about: "the model zab, with new servers that start with empty disks and become voters",
        bounds: &[
            Bounds::new(1, 1, 0, 1)
                .with(PENDING)
                .with_reconfiguration(1, 1, 2)
                .with_por(),
            Bounds::new(1, 2, 0, 1)
                .with_reconfiguration(2, 1, 2)
                .with_por(),
            Bounds::new(2, 1, 0, 0)
                .with_reconfiguration(1, 1, 3)
                .with_por(),
        ],
        invariants: &[Group::DiskFault, Group::Joining],
    },
    Spec {
        setting: BOOTSTRAP,
        subject: "first starts and stale configurations",
        about: "all four phases from empty disks, with lost disks and stale configuration files",
        bounds: &[
            Bounds::new(3, 0, 0, 0).with_por(),
            Bounds::new(3, 0, 0, 0)
                .with(WIPE)
                .with_max_epoch(1)
                .with_por(),
            // The first server of a grown ensemble is a quorum of its own configuration.
            Bounds::new(1, 1, 0, 0).with(WIPE | RECONFIG).with(WIPE),
            // Only an observer keeps the data.
            Bounds::new(1, 1, 0, 0).with(OBSERVER | WIPE),
            Bounds::new(2, 1, 1, 0).with(WIPE).with(WIPE),
            Bounds::new(2, 1, 0, 0).with(WIPE).with(WIPE),
            Bounds::new(2, 1, 0, 1).with(WIPE | PENDING),
            FORGOTTEN_EPOCH.with(WIPE),
        ],
        invariants: &[Group::Bootstrap, Group::Lineage],
    },
    Spec {
        setting: STRICT,
        subject: "first starts that wait for every voter",
        about: "the model bootstrap, with bootstrapWait=forever and no assumption about time",
        bounds: &[
            Bounds::new(3, 0, 0, 0)
                .with(WIPE)
                .with_max_epoch(1)
                .with_por(),
            Bounds::new(2, 1, 1, 0).with(WIPE).with(WIPE),
        ],
        invariants: &[Group::Bootstrap],
    },
    Spec {
        setting: ALONE,
        subject: "a server that was run standalone",
        about: "the model zab, with one server that runs standalone for a while",
        bounds: &[
            Bounds::new(2, 1, 0, 0).with(WIPE).with_por(),
            Bounds::new(3, 1, 0, 0).with(WIPE).with_por(),
            Bounds::new(2, 2, 1, 0).with(WIPE).with_por(),
        ],
        invariants: &[Group::DiskFault, Group::Standalone],
    },
    Spec {
        setting: LINKS,
        subject: "partial network partitions",
        about: "all four phases, with right or wrong reports about which peers are reachable",
        bounds: &[Bounds::new(3, 1, 0, 0).with(LINK_FAILURE).with_por()],
        invariants: &[Group::SingleWrite, Group::Election],
    },
    Spec {
        setting: HEALTH,
        subject: "hung disks and leadership transfer",
        about: "all four phases, with right or wrong reports about disks and transfers",
        bounds: &[
            Bounds::new(3, 0, 0, 0)
                .with(LINK_FAILURE)
                .with_max_epoch(2)
                .with_por(),
            Bounds::new(2, 1, 1, 0)
                .with(LINK_FAILURE)
                .with_max_epoch(2)
                .with_por(),
            Bounds::new(3, 1, 0, 0),
            Bounds::new(3, 0, 1, 0).with_max_epoch(2).with_por(),
        ],
        invariants: &[Group::SingleWrite, Group::Election],
    },
    Spec {
        setting: PROGRESS,
        subject: "stalled learners and gap repair",
        about: "the model zab with flow control: stalled learners, gap repair and a bounded log",
        bounds: &[
            Bounds::new(2, 2, 0, 0).with(SNAPSHOT | WEIGHTS | PENDING),
            Bounds::new(1, 2, 0, 0).with(OBSERVER | SNAPSHOT | LINK_FAILURE),
            Bounds::new(2, 2, 1, 0),
        ],
        invariants: &[Group::Progress],
    },
    Spec {
        setting: PRODUCTION,
        subject: "elections, flow control and batches",
        about: "all four phases, with the real election, flow control and batches",
        bounds: &[
            Bounds::new(3, 1, 0, 0)
                .with(BATCHES | LINK_FAILURE)
                .with_por(),
            Bounds::new(3, 0, 0, 1).with_por(),
            Bounds::new(3, 1, 0, 1).with_por(),
            Bounds::new(2, 1, 1, 0)
                .with(BATCHES | LINK_FAILURE | PENDING)
                .with_por(),
            Bounds::new(2, 1, 0, 1)
                .with(BATCHES | LINK_FAILURE | PENDING)
                .with_por(),
            Bounds::new(2, 1, 1, 1).with(PENDING).with_por(),
            Bounds::new(2, 2, 0, 0).with(BATCHES | LINK_FAILURE),
        ],
        invariants: &[Group::SingleWrite, Group::Batch, Group::Election],
    },
    Spec {
        setting: FRESH,
        subject: "the same from empty disks",
        about: "the model production from empty disks, with the bootstrap rule and epoch ids",
        bounds: &[
            Bounds::new(3, 0, 0, 0).with_por(),
            Bounds::new(2, 1, 0, 1).with(BATCHES | LINK_FAILURE),
            Bounds::new(2, 1, 1, 0).with(BATCHES | LINK_FAILURE),
            Bounds::new(2, 1, 1, 1).with(BATCHES | LINK_FAILURE),
            Bounds::new(2, 0, 1, 0).with(WEIGHTS),
        ],
        invariants: &[Group::DiskFault, Group::ReplacedDisk],
    },
];

/// Returns the model with this name.
pub fn find(name: &str) -> Option<&'static Spec> {
    ALL.iter().find(|spec| spec.setting.name == name)
}

impl Spec {
    /// Returns the ids of the invariants that the model checks.
    pub fn invariants(&self) -> Vec<&'static str> {
        let mut ids = Group::ids(self.invariants);
        // An election alone takes no action of the abstract specification.
        ids.extend((!self.setting.election_alone).then_some(keepright_properties::refinement::ID));
        ids
    }

    /// Returns `bounds` if each of them can have an effect in this model.
    ///
    /// # Errors
    /// Returns the first bound that cannot, or that contradicts another one.
    pub fn validate(&self, bounds: Bounds) -> Result<Bounds, BoundsError> {
        let wipes = match self.setting.disks {
            Disks::Intact => bounds.wipes,
            // A second fault could defeat the guarantee that this model checks.
            _ if self.setting.strict_reconfig => bounds.wipes,
            // These models wipe voters, so they need no observer.
            Disks::Replaced | Disks::UsedAlone => 0,
        };
        if bounds.por && self.setting.whole_phases {
            return Err(BoundsError::PorModel);
        }
        if bounds.late_statuses && self.setting.elections == Elections::External {
            return Err(BoundsError::LateStatusesModel);
        }
        let of_phases = Bounds {
            observers: bounds.observers,
            snapshots: bounds.snapshots,
            weights: bounds.weights,
            reconfigure: bounds.reconfigure,
            unreduced: bounds.unreduced,
            ..Bounds::new(bounds.servers, bounds.writes, bounds.timeouts, 0)
        };
        if self.setting.whole_phases && bounds != of_phases {
            return Err(BoundsError::PhaseBounds);
        }
        Bounds { wipes, ..bounds }.validate()?;
        Ok(bounds)
    }

    /// Builds the model of the unmodified protocol within `bounds`.
    pub fn unmodified(&self, bounds: Bounds) -> Environment {
        let ids = self.invariants();
        Environment::new(self.setting, bounds, Mutant::Unmodified, &ids, true)
    }
}
