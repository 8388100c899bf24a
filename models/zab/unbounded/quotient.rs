//! The canonical form of a state.
//!
//! Epochs are renumbered 0, 1, 2, ... in their order, and the prefix that every server has is
//! trimmed from all histories. Two states may share a canonical form only if they have equivalent
//! futures.
//!
//! Spec: `spec/verification/unbounded-model.md`.

use super::cache::{Change, Quotient, leak};
use super::draft::{Draft, MAX_SERVERS, key};
use super::member::{EpochUse, Member, Numbers};
use super::stable_prefix::{stable_prefix, storages, trimmed_change};
use crate::bounded::model::Action;
use crate::bounded::state::{CachedProcess, Envelope};
use crate::bounded::transaction;
use search::intern::{Interned, fingerprint, mix};
use std::cell::Cell;
use types::quorum::ServerSet;
use types::{Epoch, Round, ServerId, Zxid};
use verification::invariants::Record;
use verification::renumber::Renumbering;
use zab::{Entry, Role};

/// The epochs that a state refers to, and the last zxid of the prefix to trim.
#[derive(Clone, Copy)]
pub struct Numbering {
    epochs: u64,
    promised: u64,
    cut: Zxid,
}

/// The information that renumbering retains.
#[derive(Clone, Copy)]
pub struct Retain {
    /// Whether to retain promised epochs that never started.
    pub promises: bool,
    /// Whether to retain the leaders of earlier epochs in the record.
    pub leaders: bool,
    /// Transactions after this zxid are retained even if every server has them.
    pub after: Zxid,
}

impl Retain {
    /// The setting for safety checks. The invariants depend neither on promises for epochs that
    /// never start nor on the shared prefix.
    pub const MINIMAL: Self = Self {
        promises: false,
        leaders: true,
        after: Zxid(u64::MAX),
    };
}

impl Numbering {
    /// Returns whether this numbering trims any transaction.
    pub fn trims(self) -> bool {
        self.cut > Zxid::ZERO
    }

    /// Returns whether renumbering would change nothing.
    fn is_canonical(self) -> bool {
        let all = self.epochs | self.promised;
        self.cut == Zxid::ZERO && self.epochs & (self.epochs + 1) == 0 && all == self.epochs
    }

    /// Returns the number of epochs that the state refers to, not counting epoch 0.
    pub fn live_epochs(self) -> u32 {
        self.epochs.count_ones() - 1
    }

    fn numbers(self) -> Renumbering<impl Fn(Epoch) -> Epoch, impl Fn(Epoch) -> Epoch> {
        let earlier = move |epoch: Epoch| self.epochs & ((1 << epoch.0) - 1);
        let until = move |epoch: Epoch| self.epochs & ((2 << epoch.0) - 1);
        Renumbering {
            cut: self.cut,
            epoch: move |epoch| Epoch(earlier(epoch).count_ones()),
            promised: move |epoch| Epoch(until(epoch).count_ones() - 1),
        }
    }
}

