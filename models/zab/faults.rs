//! The fault model for servers and disks: crashes, outages, disk errors and disk replacement.
//!
//! The possible results of a partly written save are defined in the `torn` module and not here, so
//! that the storage tests can check the real files against the same definition.
//!
//! Spec: `spec/0-assumptions.md`.

use super::model::{Action, Disks, Environment};
use super::state::{Budget, Process, World, Writes};
use super::transition::Step;
use types::quorum::ServerSet;
use types::{Epoch, ServerId, Zxid};
use zab::{DiskState, EpochRecord, Mutant, Storage, torn};

/// The part of a server's pending saves that survives a crash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CrashOutcome {
    /// The number of pending saves that are completely durable, counted from the oldest.
    pub kept: u8,
    /// The state of the next save: 0 if none of it was written, otherwise the 1-based index of an
    /// intermediate disk state.
    pub torn: u8,
}

impl CrashOutcome {
    /// Encodes the outcome as a number for cache keys.
    pub fn code(self) -> u16 {
        u16::from_le_bytes([self.kept, self.torn])
    }

    /// Returns whether the outcome fits in one byte of [`OutageOutcome`].
    fn has_digits(&self) -> bool {
        self.kept <= 14 && self.torn <= 15
    }

    /// Returns every possible outcome of a crash of this server.
    fn all(variant: Mutant, process: &Process) -> impl Iterator<Item = Self> + '_ {
        (0..=process.unsaved.len()).flat_map(move |kept| {
            let before = on_disk(process, kept);
            let next = process.unsaved.get(kept);
            let torn = next.map_or(0, |after| torn::between(variant, before, after).len());
            let left = move |torn| Self {
                kept: kept as u8,
                torn: torn as u8,
            };
            (0..=torn).map(left)
        })
    }
}

/// The [`CrashOutcome`] of each server in an outage. Each server has one byte, with `kept` in the
/// high four bits and `torn` in the low four bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OutageOutcome(u64);

impl OutageOutcome {
    /// The byte for a server that was already down.
    const DOWN: u8 = 0xff;
    const ALL_DOWN: Self = Self(u64::MAX);

    fn with(self, server: ServerId, left: CrashOutcome) -> Self {
        let mut bytes = self.0.to_le_bytes();
        bytes[usize::from(server.0) - 1] = left.kept.min(14) << 4 | left.torn.min(15);
        Self(u64::from_le_bytes(bytes))
    }

    /// Returns each server that was up, with the outcome of its crash.
    pub fn of_servers(self) -> impl Iterator<Item = (ServerId, CrashOutcome)> {
        let bytes = (1..).zip(self.0.to_le_bytes());
        let up = bytes.filter(|(_, byte)| *byte != Self::DOWN);
        up.map(|(id, byte)| {
            let (kept, torn) = (byte >> 4, byte & 15);
            (ServerId(id), CrashOutcome { kept, torn })
        })
    }

    /// Splits the outage into one crash for each server that was up.
    pub fn crashes(self) -> impl Iterator<Item = Action> {
        self.of_servers()
            .map(|(server, left)| Action::Crash { server, left })
    }

    fn all(variant: Mutant, world: &World) -> Vec<Self> {
        let mut all = vec![Self::ALL_DOWN];
        for server in world.ids() {
            let process = world.server(server);
            if process.state.is_some() {
                all = all
                    .iter()
                    .flat_map(|outage| {
                        CrashOutcome::all(variant, process.get())
                            .map(|left| outage.with(server, left))
                    })
                    .collect();
            }
        }
        all
    }
}

/// Appends the faults that can affect one running server.
pub fn of_server(
    model: &Environment,
    process: &Process,
    budget: &Budget,
    server: ServerId,
    actions: &mut Vec<Action>,
) {
    let variant = model.zab.config.variant;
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
        || config.variant == Mutant::VoterDiskWiped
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
        let all = OutageOutcome::all(model.zab.config.variant, world);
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
            let all = CrashOutcome::all(model.zab.config.variant, process.get());
            let all: Vec<_> = all.filter(CrashOutcome::has_digits).collect();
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
                CrashOutcome::all(model.zab.config.variant, process.get())
                    .any(|other| other == *left)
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

/// Returns the disk contents after the oldest `kept` pending saves are durable.
fn on_disk(process: &Process, kept: usize) -> &Storage<Writes> {
    match kept {
        0 => &process.disk,
        kept => &process.unsaved[kept - 1],
    }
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
