//! Tests that no network input makes a server panic, whether it is arbitrary bytes or a well-formed
//! message that no correct server would send.
//!
//! Spec: `spec/protocol/assumptions.md`.

use crate::seeds::{Random, with_seeds};
use crate::walk::Walk;
use keepright_properties::runtime::Input;
use keepright_properties::{Envelope, Writes};
use keepright_types::quorum::{Membership, ServerSet};
use keepright_types::{Epoch, EpochId, ServerId, Zxid};
use keepright_zab::MembershipSource::{File, FirstEpoch, Reconfiguration};
use keepright_zab::lineage::Reason;
use keepright_zab::{
    Difference, DiskHealth, Elections, Entry, Facts, Fitness, Message, Msg, Out, PeerRole,
    Snapshot, State, Status, Timer, VoterInfo,
};
use keepright_zab::{DiskState, Divergence, EpochRecord, Lineage};
use proptest::prelude::*;
use stateright::actor::Command;
use std::borrow::Cow;

/// Generates messages whose fields are well-formed but need not be consistent.
struct Forger<'a> {
    random: &'a mut Random,
    /// Zxids that occur in the recipient's state.
    zxids: Vec<Zxid>,
    /// The epoch that the recipient takes part in, if any.
    now: Option<Epoch>,
}

