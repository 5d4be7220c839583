//! Sends spans to a collector.

use std::time::Duration;

use opentelemetry::trace::{SpanId, TraceId};
use opentelemetry::{KeyValue, global};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::{IdGenerator, RandomIdGenerator, SdkTracerProvider};

/// Returns the ids of the next span, if they are not random.
type FixedIds = fn() -> Option<(TraceId, SpanId)>;

/// How long a stopping manager waits for the export of the last spans.
const FLUSHED_IN: Duration = Duration::from_secs(2);

/// Random ids, except for spans whose ids are derived from a revision.
#[derive(Debug)]
struct Ids(RandomIdGenerator, FixedIds);

impl IdGenerator for Ids {
    fn new_trace_id(&self) -> TraceId {
        self.1().map_or_else(|| self.0.new_trace_id(), |(trace, _)| trace)
    }

    fn new_span_id(&self) -> SpanId {
        self.1().map_or_else(|| self.0.new_span_id(), |(_, span)| span)
    }
}

pub(super) struct Exporter(SdkTracerProvider);

impl Exporter {
    pub(super) fn start(service: Option<&'static str>, fixed: FixedIds) -> Option<Self> {
        let exporter = match opentelemetry_otlp::SpanExporter::builder().with_tonic().build() {
            Ok(exporter) => exporter,
            Err(error) => {
                tracing::error!(%error, "traces are not exported: invalid OTEL_EXPORTER_OTLP_* variables");
                return None;
            }
        };
        let mut resource = Resource::builder();
        if let Some(service) = service {
            resource = resource.with_service_name(service);
        }
        let resource = resource.with_attribute(KeyValue::new("service.version", env!("CARGO_PKG_VERSION")));
        let provider = SdkTracerProvider::builder()
            .with_id_generator(Ids(RandomIdGenerator::default(), fixed))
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
