//! `kind: autoscaler`: resizes groups by their workloads, by metrics and by schedules.

use serde_json::json;
use types::field::Field;

use super::change::GroupResize;
use super::spec::{Kind, Relations};
use crate::group::spec::GroupSpec;
use crate::ids::{GroupId, ObjectKey};
use crate::limits::MOST_PRESERVED;
use crate::part::Opaque;
use crate::time::Millis;

pub(super) const KIND: Kind = Kind {
    name: "autoscaler",
    plugins: |_| Vec::new(),
    check: |root| {
        let groups = Autoscaler::read(root).groups;
        Relations {
            uses: groups.iter().map(|it| ObjectKey::group(it).into()).collect(),
            claims: groups.iter().map(GroupResize::claim).collect(),
            ..Relations::default()
        }
    },
};

/// The limit of each list in the spec. Every entry is read again and again.
const MAX_ENTRIES: usize = 20;

#[derive(Debug, Clone, PartialEq)]
pub struct Autoscaler {
    /// In the order of preference.
    pub groups: Vec<GroupId>,
    /// The limits of all groups together.
    pub min: u32,
    pub max: u32,
    pub follows_workloads: bool,
    pub metrics: Vec<Metric>,
    pub schedules: Vec<Schedule>,
    pub spare: u32,
    pub warm_pool: u32,
    pub scale_up_delay: Millis,
    pub scale_down_delay: Millis,
    /// How long a group without capacity is passed over.
    pub capacity_backoff: Millis,
    pub returns_to_preferred: bool,
    /// The deadline for getting all new members from one group.
    pub all_or_nothing: Option<Millis>,
    pub dry_run: bool,
}

/// A Prometheus query.
#[derive(Debug, Clone, PartialEq)]
pub struct Metric {
    /// `URL`, `Query` and `Headers`.
    pub source: Opaque,
    pub target: f64,
    /// The value is an average over the ready members, not a total.
    pub is_average: bool,
    pub interval: Millis,
    /// How long an average takes to reflect new members.
    pub warmup: Millis,
}

/// A minimum size from one cron expression until another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Schedule {
    pub start: String,
    pub end: String,
    pub time_zone: String,
    pub min: u32,
}

impl Autoscaler {
    pub fn read(root: &Field<'_>) -> Self {
        root.get("options").with_only(&[]);
        let it = root.get("properties").required().with_only(&[
            "Groups",
            "Min",
            "Max",
            "Workloads",
            "Prometheus",
            "Schedules",
            "Spare",
            "WarmPool",
            "ScaleUpDelay",
            "ScaleDownDelay",
            "CapacityBackoff",
            "ReturnToPreferred",
            "AllOrNothing",
            "DryRun",
        ]);
        let (min, max) = (size(&it.get("Min")).unwrap_or(0), size(&it.get("Max").required()));
        let max = max.unwrap_or(GroupSpec::MOST_MEMBERS);
        if min > max {
            it.get("Min").wrong(format!("Min ({min}) is above Max ({max})"), "lower Min or raise Max");
        }
        let whole = it.get("AllOrNothing").with_only(&["Deadline"]);
        let spec = Self {
            groups: groups(&it.get("Groups").required()),
            min,
            max,
            follows_workloads: it.get("Workloads").flag().unwrap_or(false),
            metrics: entries(&it.get("Prometheus")).into_iter().map(Metric::read).collect(),
            schedules: entries(&it.get("Schedules")).into_iter().map(|it| Schedule::read(it, max)).collect(),
            spare: it.get("Spare").number(0, max).unwrap_or(0),
            warm_pool: it.get("WarmPool").number(0, MOST_PRESERVED as u32 / 2).unwrap_or(0),
            scale_up_delay: it.get("ScaleUpDelay").delay(Millis(0)),
            scale_down_delay: it.get("ScaleDownDelay").delay(Millis::seconds(600)),
            capacity_backoff: it.get("CapacityBackoff").duration().unwrap_or(Millis::seconds(300)),
            returns_to_preferred: it.get("ReturnToPreferred").flag().unwrap_or(true),
            all_or_nothing: (!whole.is_absent())
                .then(|| whole.get("Deadline").duration().unwrap_or(Millis::seconds(600))),
            dry_run: it.get("DryRun").flag().unwrap_or(false),
        };
        let measures = spec.follows_workloads || !spec.metrics.is_empty();
        if !measures && spec.schedules.is_empty() && min < max {
            it.wrong(
                "there is no signal (metric or schedule) to scale on",
                "add `Workloads: true`, Prometheus or Schedules, or set Min equal to Max",
            );
        }
        if !measures && spec.spare > 0 {
            it.get("Spare").wrong(
                "Spare has no effect without a metric that measures demand",
                "add Workloads or Prometheus",
            );
        }
        if spec.all_or_nothing.is_some() && spec.warm_pool > 0 {
            it.get("WarmPool").wrong("WarmPool cannot be combined with AllOrNothing", "remove one of them");
        }
        spec
    }
}

