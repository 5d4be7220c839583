//! The control plane and the worker pools of a cluster.

use serde_json::Value;

use crate::field::Field;
use crate::limits::MAX_MEMBERS;
use crate::problem::excerpt;
use crate::tags::Tags;
use crate::time::Millis;

/// The name of the control plane among the pools.
pub const CONTROL_PLANE: &str = "control-plane";

/// The names of a cluster and of a pool become parts of host names and of providers' names.
const MAX_NAME: usize = 20;
/// A failed creation tries each type, within one plugin call.
const MAX_TYPES: usize = 5;
const COMMON_KEYS: &[&str] = &[
    "Size",
    "Type",
    "Image",
    "Architecture",
    "Labels",
    "Taints",
    "Node",
    "Properties",
    "Flavor",
    "Updating",
    "Healing",
    "MaxAge",
    "Data",
];

#[derive(Debug, Clone, PartialEq)]
pub struct NodePool {
    pub name: String,
    pub size: PoolSize,
    /// The first entry of `Type`.
    pub machine_type: Option<String>,
    /// The other entries, in order of preference.
    pub fallback_types: Vec<String>,
    /// Its own, or that of the provider.
    pub image: Option<String>,
    pub architecture: Option<&'static str>,
    pub labels: Tags,
    pub taints: Option<Vec<String>>,
    /// The cluster's `Node`, and then its own. Each may be null.
    pub node: [Value; 2],
    pub is_spot: bool,
    /// Its own, or that of the cluster.
    pub max_age: Option<Millis>,
    pub discards_data: bool,
    /// As the flavors take it, or null.
    pub gpus: Value,
    /// Merge patches for the instance properties, the flavor properties, `Updating` and `Healing`. Each may be null.
    pub properties: Value,
    pub flavor: Value,
    pub updating: Value,
    pub healing: Value,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PoolSize {
    Fixed(u32),
    Autoscaled { min: u32, max: u32 },
}

impl PoolSize {
    pub fn min(self) -> u32 {
        let (Self::Fixed(min) | Self::Autoscaled { min, .. }) = self;
        min
    }

    pub fn max(self) -> u32 {
        let (Self::Fixed(max) | Self::Autoscaled { max, .. }) = self;
        max
    }
}

/// Checks the name of a cluster or a pool. The error is the remedy.
pub fn check_name(name: &str) -> Result<(), String> {
    let is_valid = name.len() <= MAX_NAME
        && name.starts_with(|it: char| it.is_ascii_lowercase())
        && !name.ends_with('-')
        && name.chars().all(|it| it.is_ascii_lowercase() || it.is_ascii_digit() || it == '-');
    is_valid.then_some(()).ok_or_else(|| {
        format!("use up to {MAX_NAME} lower-case letters, digits and inner hyphens, and begin with a letter")
    })
}

fn read_max_age(field: &Field<'_>) -> Option<Millis> {
    const REMEDY: &str = "write it like 30d, or write `never`";
    let text = field.text().filter(|text| text != "never")?;
    let age = Millis::parse_go(&text).ok().filter(|age| *age >= Millis::seconds(60));
    match age {
        None => field.wrong(format!("`{text}` is not a duration of at least a minute"), REMEDY),
        // `3m` may have been meant as three months.
        Some(age) if age < Millis::seconds(24 * 3600) => {
            field.warn(format!("`{text}` replaces the machines several times a day"), REMEDY);
        }
        Some(_) => {}
    }
    age
}

fn read_types(field: &Field<'_>) -> Vec<String> {
    if !field.value.is_array() {
        return Vec::from_iter(field.text());
    }
    let types = field.texts();
    if types.len() > MAX_TYPES {
        field.wrong(format!("the list has more than {MAX_TYPES} types"), "shorten it");
    } else if let Some(twice) = (1..types.len()).find(|at| types[..*at].contains(&types[*at])) {
        field.wrong(format!("the list has `{}` twice", excerpt(&types[twice])), "remove one of them");
    }
    types
}

impl NodePool {
    /// The entries of `Type`, in order of preference.
    pub fn types(&self) -> impl Iterator<Item = &str> {
        self.machine_type.iter().chain(&self.fallback_types).map(String::as_str)
    }

