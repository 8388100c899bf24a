//! The fault model for servers and disks: crashes, outages, disk errors and disk replacement.
//!
//! The possible results of a partly written save are defined in the `torn` module and not here, so
//! that the storage tests can check the real files against the same definition.
//!
//! Spec: `spec/0-assumptions.md`.

use super::action::{Action, CrashOutcome, OutageOutcome, on_disk};
use super::model::{Disks, Environment};
use super::state::{Budget, Process, Step, World, Writes};
use types::quorum::ServerSet;
use types::{Epoch, ServerId, Zxid};
use verification::prelude::*;
use verification::{Mutant, torn};
use zab::{DiskState, EpochRecord, Storage};

/// Appends the faults that can affect one running server. Outages and replacements of a voter's
/// disk depend on all servers, so they have their own functions.
pub fn of_server(
    model: &Environment,
    process: &Process,
    budget: &Budget,
    server: ServerId,
    actions: &mut Vec<Action>,
) {
    let variant = model.zab.mutant();
    if budget.crashes > 0 {
        let crash = |left| Action::Crash { server, left };
        actions.extend(CrashOutcome::all(variant, process).map(crash));
    }
    if budget.disk_errors > 0
        && let Some(after) = process.unsaved.first()
    {
        let torn = 0..=torn::between(variant, &process.disk, after).len();
        actions.extend(torn.map(|torn| Action::DiskError {
            server,
            torn: torn as u8,
        }));
    }
    if budget.wipes > 0 {
        let voter_disks_intact = model.setting.disks == Disks::Intact;
        if voter_disks_intact && may_lose_disk(model, server) {
            actions.push(Action::Wipe(server));
        }
        if model.setting.disks == Disks::UsedAlone {
            actions.push(Action::Alone(server));
        }
    }
}

/// Returns whether this model may wipe the disk of a server. Wiping an observer is always safe,
/// because an observer makes no promises.
pub fn may_lose_disk(model: &Environment, server: ServerId) -> bool {
    let config = &model.zab.config;
    model.setting.disks != Disks::Intact
        || config.membership.observers.contains(server)
        || model.zab.mutant() == Mutant::VoterDiskWiped
}

/// Appends the possible replacements of a voter's disk. A disk is replaced only while all other
/// servers have an intact disk and have joined an epoch.
pub fn replacements(model: &Environment, world: &World, actions: &mut Vec<Action>) {
    if world.budget.wipes == 0 || model.setting.disks != Disks::Replaced {
        return;
    }
    let is_intact = |id: &ServerId| {
        let disk = &world.server(*id).get().process.disk;
        disk.disk_state == DiskState::Intact && disk.current_epoch > Epoch(0)
    };
    for server in model.zab.config.membership.voters.iter() {
        let mut others = world.ids().filter(|id| *id != server);
        if world.server(server).state.is_some() && others.all(|id| is_intact(&id)) {
            actions.push(Action::Wipe(server));
        }
    }
}

/// The transaction that a server acknowledges to a client while it runs standalone.
pub const ALONE: u8 = 100;

/// Returns the disk of a server after it ran standalone, started its own epoch, and acknowledged
/// one write.
pub fn used_alone(disk: &Storage<Writes>, server: ServerId) -> Storage<Writes> {
    let mut disk = disk.clone();
    let Some(epoch) = disk.accepted_epoch.next() else {
        return disk;
    };
    disk.incarnation += 1;
    let term = EpochRecord {
        epoch,
        id: disk.epoch_id(server),
        after: disk.history.last_zxid(),
        voters: ServerSet::of(server),
    };
    disk.lineage = disk.lineage.begin(term);
    disk.disk_state = DiskState::Intact;
    disk.accepted_epoch = epoch;
    disk.current_epoch = epoch;
    disk.history.append(Zxid::new(epoch, 1), ALONE);
    disk
}

/// Returns the empty disk that replaces `disk`.
pub fn replaced(model: &Environment, disk: &Storage<Writes>) -> Storage<Writes> {
    let new = model.setting.disks.new_disk();
    match model.setting.disks {
        Disks::Intact => new,
        Disks::Replaced | Disks::UsedAlone => Storage {
            incarnation: disk.incarnation + 1,
            ..new
        },
    }
}

