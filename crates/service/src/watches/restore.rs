//! Executes setWatches as a job, because many clients restore many watches after a failure.
//!
//! A large request is split into parts, as the Java client splits its watches into requests. The
//! rest stays at the front of the connection's queue, and only the last part gets a response.
//!
//! Spec: `spec/service/service.md`.

use crate::jobs::{Job, cost};
use crate::requests::classify::Read;
use crate::requests::connection::{Pending, Waiting};
use crate::requests::response::Reader;
use crate::{ClientOutput, Env, Service};
use keepright_data::jute::{Request, SetWatches};
use stateright::actor::Id;

/// The cost of looking up a znode and adding a watch.
const WATCH_COST: usize = 2 * cost::ENTRY;

/// A setWatches with more watches than this does not start in the step that receives it.
const FEW_WATCHES: usize = 50;

/// Leaves a large request to the job's next slice. Each step has a new budget, so a read would
/// otherwise wait for one slice of every client that has reconnected.
pub(crate) fn defer_if_large(env: &mut Env, all: &mut SetWatches) {
    if count(all) > FEW_WATCHES {
        env.budget.pause(Job::Restore);
    }
}

impl Service {
    /// Runs a slice of the job. The connections take turns.
    pub(crate) fn restore_watches(&mut self, env: &mut Env) {
        while !self.restoring.is_empty()
            && !self.is_holding()
            && env.budget.take(Job::Restore, 0)
            && let Some(id) = self.restoring.pop_front()
        {
            self.serve_queued_reads(env, id);
        }
    }

    /// If the connection's next request is setWatches, executes all but its last part. Returns
    /// whether the caller may serve the request. Otherwise a later slice continues with it.
    pub(crate) fn restore_leading_parts(&mut self, env: &mut Env, id: Id) -> bool {
        while let Some(connection) = self.connections.get_mut(&id)
            && let Some(Pending { auth, request, .. }) =
                connection.pending.front_mut().map(std::sync::Arc::make_mut)
            && let Waiting::ForEarlierRequests(Read::Request(Request::SetWatches(rest))) = request
        {
            let count = count(rest);
            let limit = env.config.max_watches_per_part;
            if !env.budget.take(Job::Restore, count.min(limit) * WATCH_COST) {
                self.restoring.push_back(id);
                return false;
            }
            if count <= limit {
                break;
            }
            let part = split_off(rest, limit);
            let auth = &auth.clone();
            let session = connection.session;
            self.catch_up_watcher(env, id);
            if self.close_unless_restorable(env, id, &part) {
                return false;
            }
            let mut reader = Reader {
                tree: &self.tree,
                watches: &mut self.watches,
                connection: id,
                session,
                auth,
                features: None,
                events: Vec::new(),
            };
            reader.set_watches(&part);
            if !reader.events.is_empty() {
                env.send_to_client(
                    id,
                    ClientOutput::Events(reader.events.into_iter().collect()),
                );
            }
        }
        true
    }
}

fn count(all: &mut SetWatches) -> usize {
    lists(all).iter().map(|it| it.len()).sum()
}

/// Removes and returns the first `count` watches.
fn split_off(rest: &mut SetWatches, mut count: usize) -> SetWatches {
    let mut part = SetWatches {
        relative_zxid: rest.relative_zxid,
        ..SetWatches::default()
    };
    for (from, to) in lists(rest).into_iter().zip(lists(&mut part)) {
        to.extend(from.drain(..count.min(from.len())));
        count -= to.len();
    }
    part
}

/// Returns the lists of paths. Persistent watches go first, because they report no missed changes.
fn lists(all: &mut SetWatches) -> [&mut Vec<String>; 5] {
    [
        &mut all.recursive,
        &mut all.persistent,
        &mut all.data,
        &mut all.exists,
        &mut all.children,
    ]
}