    pub fn is_control_plane(&self) -> bool {
        self.name == CONTROL_PLANE
    }

    /// The path of one of its fields, for messages.
    pub fn path(&self, field: &str) -> String {
        match self.is_control_plane() {
            true => format!("ControlPlane.{field}"),
            false => format!("Workers.{}.{field}", self.name),
        }
    }

    pub(super) fn read_control_plane(pool: Field<'_>, cluster: &Field<'_>) -> Self {
        let pool = pool.with_only(&[COMMON_KEYS, &["LoadBalancer", "Address"]].concat());
        let size = pool.get("Size").number(1, 5).unwrap_or(3);
        if size.is_multiple_of(2) {
            let what = format!(
                "the size must be odd, because {size} machines tolerate no more failures than {}",
                size - 1
            );
            pool.get("Size").wrong(what, "write 1, 3 or 5");
        }
        Self::read(CONTROL_PLANE, PoolSize::Fixed(size), &pool, cluster)
    }

    pub(super) fn read_workers(name: &str, pool: Field<'_>, cluster: &Field<'_>) -> Self {
        let pool = pool.with_only(&[COMMON_KEYS, &["Min", "Max", "Spot", "GPUs"]].concat());
        if name == CONTROL_PLANE {
            pool.wrong("this name is reserved", "choose another name for the pool");
        } else if let Err(remedy) = check_name(name) {
            pool.wrong("this is not a valid name for a pool", remedy);
        }
        let size = pool.get("Size");
        let min = pool.get("Min");
        let max = pool.get("Max");
        if size.is_absent() == max.is_absent() || !size.is_absent() && !min.is_absent() {
            pool.wrong(
                "a pool needs either Size, or Min and Max",
                "write `Size: 2`, or `Min: 2, Max: 10` to autoscale",
            );
        }
        let size = match max.number(1, MAX_MEMBERS) {
            Some(max) => PoolSize::Autoscaled { min: min.number(0, max).unwrap_or(0), max },
            None => PoolSize::Fixed(size.number(0, MAX_MEMBERS).unwrap_or(0)),
        };
        Self::read(name, size, &pool, cluster)
    }

    fn read(name: &str, size: PoolSize, pool: &Field<'_>, cluster: &Field<'_>) -> Self {
        let taints = pool.get("Taints");
        if !taints.is_absent() && !cluster.get("Swarm").is_absent() {
            taints.wrong("Swarm has no taints", "use Labels, and placement constraints in your services");
        }
        let mut types = read_types(&pool.get("Type")).into_iter();
        Self {
            name: name.to_owned(),
            size,
            machine_type: types.next(),
            fallback_types: types.collect(),
            image: pool.get("Image").or(cluster.get("Provider").get("Image")).text(),
            architecture: pool.get("Architecture").choice(&["amd64", "arm64"]),
            labels: pool.get("Labels").tags(),
            taints: (!taints.is_absent()).then(|| taints.texts()),
            node: [cluster.get("Node").map(), super::node::read(pool.get("Node"), cluster)],
            is_spot: pool.get("Spot").flag().unwrap_or(false),
            max_age: read_max_age(&pool.get("MaxAge").or(cluster.get("MaxAge"))),
            discards_data: pool.get("Data").choice(&["Keep", "Discard"]) == Some("Discard"),
            gpus: pool.get("GPUs").with_only(&["Count", "Model"]).map(),
            properties: pool.get("Properties").map(),
            flavor: pool.get("Flavor").map(),
            updating: pool.get("Updating").map(),
            healing: pool.get("Healing").map(),
        }
    }
}
