//! Sends spans to a collector.

use std::time::Duration;

use opentelemetry::trace::{SpanId, TraceId};
use opentelemetry::{KeyValue, global};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::{IdGenerator, RandomIdGenerator, SdkTracerProvider};

use super::{NEXT, SCOPE};

/// How long a stopping manager waits for the export of the last spans.
const FLUSHED_IN: Duration = Duration::from_secs(2);

/// Random ids, except for spans whose ids are derived from a revision.
#[derive(Debug, Default)]
struct Ids(RandomIdGenerator);

impl IdGenerator for Ids {
    fn new_trace_id(&self) -> TraceId {
        NEXT.get().map_or_else(|| self.0.new_trace_id(), |(trace, _)| trace)
    }

    fn new_span_id(&self) -> SpanId {
        NEXT.get().map_or_else(|| self.0.new_span_id(), |(_, span)| span)
    }
}

pub(super) struct Exporter(SdkTracerProvider);

impl Exporter {
    pub(super) fn start(is_named: bool) -> Option<Self> {
        let exporter = match opentelemetry_otlp::SpanExporter::builder().with_tonic().build() {
            Ok(exporter) => exporter,
            Err(error) => {
                tracing::error!(%error, "traces are not exported: invalid OTEL_EXPORTER_OTLP_* variables");
                return None;
            }
        };
        let mut resource = Resource::builder();
        if !is_named {
            resource = resource.with_service_name(SCOPE);
        }
        let resource = resource.with_attribute(KeyValue::new("service.version", env!("CARGO_PKG_VERSION")));
        let provider = SdkTracerProvider::builder()
            .with_id_generator(Ids::default())
            .with_resource(resource.build())
            .with_batch_exporter(exporter)
            .build();
        global::set_tracer_provider(provider.clone());
        Some(Self(provider))
    }

    /// Exports the remaining spans. Blocks for a moment.
    pub(super) fn stop(self) {
        if let Err(error) = self.0.shutdown_with_timeout(FLUSHED_IN) {
            tracing::debug!(%error, "the last spans were not exported");
        }
    }
}
