//! Records what the replicas commit, and evaluates Zab's own safety invariants on them.
//!
//! Those invariants need snapshots that list their transactions. Each server is therefore converted
//! to a server of the protocol models, whose transactions are single bytes.
//!
//! Spec: `spec/verification/service-model.md`, `spec/invariants.toml`.

use crate::service::Model;
use crate::service::cache::{Store, pack};
use crate::service::log::{Log, SharedLog, Transaction};
use crate::service::server::{SharedServer, Step};
use crate::service::state::World;
use keepright_engine::search::intern::Interned;
use keepright_engine::search::memo::Memo;
use keepright_properties::invariants::{self, Ensemble, Invariant, Record};
use keepright_properties::prelude::*;
use keepright_properties::{Mutant, Process, Writes, transaction};
use keepright_service::TreePayload;
use keepright_types::ServerId;
use keepright_zab::{Change, Entry, History, Payload, Snapshot, Zab};
use std::sync::OnceLock;

/// The invariants of Zab that are checked on states. Each step also checks `durable_before_sent`.
/// The protocol models check the others.
const IDS: &[&str] = &[
    "leadership1",
    "leadership2",
    "prefix_consistency",
    "integrity",
    "local_primary_order",
    "primary_integrity",
    "committed_survives",
    "history_identified",
    "initial_history",
    "epochs_ordered",
    "reconfigured_by_both",
    "activated_after_commit",
    "reconfig_survives_leader",
];

/// The converted servers and the cached verdicts.
#[derive(Default)]
pub struct Cache {
    checker: OnceLock<(Zab<Writes>, Vec<Invariant<Writes>>)>,
    processes: Store<Process>,
    converted: Memo<Interned<Process>>,
    records: Memo<Interned<Record<u8>>>,
    observed: Memo<(SharedLog, Interned<Record<u8>>)>,
    verdicts: Memo<Option<&'static str>>,
}

impl Model {
    /// Updates the log and the history variables after a step of a server.
    pub(crate) fn observe_zab(&self, world: &mut World, step: &'static Step) {
        if step.before == step.after {
            return;
        }
        let (_, known) = pack([world.log.number(), world.protocol.number()]);
        let key = (known, std::ptr::from_ref(step).addr() as u64);
        (world.log, world.protocol) = self.zab.protocol.observed.get(key, || {
            let mut log = world.log.value.clone();
            let committed = step.effects.committed.iter();
            log.committed
                .extend(committed.filter(|entry| entry.zxid > world.log.last()));
            let log = self.logs.share(log);
            let [before, after] = [step.before, step.after].map(|server| self.convert(server, log));
            let id = step.after.id;
            let numbers = [
                world.protocol.number(),
                before.number(),
                after.number(),
                id.0 as u32,
            ];
            let record = self.zab.protocol.records.get(pack(numbers), || {
                let mut record = world.protocol.get().clone();
                if let Some(after) = &after.state {
                    record.observe(id, before.state.as_ref(), after);
                }
                self.protocols.intern(record)
            });
            (log, record)
        });
    }

    /// Describes the first of Zab's invariants that `world` violates.
    pub(crate) fn check_protocol(&self, world: &World) -> Option<&'static str> {
        let log = world.log;
        let record = world.protocol;
        let all = Vec::from_iter(world.servers.iter().map(|it| self.convert(*it, log)));
        let numbers = all.iter().map(|process| process.number());
        let numbers = numbers.chain([record.number()]);
        self.zab.protocol.verdicts.get(pack(numbers), || {
            let (zab, invariants) = self.zab.protocol.checker.get_or_init(|| {
                let config = self.actor(ServerId(1), 0).replica.zab().config.clone();
                (
                    Writes::actor(Mutant::Unmodified, config),
                    Writes::invariants(IDS),
                )
            });
            let servers = world.ids().zip(&all);
            let servers = Vec::from_iter(servers.map(|(id, process)| invariants::Server {
                id,
                disk: &process.get().disk,
                state: process.get().state.as_ref(),
            }));
            let ensemble = Ensemble {
                zab,
                servers: &servers,
                record: record.get(),
            };
            let violated = invariants.iter().find(|it| !it.holds(&ensemble))?;
            let why = violated.explain(&ensemble, None)?;
            Some(&*format!("{why} ({})", violated.id).leak())
        })
    }

    fn convert(&self, server: SharedServer, log: SharedLog) -> Interned<Process> {
        let numbers = [server.number(), log.number()];
        self.zab.protocol.converted.get(pack(numbers), || {
            let server = server.replica();
            let mut process = Process::down(
                server
                    .disk
                    .with_history(abridge(&server.disk.history, &log)),
            );
            let saves = server.unsaved.iter();
            process.unsaved =
                Vec::from_iter(saves.map(|it| it.with_history(abridge(&it.history, &log))));
            let zab = server.state.as_ref().map(|state| state.zab());
            process.state = zab.map(|it| it.with_history(abridge(&it.storage().history, &log)));
            self.zab.protocol.processes.intern(process)
        })
    }
}

/// Converts a history. The transactions of its snapshot are taken from `log`, and the invariant
/// `tree_matches_reference` checks that the snapshot is their result.
fn abridge(history: &History<TreePayload>, log: &Log) -> History<Writes> {
    let zxid = history.snapshot().zxid;
    let covered = log.committed.iter().take_while(|entry| entry.zxid <= zxid);
    let state = covered.map(|entry| to_byte(entry)).collect();
    let entries = history.entries().iter().map(to_byte).collect();
    History::from_parts(history.start(), entries, Snapshot { zxid, state })
        .expect("the zxids are those of a valid history")
}

/// Encodes a transaction in one byte. Two different writes can get the same byte, but their zxids
/// usually differ, and the trees are compared in full.
fn to_byte(Transaction { zxid, txn }: &Transaction) -> Entry<u8> {
    let txn = match TreePayload::change(txn) {
        Some(Change::Activate) => transaction::ACTIVATE,
        Some(Change::Propose(next)) => transaction::proposing(next.voters),
        None => ((txn.session.0 >> 56) as u8 & 7) << 4 | txn.cxid as u8 & 15,
    };
    Entry { zxid: *zxid, txn }
}
