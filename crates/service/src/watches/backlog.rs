//! The changes whose events have not reached all their watchers yet.
//!
//! The backlog stores each change once, and each connection has a *position* in it. Consecutive
//! changes form a *batch*, from which a connection receives its events as one list.

use super::events::{EVENTS_PER_UNIT, Event, Events};
use super::table::{Key, Watchers, Watches};
use crate::jobs::cost;
use keepright_data::jute::{EventType, WatchEvent};
use keepright_data::znode::{AclList, TreeEvent, TreeEventKind};
use keepright_types::Zxid;
use keepright_types::persistent::OrdMap;
use stateright::actor::Id;
use std::collections::VecDeque;
use std::sync::Arc;

/// The limits of a batch. They bound the work of selecting the events for one connection.
const MAX_BATCH_CHANGES: usize = 1024;
const MAX_BATCH_GROUPS: usize = 128;
/// The number of lookups or ACL checks that cost one unit of a job's budget.
const LOOKUPS_PER_UNIT: usize = 16;

/// The undelivered changes of one server. They are numbered from 0 whenever it has been empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Backlog {
    batches: VecDeque<Arc<Batch>>,
    /// The number of the first change that each connection has yet to receive. The default is 0.
    positions: OrdMap<Id, usize>,
    /// The group of the first batch and the watcher at which the job continues, once it has begun.
    cursor: Option<(usize, Id)>,
    /// The list that was built last. The next connection often receives the same events.
    last_list: Option<Events>,
    memory_bytes: usize,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Batch {
    /// The number of the first change.
    start: usize,
    changes: Vec<Change>,
    /// The watches that match the changes, sorted by key.
    groups: Vec<Group>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Change {
    event: Arc<Event>,
    /// The ACL of the znode at the time of the change.
    acl: AclList,
    /// The ACL of a second znode, if the event also reveals something about it.
    also: Option<AclList>,
}

/// The watches with one path and kind.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Group {
    key: Key,
    /// The watchers at the time of the last change. A connection that has set or removed this watch
    /// since an earlier change has a position after that change.
    watchers: Watchers,
    /// The indexes of the matching changes in the batch, in ascending order.
    changes: Vec<usize>,
}

impl Backlog {
    pub(crate) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// Appends a change if a watch waits for it. If its event also reveals something about a second
    /// znode, `also` is that znode's ACL.
    pub(crate) fn push(
        &mut self,
        watches: &Watches,
        change: &TreeEvent,
        zxid: Zxid,
        also: Option<&AclList>,
    ) {
        let matching = watches.matching(change);
        if matching.is_empty() {
            return;
        }
        let kind = match change.kind {
            TreeEventKind::Created => EventType::Created,
            TreeEventKind::Deleted => EventType::Deleted,
            TreeEventKind::DataChanged => EventType::DataChanged,
            TreeEventKind::ChildrenChanged | TreeEventKind::ChildSet => EventType::ChildrenChanged,
        };
        let path = change.path.clone();
        let count = matching.iter().map(|(_, watchers)| watchers.len()).sum();
        let event = Event::new(&WatchEvent { kind, path, zxid }, count);
        self.memory_bytes += event.memory_bytes();
        let batch = self.open_batch();
        for (key, watchers) in matching {
            batch.add_match(key, watchers);
        }
        batch.changes.push(Change {
            event,
            acl: change.acl.clone(),
            also: also.cloned(),
        });
    }

    /// Returns the batch for the next change.
    fn open_batch(&mut self) -> &mut Batch {
        // The job does not return to the watchers that it has passed.
        let has_begun = self.cursor.is_some() && self.batches.len() == 1;
        let last = self.batches.back();
        if has_begun || last.is_none_or(|it| it.is_full()) {
            let start = last.map_or(0, |it| it.end());
            self.batches.push_back(Arc::new(Batch {
                start,
                ..Batch::default()
            }));
        }
        let last = self.batches.len() - 1;
        Arc::make_mut(&mut self.batches[last])
    }

    /// Advances the job. Returns the next watcher that lacks the first batch, if the current group
    /// has one, and the cost of the search. Removes a batch that all its watchers have received.
    pub(super) fn next_watcher(&mut self, watches: &Watches) -> (Option<Id>, usize) {
        let Some(batch) = self.batches.front() else {
            return (None, 0);
        };
        let (index, first) = self.cursor.unwrap_or_default();
        let (path, kind) = &batch.groups[index].key;
        let mut lookups = 0;
        let is_behind = |id: &Id| {
            lookups += 1;
            self.position(*id) < batch.end()
        };
        let watchers = watches.watchers(*kind, path);
        let next = watchers.and_then(|it| it.starting_at(first).find(is_behind));
        match next {
            Some(id) => self.cursor = Some((index, Id::from(usize::from(id) + 1))),
            None if index + 1 < batch.groups.len() => {
                self.cursor = Some((index + 1, Id::default()))
            }
            None => {
                lookups += batch.changes.len();
                self.remove_first_batch();
            }
        }
        (next, lookups / LOOKUPS_PER_UNIT)
    }

