//! What can happen to servers and their disks.
//!
//! Spec: `spec/0-assumptions.md`, "Crashes and saves". What it must never do: say by itself what a save that is torn leaves on
//! a disk: the tests of `src/storage/` know nothing of that.

use super::model::{Action, Disks, Environment};
use super::state::{Budget, Process, World, Writes};
use super::transition::Step;
use types::quorum::ServerSet;
use types::{Epoch, ServerId, Zxid};
use zab::{DiskState, EpochRecord, Mutant, Storage, torn};

/// What a crash leaves of the pending saves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CrashOutcome {
    /// So many of the oldest turn out to be durable.
    pub kept: u8,
    /// How the next one is found: 0 if not at all, or one of the states of the disk on the way to it.
    pub torn: u8,
}

impl CrashOutcome {
    /// A number for it.
    pub fn code(self) -> u16 {
        u16::from_le_bytes([self.kept, self.torn])
    }

    /// Whether [`OutageOutcome`] has room for it.
    fn has_digits(&self) -> bool {
        self.kept <= 14 && self.torn <= 15
    }

    /// Everything that a crash of a server can leave.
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

/// What an outage leaves of the pending saves of each server that is up: a byte for each, of two
/// digits in base 16.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OutageOutcome(u64);

impl OutageOutcome {
    /// The byte of a server that was down.
    const DOWN: u8 = 0xff;
    const ALL_DOWN: Self = Self(u64::MAX);

    fn with(self, server: ServerId, left: CrashOutcome) -> Self {
        let mut bytes = self.0.to_le_bytes();
        bytes[usize::from(server.0) - 1] = left.kept.min(14) << 4 | left.torn.min(15);
        Self(u64::from_le_bytes(bytes))
    }

    /// Each server that was up, and what is left of its pending saves.
    pub fn of_servers(self) -> impl Iterator<Item = (ServerId, CrashOutcome)> {
        let bytes = (1..).zip(self.0.to_le_bytes());
        let up = bytes.filter(|(_, byte)| *byte != Self::DOWN);
        up.map(|(id, byte)| {
            let (kept, torn) = (byte >> 4, byte & 15);
            (ServerId(id), CrashOutcome { kept, torn })
        })
    }

    /// The outage as crashes, one for each server that was up.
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

/// The faults that can happen to a server that is up.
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

/// Whether something may happen to the disk of a server: an observer has promised nothing.
pub fn may_lose_disk(model: &Environment, server: ServerId) -> bool {
    let config = &model.zab.config;
    model.setting.disks != Disks::Intact
        || config.membership.observers.contains(server)
        || config.variant == Mutant::VoterDiskWiped
}

/// The disks that may be replaced by empty ones: one at a time, while all others remember what they have promised.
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

/// What stands for the write that a server acknowledges to a client while it runs alone.
pub const ALONE: u8 = 100;

/// The disk of a server that has run alone: it has begun an epoch by itself, and acknowledged a write in it.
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

/// An empty disk in the place of another one.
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

/// The faults that can happen to all servers at once.
pub fn outage_actions(model: &Environment, world: &World, actions: &mut Vec<Action>) {
    if world.budget.outages > 0 && world.ids().any(|id| world.server(id).state.is_some()) {
        let all = OutageOutcome::all(model.zab.config.variant, world);
        actions.extend(all.into_iter().map(Action::Outage));
    }
}

/// One of the outages that can happen in a state, each with any of what it can leave; `pick` chooses a
/// number below the one that it is given.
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

/// Whether an outage that leaves this can happen in a state.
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

/// What is on the disk of a server after a crash.
pub fn disk_after(variant: Mutant, process: &Process, left: CrashOutcome) -> Storage<Writes> {
    let kept = usize::from(left.kept);
    let before = on_disk(process, kept);
    match left.torn {
        0 => before.clone(),
        torn => torn::between(variant, before, &process.unsaved[kept])
            .swap_remove(usize::from(torn) - 1),
    }
}

/// The step of a server that stops, with this on its disk.
pub fn down(disk: Storage<Writes>) -> Step {
    Step::of(Process {
        disk,
        unsaved: Vec::new(),
        state: None,
    })
}

/// The disk when `kept` of the pending saves are durable.
fn on_disk(process: &Process, kept: usize) -> &Storage<Writes> {
    match kept {
        0 => &process.disk,
        kept => &process.unsaved[kept - 1],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A storage whose history has these counters of epoch 1.
    fn storage(counters: &[u8]) -> Storage<Writes> {
        let mut storage = Storage::default();
        for counter in counters {
            let zxid = Zxid::new(Epoch(1), u32::from(*counter));
            storage.history.append(zxid, *counter);
        }
        storage
    }

    #[test]
    fn a_crash_leaves_some_of_the_pending_saves_and_perhaps_a_part_of_the_next() {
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
    fn an_outage_says_of_each_server_what_is_left() {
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
