//! The writes on their way through a server: since when it has them, until it has flushed them and knows that a quorum has.
//!
//! Spec: `spec/6-server.md`, "Traces". What it must never do: tell of a transaction that this server has given up.

use super::{Ids, Part, Traces};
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

/// Watches the writes that are traced.
pub struct Writes {
    traces: Arc<Traces>,
    on_the_way: VecDeque<Write>,
}

struct Write {
    zxid: Zxid,
    ids: Ids,
    /// The span of this server.
    id: SpanId,
    parent: SpanId,
    since: SystemTime,
    change: String,
}

impl Writes {
    pub fn new(traces: Arc<Traces>) -> Self {
        Self {
            traces,
            on_the_way: VecDeque::new(),
        }
    }

    /// A turn ends, in which transactions have come so far; `None` if the server does not serve.
    pub fn on_turn(&mut self, history: &History<ZooKeeper>, advance: Option<Advance>) {
        let Some(Advance { leads, from, to }) = advance else {
            return self.on_the_way.clear();
        };
        if from == to {
            return;
        }
        let now = SystemTime::now();
        for Entry { zxid, txn } in between(history, from.last, to.last) {
            let write = self.begin(*zxid, txn, leads, now);
            self.on_the_way.extend(write);
        }
        let name = if leads { "propose" } else { "accept" };
        for write in &self.on_the_way {
            if from.durable < write.zxid && write.zxid <= to.durable {
                self.tell(
                    write,
                    "flush",
                    self.traces.new_id(),
                    write.id,
                    now,
                    Vec::new(),
                );
            }
            if from.committed < write.zxid && write.zxid <= to.committed {
                let more = vec![
                    KeyValue::new("keepright.zxid", format!("0x{:x}", write.zxid.0)),
                    KeyValue::new("keepright.change", write.change.clone()),
                ];
                self.tell(write, name, write.id, write.parent, now, more);
            }
        }
        let end = to.durable.min(to.committed);
        while self
            .on_the_way
            .front()
            .is_some_and(|write| write.zxid <= end)
        {
            self.on_the_way.pop_front();
        }
    }

    /// A transaction is new here.
    fn begin(&self, zxid: Zxid, txn: &Txn, leads: bool, now: SystemTime) -> Option<Write> {
        let ids = Ids::of(txn.session, txn.cxid, zxid);
        if !self.traces.samples(&ids, "write") {
            return None;
        }
        // What no request has asked for, such as the end of a session that has expired, begins with its leader.
        let is_root = leads && txn.cxid < 0;
        let (id, parent) = match is_root {
            true => (ids.root, SpanId::INVALID),
            false => (self.traces.new_id(), ids.root),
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

    fn tell(
        &self,
        write: &Write,
        name: &'static str,
        id: SpanId,
        parent: SpanId,
        now: SystemTime,
        more: Vec<KeyValue>,
    ) {
        self.traces.tell(
            &write.ids,
            Part {
                name,
                id,
                parent,
                is_request: false,
                begin: write.since,
                end: now,
                more,
            },
        );
    }
}
