//! Chooses which renaming of a state the search expands.
//!
//! All renamings of a state have the same fingerprint, so the search may expand any of them. If the
//! leader is always server 1 and the other servers are ordered by their progress, far fewer
//! distinct servers and inboxes occur, and each cached result is reused more often. A
//! counterexample is reconstructed from fingerprints, so its servers keep their ids.

use super::cache::{Change, Quotient, leak};
use super::draft::{Draft, MAX_SERVERS, Member, id_at, index_of, key};
use crate::zab::state::Envelope;
use search::intern::Interned;
use std::cmp::Reverse;
use types::ServerId;
use verification::prelude::*;

impl Quotient<'_> {
    /// Renames the voters in the order of their progress, if the model is symmetric. Returns
    /// whether any id has changed.
    pub(super) fn sort_servers(&self, draft: &mut Draft) -> bool {
        if self.environment.renamings.len() == 1 {
            return false;
        }
        let voters = usize::from(self.bounds.shared.servers);
        let mut order: [usize; MAX_SERVERS] = std::array::from_fn(|index| index);
        let progress = |index: &usize| {
            let process = draft.members[*index].process.get();
            let (mark, state) = (process.mark, process.state.as_ref());
            let role = state.map(|state| (state.is_leading(), process.follows, state.committed));
            Reverse((
                mark.accepted_epoch,
                role,
                mark.current_epoch,
                mark.last_zxid,
            ))
        };
        if order[..voters].is_sorted_by_key(progress) {
            return false;
        }
        order[..voters].sort_by_key(progress);
        let (mut ids, mut code) = ([ServerId(0); MAX_SERVERS], 0);
        for (new, old) in order.into_iter().enumerate() {
            (ids[old], code) = (id_at(new), code << 3 | old as u32);
        }
        let (by, old) = (Change::Renaming.with(code), *draft);
        let names = |id| *ids.get(index_of(id)).unwrap_or(&id);
        let envelope = |old: &Interned<Envelope>| {
            let find = || {
                let Envelope { src, dst, message } = old.get().renamed(&names);
                leak(Some(self.envelope(src, dst, message)))
            };
            *self.cache.envelopes.get(key(*old, by), find)
        };
        for index in 0..draft.size {
            let Member { process, inbox } = old.members[order[index]];
            let renamed = || self.message_set(inbox.all.iter().filter_map(envelope).collect());
            draft.members[index] = Member {
                process: self.changed_process(process, by, &|process| process.renamed(&names)),
                inbox: self.cache.inboxes.get(key(inbox, by), renamed),
            };
        }
        let renamed = || {
            self.environment
                .intern_record(old.record.get().renamed(&names))
        };
        draft.record = self.cache.records.get(key(old.record, by), renamed);
        true
    }
}
