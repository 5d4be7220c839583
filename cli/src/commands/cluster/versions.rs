//! `infrakit cluster versions`.

use model::versions::{KubernetesMinor, VERSIONS};
use serde_json::{Value, json};

use crate::global::Global;
use crate::output;
use crate::report::Failure;

pub(super) fn run(global: &Global) -> Result<(), Failure> {
    let today = jiff::Timestamp::now().strftime("%F").to_string();
    let is_supported = |it: &KubernetesMinor| VERSIONS.support_warning(&it.name, &today).is_none();
    let newest_first = || VERSIONS.kubernetes.iter().rev();
    let item = |it: &KubernetesMinor| {
        json!({
            "kubernetes": it.name,
            "supported": is_supported(it),
            "endOfLife": it.end_of_life,
            "knownRelease": VERSIONS.newest_release(&it.name),
            "containerd": it.containerd,
            "runc": it.runc,
            "awsController": it.aws_controller,
            "verified": it.verified,
        })
    };
    if output::object(
        global.output,
        "ClusterVersionList",
        json!({"items": Value::from_iter(newest_first().map(item))}),
    )? {
        return Ok(());
    }
    let row = |it: &KubernetesMinor| {
        let support = format!("{} {}", if is_supported(it) { "until" } else { "ended" }, it.end_of_life);
        let release = VERSIONS.newest_release(&it.name).unwrap_or("-");
        [it.name.as_str(), &support, release, &it.containerd, &it.runc, &it.aws_controller, &it.verified]
            .map(str::to_owned)
            .into()
    };
    let header =
        ["KUBERNETES", "SUPPORT", "KNOWN RELEASE", "CONTAINERD", "RUNC", "AWS CONTROLLER", "VERIFIED"];
    output::table(global.output, &header, newest_first().map(row))
}
