//! The fault model for servers and disks: crashes, outages, disk errors and disk replacement.
//!
//! The possible results of a partly written save are defined in the `torn` module and not here, so
//! that the storage tests can check the real files against the same definition.
//!
//! Spec: `spec/verification/zab-models.md`.

use super::action::{Action, OutageOutcome};
use super::bootstrap;
use super::model::{Disks, Environment};
use super::state::{Budget, Process, World, Writes};
use keepright_properties::Mutant;
use keepright_properties::prelude::*;
use keepright_properties::runtime::{Input, Runtime};
use keepright_types::quorum::{Membership, ServerSet};
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_zab::{DiskState, Elections, Feature, Msg, Startup, Storage, Zab};

/// Appends the faults that can affect one running server. Outages and replacements of a voter's
/// disk depend on all servers, so they have their own functions.
pub fn of_server(
    model: &Environment,
    process: &Process,
    budget: &Budget,
    server: ServerId,
    actions: &mut Vec<Action>,
) {
    let outcomes = || process.crash_outcomes(model.zab.mutant());
    if budget.crashes > 0 {
        actions.extend(outcomes().map(|left| Action::Crash { server, left }));
    }
    if budget.disk_errors > 0 && !process.unsaved.is_empty() {
        let of_oldest = outcomes().map_while(|left| (left.kept == 0).then_some(left.torn));
        actions.extend(of_oldest.map(|torn| Action::DiskError { server, torn }));
    }
    if budget.wipes > 0 && model.setting.disks == Disks::Intact && may_lose_disk(model, server) {
        actions.push(Action::Wipe(server));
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
/// servers have an intact disk and have joined an epoch. The models of the bootstrap rule have
/// weaker assumptions, and append their own actions instead.
pub fn replacements(model: &Environment, world: &World, actions: &mut Vec<Action>) {
    if model.setting.bootstrap.is_some() {
        return bootstrap::actions(model, world, actions);
    }
    if world.budget.wipes == 0 || model.setting.disks == Disks::Intact {
        return;
    }
    let runs_alone = model.setting.disks == Disks::UsedAlone;
    let is_intact = |id: &ServerId| {
        let disk = &world.server(*id).get().process.disk;
        // Only a transaction binds a server to its ensemble.
        let is_bound = !runs_alone || disk.end() > Zxid::ZERO;
        disk.disk_state == DiskState::Intact && disk.current_epoch > Epoch(0) && is_bound
    };
    for server in model.zab.config.membership.voters.iter() {
        let mut others = world.ids().filter(|id| *id != server);
        if world.server(server).state.is_some() && others.all(|id| is_intact(&id)) {
            actions.push(if runs_alone {
                Action::Alone(server)
            } else {
                Action::Wipe(server)
            });
        }
    }
}

/// The transaction that a server acknowledges to a client while it runs standalone.
pub const ALONE: u8 = 100;

/// Returns the disk of a server after it has run standalone. If it refuses to start from `disk`, the
/// operator gives it an empty one.
pub fn used_alone(model: &Environment, disk: &Storage<Writes>, id: ServerId) -> Storage<Writes> {
    let mut next = replaced(model, disk);
    if Startup::new(id, None).admit(disk).is_ok() {
        next = Storage {
            incarnation: next.incarnation,
            ..disk.clone()
        };
    }
    run_alone(&model.zab, next, id)
}

/// Runs `zab` as a standalone server until it has acknowledged one write, and returns its disk.
pub fn run_alone(zab: &Zab<Writes>, mut disk: Storage<Writes>, id: ServerId) -> Storage<Writes> {
    disk.disk_state = Startup::new(id, None).disk_state(&disk);
    let mut zab = zab.clone();
    zab.config.membership = Membership::majority(ServerSet::of(id));
    zab.config.elections = Elections::External;
    zab.config = zab
        .config
        .without(&[Feature::Bootstrap, Feature::Consultation]);
    let runtime = Runtime {
        zab: &zab,
        id,
        pending_saves: false,
        checks_refinement: false,
        on_handled: &|_, _, _| {},
    };
    let inputs = [Msg::Elected(id), Msg::Propose(vec![ALONE])].map(Input::Local);
    let started = runtime.start(&disk).map(|it| it.process);
    let last = inputs.into_iter().fold(started, |process, input| {
        Some(runtime.handle(&process?, &[input])?.0.process)
    });
    last.map_or(disk, |it| it.disk)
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

#[cfg(test)]
mod tests {
    use super::*;
    use keepright_properties::CrashOutcome;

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
        let mutant = Mutant::Unmodified;
        let all: Vec<_> = process
            .crash_outcomes(mutant)
            .map(|left| process.disk_after(mutant, left))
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
        let first = CrashOutcome { kept: 0, torn: 0 };
        let third = CrashOutcome { kept: 2, torn: 1 };
        let outage = OutageOutcome::ALL_DOWN
            .with(ServerId(1), first)
            .with(ServerId(3), third);
        let summary: Vec<_> = outage.of_servers().collect();
        assert_eq!(summary, [(ServerId(1), first), (ServerId(3), third)]);
    }
}