impl Forger<'_> {
    fn zxid(&mut self) -> Zxid {
        let known = self.random.pick(&self.zxids).unwrap_or_default();
        match self.random.below(8) {
            0..4 => known,
            4 => Zxid(known.0.saturating_add(self.random.below(4) as u64)),
            5 => Zxid(known.0.saturating_sub(self.random.below(4) as u64)),
            6 => Zxid([0, 1, u64::MAX, u64::MAX - 1, 1 << 32][self.random.below(5)]),
            _ => {
                let Epoch(epoch) = self.epoch();
                let later = self.random.below(3) as u32;
                Zxid::new(
                    Epoch(epoch.saturating_add(later)),
                    self.random.below(5) as u32,
                )
            }
        }
    }

    fn epoch(&mut self) -> Epoch {
        let known = self.random.pick(&self.zxids).unwrap_or_default().epoch().0;
        match (self.now, self.random.below(10)) {
            (Some(epoch), 0..8) => epoch,
            (_, 0..8) => Epoch(known.saturating_add(self.random.below(3) as u32)),
            (_, 8) => Epoch(known.saturating_sub(1)),
            (..) => Epoch([0, u32::MAX, u32::MAX - 1][self.random.below(3)]),
        }
    }

    fn entry(&mut self) -> Entry<u8> {
        Entry {
            zxid: self.zxid(),
            txn: self.random.next() as u8,
        }
    }

    fn entries(&mut self) -> Vec<Entry<u8>> {
        let mut entries: Vec<_> = (0..self.random.below(4)).map(|_| self.entry()).collect();
        if self.random.chance(70) {
            entries.sort_by_key(|entry| entry.zxid);
            entries.dedup_by_key(|entry| entry.zxid);
        }
        entries
    }

    fn difference(&mut self) -> Difference<Writes> {
        match self.random.below(3) {
            0 => Difference::Diff {
                after: self.zxid(),
                entries: self.entries(),
            },
            1 => Difference::Trunc {
                from: self.zxid(),
                to: self.zxid(),
            },
            _ => Difference::Snap {
                snapshot: Snapshot {
                    zxid: self.zxid(),
                    state: self.entries().into_iter().collect(),
                }
                .into(),
                entries: self.entries(),
            },
        }
    }

    fn sid(&mut self) -> ServerId {
        ServerId([1, 2, 3, 4, 0, 255][self.random.below(6)])
    }

    fn servers(&mut self) -> ServerSet {
        (0..self.random.below(4)).map(|_| self.sid()).collect()
    }

    fn facts(&mut self) -> Facts {
        let next = (self.zxid(), Membership::majority(self.servers()));
        let healths = [DiskHealth::Healthy, DiskHealth::Slow, DiskHealth::Stalled];
        Facts {
            accepted_epoch: self.epoch(),
            history: keepright_zab::StateSummary {
                current_epoch: self.epoch(),
                last_zxid: self.zxid(),
            },
            committed: self.zxid(),
            voter_info: VoterInfo {
                now: Membership::majority(self.servers()),
                next: self.random.chance(20).then_some(next),
                source: [File, FirstEpoch, Reconfiguration][self.random.below(3)],
                has_transactions: self.random.chance(50),
                restored_on: self.servers().iter().next(),
                ..VoterInfo::default()
            },
            requested: self
                .random
                .chance(20)
                .then(|| Membership::majority(self.servers())),
            disk_state: self.disk_state(),
            disk_health: healths[self.random.below(3)],
            ..Facts::default()
        }
    }

    fn status(&mut self) -> Status {
        Status {
            incarnation: self.random.below(3) as u64,
            sequence: self.zxid().0,
            facts: self.facts(),
            vetoes: self.servers(),
            fitness: [Fitness::Unable, Fitness::Stalled, Fitness::Able][self.random.below(3)],
            penalty: [0, 0, 1, u8::MAX][self.random.below(4)],
            crashed_leaders: Vec::from_iter(self.random.chance(20).then(|| {
                keepright_zab::LeaderProcess {
                    id: self.sid(),
                    incarnation: self.random.below(3) as u64,
                    has_restarted: true,
                }
            })),
            successor: self
                .random
                .chance(20)
                .then(|| (self.sid(), keepright_zab::TransferReason::Requested)),
            is_successor: self.random.chance(20),
            role: match self.random.below(3) {
                0 => PeerRole::Looking(self.random.chance(80).then(|| self.sid())),
                1 => PeerRole::Following(self.sid()),
                _ => PeerRole::Leading {
                    after: self.epoch(),
                },
            },
            is_serving: self.random.chance(50),
        }
    }

    fn name(&mut self) -> EpochId {
        EpochId {
            leader: self.sid(),
            incarnation: self.random.below(3) as u64,
        }
    }

    /// Returns a lineage whose records are in arbitrary order.
    fn lineage(&mut self) -> Lineage {
        let terms = (0..self.random.below(4)).map(|_| EpochRecord {
            epoch: self.epoch(),
            id: self.name(),
            after: self.zxid(),
        });
        let lineage = Lineage::of(terms.collect());
        match self.random.below(3) {
            0 => lineage.restored(),
            1 => lineage.with_initial_membership(Membership::majority(self.servers())),
            _ => lineage,
        }
    }

    fn disk_state(&mut self) -> DiskState {
        [DiskState::Intact, DiskState::New, DiskState::Wiped][self.random.below(3)]
    }

    fn divergence(&mut self) -> Divergence {
        let reason = match self.random.below(2) {
            0 => Reason::DuplicateEpoch(self.epoch()),
            _ => Reason::Committed(self.zxid()),
        };
        Divergence {
            reason,
            common: self.zxid(),
            last: self.zxid(),
            other: self.zxid(),
        }
    }

    fn message(&mut self) -> Message<Writes> {
        match self.random.below(11) {
            0 => Message::Status(self.status().into()),
            1 => Message::FollowerInfo(keepright_zab::FollowerInfo::new(self.epoch())),
            2 => Message::NewEpoch(keepright_zab::NewEpoch {
                epoch: self.epoch(),
                id: self.name(),
                lineage: self.lineage(),
                current_epoch: self.epoch(),
                last_zxid: self.zxid(),
            }),
            3 => Message::AckEpoch(keepright_zab::AckEpoch {
                epoch: self.epoch(),
                proposer: 0,
                lineage: self.lineage(),
                disk_state: self.disk_state(),
                incarnation: self.random.below(1 << 20) as u64,
                current_epoch: self.epoch(),
                last_zxid: self.zxid(),
                promise: self.random.chance(80),
                newer: self.random.chance(50).then(|| Box::new(self.difference())),
                disk_id: keepright_zab::DiskId::NONE,
            }),
            4 => Message::Sync(keepright_zab::SyncStep {
                epoch: self.epoch(),
                lineage: self.lineage(),
                step: self.difference(),
            }),
            5 => Message::NewLeader(keepright_zab::NewLeader {
                epoch: self.epoch(),
                lineage: self.lineage(),
                counts: self.random.chance(50),
                last_zxid: self.zxid(),
            }),
            6 => Message::Propose(keepright_zab::Proposal {
                epoch: self.epoch(),
                after: self.zxid(),
                batch: self.entry().into(),
                disks: None,
            }),
            7 => Message::Ack(keepright_zab::Ack {
                epoch: self.epoch(),
                zxid: self.zxid(),
                recovering: false,
                disk_id: keepright_zab::DiskId::NONE,
            }),
            9 => Message::Reject(keepright_zab::Rejection {
                epoch: self.epoch(),
                current_epoch: self.epoch(),
                last_zxid: self.zxid(),
                divergence: self.divergence(),
            }),
            8 => Message::Commit(keepright_zab::Commit {
                epoch: self.epoch(),
                zxid: self.zxid(),
                counts: self.random.chance(50),
            }),
            _ => Message::Inform(keepright_zab::Proposal {
                epoch: self.epoch(),
                after: self.zxid(),
                batch: self.entry().into(),
                disks: None,
            }),
        }
    }
}

