//! The only way into a spec: what contradicts itself, or is too large, is no value of these types.

use std::collections::BTreeSet;
use std::fmt;

use super::updating::{Amount, HealthGate, Updating};
use super::{Allocation, GroupSpec, Healing, Majors, SizeLimits, Template};
use crate::ids::{GroupId, LogicalId};
use crate::time::Millis;

/// What is wrong with a spec.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SpecError {
    NeitherSizeNorNames,
    SizeAndNames,
    TooManyMembers {
        members: usize,
        named: bool,
    },
    /// The name at this place, from 0.
    EmptyName {
        at: usize,
    },
    RepeatedName {
        at: usize,
        name: String,
    },
    CountAndDuration,
    Time {
        field: &'static str,
        span: Millis,
        least: Millis,
        most: Millis,
    },
    /// Neither more instances than members, nor fewer.
    NothingMayChange {
        named: bool,
    },
    SurgeOfNames,
    /// That of a member is longer than that of the rollout.
    Deadlines {
        healthy: Millis,
        progress: Millis,
    },
    Canary {
        count: u32,
        members: usize,
    },
    /// Of nobody, or of more than there are.
    Batch {
        amount: Amount,
        members: usize,
    },
    LongName {
        at: usize,
        bytes: usize,
    },
    TooHeavy {
        bytes: usize,
    },
    /// Nothing would ever be done about an ill member.
    NobodyMayBeIll,
    LimitsWithLogicalIds,
    LimitTooLarge {
        field: &'static str,
        limit: u32,
    },
    MinAboveMax {
        min: u32,
        max: u32,
    },
    SizeOutOfRange {
        size: u32,
        limits: SizeLimits,
    },
}

impl SpecError {
    /// The field of its block that is wrong, such as `LogicalIDs[2]`; empty for the whole block.
    pub fn field(&self) -> String {
        match self {
            SpecError::EmptyName { at }
            | SpecError::RepeatedName { at, .. }
            | SpecError::LongName { at, .. } => format!("LogicalIDs[{at}]"),
            SpecError::TooManyMembers { named: true, .. } => "LogicalIDs".to_owned(),
            SpecError::TooManyMembers { named: false, .. } => "Size".to_owned(),
            SpecError::Time { field, .. } | SpecError::LimitTooLarge { field, .. } => (*field).to_owned(),
            SpecError::MinAboveMax { .. } => "Min".to_owned(),
            SpecError::SizeOutOfRange { .. } => "Size".to_owned(),
            SpecError::NothingMayChange { .. } => "MaxUnavailable".to_owned(),
            SpecError::SurgeOfNames => "MaxSurge".to_owned(),
            SpecError::Deadlines { .. } => "HealthyDeadline".to_owned(),
            SpecError::Canary { .. } => "Canary.Count".to_owned(),
            SpecError::NobodyMayBeIll => "MaxUnhealthy".to_owned(),
            SpecError::Batch { .. } => "BatchSize".to_owned(),
            SpecError::NeitherSizeNorNames
            | SpecError::SizeAndNames
            | SpecError::LimitsWithLogicalIds
            | SpecError::CountAndDuration
            | SpecError::TooHeavy { .. } => String::new(),
        }
    }

    /// What to do about it; may be empty.
    pub fn remedy(&self) -> &'static str {
        match self {
            SpecError::NeitherSizeNorNames => {
                "set `Size: N` for interchangeable members, or `LogicalIDs: [...]` for members with fixed identities"
            }
            SpecError::SizeAndNames => {
                "keep Size for interchangeable members, or LogicalIDs for members with fixed identities"
            }
            SpecError::TooManyMembers { .. } | SpecError::LimitTooLarge { .. } => {
                "split the members into several groups"
            }
            SpecError::LimitsWithLogicalIds => {
                "remove Min and Max: the length of LogicalIDs sets the number of members"
            }
            SpecError::MinAboveMax { .. } => "lower Min, or raise Max",
            SpecError::SizeOutOfRange { .. } => {
                "change Allocation.Min or Allocation.Max, or remove Size to keep the current size"
            }
            SpecError::EmptyName { .. } => "fill in the ID, or remove the entry",
            SpecError::LongName { .. } => "use a shorter ID",
            SpecError::RepeatedName { .. } => "remove the duplicate",
            SpecError::CountAndDuration => "set only one of them",
            SpecError::Time { .. } => "",
            SpecError::NothingMayChange { named: true } => "set MaxUnavailable to at least 1, or remove it",
            SpecError::NothingMayChange { named: false } => "set MaxSurge or MaxUnavailable to at least 1",
            SpecError::SurgeOfNames => {
                "remove MaxSurge, and use MaxUnavailable to replace several members concurrently"
            }
            SpecError::Deadlines { .. } => "lower HealthyDeadline, or raise ProgressDeadline",
            SpecError::Canary { .. } => "use a number from 1 to the group's size",
            SpecError::Batch { .. } => "use a number from 1 to the group's size, or a percentage such as 25%",
            SpecError::TooHeavy { .. } => "serve large scripts from a URL, and refer to that URL",
            SpecError::NobodyMayBeIll => "use at least 1, or set `Replace: false` to turn replacement off",
        }
    }
}

