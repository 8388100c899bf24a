//! OpenTelemetry traces, which show where a request spends its time on each server.
//!
//! Peer messages carry no trace context. Instead, each server derives the trace id from the
//! transaction's session, xid and zxid, and exports its own spans. The collector joins them. A
//! sampler that is based on the trace id makes the same decision on all servers. Serving a request
//! never waits for the collector.
//!
//! Spec: `spec/6-server.md`.

mod export;
mod mode;
mod writes;

pub use writes::WriteTracer;

use jute::Reply;
use mode::Mode;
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
use znode::SessionId;

/// The time that a stopping server allows for exporting its last spans.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// Samples requests and passes their spans to the exporter.
pub struct Traces {
    server: ServerId,
    sampler: Box<dyn ShouldSample>,
    random: RandomIdGenerator,
    processor: BatchSpanProcessor,
    scope: InstrumentationScope,
}

/// The ids that all spans of a request share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Ids {
    trace: TraceId,
    /// The span that is the parent of the others.
    root: SpanId,
}

impl Ids {
    /// Derives the ids from a request. For a read, `zxid` is the last transaction that it saw.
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

/// A client request that has just completed.
pub struct CompletedRequest<'a> {
    /// The client's address.
    pub client: SocketAddr,
    /// The client's session.
    pub session: SessionId,
    /// The name of the operation, such as `getData`.
    pub operation: &'static str,
    /// The time at which the request arrived.
    pub received: Instant,
    /// The reply to the client.
    pub reply: &'a Reply,
}

/// A finished span.
struct Span {
    name: &'static str,
    id: SpanId,
    parent: SpanId,
    is_request: bool,
    begin: SystemTime,
    end: SystemTime,
    extra_attributes: Vec<KeyValue>,
}

impl Traces {
    /// Starts tracing as the standard `OTEL_*` environment variables specify. Returns `None` if
    /// they do not enable it, or if they are invalid, which is logged.
    pub fn from_environment(server: ServerId) -> Option<Arc<Self>> {
        match mode::from_environment(|name| std::env::var(name).ok()) {
            Mode::Disabled => return None,
            Mode::Enabled => {}
            Mode::Unsupported(problem) => {
                tracing::warn!(error = %problem, "tracing is disabled");
                return None;
            }
        }
        match export::processor(server) {
            Ok(processor) => {
                tracing::info!("exporting OpenTelemetry traces");
                Some(Arc::new(Self {
                    server,
                    sampler: Config::default().sampler,
                    random: RandomIdGenerator::default(),
                    processor,
                    scope: InstrumentationScope::builder("keepright").build(),
                }))
            }
            Err(error) => {
                tracing::warn!(%error, "tracing is disabled");
                None
            }
        }
    }

    /// Exports the root span of a completed request, if it is sampled.
    pub fn on_response(&self, request: &CompletedRequest<'_>) {
        let CompletedRequest {
            reply, operation, ..
        } = request;
        // Negative xids belong to pings and other requests of the client library itself.
        if reply.xid < 0 {
            return;
        }
        let ids = Ids::of(request.session, reply.xid, reply.zxid);
        if !self.samples(&ids, operation) {
            return;
        }
        let end = SystemTime::now();
        let mut extra_attributes = vec![
            KeyValue::new("db.system.name", "zookeeper"),
            KeyValue::new("client.address", request.client.to_string()),
            KeyValue::new("keepright.session", request.session.to_string()),
            KeyValue::new("keepright.zxid", format!("0x{:x}", reply.zxid.0)),
        ];
        if let Err(error) = &reply.result {
            extra_attributes.push(KeyValue::new(
                "db.response.status_code",
                format!("{error:?}"),
            ));
        }
        self.export(
            &ids,
            Span {
                name: operation,
                id: ids.root,
                parent: SpanId::INVALID,
                is_request: true,
                begin: end.checked_sub(request.received.elapsed()).unwrap_or(end),
                end,
                extra_attributes,
            },
        );
    }

    /// Returns whether the sampler selects this trace.
    fn samples(&self, ids: &Ids, name: &str) -> bool {
        let result = self
            .sampler
            .should_sample(None, ids.trace, name, &SpanKind::Server, &[], &[]);
        result.decision == SamplingDecision::RecordAndSample
    }

    fn export(&self, ids: &Ids, span: Span) {
        let context =
            |id| SpanContext::new(ids.trace, id, TraceFlags::SAMPLED, false, TraceState::NONE);
        let mut attributes = span.extra_attributes;
        attributes.push(KeyValue::new("keepright.server", i64::from(self.server.0)));
        // The processor drops the span if its queue is full.
        self.processor.on_end(SpanData {
            span_context: context(span.id),
            parent_span_id: span.parent,
            parent_span_is_remote: span.parent == ids.root,
            span_kind: if span.is_request {
                SpanKind::Server
            } else {
                SpanKind::Internal
            },
            // The name includes the server id, so that a trace viewer shows the slow server
            // directly.
            name: if span.is_request {
                span.name.into()
            } else {
                format!("{} on {}", span.name, self.server).into()
            },
            start_time: span.begin,
            end_time: span.end.max(span.begin),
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

    /// Exports the queued spans at shutdown, with a short timeout.
    pub fn end(&self) {
        if let Err(error) = self.processor.shutdown_with_timeout(SHUTDOWN_TIMEOUT) {
            tracing::debug!(%error, "cannot export the last traces");
        }
    }
}
