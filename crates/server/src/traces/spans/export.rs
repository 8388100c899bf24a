//! Exports spans with OTLP over HTTP, on a thread of the OpenTelemetry SDK.
//!
//! An unreachable collector is logged once, and again when it recovers.
//!
//! Spec: `spec/server/monitoring.md`.

use keepright_security::tls;
use keepright_security::tls::{Store, store};
use keepright_types::ServerId;
use opentelemetry::KeyValue;
use opentelemetry_http::{Bytes, HttpClient, HttpError, Request, Response};
use opentelemetry_otlp::{SpanExporter, WithHttpConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::{BatchSpanProcessor, SpanProcessor};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use ureq::Agent;
use ureq::tls::{Certificate, RootCerts, TlsConfig};

/// The timeout of one export request. This is OpenTelemetry's default.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The variable that names a file of CA certificates. They replace the public web roots.
const CERTIFICATE_VARIABLE: &str = "OTEL_EXPORTER_OTLP_CERTIFICATE";

/// The reason why the exporter cannot start.
#[derive(Debug, thiserror::Error)]
pub(super) enum ExportError {
    #[error(transparent)]
    Exporter(#[from] opentelemetry_otlp::ExporterBuildError),
    #[error(transparent)]
    Certificates(#[from] tls::TlsError),
}

/// Starts a span processor that exports as the `OTEL_*` environment variables specify.
///
/// # Errors
/// Fails if a variable is invalid, or the certificate file cannot be used.
pub(super) fn processor(server: ServerId) -> Result<BatchSpanProcessor, ExportError> {
    let exporter = SpanExporter::builder()
        .with_http()
        .with_http_client(Client::new()?)
        .build()?;
    let mut processor = BatchSpanProcessor::builder(exporter).build();
    processor.set_resource(&resource(server));
    Ok(processor)
}

/// Describes this server. `OTEL_SERVICE_NAME` and `OTEL_RESOURCE_ATTRIBUTES` override the defaults.
fn resource(server: ServerId) -> Resource {
    let own = [
        KeyValue::new("service.name", "keepright"),
        KeyValue::new("service.version", env!("CARGO_PKG_VERSION")),
        KeyValue::new("service.instance.id", server.to_string()),
    ];
    let configured = Resource::builder().build();
    let is_named = |(key, value): &(&opentelemetry::Key, &opentelemetry::Value)| {
        key.as_str() != "service.name" || !value.as_str().starts_with("unknown_service")
    };
    let configured = configured.iter().filter(is_named);
    let configured = configured.map(|(key, value)| KeyValue::new(key.clone(), value.clone()));
    Resource::builder_empty()
        .with_attributes(own.into_iter().chain(configured))
        .build()
}

/// The exporter's HTTP and HTTPS client.
#[derive(Debug)]
struct Client {
    agent: Agent,
    /// Whether the last export succeeded.
    is_healthy: AtomicBool,
}

impl Client {
    fn new() -> Result<Self, ExportError> {
        let roots = match std::env::var(CERTIFICATE_VARIABLE) {
            Ok(path) => {
                let file = store::certificates(&Store::new(CERTIFICATE_VARIABLE, path))?;
                let certificates = file.iter().map(|der| Certificate::from_der(der).to_owned());
                RootCerts::from(certificates)
            }
            Err(_) => RootCerts::WebPki,
        };
        let tls = TlsConfig::builder()
            .root_certs(roots)
            .unversioned_rustls_crypto_provider(Arc::new(keepright_security::tls::provider()))
            .build();
        let config = Agent::config_builder()
            .tls_config(tls)
            .timeout_global(Some(TIMEOUT))
            .http_status_as_error(false)
            .build();
        Ok(Self {
            agent: config.new_agent(),
            is_healthy: AtomicBool::new(true),
        })
    }

    fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>, ureq::Error> {
        let (head, body) = request.into_parts();
        let response = self.agent.run(Request::from_parts(head, &body[..]))?;
        let (head, mut body) = response.into_parts();
        Ok(Response::from_parts(head, body.read_to_vec()?.into()))
    }
}

#[async_trait::async_trait]
impl HttpClient for Client {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let endpoint = request.uri().clone();
        // Blocking is fine, because the exporter has its own thread.
        let response = self.send(request);
        let problem = match &response {
            Ok(response) if response.status().is_success() => None,
            Ok(response) => Some(format!("HTTP status {}", response.status())),
            Err(error) => Some(error.to_string()),
        };
        let was_healthy = self.is_healthy.swap(problem.is_none(), Ordering::Relaxed);
        match problem {
            Some(problem) if was_healthy => {
                tracing::warn!(%endpoint, error = %problem, "cannot export traces")
            }
            None if !was_healthy => tracing::info!(%endpoint, "trace export recovered"),
            _ => {}
        }
        Ok(response?)
    }
}