impl fmt::Display for SpecError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SpecError::NeitherSizeNorNames => f.write_str("neither Size nor LogicalIDs is given"),
            SpecError::SizeAndNames => f.write_str("both Size and LogicalIDs are given"),
            SpecError::TooManyMembers { members, .. } => {
                write!(f, "{members} members are requested; a group has at most {}", GroupSpec::MOST_MEMBERS)
            }
            SpecError::LimitsWithLogicalIds => f.write_str("Min and Max cannot be combined with LogicalIDs"),
            SpecError::LimitTooLarge { limit, .. } => {
                write!(f, "{limit} exceeds the maximum group size of {}", GroupSpec::MOST_MEMBERS)
            }
            SpecError::MinAboveMax { min, max } => write!(f, "Min is {min}, which is more than Max, {max}"),
            SpecError::SizeOutOfRange { size, limits } => f.write_str(&limits.violation(*size)),
            SpecError::EmptyName { .. } => f.write_str("the logical ID is empty"),
            SpecError::LongName { bytes, .. } => {
                write!(f, "the logical ID has {bytes} bytes, more than the limit of {}", LogicalId::LONGEST)
            }
            SpecError::RepeatedName { name, .. } => write!(f, "the logical ID `{name}` is repeated"),
            SpecError::CountAndDuration => f.write_str("both Count and Duration are given"),
            SpecError::Time { span, least, most, .. } => {
                write!(f, "{span} is not between {least} and {most}")
            }
            SpecError::NothingMayChange { named: true } => {
                f.write_str("MaxUnavailable is 0, but a member with a logical ID must be destroyed before its replacement is created")
            }
            SpecError::NothingMayChange { named: false } => {
                f.write_str("MaxSurge and MaxUnavailable are both 0: no member could be replaced")
            }
            SpecError::SurgeOfNames => f.write_str(
                "a group with LogicalIDs cannot surge (create a replacement before destroying the old \
                 member), because two instances never share a logical ID",
            ),
            SpecError::Deadlines { healthy, progress } => {
                write!(f, "{healthy} is longer than the ProgressDeadline of {progress}")
            }
            SpecError::Canary { count, members } => {
                write!(f, "a canary count of {count} is not valid for a group of size {members}")
            }
            SpecError::NobodyMayBeIll => {
                f.write_str("a limit of 0 would prevent any unhealthy member from being restarted or replaced")
            }
            SpecError::Batch { amount, members } => {
                write!(f, "a batch size of {amount} is not valid for a group of size {members}")
            }
            SpecError::TooHeavy { bytes } => {
                write!(f, "the Instance and Flavor properties have {bytes} bytes together, more than the limit of {}", GroupSpec::LARGEST)
            }
        }
    }
}

/// A size, or names.
///
/// # Errors
///
/// Neither or both are given (a size of 0 beside names counts as none, as Docker's InfraKit writes it), a name is
/// empty, repeated or longer than [`LogicalId::LONGEST`], or there are more than [`GroupSpec::MOST_MEMBERS`].
pub fn check_allocation(size: Option<u32>, names: Vec<LogicalId>) -> Result<Allocation, Vec<SpecError>> {
    let (mut seen, mut wrong) = (BTreeSet::new(), Vec::new());
    for (at, name) in names.iter().enumerate() {
        if name.as_str().trim().is_empty() {
            wrong.push(SpecError::EmptyName { at });
        } else if name.as_str().len() > LogicalId::LONGEST {
            wrong.push(SpecError::LongName { at, bytes: name.as_str().len() });
        } else if !seen.insert(name) {
            wrong.push(SpecError::RepeatedName { at, name: name.to_string() });
        }
    }
    let most = GroupSpec::MOST_MEMBERS as usize;
    let (members, named) = (names.len().max(size.unwrap_or(0) as usize), !names.is_empty());
    if named && size.unwrap_or(0) > 0 {
        wrong.push(SpecError::SizeAndNames);
    } else if members > most {
        wrong.push(SpecError::TooManyMembers { members, named });
    }
    match size {
        _ if !wrong.is_empty() => Err(wrong),
        _ if named => Ok(Allocation::LogicalIds(names)),
        Some(size) => Ok(Allocation::Size(size)),
        None => Err(vec![SpecError::NeitherSizeNorNames]),
    }
}

