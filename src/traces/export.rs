//! Who sends the spans: a thread of the library's, which speaks OTLP over HTTP.
//!
//! Spec: `spec/6-server.md`, "Traces". What it must never do: fill the log because nobody collects them.

use opentelemetry::KeyValue;
use opentelemetry_http::{Bytes, HttpClient, HttpError, Request, Response};
use opentelemetry_otlp::{SpanExporter, WithHttpConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::{BatchSpanProcessor, SpanProcessor};
use rustls::crypto::ring;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use types::ServerId;
use ureq::Agent;
use ureq::tls::{Certificate, PemItem, RootCerts, TlsConfig, parse_pem};

/// How long one answer may take, as OpenTelemetry wants it.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The certificates that a collector's must follow from, in place of those that browsers trust.
const CERTIFICATES: &str = "OTEL_EXPORTER_OTLP_CERTIFICATE";

/// Collects spans from now on, and sends them as the environment says.
///
/// # Errors
/// If a variable makes no sense: which, and why.
pub(super) fn processor(server: ServerId) -> Result<BatchSpanProcessor, String> {
    let exporter = SpanExporter::builder()
        .with_http()
        .with_http_client(Client::new()?);
    let exporter = exporter.build().map_err(|error| error.to_string())?;
    let mut processor = BatchSpanProcessor::builder(exporter).build();
    processor.set_resource(&resource(server));
    Ok(processor)
}

/// Who sends: OTEL_SERVICE_NAME and OTEL_RESOURCE_ATTRIBUTES may say something else.
fn resource(server: ServerId) -> Resource {
    let own = [
        KeyValue::new("service.name", "keepright"),
        KeyValue::new("service.version", env!("CARGO_PKG_VERSION")),
        KeyValue::new("service.instance.id", server.to_string()),
    ];
    let asked = Resource::builder().build();
    let is_named = |(key, value): &(&opentelemetry::Key, &opentelemetry::Value)| {
        key.as_str() != "service.name" || !value.as_str().starts_with("unknown_service")
    };
    let asked = asked.iter().filter(is_named);
    let asked = asked.map(|(key, value)| KeyValue::new(key.clone(), value.clone()));
    Resource::builder_empty()
        .with_attributes(own.into_iter().chain(asked))
        .build()
}

/// Speaks HTTP and HTTPS.
#[derive(Debug)]
struct Client {
    agent: Agent,
    /// Whether the last spans were taken.
    is_heard: AtomicBool,
}

impl Client {
    fn new() -> Result<Self, String> {
        let roots = match std::env::var(CERTIFICATES) {
            Ok(file) => RootCerts::new_with_certs(&certificates(&file)?),
            Err(_) => RootCerts::WebPki,
        };
        let tls = TlsConfig::builder()
            .root_certs(roots)
            .unversioned_rustls_crypto_provider(Arc::new(ring::default_provider()))
            .build();
        let config = Agent::config_builder()
            .tls_config(tls)
            .timeout_global(Some(TIMEOUT))
            .http_status_as_error(false)
            .build();
        Ok(Self {
            agent: config.new_agent(),
            is_heard: AtomicBool::new(true),
        })
    }

    fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>, ureq::Error> {
        let (head, body) = request.into_parts();
        let answer = self.agent.run(Request::from_parts(head, &body[..]))?;
        let (head, mut body) = answer.into_parts();
        Ok(Response::from_parts(head, body.read_to_vec()?.into()))
    }
}

#[async_trait::async_trait]
impl HttpClient for Client {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let place = request.uri().clone();
        // The thread that waits here has nothing else to do.
        let answer = self.send(request);
        let problem = match &answer {
            Ok(answer) if answer.status().is_success() => None,
            Ok(answer) => Some(format!("it answers {}", answer.status())),
            Err(error) => Some(error.to_string()),
        };
        let was_heard = self.is_heard.swap(problem.is_none(), Ordering::Relaxed);
        match problem {
            Some(problem) if was_heard => {
                tracing::warn!("nobody takes the traces at {place}: {problem}")
            }
            None if !was_heard => tracing::info!("traces are taken again at {place}"),
            _ => {}
        }
        Ok(answer?)
    }
}

/// The certificates in a file.
fn certificates(file: &str) -> Result<Vec<Certificate<'static>>, String> {
    let problem = |problem: String| format!("{CERTIFICATES}: {file}: {problem}");
    let text = std::fs::read(file).map_err(|error| problem(error.to_string()))?;
    let items: Result<Vec<PemItem>, _> = parse_pem(&text).collect();
    let items = items.map_err(|error| problem(error.to_string()))?;
    let certificates = items.into_iter().filter_map(|item| match item {
        PemItem::Certificate(certificate) => Some(certificate),
        _ => None,
    });
    let certificates: Vec<_> = certificates.collect();
    match certificates.is_empty() {
        true => Err(problem("it holds no certificate".to_owned())),
        false => Ok(certificates),
    }
}
