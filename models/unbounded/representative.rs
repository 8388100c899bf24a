//! Chooses which renaming of a state the search expands.
//!
//! All renamings of a state have the same fingerprint, so the search may expand any of them. If the
//! leader is always server 1 and the other servers are ordered by their progress, far fewer
//! distinct servers and inboxes occur, and each cached result is reused more often. A
//! new epoch is started in the renaming in which its leader is server 1, for the same reason. A
//! counterexample is reconstructed from fingerprints, so its servers keep their ids.

use super::action::Action;
use super::cache::{Change, Quotient, leak};
use super::draft::{Draft, MAX_SERVERS, Member, id_at, index_of, key};
use crate::zab::state::Envelope;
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
    /// others follow in the order of their progress. Returns whether any id has changed.
    pub(super) fn sort_servers(&self, draft: &mut Draft, front: [Option<ServerId>; 2]) -> bool {
        let voters = usize::from(self.bounds.shared.servers);
        let mut order: [usize; MAX_SERVERS] = std::array::from_fn(|index| index);
        let progress = |index: &usize| {
            let process = draft.members[*index].process.get();
            let (mark, state) = (process.mark, process.state.as_ref());
            let role = state.map(|state| (state.is_leading(), process.follows, state.committed));
            Reverse((
                front.map(|id| id == Some(id_at(*index))),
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
