//! Semantic versions, with the constraints that Sprig 2.10 knew (Masterminds' semver 1).

use std::cmp::Ordering;

use super::builtin::{Builtin, function};
use crate::error::Failure;
use crate::value::Value;

pub(super) const ALL: &[Builtin] = &[
    function(&["semver"], (1, 1), |_, a| {
        let Version { numbers: [major, minor, patch], before, build, .. } = Version::read(a.text(0)?)?;
        Ok(Value::map([
            ("Major", Value::Int(major)),
            ("Minor", Value::Int(minor)),
            ("Patch", Value::Int(patch)),
            ("Prerelease", before.into()),
            ("Metadata", build.into()),
        ]))
    }),
    function(&["semverCompare"], (2, 2), |run, a| {
        // Every constraint is compared with the version.
        run.handle(a.text(0)?.len().saturating_mul(a.text(1)?.len() + 16))?;
        Ok(fits(a.text(0)?, &Version::read(a.text(1)?)?)?.into())
    }),
];

#[derive(Debug)]
struct Version {
    numbers: [i64; 3],
    /// How many of the numbers were given.
    given: usize,
    /// What is before the release: `beta.1`.
    before: String,
    build: String,
}

impl Version {
    fn read(text: &str) -> Result<Self, Failure> {
        let wrong =
            || Failure::new(format!("`{text}` is not a semantic version"), "use a value such as `1.2.3`");
        let whole = text.trim().trim_start_matches('v');
        let (whole, build) = whole.split_once('+').unwrap_or((whole, ""));
        let (whole, before) = whole.split_once('-').unwrap_or((whole, ""));
        let mut version =
            Version { numbers: [0; 3], given: 0, before: before.to_owned(), build: build.to_owned() };
        for part in whole.split('.') {
            let number = version.numbers.get_mut(version.given).ok_or_else(wrong)?;
            if matches!(part, "x" | "X" | "*") {
                break;
            }
            *number = part.parse().ok().filter(|number| *number >= 0).ok_or_else(wrong)?;
            version.given += 1;
        }
        Ok(version)
    }

    fn compare(&self, other: &Self) -> Ordering {
        self.numbers.cmp(&other.numbers).then_with(|| match (self.before.as_str(), other.before.as_str()) {
            (a, b) if a == b => Ordering::Equal,
            ("", _) => Ordering::Greater,
            (_, "") => Ordering::Less,
            (a, b) => parts(a).cmp(parts(b)),
        })
    }
}

/// Numbers come before names, and are compared as numbers.
fn parts(text: &str) -> impl Iterator<Item = (bool, i64, &str)> {
    text.split('.').map(|part| part.parse().map_or((true, 0, part), |number| (false, number, "")))
}

/// Whether a version fits one of the alternatives, and there every condition.
fn fits(constraint: &str, version: &Version) -> Result<bool, Failure> {
    let mut fits = false;
    for alternative in constraint.split("||") {
        let mut fits_all = true;
        for condition in alternative.split(',') {
            fits_all &= match condition.split_once(" - ") {
                Some((from, to)) => {
                    fits_one(&format!(">={from}"), version)? & fits_one(&format!("<={to}"), version)?
                }
                None => fits_one(condition, version)?,
            };
        }
        fits |= fits_all;
    }
    Ok(fits)
}

fn fits_one(condition: &str, version: &Version) -> Result<bool, Failure> {
    let condition = condition.trim();
    let end = condition.find(|c| !"=!<>~^".contains(c)).unwrap_or(condition.len());
    let (operator, text) = condition.split_at(end);
    let wanted = Version::read(text)?;
    let order = version.compare(&wanted);
    let is_exact = matches!(operator, "" | "=" | "==") && wanted.given == 3;
    // Who does not ask for something before a release does not get it.
    if !is_exact && !version.before.is_empty() && wanted.before.is_empty() {
        return Ok(false);
    }
    // What was not given may be anything.
    let is_same = version.numbers[..wanted.given] == wanted.numbers[..wanted.given];
    Ok(match operator {
        "" | "=" | "==" if is_exact => order.is_eq(),
        "" | "=" | "==" => is_same,
        "~" | "~>" => order.is_ge() && is_same_up_to(version, &wanted, wanted.given.min(2)),
        "^" => order.is_ge() && is_same_up_to(version, &wanted, wanted.given.min(1)),
        "!=" if wanted.given == 3 => order.is_ne(),
        "!=" => !is_same,
        ">" => order.is_gt(),
        ">=" | "=>" => order.is_ge(),
        "<" => order.is_lt(),
        "<=" | "=<" => order.is_le() || is_same,
        _ => return Err(format!("unknown version operator `{operator}`").into()),
    })
}

fn is_same_up_to(a: &Version, b: &Version, count: usize) -> bool {
    a.numbers[..count] == b.numbers[..count]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_fits_what_it_is_asked_for() {
        for (constraint, version, expected) in [
            ("^1.2.0", "1.3.0", true),
            ("^1.2.0", "2.0.0", false),
            ("~1.2", "1.2.9", true),
            ("~1.2", "1.3.0", false),
            ("1.2", "1.2.7", true),
            ("1.x", "1.9.0", true),
            (">= 1.0, < 2 || 3.x", "3.1.0", true),
            ("1.2 - 1.4", "1.4.9", true),
            (">1.0", "1.1.0-beta.2", false),
            (">1.0.0-0", "1.1.0-beta.2", true),
            ("!=1.2.3", "1.2.3", false),
        ] {
            let version = Version::read(version).unwrap();
            assert_eq!(fits(constraint, &version).unwrap(), expected, "{constraint} {version:?}");
        }
    }
}
