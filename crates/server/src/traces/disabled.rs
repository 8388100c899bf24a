//! The types of a build without the feature `opentelemetry`. They have no values, because tracing
//! never starts.

#![allow(missing_docs)] // The real types have the documentation.

use crate::metrics::Advance;
use crate::traces::CompletedRequest;
use crate::traces::mode::{self, Mode};
use keepright_service::TreePayload;
use keepright_types::ServerId;
use keepright_zab::History;
use std::sync::Arc;

pub enum Traces {}

impl Traces {
    pub fn from_environment(_: ServerId) -> Option<Arc<Self>> {
        if mode::from_environment(|name| std::env::var(name).ok()) != Mode::Disabled {
            let error = "the OTEL_* variables request traces, which this build does not support; \
                         use a release package, or build with `--features opentelemetry`";
            tracing::error!(%error, "tracing is disabled");
        }
        None
    }

    pub fn on_response(&self, _: &CompletedRequest<'_>) {
        match *self {}
    }

    pub fn end(&self) {
        match *self {}
    }
}

pub enum WriteTracer {}

impl WriteTracer {
    pub fn new(traces: Arc<Traces>) -> Self {
        match *traces {}
    }

    pub fn on_iteration(&mut self, _: &History<TreePayload>, _: Option<Advance>) {
        match *self {}
    }
}
