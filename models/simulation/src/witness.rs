//! The situations that a large simulation must reach. Otherwise a check could pass without effect.

use crate::promises::Promise;
use keepright_zab::{ElectionReason, Ignored, StepOutcome, TransferReason};
use serde::{Deserialize, Serialize};

macro_rules! witnesses {
    ($($name:ident: $text:literal,)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        pub enum Witness { $($name),* }

        impl Witness {
            pub const ALL: &[Self] = &[$(Self::$name),*];

            /// Returns the name in a report, in the plural.
            pub fn text(self) -> &'static str {
                match self { $(Self::$name => $text),* }
            }
        }
    };
}

witnesses! {
    Write: "acknowledged writes",
    Expiry: "expired sessions",
    Event: "delivered watch events",
    DegradedQuorum: "quorums that served while a voter was faulty",
    FailureWhileReady: "failures while all voters served",
    Rivals: "periods with two leading servers",
    Cleanup: "full ensembles that were restarted and cleaned up",
    LockWhileFull: "locks that were taken beside a client that had filled the ensemble",
    DiskBehind: "runs in which a disk lacked a commit",
    SlowCatchUp: "learners that needed over a second to catch up",
    Election: "elected leaders",
    Snapshot: "transferred snapshots",
    RetainedLog: "logs retained for a learner",
    ParallelRead: "reads that bypassed the event loop",
    Gap: "messages after a gap",
    Duplicate: "duplicate messages",
    StaleEpoch: "messages of another epoch",
    Divergence: "messages of a diverged server",
    NotEstablished: "epochs that were not established in time",
    StalledLeader: "leaders with a stalled disk",
    BetterLeader: "leader transfers to a requested, closer or preferred server",
    RemovedLeader: "removed leaders",
    CleanExit: "clean exits",
    FatalDiskError: "exits after a disk error",
    UncleanRecovery: "recoveries with a warning",
    Restore: "restored backups",
    LiveBackup: "backups of running servers",
}

impl Witness {
    /// Returns the situation that tests a promise.
    pub fn of_promise(promise: Promise) -> Self {
        match promise {
            Promise::Consistency => Self::Write,
            Promise::Sessions | Promise::Expiry => Self::Expiry,
            Promise::Availability => Self::DegradedQuorum,
            Promise::Readiness => Self::FailureWhileReady,
            Promise::OneEnsemble => Self::Rivals,
            Promise::Capacity => Self::Cleanup,
            Promise::Events => Self::Event,
            Promise::Durability => Self::DiskBehind,
            Promise::CatchUp => Self::SlowCatchUp,
            Promise::StableLeader => Self::Election,
        }
    }

    pub fn of_outcome(outcome: &StepOutcome) -> Option<Self> {
        Some(match outcome {
            StepOutcome::Ignored(Ignored::Gap) => Self::Gap,
            StepOutcome::Ignored(Ignored::Duplicate) => Self::Duplicate,
            StepOutcome::Ignored(Ignored::StaleEpoch) => Self::StaleEpoch,
            StepOutcome::Ignored(Ignored::Diverged) => Self::Divergence,
            StepOutcome::StartedElection(ElectionReason::NotEstablished) => Self::NotEstablished,
            StepOutcome::StartedElection(ElectionReason::LeaderTransfer(
                _,
                TransferReason::StalledDisk,
            )) => Self::StalledLeader,
            StepOutcome::StartedElection(ElectionReason::LeaderTransfer(
                _,
                TransferReason::Distance
                | TransferReason::Loss
                | TransferReason::Members
                | TransferReason::Priority
                | TransferReason::Requested,
            )) => Self::BetterLeader,
            StepOutcome::StartedElection(ElectionReason::Removed) => Self::RemovedLeader,
            _ => return None,
        })
    }
}