impl Metric {
    fn read(it: Field<'_>) -> Self {
        let it =
            it.with_only(&["URL", "Query", "Headers", "Target", "TargetPerMember", "Interval", "Warmup"]);
        let url = text(&it, "URL");
        if !url.is_empty() && !url.starts_with("http://") && !url.starts_with("https://") {
            it.get("URL")
                .wrong("this is not an http:// or https:// URL", "write it like http://prometheus:9090");
        }
        let (average, total) = (it.get("Target"), it.get("TargetPerMember"));
        if average.is_absent() == total.is_absent() {
            it.wrong(
                "exactly one of Target and TargetPerMember is required",
                "use Target for an average over the members, and TargetPerMember for a total",
            );
        }
        let source = json!({"URL": url, "Query": text(&it, "Query"), "Headers": it.get("Headers").tags()});
        Self {
            source: Opaque::from_json(source.to_string()),
            target: average.positive().or(total.positive()).unwrap_or(1.0),
            is_average: !average.is_absent(),
            interval: it.get("Interval").duration().unwrap_or(Millis::seconds(10)).max(Millis(100)),
            warmup: it.get("Warmup").delay(Millis::seconds(300)),
        }
    }
}

impl Schedule {
    fn read(it: Field<'_>, max: u32) -> Self {
        let it = it.with_only(&["Start", "End", "TimeZone", "Min"]);
        Self {
            start: text(&it, "Start"),
            end: text(&it, "End"),
            time_zone: it.get("TimeZone").text().unwrap_or_else(|| "UTC".to_owned()),
            min: it.get("Min").required().number(0, max).unwrap_or(0),
        }
    }
}

fn size(field: &Field<'_>) -> Option<u32> {
    field.number(0, GroupSpec::MOST_MEMBERS)
}

fn text(parent: &Field<'_>, name: &str) -> String {
    let field = parent.get(name).required();
    if field.value == "" {
        field.wrong("this field is empty", "fill it in");
    }
    field.text().unwrap_or_default()
}

fn entries<'a>(list: &Field<'a>) -> Vec<Field<'a>> {
    let mut items = list.items();
    if items.len() > MAX_ENTRIES {
        list.wrong(
            format!("the list has {} entries, and the limit is {MAX_ENTRIES}", items.len()),
            "shorten it",
        );
        items.clear();
    }
    items
}

fn groups(list: &Field<'_>) -> Vec<GroupId> {
    if list.value.as_array().is_some_and(Vec::is_empty) {
        list.wrong("the list is empty", "name the group to resize");
    }
    let mut groups = Vec::new();
    for field in entries(list) {
        let name = field.text().unwrap_or_default();
        match GroupId::check(name.strip_prefix("group/").unwrap_or(&name)) {
            Ok(group) if groups.contains(&group) => {
                field.wrong(format!("`{group}` is repeated"), "remove one")
            }
            Ok(group) => groups.push(group),
            Err(why) => field.wrong(why.to_string(), ""),
        }
    }
    groups
}