/// Returns the zxids that occur in a server's state.
fn zxids(state: &State<Writes>) -> Vec<Zxid> {
    let storage = state.storage();
    let history = &storage.history;
    let mut zxids = vec![
        history.last_zxid(),
        history.start(),
        history.snapshot().zxid,
        state.committed(),
        Zxid::new(storage.accepted_epoch, 1),
        Zxid::new(storage.current_epoch, 1),
    ];
    zxids.extend(history.entries().iter().map(|entry| entry.zxid));
    zxids
}

/// Feeds a copy of one server a mix of forged messages, runtime inputs and timeouts.
fn feed_forged_inputs(walk: &Walk, random: &mut Random, steps: usize) {
    let zab = &walk.cluster.zab;
    let ids = walk.cluster.ids();
    let Some(me) = random.pick(&ids).filter(|id| walk.cluster.up(*id)) else {
        return;
    };
    let mut state = walk.cluster.state(me).clone();
    for _ in 0..steps {
        let src = random.pick(&ids).expect("the server exists");
        let mut forged = None;
        let input = match random.below(20) {
            0 | 1 => Input::Local(Msg::Saved(state.pending_saves())),
            2 => Input::Local(Msg::Propose(vec![1])),
            3 => Input::Local(Msg::Snapshot(Snapshot {
                zxid: state.committed(),
                state: keepright_types::persistent::Vector::new(),
            })),
            4 => Input::Local(Msg::Elected(random.pick(&ids).expect("the server exists"))),
            5 => {
                let timers = [
                    Timer::Heartbeat,
                    Timer::Finalize,
                    Timer::Establish,
                    Timer::Peer(src),
                    Timer::Candidate,
                    Timer::Discovery,
                    Timer::Penalty,
                    Timer::LeaderTransfer,
                    Timer::Commit,
                ];
                Input::Timeout(timers[random.below(timers.len())])
            }
            _ => {
                let zxids = zxids(&state);
                let now = state.epoch();
                let message = Forger { random, zxids, now }.message();
                Input::Deliver(forged.insert(Envelope {
                    src,
                    dst: me,
                    message,
                }))
            }
        };
        let mut after = Cow::Borrowed(&state);
        let mut out = Out::new();
        let _ = input.run(zab, me, &mut after, &mut out);
        let old = state.committed();
        let new = after.committed();
        assert!(
            new >= old,
            "{forged:?} lowered the commit point of {state:?}"
        );
        assert!(
            new <= after.storage().history.last_zxid(),
            "{forged:?} moved the commit point beyond the history of {state:?}"
        );
        for command in out {
            if let Command::Save(storage) = command {
                let bytes = postcard::to_vec(&storage).expect("encoding succeeds");
                assert_eq!(postcard::from_bytes(&bytes), Ok(storage));
            }
        }
        if let Cow::Owned(after) = after {
            state = after;
        }
    }
}

#[test]
fn no_well_formed_message_panics_in_any_reachable_state() {
    for elections in [Elections::External, Elections::Held] {
        with_seeds("no_well_formed", 60, |seed| {
            let mut walk = Walk::new(seed, elections);
            let mut random = Random(seed);
            for _ in 0..20 {
                for _ in 0..30 {
                    walk.step();
                }
                for _ in 0..10 {
                    feed_forged_inputs(&walk, &mut random, 150);
                }
            }
        });
    }
}

#[test]
fn message_survives_encoding_and_decoding() {
    with_seeds("message_survives", 2000, |seed| {
        let mut random = Random(seed);
        let zxids = vec![Zxid::new(Epoch(3), 4), Zxid(u64::MAX)];
        let random = &mut random;
        let now = None;
        let message = Forger { random, zxids, now }.message();
        let bytes = postcard::to_vec(&message).expect("encoding succeeds");
        assert_eq!(postcard::from_bytes(&bytes), Ok(message));
    });
}

#[test]
fn truncated_message_is_an_error() {
    with_seeds("truncated_message", 300, |seed| {
        let mut random = Random(seed);
        let zxids = vec![Zxid::new(Epoch(3), 4)];
        let random = &mut random;
        let now = None;
        let message = Forger { random, zxids, now }.message();
        let bytes = postcard::to_vec(&message).expect("encoding succeeds");
        for end in 0..bytes.len() {
            assert!(postcard::from_bytes::<Message<Writes>>(&bytes[..end]).is_err());
        }
    });
}

proptest! {
    #![proptest_config(crate::seeds::cases(5000))]

    #[test]
    fn arbitrary_bytes_are_a_message_or_an_error(mut bytes in prop::collection::vec(any::<u8>(), 0..80), kind in 0..10u8) {
        let _ = postcard::from_bytes::<Message<Writes>>(&bytes);
        // Most random first bytes are not a valid message tag.
        bytes.insert(0, kind);
        let _ = postcard::from_bytes::<Message<Writes>>(&bytes);
    }
}