/// Appends every possible outage.
pub fn outage_actions(model: &Environment, world: &World, actions: &mut Vec<Action>) {
    if world.budget.outages > 0 && world.ids().any(|id| world.server(id).state.is_some()) {
        let all = OutageOutcome::all(model.zab.mutant(), world);
        actions.extend(all.into_iter().map(Action::Outage));
    }
}

/// Chooses one possible outage, or returns `None` if no outage is possible. `pick(n)` must return a
/// number below `n`.
pub fn random_outage(
    model: &Environment,
    world: &World,
    mut pick: impl FnMut(usize) -> usize,
) -> Option<OutageOutcome> {
    let mut outage = OutageOutcome::ALL_DOWN;
    if world.budget.outages == 0 {
        return None;
    }
    for server in world.ids() {
        let process = world.server(server);
        if process.state.is_some() {
            let all = CrashOutcome::all(model.zab.mutant(), process.get());
            let all: Vec<_> = all.filter(CrashOutcome::fits_in_a_byte).collect();
            outage = outage.with(server, all[pick(all.len())]);
        }
    }
    (outage != OutageOutcome::ALL_DOWN).then_some(outage)
}

/// Returns whether an outage with this outcome is possible in `world`.
pub fn is_possible_outage(model: &Environment, world: &World, outage: OutageOutcome) -> bool {
    let left: Vec<_> = outage.of_servers().collect();
    let of_server = |id| left.iter().find(|(server, _)| *server == id);
    let fits = |id| {
        let process = world.server(id);
        match (of_server(id), &process.state) {
            (Some((_, left)), Some(_)) => {
                CrashOutcome::all(model.zab.mutant(), process.get()).any(|other| other == *left)
            }
            (None, None) => true,
            (Some(_), None) | (None, Some(_)) => false,
        }
    };
    world.budget.outages > 0 && !left.is_empty() && world.ids().all(fits)
}

/// Returns the disk contents of a server after a crash.
pub fn disk_after(variant: Mutant, process: &Process, left: CrashOutcome) -> Storage<Writes> {
    let kept = usize::from(left.kept);
    let before = on_disk(process, kept);
    match left.torn {
        0 => before.clone(),
        torn => torn::between(variant, before, &process.unsaved[kept])
            .swap_remove(usize::from(torn) - 1),
    }
}

/// Returns the step that stops a server and leaves it with `disk`.
pub fn down(disk: Storage<Writes>) -> Step {
    Step::of(Process {
        disk,
        unsaved: Vec::new(),
        state: None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a storage whose history has these counters in epoch 1.
    fn storage(counters: &[u8]) -> Storage<Writes> {
        let mut storage = Storage::default();
        for counter in counters {
            let zxid = Zxid::new(Epoch(1), u32::from(*counter));
            storage.history.append(zxid, *counter);
        }
        storage
    }

    #[test]
    fn crash_keeps_a_prefix_of_pending_saves_and_may_tear_the_next() {
        let process = Process {
            disk: storage(&[1]),
            unsaved: vec![storage(&[1, 2]), storage(&[1, 2, 3, 4])],
            state: None,
        };
        let variant = Mutant::Unmodified;
        let all: Vec<_> = CrashOutcome::all(variant, &process)
            .map(|left| disk_after(variant, &process, left))
            .collect();
        let expected = [
            storage(&[1]),
            storage(&[1, 2]),
            storage(&[1, 2, 3]),
            storage(&[1, 2, 3, 4]),
        ];
        assert_eq!(all, expected);
    }

    #[test]
    fn outage_stores_one_crash_outcome_per_server() {
        let (first, third) = (
            CrashOutcome { kept: 0, torn: 0 },
            CrashOutcome { kept: 2, torn: 1 },
        );
        let outage = OutageOutcome::ALL_DOWN
            .with(ServerId(1), first)
            .with(ServerId(3), third);
        let summary: Vec<_> = outage.of_servers().collect();
        assert_eq!(summary, [(ServerId(1), first), (ServerId(3), third)]);
    }
}
