//! Traces by OpenTelemetry: where the time of a request goes, on each server that has a part in it.
//!
//! Spec: `spec/6-server.md`, "Traces". What it must never do: wait for who collects them, or tell the other servers anything about them.
//!
//! Elsewhere a request carries the name of its trace from server to server. Here the name follows from what every server knows of a
//! transaction, so each sends its own part, and the parts fit together where they are collected. A sampler that goes by that name
//! decides on all servers alike.

mod export;
mod wanted;
mod writes;

pub use writes::Writes;

use jute::Reply;
use opentelemetry::trace::{
    SpanContext, SpanId, SpanKind, Status, TraceFlags, TraceId, TraceState,
};
use opentelemetry::{InstrumentationScope, KeyValue};
use opentelemetry_sdk::trace::{
    BatchSpanProcessor, Config, IdGenerator, RandomIdGenerator, SamplingDecision, ShouldSample,
    SpanData, SpanEvents, SpanLinks, SpanProcessor,
};
use ring::digest::{SHA256, digest};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};
use types::{ServerId, Zxid};
use wanted::Wanted;
use znode::SessionId;

/// How long a server that stops waits for its last spans to be taken.
const FAREWELL: Duration = Duration::from_secs(2);

/// Chooses what is traced, and hands it to who sends it.
pub struct Traces {
    server: ServerId,
    sampler: Box<dyn ShouldSample>,
    random: RandomIdGenerator,
    processor: BatchSpanProcessor,
    scope: InstrumentationScope,
}

/// What the spans of a request have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Ids {
    trace: TraceId,
    /// The span that the others are part of.
    root: SpanId,
}

impl Ids {
    /// A client numbers its requests; a read has the zxid of what it has seen.
    fn of(session: SessionId, xid: i32, zxid: Zxid) -> Self {
        let mut known = [0; 20];
        known[..8].copy_from_slice(&session.0.to_be_bytes());
        known[8..12].copy_from_slice(&xid.to_be_bytes());
        known[12..].copy_from_slice(&zxid.0.to_be_bytes());
        let digest = digest(&SHA256, &known);
        let (trace, rest) = digest.as_ref().split_at(16);
        Self {
            trace: TraceId::from_bytes(trace.try_into().expect("16 bytes")),
            root: SpanId::from_bytes(rest[..8].try_into().expect("SHA-256 has 32 bytes")),
        }
    }
}

/// A request of a client that is answered.
pub struct Answered<'a> {
    pub client: SocketAddr,
    pub session: SessionId,
    pub operation: &'static str,
    pub received: Instant,
    pub reply: &'a Reply,
}

/// A part of what happened to a request.
struct Part {
    name: &'static str,
    id: SpanId,
    parent: SpanId,
    is_request: bool,
    begin: SystemTime,
    end: SystemTime,
    more: Vec<KeyValue>,
}

impl Traces {
    /// What the variables of the environment ask for that OpenTelemetry has defined; `None` if they ask for nothing.
    pub fn of_environment(server: ServerId) -> Option<Arc<Self>> {
        match wanted::wanted(|name| std::env::var(name).ok()) {
            Wanted::No => return None,
            Wanted::Yes => {}
            Wanted::Unserved(problem) => {
                tracing::warn!("there will be no traces: {problem}");
                return None;
            }
        }
        match export::processor(server) {
            Ok(processor) => {
                tracing::info!("traces are sent by OpenTelemetry, as the variables OTEL_* say");
                Some(Arc::new(Self {
                    server,
                    sampler: Config::default().sampler,
                    random: RandomIdGenerator::default(),
                    processor,
                    scope: InstrumentationScope::builder("keepright").build(),
                }))
            }
            Err(problem) => {
                tracing::warn!("there will be no traces: {problem}");
                None
            }
        }
    }

    /// A client is answered.
    pub fn on_answer(&self, answered: &Answered<'_>) {
        let Answered {
            reply, operation, ..
        } = answered;
        // Pings and the like are not the application's.
        if reply.xid < 0 {
            return;
        }
        let ids = Ids::of(answered.session, reply.xid, reply.zxid);
        if !self.samples(&ids, operation) {
            return;
        }
        let end = SystemTime::now();
        let mut more = vec![
            KeyValue::new("db.system.name", "zookeeper"),
            KeyValue::new("client.address", answered.client.to_string()),
            KeyValue::new("keepright.session", answered.session.to_string()),
            KeyValue::new("keepright.zxid", format!("0x{:x}", reply.zxid.0)),
        ];
        if let Err(error) = &reply.result {
            more.push(KeyValue::new(
                "db.response.status_code",
                format!("{error:?}"),
            ));
        }
        self.tell(
            &ids,
            Part {
                name: operation,
                id: ids.root,
                parent: SpanId::INVALID,
                is_request: true,
                begin: end.checked_sub(answered.received.elapsed()).unwrap_or(end),
                end,
                more,
            },
        );
    }

    /// Whether the requests with this name are traced.
    fn samples(&self, ids: &Ids, name: &str) -> bool {
        let result = self
            .sampler
            .should_sample(None, ids.trace, name, &SpanKind::Server, &[], &[]);
        result.decision == SamplingDecision::RecordAndSample
    }

    fn tell(&self, ids: &Ids, part: Part) {
        let context =
            |id| SpanContext::new(ids.trace, id, TraceFlags::SAMPLED, false, TraceState::NONE);
        let mut attributes = part.more;
        attributes.push(KeyValue::new("keepright.server", i64::from(self.server.0)));
        // If too many wait already, this one is dropped.
        self.processor.on_end(SpanData {
            span_context: context(part.id),
            parent_span_id: part.parent,
            parent_span_is_remote: part.parent == ids.root,
            span_kind: match part.is_request {
                true => SpanKind::Server,
                false => SpanKind::Internal,
            },
            // Who looks for the slow server finds it without a click.
            name: match part.is_request {
                true => part.name.into(),
                false => format!("{} on {}", part.name, self.server).into(),
            },
            start_time: part.begin,
            end_time: part.end.max(part.begin),
            attributes,
            dropped_attributes_count: 0,
            events: SpanEvents::default(),
            links: SpanLinks::default(),
            status: Status::Unset,
            instrumentation_scope: self.scope.clone(),
        });
    }

    fn new_id(&self) -> SpanId {
        self.random.new_span_id()
    }

    /// The server stops: what waits is sent, if that can be done in a moment.
    pub fn end(&self) {
        if let Err(error) = self.processor.shutdown_with_timeout(FAREWELL) {
            tracing::debug!("the last traces may be lost: {error}");
        }
    }
}