    fn remove_first_batch(&mut self) {
        self.cursor = None;
        for change in self.batches.pop_front().iter().flat_map(|it| &it.changes) {
            self.memory_bytes -= change.event.memory_bytes();
        }
        if self.is_empty() {
            *self = Self::default();
        }
    }

    /// Advances a connection by at most `max_batches`, and removes its one-time watches that fire.
    /// Returns its events and the cost. A change that fails `may_read` leaves the watches in place.
    pub(super) fn take(
        &mut self,
        watches: &mut Watches,
        id: Id,
        max_batches: usize,
        may_read: &dyn Fn(&AclList) -> bool,
    ) -> (Vec<Events>, usize) {
        let position = self.position(id);
        let first = self.batches.partition_point(|it| it.end() <= position);
        let batches = self.batches.range(first..).take(max_batches);
        if let Some(last) = batches.clone().next_back() {
            self.positions.insert(id, last.end());
        }
        let mut lists = Vec::new();
        let mut total = 0;
        for batch in batches {
            if watches.count_of(id) == 0 {
                break;
            }
            let (selected, cost) = batch.select(watches, id, position, may_read);
            total += cost;
            if selected.is_empty() {
                continue;
            }
            let events = selected.iter().map(|index| &batch.changes[*index].event);
            self.last_list
                .take_if(|it| it.as_slice().iter().ne(events.clone()));
            let list = self
                .last_list
                .get_or_insert_with(|| events.cloned().collect());
            lists.push(list.clone());
        }
        (lists, total)
    }

    /// Forgets the position of a closed connection.
    pub(crate) fn forget(&mut self, id: Id) {
        self.positions.remove(&id);
    }

    fn position(&self, id: Id) -> usize {
        self.positions.get(&id).copied().unwrap_or(0)
    }
}

impl Batch {
    fn end(&self) -> usize {
        self.start + self.changes.len()
    }

    fn is_full(&self) -> bool {
        self.changes.len() >= MAX_BATCH_CHANGES || self.groups.len() >= MAX_BATCH_GROUPS
    }

    /// Records that the next change matches these watches.
    fn add_match(&mut self, key: Key, watchers: Watchers) {
        let change = self.changes.len();
        match self.groups.binary_search_by(|it| it.key.cmp(&key)) {
            Ok(index) => {
                self.groups[index].watchers = watchers;
                self.groups[index].changes.push(change);
            }
            Err(index) => self.groups.insert(
                index,
                Group {
                    key,
                    watchers,
                    changes: vec![change],
                },
            ),
        }
    }

    /// Fires a connection's watches for the changes from `position` on. Returns the indexes of its
    /// events, and the cost.
    fn select(
        &self,
        watches: &mut Watches,
        id: Id,
        position: usize,
        may_read: &dyn Fn(&AclList) -> bool,
    ) -> (Vec<usize>, usize) {
        let mut lookups = self.groups.len();
        // Consecutive changes usually have the same ACL.
        let mut verdict: Option<(&AclList, bool)> = None;
        let mut is_visible = |index: &usize| {
            let Change { acl, also, .. } = &self.changes[*index];
            verdict.take_if(|(last, _)| !Arc::ptr_eq(last, acl) && *last != acl);
            let (_, is_permitted) = *verdict.get_or_insert_with(|| {
                lookups += acl.len();
                (acl, may_read(acl))
            });
            is_permitted && also.as_ref().is_none_or(may_read)
        };
        let mut selected = Vec::new();
        let mut cost = cost::ENTRY;
        for group in self.groups.iter().filter(|it| it.watchers.contains(id)) {
            let received = group
                .changes
                .partition_point(|it| self.start + it < position);
            let changes = &group.changes[received..];
            cost += cost::ENTRY + changes.len() / EVENTS_PER_UNIT;
            let mut visible = changes.iter().copied().filter(&mut is_visible);
            let (_, kind) = group.key;
            if kind.stays() {
                selected.extend(visible);
            } else {
                // An earlier batch may have fired the watch already.
                selected.extend(
                    visible
                        .next()
                        .filter(|_| watches.remove_key(&group.key, id)),
                );
            }
        }
        // The stable sort merges the sorted runs.
        selected.sort();
        selected.dedup();
        (selected, cost + lookups / LOOKUPS_PER_UNIT)
    }
}
