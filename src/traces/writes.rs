//! Spans for the replication of writes: from a transaction's arrival at this server until it is
//! durable and committed.
//!
//! Pending spans are discarded when the server stops serving, because their transactions may never
//! commit.
//!
//! Spec: `spec/6-server.md`.

use super::{Ids, Span, Traces};
use metrics::{Advance, between};
use opentelemetry::KeyValue;
use opentelemetry::trace::SpanId;
use service::ZooKeeper;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::SystemTime;
use types::Zxid;
use zab::{Entry, History};
use znode::Txn;

/// Tracks the sampled writes that are in flight on this server.
pub struct WriteTracer {
    traces: Arc<Traces>,
    in_flight: VecDeque<Write>,
}

struct Write {
    zxid: Zxid,
    ids: Ids,
    /// This server's span for the write.
    id: SpanId,
    parent: SpanId,
    since: SystemTime,
    change: String,
}

impl WriteTracer {
    /// Creates a tracker that exports through `traces`.
    pub fn new(traces: Arc<Traces>) -> Self {
        Self {
            traces,
            in_flight: VecDeque::new(),
        }
    }

    /// Starts and finishes spans at the end of an event loop iteration. `advance` is `None` if the
    /// server is not serving.
    pub fn on_iteration(&mut self, history: &History<ZooKeeper>, advance: Option<Advance>) {
        let Some(Advance { leads, from, to }) = advance else {
            return self.in_flight.clear();
        };
        if from == to {
            return;
        }
        let now = SystemTime::now();
        for Entry { zxid, txn } in between(history, from.last, to.last) {
            let write = self.begin(*zxid, txn, leads, now);
            self.in_flight.extend(write);
        }
        let name = if leads { "propose" } else { "accept" };
        for write in &self.in_flight {
            if from.durable < write.zxid && write.zxid <= to.durable {
                self.export(
                    write,
                    "flush",
                    self.traces.new_id(),
                    write.id,
                    now,
                    Vec::new(),
                );
            }
            if from.committed < write.zxid && write.zxid <= to.committed {
                let extra_attributes = vec![
                    KeyValue::new("keepright.zxid", format!("0x{:x}", write.zxid.0)),
                    KeyValue::new("keepright.change", write.change.clone()),
                ];
                self.export(write, name, write.id, write.parent, now, extra_attributes);
            }
        }
        let end = to.durable.min(to.committed);
        while self
            .in_flight
            .front()
            .is_some_and(|write| write.zxid <= end)
        {
            self.in_flight.pop_front();
        }
    }

    /// Starts tracking a new transaction, if it is sampled.
    fn begin(&self, zxid: Zxid, txn: &Txn, leads: bool, now: SystemTime) -> Option<Write> {
        let ids = Ids::of(txn.session, txn.cxid, zxid);
        if !self.traces.samples(&ids, "write") {
            return None;
        }
        // A transaction without a client request, such as a session expiry, has its root span on
        // the leader.
        let is_root = leads && txn.cxid < 0;
        let (id, parent) = if is_root {
            (ids.root, SpanId::INVALID)
        } else {
            (self.traces.new_id(), ids.root)
        };
        Some(Write {
            zxid,
            ids,
            id,
            parent,
            since: now,
            change: txn.body.to_string(),
        })
    }

    fn export(
        &self,
        write: &Write,
        name: &'static str,
        id: SpanId,
        parent: SpanId,
        now: SystemTime,
        extra_attributes: Vec<KeyValue>,
    ) {
        self.traces.export(
            &write.ids,
            Span {
                name,
                id,
                parent,
                is_request: false,
                begin: write.since,
                end: now,
                extra_attributes,
            },
        );
    }
}