/// Like [`check_allocation`], with `Min` and `Max`. If either is given, the size may be left out.
///
/// # Errors
///
/// Those of [`check_allocation`]; limits beside logical IDs; limits that contradict each other or the size.
pub fn check_limited_allocation(
    size: Option<u32>,
    names: Vec<LogicalId>,
    (min, max): (Option<u32>, Option<u32>),
) -> Result<(Allocation, SizeLimits), Vec<SpecError>> {
    if min.is_none() && max.is_none() {
        return Ok((check_allocation(size, names)?, SizeLimits::default()));
    }
    if !names.is_empty() {
        return Err(vec![SpecError::LimitsWithLogicalIds]);
    }
    let limits = SizeLimits { min, max, keeps_size: size.is_none() };
    let mut wrong = Vec::new();
    for (field, limit) in [("Min", min), ("Max", max)] {
        let too_large = limit.filter(|it| *it > GroupSpec::MOST_MEMBERS);
        wrong.extend(too_large.map(|limit| SpecError::LimitTooLarge { field, limit }));
    }
    match (min.zip(max), size) {
        (Some((min, max)), _) if min > max => wrong.push(SpecError::MinAboveMax { min, max }),
        (_, Some(size)) if !limits.allows(size) => wrong.push(SpecError::SizeOutOfRange { size, limits }),
        _ => {}
    }
    if !wrong.is_empty() {
        return Err(wrong);
    }
    Ok((check_allocation(size.or(min).or(Some(0)), names)?, limits))
}

impl HealthGate {
    /// So many healthy samples, or healthy for so long; one sample if both are 0.
    ///
    /// # Errors
    ///
    /// Both are given.
    pub fn new(count: u32, duration: Millis) -> Result<Self, SpecError> {
        match (count, duration) {
            (0, Millis(0)) => Ok(HealthGate::Once),
            (count, Millis(0)) => Ok(HealthGate::Count(count)),
            (0, duration) => Ok(HealthGate::Duration(duration)),
            _ => Err(SpecError::CountAndDuration),
        }
    }
}

impl Updating {
    /// The longest time that a rollout may be told to wait: a week.
    pub const LONGEST: Millis = Millis::seconds(7 * 24 * 3600);

    /// Checked against itself and the members that it is for.
    ///
    /// # Errors
    ///
    /// Surge and unavailable are both 0, or none may fail of those that are watched; pets with a surge; a canary or a
    /// batch of nobody; a deadline of less than a second or longer than [`Updating::LONGEST`]; a
    /// deadline of a member that is longer than that of the rollout.
    pub fn check(&self, allocation: &Allocation) -> Vec<SpecError> {
        let mut wrong = Vec::new();
        let is_none =
            |amount: Option<Amount>| matches!(amount, Some(Amount::Members(0) | Amount::Percent(0)));
        let is_named = matches!(allocation, Allocation::LogicalIds(_));
        if is_none(self.max_surge) && is_none(self.max_unavailable)
            || is_named && is_none(self.max_unavailable)
        {
            wrong.push(SpecError::NothingMayChange { named: is_named });
        }
        if is_named && self.max_surge.is_some_and(|it| !is_none(Some(it))) {
            wrong.push(SpecError::SurgeOfNames);
        }
        let second = Millis::seconds(1);
        let times = [
            ("Duration", self.gate_duration(), Millis(0)),
            ("HealthyDeadline", self.healthy_deadline, second),
            ("ProgressDeadline", self.progress_deadline, second),
            ("Monitor", Some(self.monitor), Millis(0)),
            ("Canary.Bake", self.canary.map(|it| it.bake), Millis(0)),
        ];
        for (field, span, least) in times {
            if let Some(span) = span.filter(|span| !(least..=Self::LONGEST).contains(span)) {
                wrong.push(SpecError::Time { field, span, least, most: Self::LONGEST });
            }
        }
        if let (Some(healthy), Some(progress)) = (self.healthy_deadline, self.progress_deadline)
            && healthy > progress
        {
            wrong.push(SpecError::Deadlines { healthy, progress });
        }
        if let Some(canary) = self.canary
            && canary.count == 0
        {
            wrong.push(SpecError::Canary { count: 0, members: allocation.count() });
        }
        if let Some(amount) = self.batch.filter(|it| is_none(Some(*it))) {
            wrong.push(SpecError::Batch { amount, members: allocation.count() });
        }
        wrong
    }

