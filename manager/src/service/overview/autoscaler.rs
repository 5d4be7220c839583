//! The summary of one autoscaler.

use api::proto as pb;
use model::State;
use model::objects::autoscaler::Autoscaler;
use model::state::ObjectState;
use serde_json::Value;

use crate::controllers::scaling_history::Sample;

const WORKLOADS: &str = "Workloads";

pub(super) fn describe(state: &State, object: &ObjectState, samples: &[Sample]) -> pb::AutoscalerOverview {
    let spec = object.spec.read(Autoscaler::read);
    let groups = spec.groups.iter().filter_map(|it| state.group(it)).map(|it| pb::ScaledGroup {
        group: it.spec.id.to_string(),
        min: it.spec.size_limits.min,
        max: it.spec.size_limits.max,
    });
    let queries = spec.metrics.iter().enumerate().map(|(at, it)| {
        let source: Value = serde_json::from_str(it.source.as_json()).unwrap_or_default();
        pb::ScalingSignal {
            name: query_name(at),
            query: source["Query"].as_str().unwrap_or_default().to_owned(),
            target: Some(it.target),
            average: it.is_average,
        }
    });
    let workloads = spec
        .follows_workloads
        .then(|| pb::ScalingSignal { name: WORKLOADS.to_owned(), ..Default::default() });
    pb::AutoscalerOverview {
        revision: object.revision.0,
        min: spec.min,
        max: spec.max,
        scale_up_delay_ms: spec.scale_up_delay.0,
        scale_down_delay_ms: spec.scale_down_delay.0,
        groups: groups.collect(),
        signals: workloads.into_iter().chain(queries).collect(),
        samples: samples.iter().map(sample).collect(),
    }
}

fn query_name(index: usize) -> String {
    format!("Prometheus[{index}]")
}

fn sample(it: &Sample) -> pb::ScalingSample {
    let queries = it.metrics.iter().enumerate().filter_map(|(at, value)| Some((query_name(at), (*value)?)));
    let workloads = it.pending_workloads.map(|count| (WORKLOADS.to_owned(), count as f64));
    pb::ScalingSample {
        at_ms: it.at.0,
        size: it.size,
        wanted: it.wanted,
        values: queries.chain(workloads).collect(),
    }
}
