//! Samples requests and builds their spans.
//!
//! Spec: `spec/server/monitoring.md`.

mod export;
mod writes;

pub use writes::WriteTracer;

use crate::traces::CompletedRequest;
use crate::traces::mode::{self, Mode};
use keepright_data::znode::SessionId;
use keepright_types::{ServerId, Zxid};
use opentelemetry::trace::{
    SpanContext, SpanId, SpanKind, Status, TraceFlags, TraceId, TraceState,
};
use opentelemetry::{InstrumentationScope, KeyValue};
use opentelemetry_sdk::trace::{
    BatchSpanProcessor, Config, SamplingDecision, ShouldSample, SpanData, SpanEvents, SpanLinks,
    SpanProcessor,
};
use ring::digest::{SHA256, digest};
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

/// The time that a stopping server allows for exporting its last spans.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// Samples requests and passes their spans to the exporter.
pub struct Traces {
    server: ServerId,
    sampler: Box<dyn ShouldSample>,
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
        let known = [
            &session.0.to_be_bytes()[..],
            &xid.to_be_bytes(),
            &zxid.0.to_be_bytes(),
        ];
        let digest = digest(&SHA256, &known.concat());
        let (trace, rest) = digest.as_ref().split_at(16);
        Self {
            trace: TraceId::from_bytes(trace.try_into().expect("16 bytes")),
            root: SpanId::from_bytes(rest[..8].try_into().expect("SHA-256 has 32 bytes")),
        }
    }
}

impl Traces {
    /// Starts tracing as the standard `OTEL_*` environment variables specify. Returns `None` if
    /// they do not enable it, or if they are invalid, which is logged.
    pub fn from_environment(server: ServerId) -> Option<Arc<Self>> {
        let processor = match mode::from_environment(|name| std::env::var(name).ok()) {
            Mode::Disabled => return None,
            Mode::Enabled => export::processor(server).map_err(|error| error.to_string()),
            Mode::Unsupported(problem) => Err(problem),
        };
        let processor = processor
            .inspect_err(|error| tracing::warn!(%error, "tracing is disabled"))
            .ok()?;
        tracing::info!("exporting OpenTelemetry traces");
        Some(Arc::new(Self {
            server,
            sampler: Config::default().sampler,
            processor,
            scope: InstrumentationScope::builder("keepright").build(),
        }))
    }

    /// Exports the root span of a completed request, if it is sampled.
    pub fn on_response(&self, request: &CompletedRequest<'_>) {
        let reply = request.reply;
        // Negative xids belong to pings and other requests of the client library itself.
        if reply.xid < 0 {
            return;
        }
        let ids = Ids::of(request.session, reply.xid, reply.zxid);
        if !self.samples(&ids, request.operation) {
            return;
        }
        let end = SystemTime::now();
        let begin = end.checked_sub(request.received.elapsed()).unwrap_or(end);
        let mut span = self.span(&ids, ids.root, SpanId::INVALID, begin..end);
        (span.name, span.span_kind) = (request.operation.into(), SpanKind::Server);
        span.attributes.extend([
            KeyValue::new("db.system.name", "zookeeper"),
            KeyValue::new("client.address", request.client.to_string()),
            KeyValue::new("keepright.session", request.session.to_string()),
            KeyValue::new("keepright.zxid", format!("0x{:x}", reply.zxid.0)),
        ]);
        if let Err(error) = &reply.result {
            let status = KeyValue::new("db.response.status_code", format!("{error:?}"));
            span.attributes.push(status);
        }
        // The processor drops the span if its queue is full.
        self.processor.on_end(span);
    }

    /// Returns whether the sampler selects this trace.
    fn samples(&self, ids: &Ids, name: &str) -> bool {
        let sampler = &self.sampler;
        let kind = SpanKind::Server;
        let result = sampler.should_sample(None, ids.trace, name, &kind, &[], &[]);
        result.decision == SamplingDecision::RecordAndSample
    }

    /// Returns an internal span of this server, which has no name yet.
    fn span(&self, ids: &Ids, id: SpanId, parent: SpanId, time: Range<SystemTime>) -> SpanData {
        let context = SpanContext::new(ids.trace, id, TraceFlags::SAMPLED, false, TraceState::NONE);
        SpanData {
            span_context: context,
            parent_span_id: parent,
            parent_span_is_remote: parent == ids.root,
            span_kind: SpanKind::Internal,
            name: "".into(),
            start_time: time.start,
            end_time: time.end.max(time.start),
            attributes: vec![KeyValue::new("keepright.server", self.server.0 as i64)],
            dropped_attributes_count: 0,
            events: SpanEvents::default(),
            links: SpanLinks::default(),
            status: Status::Unset,
            instrumentation_scope: self.scope.clone(),
        }
    }

    /// Exports the queued spans at shutdown, with a short timeout.
    pub fn end(&self) {
        if let Err(error) = self.processor.shutdown_with_timeout(SHUTDOWN_TIMEOUT) {
            tracing::debug!(%error, "cannot export the last traces");
        }
    }
}