    /// The same for what somebody writes. A group that is scaled to fewer members than it has canaries is one of canaries,
    /// and one that is smaller than a batch is one batch.
    pub fn check_written(&self, allocation: &Allocation) -> Vec<SpecError> {
        let mut wrong = self.check(allocation);
        if let Some(canary) = self.canary
            && canary.count as usize > allocation.count()
        {
            wrong.push(SpecError::Canary { count: canary.count, members: allocation.count() });
        }
        if let Some(amount @ Amount::Members(batch)) = self.batch
            && batch as usize > allocation.count()
        {
            wrong.push(SpecError::Batch { amount, members: allocation.count() });
        }
        wrong
    }

    fn gate_duration(&self) -> Option<Millis> {
        match self.gate {
            HealthGate::Duration(span) => Some(span),
            HealthGate::Once | HealthGate::Count(_) => None,
        }
    }
}

impl Healing {
    /// The longest time that a group may set: a day.
    pub const LONGEST: Millis = Millis::seconds(24 * 3600);

    /// The same, if it can be.
    ///
    /// # Errors
    ///
    /// A time is longer than [`Healing::LONGEST`] or too short, or no member may be ill before nothing is done.
    pub fn checked(self) -> Result<Self, Vec<SpecError>> {
        let times = [
            ("AbsentFor", self.absent_for, Millis(0)),
            ("BootDeadline", self.boot_deadline, Millis::seconds(1)),
            ("UnhealthyFor", self.unhealthy_for, Millis::seconds(1)),
            ("CheckEvery", self.check_every, Millis::seconds(1)),
        ];
        let mut wrong: Vec<SpecError> = times
            .into_iter()
            .filter_map(|(field, span, least)| Some((field, span?, least)))
            .filter(|(_, span, least)| !(*least..=Self::LONGEST).contains(span))
            .map(|(field, span, least)| SpecError::Time { field, span, least, most: Self::LONGEST })
            .collect();
        if matches!(self.max_unhealthy, Some(Amount::Members(0) | Amount::Percent(0))) {
            wrong.push(SpecError::NobodyMayBeIll);
        }
        if wrong.is_empty() { Ok(self) } else { Err(wrong) }
    }
}