impl Quotient<'_> {
    /// Returns the information that a safety check must retain. With wipes, no prefix is trimmed,
    /// because a wiped disk loses even the shared transactions.
    pub(super) fn retain(&self) -> Retain {
        let mut retain = Retain::MINIMAL;
        retain.leaders = !self.is_sorted;
        if self.bounds.shared.wipes > 0 {
            retain.after = Zxid::ZERO;
        }
        retain
    }

    /// Converts a state to its canonical form. Returns the numbering that produced it.
    pub fn canonical(&self, draft: &mut Draft, retain: Retain) -> Numbering {
        let numbering = self.numbering(draft, retain);
        let to = numbering.numbers();
        let by = mix(Change::Renumbering.with(numbering.epochs), numbering.cut.0);
        if !numbering.is_canonical() {
            self.renumber_members(draft, &to, by);
        }
        self.renumber_record(draft, by, &|record| {
            let mut record = to.record(record, |epoch| numbering.epochs >> epoch.0 & 1 == 1);
            // Epochs before the latest one cannot start again, so their leaders do not matter.
            for (_, leaders) in record.leaders.iter_mut().rev().skip(1) {
                if !retain.leaders && leaders.len() == 1 {
                    *leaders = ServerSet::EMPTY;
                }
            }
            record
        });
        numbering
    }

    /// Increments `epoch` and all later epochs, which leaves the number `epoch` unused.
    pub(super) fn open_gap(&self, draft: &mut Draft, epoch: Epoch) {
        let to = mapping(move |known| Epoch(known.0 + u32::from(known >= epoch)));
        let by = Change::Gap.with(epoch.0.into());
        self.renumber_members(draft, &to, by);
        self.renumber_record(draft, by, &|record| to.record(record, |_| true));
    }

    /// Renumbers the servers and their inboxes. `by` identifies `to` in the cache.
    fn renumber_members(
        &self,
        draft: &mut Draft,
        to: &Renumbering<impl Fn(Epoch) -> Epoch, impl Fn(Epoch) -> Epoch>,
        by: u64,
    ) {
        let envelope = |old: &Interned<Envelope>| {
            let intern = |message| self.envelope(old.src, old.dst, message);
            let find = || leak(to.message(&old.message).map(intern));
            *self.cache.envelopes.get(key(*old, by), find)
        };
        for member in &mut draft.members[..draft.size] {
            *member = self.changed_member(*member, by, || {
                let process = self.changed_process(member.process, by, &|old| to.process(old));
                let find = || self.inbox(member.inbox.iter().filter_map(envelope).collect());
                (process, self.cache.inboxes.get(key(member.inbox, by), find))
            });
        }
    }

    /// Renumbers the record of a state whose servers are already renumbered. A trimmed membership
    /// change remains in the snapshots, so the record lists it as proposed and delivered.
    fn renumber_record(
        &self,
        draft: &mut Draft,
        by: u64,
        renumbered: &dyn Fn(&Record<u8>) -> Record<u8>,
    ) {
        let plain = draft.members[0].plain;
        let old = draft.record;
        let members = || trimmed_change(&plain.process).cloned();
        let first = u64::from(plain.trimmed_change);
        draft.record = self.cache.records.get(key(old, by ^ first << 56), || {
            let mut record = renumbered(&old);
            record.proposed.splice(..0, members());
            record.delivered.splice(..0, members());
            self.environment.intern_record(record)
        });
    }

    /// Returns the latest epoch that a canonical state refers to.
    pub fn latest_epoch(&self, draft: &Draft, retain: Retain) -> u32 {
        self.numbering(draft, retain).epochs.ilog2()
    }

    fn numbering(&self, draft: &Draft, retain: Retain) -> Numbering {
        let cut = self.cut(draft, retain);
        let mut epochs = 1u64;
        let mut promised = 1;
        let mut later: [&[(Epoch, Epoch)]; MAX_SERVERS] = [&[]; MAX_SERVERS];
        for index in 0..draft.size {
            let member = draft.members[index];
            let own = if cut == Zxid::ZERO {
                &self.numbers(&member).epochs
            } else {
                let find = || leak(self.member_epochs(&member, cut));
                self.cache.epochs.get(key(member, cut.0), find)
            };
            epochs |= own.epochs;
            promised |= own.promised;
            later[index] = &own.later;
        }
        // Always retain the epoch of the most recent leader.
        if let Some((last, _)) = draft.record.leaders.last() {
            epochs |= 1 << last.0;
        }
        // Preserve the fact that the accepted epoch of a server is above its current epoch. Such a
        // server may be partway through synchronization with a later leader. Earlier promises are
        // considered first.
        let mut unused = promised & !epochs;
        while unused != 0 {
            let epoch = unused.trailing_zeros();
            unused &= unused - 1;
            for (current, accepted) in later[..draft.size].iter().copied().flatten() {
                let between = ((2 << accepted.0) - 1) & !((2 << current.0) - 1);
                if accepted.0 == epoch && epochs & between == 0 {
                    epochs |= 1 << epoch;
                }
            }
        }
        if retain.promises {
            epochs |= promised;
        }
        Numbering {
            epochs,
            promised,
            cut,
        }
    }

    /// Returns the last zxid of the prefix to trim from all histories.
    fn cut(&self, draft: &Draft, retain: Retain) -> Zxid {
        let prefix = |member: &Member| self.numbers(member).prefix.as_slice();
        let mut shared = prefix(&draft.members[0]);
        for member in &draft.members()[1..] {
            if shared.is_empty() {
                return Zxid::ZERO;
            }
            let same = shared
                .iter()
                .zip(prefix(member))
                .take_while(|(a, b)| a == b);
            shared = &shared[..same.count()];
        }
        // Trim the proposal of a membership change only together with its activation.
        let is_change = |entry: &Entry<u8>| transaction::is_change(entry.txn);
        if let Some(index) = shared.iter().rposition(is_change)
            && shared[index].txn != transaction::ACTIVATE
        {
            shared = &shared[..index];
        }
        let last = shared.iter().rfind(|entry| entry.zxid <= retain.after);
        last.map_or(Zxid::ZERO, |entry| entry.zxid)
    }

    /// Returns the epochs of a server, assuming that all transactions up to `cut` are trimmed.
    fn process_epochs(&self, process: Interned<CachedProcess>, cut: Zxid) -> &'static EpochUse {
        self.cache.epochs.get(key(process, cut.0), || {
            let pairs = storages(&process).map(|it| (it.current_epoch, it.accepted_epoch));
            let later = pairs.filter(|(current, accepted)| accepted > current);
            leak(EpochUse {
                later: later.collect(),
                ..epoch_use(cut, &|note| _ = note.process(&process))
            })
        })
    }

    fn message_epochs(&self, envelope: Interned<Envelope>, cut: Zxid) -> &'static EpochUse {
        let find = || leak(epoch_use(cut, &|note| _ = note.message(&envelope.message)));
        self.cache.epochs.get(key(envelope, cut.0), find)
    }

    fn member_epochs(&self, member: &Member, cut: Zxid) -> EpochUse {
        let mut all = self.process_epochs(member.process, cut).clone();
        for one in member
            .inbox
            .iter()
            .map(|one| self.message_epochs(*one, cut))
        {
            all.epochs |= one.epochs;
            all.promised |= one.promised;
        }
        all
    }

    #[inline]
    fn numbers(&self, member: &Member) -> &'static Numbers {
        member.numbers.get_or_init(|| {
            let numbers = Numbers {
                prefix: stable_prefix(&member.process, &member.inbox),
                epochs: self.member_epochs(member, Zxid::ZERO),
            };
            self.cache
                .numbers
                .get(fingerprint(&numbers), || leak(numbers))
        })
    }

    /// Returns the epochs other than promises that the handlers can read in a step, as a bit mask.
    pub(super) fn epochs_of_step(&self, process: Interned<CachedProcess>, action: Action) -> u64 {
        let own = self.process_epochs(process, Zxid::ZERO).epochs;
        match action {
            Action::Deliver(envelope) => own | self.message_epochs(envelope, Zxid::ZERO).epochs,
            _ => own,
        }
    }

    /// Returns a leader whose only active learner is `learner`, or that has none.
    pub(super) fn with_active_learner(
        &self,
        process: Interned<CachedProcess>,
        learner: Option<ServerId>,
    ) -> Interned<CachedProcess> {
        let by = Change::ActiveLearner.with(learner.map_or(0, |id| id.0));
        self.changed_process(process, by, &|process| {
            let mut process = process.clone();
            if let Some(Role::Leading(leader)) = process.role_mut() {
                leader.active = learner.into_iter().collect();
            }
            process
        })
    }

    /// Returns a server whose accepted epoch is replaced with `epoch`.
    pub fn with_accepted_epoch(
        &self,
        process: Interned<CachedProcess>,
        epoch: Epoch,
    ) -> Interned<CachedProcess> {
        self.changed_process(
            process,
            Change::AcceptedEpoch.with(epoch.0.into()),
            &|process| {
                let to = Renumbering {
                    cut: Zxid::ZERO,
                    epoch: |known| known,
                    promised: |_| epoch,
                };
                let mut process = to.process(process).without_dead_fields();
                if let Some(Role::Looking(election)) = process.role_mut() {
                    election.round = Round::default(); // The oracle does not use rounds.
                }
                process
            },
        )
    }
}

/// A renumbering that changes no epoch and records the epochs that it visits.
type Recorder<'a> = Renumbering<&'a dyn Fn(Epoch) -> Epoch, &'a dyn Fn(Epoch) -> Epoch>;

/// Returns the epochs after `cut` in the value that `renumber` passes to its argument.
fn epoch_use(cut: Zxid, renumber: &dyn Fn(Recorder<'_>)) -> EpochUse {
    let epochs = Cell::new(0);
    let promised = Cell::new(0);
    let add = |all: &Cell<u64>, epoch: Epoch| {
        all.update(|all| all | 1 << epoch.0);
        epoch
    };
    renumber(Renumbering {
        cut,
        epoch: &|epoch| add(&epochs, epoch),
        promised: &|epoch| add(&promised, epoch),
    });
    EpochUse {
        epochs: epochs.get(),
        promised: promised.get(),
        later: Vec::new(),
    }
}

/// Returns the renumbering that maps all epochs through `epoch` and trims nothing.
pub fn mapping<F: Fn(Epoch) -> Epoch + Copy>(epoch: F) -> Renumbering<F, F> {
    Renumbering {
        cut: Zxid::ZERO,
        epoch,
        promised: epoch,
    }
}
