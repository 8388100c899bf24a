//! The watches of a client, and the checks of their events against the sequential specification.
//!
//! Spec: `spec/service/service.md`.

use crate::promises::specification::{CommittedChange, Specification};
use keepright_data::jute::{
    EventType, MultiResult, Reply, Request, Response, SetWatches, WatchEvent,
};
use keepright_server_models::reference::{Caller, Watch, WatchKind};
use keepright_service::watches::NO_ZXID;
use keepright_types::Zxid;
use std::collections::BTreeSet;

/// Each error of a check completes a sentence whose subject is the client.
#[derive(Default)]
pub struct Watches {
    active: BTreeSet<Watch>,
    /// The index of the first committed change after the last response and the last event.
    next: usize,
    /// Present until the response to setWatches arrives.
    restoration: Option<Restoration>,
}

struct Restoration {
    /// The last zxid that the client had seen.
    seen: Zxid,
    fired: Vec<(Watch, Option<EventType>)>,
}

impl Watches {
    /// Returns the request that sets the watches on a new connection, if there are any.
    pub fn restore(&mut self, seen: Zxid) -> Option<SetWatches> {
        self.restoration = None;
        self.active.first()?;
        let fired = Vec::new();
        self.restoration = Some(Restoration { seen, fired });
        for mut watch in std::mem::take(&mut self.active) {
            if watch.kind == WatchKind::Contents {
                watch.kind = WatchKind::Child; // setWatches has no list for the other kind.
            }
            self.active.insert(watch);
        }
        let paths = |kind| {
            let watches = self.active.iter().filter(|it| it.kind == kind);
            watches.map(|it| it.path.clone()).collect()
        };
        Some(SetWatches {
            relative_zxid: seen,
            data: paths(WatchKind::Data),
            exists: paths(WatchKind::Exist),
            children: paths(WatchKind::Child),
            persistent: paths(WatchKind::Persistent),
            recursive: paths(WatchKind::Recursive),
        })
    }

    /// Returns the committed change whose event must arrive next, with its index.
    pub fn due<'a>(
        &self,
        caller: Caller,
        specification: &'a Specification,
    ) -> Option<(usize, &'a CommittedChange)> {
        self.active.first().filter(|_| self.restoration.is_none())?;
        let mut changes = specification.changes.iter().enumerate().skip(self.next);
        changes.find(|(_, it)| {
            caller.may_see(&it.change) && self.active.iter().any(|watch| watch.matches(&it.change))
        })
    }

    /// Checks that an event is the next one that is due, and removes the watches that it ends.
    pub fn on_event(
        &mut self,
        event: &WatchEvent,
        caller: Caller,
        specification: &Specification,
    ) -> Result<(), String> {
        let unexpected = || format!("receives {event:?}, but waits for no such change");
        if let Some(restoration) = &mut self.restoration {
            let watches = self.active.iter();
            let mut on_path = watches.filter(|it| it.path == event.path);
            let watch = on_path.find(|it| is_reported_by_set_watches(it.kind, event.kind));
            let watch = watch.ok_or_else(unexpected)?.clone();
            self.active.remove(&watch);
            restoration.fired.push((watch, Some(event.kind)));
            return Ok(());
        }
        let is_same =
            |it: &CommittedChange| it.change.kind == event.kind && it.change.path == event.path;
        let ends =
            |watch: &Watch, it: &CommittedChange| !watch.kind.stays() && watch.matches(&it.change);
        let cause = if event.zxid == NO_ZXID {
            // A snapshot has skipped the change. Every client may then learn of a deletion.
            let mut changes = specification.changes[self.next..].iter();
            let cause = changes.find(|it| {
                is_same(it)
                    && (event.kind == EventType::Deleted || caller.may_see(&it.change))
                    && self.active.iter().any(|watch| ends(watch, it))
            });
            cause.ok_or_else(unexpected)?
        } else {
            let (index, due) = self.due(caller, specification).ok_or_else(unexpected)?;
            if !is_same(due) || due.zxid != event.zxid {
                return Err(format!("receives {event:?} instead of the event {due}"));
            }
            self.next = index + 1;
            due
        };
        self.active.retain(|watch| !ends(watch, cause));
        Ok(())
    }

    /// Checks that all events up to the zxid of a reply have arrived. For a read, it also checks
    /// the result, and sets or removes the watches.
    pub fn on_reply(
        &mut self,
        request: &Request,
        reply: &Reply,
        caller: Caller,
        specification: &Specification,
    ) -> Result<(), String> {
        let zxid = reply.zxid;
        if let Some((_, due)) = self.due(caller, specification)
            && due.zxid <= zxid
        {
            return Err(format!("sees zxid {zxid} without the event {due}"));
        }
        let seen = specification.changes.partition_point(|it| it.zxid <= zxid);
        self.next = self.next.max(seen);
        let tree = specification.tree_at(zxid);
        if let Some(Restoration { seen, fired }) = self.restoration.take() {
            let kept = self.active.iter().map(|watch| (watch.clone(), None));
            for (watch, event) in fired.into_iter().chain(kept) {
                let correct = tree.missed(caller, &watch, seen).unwrap_or(None);
                if event != correct {
                    return Err(format!(
                        "has seen {seen} and restores {watch:?} at {zxid}, but the event is \
                         {event:?} instead of {correct:?}"
                    ));
                }
            }
        } else if !request.class().is_write()
            && let correct = tree.read(caller, request, &mut self.active)
            && correct != reply.result.clone().map(in_zookeeper_form)
        {
            return Err(format!(
                "sends {request:?} and gets the wrong reply {reply:?}: the specification gives \
                 {correct:?}"
            ));
        }
        Ok(())
    }
}

/// With ClickHouse Keeper's operations enabled, a failed part of a multiRead also has an opcode.
fn in_zookeeper_form(mut response: Response) -> Response {
    if let Response::Multi(parts) = &mut response {
        for part in parts {
            if let MultiResult::Failed(_, error) = *part {
                *part = MultiResult::Error(Some(error));
            }
        }
    }
    response
}

fn is_reported_by_set_watches(watch: WatchKind, event: EventType) -> bool {
    matches!(
        (watch, event),
        (WatchKind::Exist, EventType::Created)
            | (WatchKind::Data, EventType::DataChanged | EventType::Deleted)
            | (
                WatchKind::Child,
                EventType::ChildrenChanged | EventType::Deleted
            )
    )
}
