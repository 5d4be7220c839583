//! The properties `Capacity` and `GPUs`, which declare what a member offers, and the check that its node offers those GPUs.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use spi::workloads::{Amounts, CPU, MEMORY};

use crate::engine::Node;

/// The kind of generic resource. NVIDIA's container toolkit expects it in the variable `DOCKER_RESOURCE_GPU`.
pub(crate) const GPU: &str = "GPU";
/// The engine label with `GPUs.Model`.
pub(crate) const MODEL_LABEL: &str = "gpu.model";
/// The engine label in which `gpus.sh` reports how many of the announced GPUs `nvidia-smi` no longer lists.
pub(crate) const MISSING_LABEL: &str = "infrakit_gpus_missing";

const MAX_GPUS: u32 = 64;

/// The size of one member. An autoscaler needs it to grow the group from zero by the right number of machines.
#[derive(Debug, Clone, Default, Deserialize, Serialize, JsonSchema)]
#[serde(default)]
pub(crate) struct Capacity {
    /// The number of cores, such as `4` or `0.5`.
    #[serde(rename = "CPU")]
    cpu: Option<f64>,
    /// The memory that Docker reports on a member, in bytes or with a unit, such as `16Gi` or `500M`.
    #[serde(rename = "Memory")]
    memory: Option<Bytes>,
    /// The architecture as `uname -m` prints it, such as `x86_64` or `aarch64`. Defaults to that of the Swarm
    /// managers.
    #[serde(rename = "Architecture")]
    pub(crate) architecture: Option<String>,
}

#[derive(Debug, Clone, Deserialize, Serialize, JsonSchema)]
#[serde(untagged, expecting = "expected a whole number of bytes, or a size such as 16Gi")]
enum Bytes {
    Number(u64),
    Text(String),
}

/// The NVIDIA GPUs of each member, which are announced to the Swarm as generic resources of the kind `GPU`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
pub(crate) struct Gpus {
    /// How many GPUs each member offers. A member with fewer working GPUs is unhealthy.
    #[serde(rename = "Count")]
    pub(crate) count: u32,
    /// The value of the engine label `gpu.model`, for placement constraints. It is not compared with the
    /// hardware.
    #[serde(rename = "Model", default)]
    pub(crate) model: Option<String>,
}

impl Bytes {
    fn count(&self) -> Option<u64> {
        let text = match self {
            Bytes::Number(count) => return Some(*count),
            Bytes::Text(text) => text,
        };
        let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
        let unit = unit.strip_suffix('B').unwrap_or(unit);
        let (prefix, base) = unit.strip_suffix('i').map_or((unit, 1000_f64), |prefix| (prefix, 1024.0));
        let power = ["", "K", "M", "G", "T"].iter().position(|it| it.eq_ignore_ascii_case(prefix))?;
        // In Kubernetes `m` is a thousandth, and in Docker a mebibyte.
        let number: f64 =
            number.trim().parse().ok().filter(|_| prefix == "k" || !prefix.contains(char::is_lowercase))?;
        Some((number * base.powi(power as i32)) as u64)
    }
}

impl Capacity {
    /// The declared amounts. One that cannot be read is 0.
    pub(crate) fn amounts(&self) -> Amounts {
        let cpu = self.cpu.map(|cores| (CPU.to_owned(), (cores * 1000.0).round() as u64));
        let memory = self.memory.as_ref().map(|it| (MEMORY.to_owned(), it.count().unwrap_or(0)));
        cpu.into_iter().chain(memory).collect()
    }

    pub(crate) fn problems(&self) -> Vec<String> {
        let (amounts, mut problems) = (self.amounts(), Vec::new());
        if amounts.get(CPU) == Some(&0) {
            problems.push("Capacity.CPU: the value must be above 0; write a number of cores, such as 4");
        }
        if amounts.get(MEMORY).is_some_and(|bytes| *bytes < 1 << 20) {
            problems.push("Capacity.Memory: this is not a size of at least 1Mi; write it like 16Gi or 500M");
        }
        if self.architecture.as_deref().is_some_and(|it| !is_word(it)) {
            problems
                .push("Capacity.Architecture: this is not an architecture; write it like x86_64 or aarch64");
        }
        problems.into_iter().map(str::to_owned).collect()
    }
}

impl Gpus {
    pub(crate) fn problems(&self) -> Vec<String> {
        let mut problems = Vec::new();
        if !(1..=MAX_GPUS).contains(&self.count) {
            problems
                .push(format!("GPUs.Count: the value must be from 1 to {MAX_GPUS}; for none, remove GPUs"));
        }
        if self.model.as_deref().is_some_and(|it| !is_word(it)) {
            problems.push("GPUs.Model: use only letters, digits, `.`, `_` and `-`, as in a100".to_owned());
        }
        problems
    }
}

/// Whether a placement constraint can name this value.
fn is_word(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
}

/// Why a node does not have all its GPUs, as the end of a sentence about the node.
pub(crate) fn gpu_fault(node: &Node, declared: Option<&Gpus>) -> Option<String> {
    let offered = node.resources.get(GPU).copied().unwrap_or(0);
    if let Some(Gpus { count, .. }) = declared.filter(|it| offered < u64::from(it.count)) {
        return Some(format!("offers {offered} GPUs, but GPUs.Count is {count}"));
    }
    let missing: u32 = node.labels.get(MISSING_LABEL)?.parse().ok().filter(|it| *it > 0)?;
    Some(format!("has lost {missing} of its {offered} GPUs, according to `nvidia-smi -L`"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_read_with_binary_and_decimal_units() {
        for (text, bytes) in [
            ("16Gi", Some(16 << 30)),
            ("16 GiB", Some(16 << 30)),
            ("1.5Gi", Some(3 << 29)),
            ("500M", Some(500_000_000)),
            ("2k", Some(2000)),
            ("1024", Some(1024)),
            ("512m", None),
            ("Gi", None),
            ("16 gallons", None),
        ] {
            assert_eq!(Bytes::Text(text.to_owned()).count(), bytes, "{text}");
        }
    }
}