impl GroupSpec {
    /// A group of parts that are valid each by itself.
    ///
    /// # Errors
    ///
    /// Its properties have more than [`GroupSpec::LARGEST`] bytes, or its members cannot be updated so.
    pub fn new(
        id: GroupId,
        allocation: Allocation,
        template: Template,
        updating: Updating,
        healing: Healing,
    ) -> Result<Self, Vec<SpecError>> {
        let mut wrong = updating.check(&allocation);
        let (size_limits, majors) = (SizeLimits::default(), Majors::default());
        let spec =
            Self { id, allocation, size_limits, template, majors, updating, healing, discards_data: false };
        let bytes = spec.weight();
        if bytes > Self::LARGEST {
            wrong.push(SpecError::TooHeavy { bytes });
        }
        if wrong.is_empty() { Ok(spec) } else { Err(wrong) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::spec::Canary;

    #[test]
    fn an_allocation_is_a_size_or_names_and_says_all_that_is_wrong_with_it() {
        let names = |all: &[&str]| all.iter().map(LogicalId::new).collect::<Vec<_>>();
        assert_eq!(check_allocation(Some(0), names(&["a"])), Ok(Allocation::LogicalIds(names(&["a"]))));
        assert_eq!(check_allocation(Some(3), Vec::new()), Ok(Allocation::Size(3)));
        assert_eq!(check_allocation(None, Vec::new()), Err(vec![SpecError::NeitherSizeNorNames]));
        let all = check_allocation(Some(1), names(&["a", " ", "a"])).expect_err("three things are wrong");
        let fields: Vec<String> = all.iter().map(SpecError::field).collect();
        assert_eq!(fields, ["LogicalIDs[1]", "LogicalIDs[2]", ""]);
        let long = "x".repeat(LogicalId::LONGEST);
        assert!(check_allocation(None, names(&[&long])).is_ok());
        let wrong = check_allocation(None, names(&[&format!("{long}x")])).expect_err("it is too long");
        assert_eq!(wrong, [SpecError::LongName { at: 0, bytes: LogicalId::LONGEST + 1 }]);
        // As many as can be, in no time that is worth a word.
        let most = GroupSpec::MOST_MEMBERS as usize;
        let many: Vec<LogicalId> = (0..=most).map(|n| LogicalId::new(format!("n{n}"))).collect();
        assert!(check_allocation(None, many[1..].to_vec()).is_ok());
        let wrong = check_allocation(None, many).expect_err("one too many");
        assert_eq!(wrong, [SpecError::TooManyMembers { members: most + 1, named: true }]);
    }

    #[test]
    fn size_limits_must_agree_with_each_other_and_with_the_size() {
        let of = |size, min, max| check_limited_allocation(size, Vec::new(), (min, max));
        let fields = |wrong: Vec<SpecError>| wrong.iter().map(SpecError::field).collect::<Vec<_>>().join(" ");
        let keeps = |min, max| SizeLimits { min, max, keeps_size: true };
        assert_eq!(of(None, Some(2), Some(5)), Ok((Allocation::Size(2), keeps(Some(2), Some(5)))));
        assert_eq!(of(None, None, Some(5)), Ok((Allocation::Size(0), keeps(None, Some(5)))));
        assert!(of(Some(5), Some(5), Some(5)).is_ok_and(|(_, limits)| !limits.keeps_size));
        for (wrong, field) in [
            (of(Some(1), Some(2), None), "Size"),
            (of(Some(6), None, Some(5)), "Size"),
            (of(Some(3), Some(4), Some(2)), "Min"),
            (of(None, None, Some(100_001)), "Max"),
            (check_limited_allocation(None, vec!["a".into()], (Some(1), None)), ""),
        ] {
            assert_eq!(wrong.map_err(fields), Err(field.to_owned()));
        }
    }

    #[test]
    fn the_times_of_healing_have_an_end() {
        let of = |absent: u64, boot: u64| {
            let (absent_for, boot_deadline) = (Some(Millis::seconds(absent)), Some(Millis::seconds(boot)));
            Healing { absent_for, boot_deadline, ..Healing::default() }.checked()
        };
        assert!(of(0, 1).is_ok() && of(86_400, 86_400).is_ok());
        let fields = |wrong: Vec<SpecError>| wrong.iter().map(SpecError::field).collect::<Vec<_>>();
        assert_eq!(of(86_401, 0).map_err(fields), Err(vec!["AbsentFor".into(), "BootDeadline".into()]));
    }

    #[test]
    fn what_contradicts_itself_is_told() {
        let size = |n| Allocation::Size(n);
        let fields = |updating: Updating, of: &Allocation| -> Vec<String> {
            updating.check_written(of).iter().map(SpecError::field).collect()
        };
        let zero = Some(Amount::Members(0));
        let none = Updating { max_surge: zero, max_unavailable: zero, ..Updating::default() };
        assert_eq!(fields(none, &size(3)), ["MaxUnavailable"]);
        let canary = |count| Updating {
            canary: Some(Canary { count, bake: Millis(0), manual: false }),
            ..Updating::default()
        };
        assert_eq!(fields(canary(4), &size(3)), ["Canary.Count"]);
        assert_eq!(fields(canary(0), &size(3)), ["Canary.Count"]);
        assert!(fields(canary(3), &size(3)).is_empty());
        let batch = |amount| Updating { batch: Some(amount), ..Updating::default() };
        for amount in [Amount::Members(4), Amount::Members(0), Amount::Percent(0)] {
            assert_eq!(fields(batch(amount), &size(3)), ["BatchSize"]);
        }
        for amount in [Amount::Members(3), Amount::Percent(1), Amount::Percent(100)] {
            assert!(fields(batch(amount), &size(3)).is_empty());
        }
        let names = Allocation::LogicalIds(vec!["a".into()]);
        let surge = Updating { max_surge: Some(Amount::Percent(10)), ..Updating::default() };
        assert_eq!(fields(surge, &names), ["MaxSurge"]);
        let late = Updating {
            healthy_deadline: Some(Millis::seconds(20)),
            progress_deadline: Some(Millis::seconds(10)),
            ..Updating::default()
        };
        assert_eq!(fields(late, &size(1)), ["HealthyDeadline"]);
        let short = Updating { progress_deadline: Some(Millis(10)), ..Updating::default() };
        assert_eq!(fields(short, &size(1)), ["ProgressDeadline"]);
    }
}
