//! Chooses which renaming of a state the search expands.
//!
//! All renamings of a state have the same fingerprint, so the search may expand any of them. If the
//! leader is always server 1 and the other servers are ordered by their progress, far fewer
//! distinct servers and inboxes occur, and each cached result is reused more often. A
//! new epoch is started in the renaming in which its leader is server 1, for the same reason. A
//! counterexample is reconstructed from fingerprints, so its servers keep their ids.

use super::action::Action;
use super::cache::{Change, Quotient, leak};
use super::draft::{Draft, MAX_SERVERS, id_at, index_of, key};
use super::member::Member;
use crate::bounded::state::Envelope;
use search::intern::Interned;
use std::cmp::Reverse;
use types::ServerId;
use verification::prelude::*;

impl Quotient<'_> {
    /// Renames the voters of a symmetric model for an action that starts an epoch. Its leader
    /// becomes server 1, and the server that promises first becomes server 2. Returns the renamed
    /// action.
    pub(super) fn put_leader_first(&self, draft: &mut Draft, mut action: Action) -> Action {
        if let Action::BeginEpoch { server, first, .. } = &mut action {
            self.sort_servers(draft, [Some(*server), *first]);
            (*server, *first) = (id_at(0), first.map(|_| id_at(1)));
        }
        action
    }

    /// Renames the voters of a symmetric model. The servers in `front` get the lowest ids, and the
    /// others follow in the order of their progress.
    pub(super) fn sort_servers(&self, draft: &mut Draft, front: [Option<ServerId>; 2]) {
        let voters = usize::from(self.bounds.shared.servers);
        let mut order: [usize; MAX_SERVERS] = std::array::from_fn(|index| index);
        let progress = |index: &usize| {
            let is_in_front = front.map(|id| id == Some(id_at(*index)));
            Reverse((is_in_front, &draft.members[*index].plain.progress))
        };
        if order[..voters].is_sorted_by_key(progress) {
            return;
        }
        order[..voters].sort_by_key(progress);
        let mut ids = [ServerId(0); MAX_SERVERS];
        let mut code = 0;
        for (new, old) in order.into_iter().enumerate() {
            (ids[old], code) = (id_at(new), code << 3 | old as u64);
        }
        let by = Change::Renaming.with(code);
        let old = *draft;
        let names = |id| *ids.get(index_of(id)).unwrap_or(&id);
        let envelope = |old: &Interned<Envelope>| {
            let find = || {
                let Envelope { src, dst, message } = old.get().renamed(&names);
                leak(Some(self.envelope(src, dst, message)))
            };
            *self.cache.envelopes.get(key(*old, by), find)
        };
        for index in 0..draft.size {
            let member = old.members[order[index]];
            draft.members[index] = self.cache.members.get(key(member, by), || {
                let Member { process, inbox, .. } = *member;
                let process = self.changed_process(process, by, &|process| process.renamed(&names));
                let renamed = || self.inbox(inbox.iter().filter_map(envelope).collect());
                self.member(
                    id_at(index),
                    process,
                    self.cache.inboxes.get(key(inbox, by), renamed),
                )
            });
        }
        let renamed = || {
            self.environment
                .intern_record(old.record.get().renamed(&names))
        };
        draft.record = self.cache.records.get(key(old.record, by), renamed);
    }
}
