//! Spans for the replication of writes: from a transaction's arrival at this server until it is
//! durable and committed.
//!
//! Pending spans are discarded when the server stops serving, because their transactions may never
//! commit.
//!
//! Spec: `spec/server/monitoring.md`.

use super::{Ids, Traces};
use crate::metrics::{Advance, between};
use keepright_data::znode::Txn;
use keepright_service::TreePayload;
use keepright_types::Zxid;
use keepright_zab::{Entry, History};
use opentelemetry::KeyValue;
use opentelemetry::trace::SpanId;
use opentelemetry_sdk::trace::{IdGenerator, RandomIdGenerator, SpanData, SpanProcessor};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::SystemTime;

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
    pub fn on_iteration(&mut self, history: &History<TreePayload>, advance: Option<Advance>) {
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
            let span = |id, parent| self.traces.span(&write.ids, id, parent, write.since..now);
            if from.durable < write.zxid && write.zxid <= to.durable {
                self.export("flush", span(new_span_id(), write.id));
            }
            if from.committed < write.zxid && write.zxid <= to.committed {
                let mut span = span(write.id, write.parent);
                span.attributes.extend([
                    KeyValue::new("keepright.zxid", format!("0x{:x}", write.zxid.0)),
                    KeyValue::new("keepright.change", write.change.clone()),
                ]);
                self.export(name, span);
            }
        }
        let end = to.durable.min(to.committed);
        self.in_flight.retain(|write| write.zxid > end);
    }

    /// Starts tracking a new transaction, if it is sampled.
    fn begin(&self, zxid: Zxid, txn: &Txn, leads: bool, now: SystemTime) -> Option<Write> {
        let ids = Ids::of(txn.session, txn.cxid, zxid);
        if !self.traces.samples(&ids, "write") {
            return None;
        }
        // A transaction without a client request, such as a session expiry, has its root span on
        // the leader.
        let (id, parent) = if leads && txn.cxid < 0 {
            (ids.root, SpanId::INVALID)
        } else {
            (new_span_id(), ids.root)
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

    fn export(&self, name: &str, mut span: SpanData) {
        // The name includes the server id, so that a trace viewer shows the slow server directly.
        span.name = format!("{name} on {}", self.traces.server).into();
        self.traces.processor.on_end(span);
    }
}

fn new_span_id() -> SpanId {
    RandomIdGenerator::default().new_span_id()
}
