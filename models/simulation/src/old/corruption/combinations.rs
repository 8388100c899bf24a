//! Corrupts any combination of the copies that three servers have of four committed records.
//!
//! This is the experiment of "Protocol-Aware Recovery for Consensus-Based Storage" (FAST 2018).
//!
//! Spec: `spec/verification/simulation.md`.

use super::REPAIR_LIMIT;
use super::files::{KINDS, Kind};
use crate::old::machine::Machine;
use crate::old::scripts::{create, of};
use crate::old::{Failure, Settings, World, simulate};
use crate::promises::client::Workload;
use keepright_types::Zxid;
use keepright_zab::Gap;
use std::time::Duration;

const RECORDS: usize = 4;
/// The number of combinations. Each server has four bits of a combination, one for each record.
pub const COMBINATIONS: u64 = 1 << (3 * RECORDS);
/// The value of each record. The sector in its middle belongs to no other record.
const VALUE: [u8; 1200] = [7; 1200];

/// Corrupts the copies in `combination`, and returns whether each record has an intact one. The
/// seed determines the kinds of corruption, and whether the records span several epochs and files.
///
/// # Errors
/// Fails unless all servers then serve all records, or none serves and all report the lost ones.
pub fn corrupt_copies(seed: u64, combination: u64) -> Result<bool, Failure> {
    let is_corrupt =
        |sid: u8, index| combination >> (usize::from(sid - 1) * RECORDS + index) & 1 == 1;
    let act = |world: &mut World| {
        world.note(|| format!("combination {combination:012b}"));
        let zxids = world.write_records();
        let is_lost = |index: &usize| (1..=3).all(|sid| is_corrupt(sid, *index));
        let lost = Vec::from_iter((0..zxids.len()).filter(is_lost).map(|index| zxids[index]));
        for sid in world.sids() {
            world.end_between_writes(sid);
            for record in world.machines[&sid].stored() {
                let index = zxids.iter().position(|zxid| *zxid == record.zxid);
                if index.is_some_and(|index| is_corrupt(sid, index)) {
                    let kind = KINDS[world.rng.below(3) as usize];
                    let length = record.bytes.len();
                    let offsets = [length / 2, length - 1, world.rng.below(12) as usize];
                    let choices = if kind == Kind::FlippedBit { 3 } else { 1 };
                    let offset = offsets[world.rng.below(choices) as usize];
                    record.corrupt(kind, record.bytes.start + offset, world.rng.below(8));
                }
            }
            world.machine(sid).remount();
        }
        world.sids().into_iter().for_each(|sid| world.start(sid));
        if lost.is_empty() {
            world.await_records(RECORDS);
            // The repaired ensemble must also commit a write in its new epoch.
            world.ask(0, create(format!("/{RECORDS}"), Vec::new()));
            world.await_records(RECORDS + 1);
            world.examine_disks();
        } else {
            world.await_report(&zxids, &lost);
        }
        lost.is_empty()
    };
    let seed = seed.wrapping_mul(COMBINATIONS) + combination;
    simulate(seed, &of(Settings::PLAIN), act).map(|(is_recoverable, _)| is_recoverable)
}

impl World {
    /// Commits the records, and returns their zxids.
    fn write_records(&mut self) -> Vec<Zxid> {
        for client in &mut self.clients {
            client.workload = Workload::Pings;
            client.is_absent = client.number > 0;
        }
        let mut zxids = Vec::new();
        for index in 0..RECORDS {
            if index > 0 && self.rng.one_in(6) {
                self.sids().into_iter().for_each(|sid| self.stop(sid));
                self.sids().into_iter().for_each(|sid| self.start(sid));
                self.await_records(index);
            }
            self.ask(0, create(format!("/{index}"), VALUE.to_vec()));
            self.await_records(index + 1);
            let tree = self.oracle.tree(self.oracle.last());
            zxids.extend(tree.and_then(|tree| Some(tree.node(&format!("/{index}"))?.czxid)));
        }
        zxids
    }

    /// Waits until all servers serve the first `count` records, and have no pending saves.
    fn await_records(&mut self, count: usize) {
        self.within(REPAIR_LIMIT, "all servers serve the records", |world| {
            let is_caught_up =
                |it: &Machine| it.is_caught_up(world.oracle.epoch(), world.oracle.last());
            // The oracle has compared each server's tree with the committed one.
            world.machines.values().all(is_caught_up)
                && (0..count).all(|index| world.has(&format!("/{index}")))
        });
    }

    /// Checks that no server serves, and that each one reports exactly the `lost` records.
    fn await_report(&mut self, zxids: &[Zxid], lost: &[Zxid]) {
        let quiet_until = self.now + Duration::from_secs(2);
        self.within(REPAIR_LIMIT, "all servers report the loss", |world| {
            if world.machines.values().any(Machine::serves) {
                world.fail(format!("a server serves without {lost:?}"));
            }
            let is_exact = |gaps: Vec<Gap>| {
                let is_reported = |zxid: &&Zxid| {
                    gaps.iter()
                        .any(|gap| gap.after < **zxid && **zxid <= gap.through)
                };
                zxids.iter().filter(is_reported).eq(lost)
                    && gaps.iter().all(|gap| lost.contains(&gap.through))
            };
            let processes = world.machines.values().flat_map(|it| &it.process);
            let mut servers = processes.map(|process| &process.event_loop);
            world.now >= quiet_until
                && servers.all(|it| is_exact(it.replica().quorum(it.state()).lost))
        });
    }
}
