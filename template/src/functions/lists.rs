//! Lists and maps, defaults and types: the functions of Sprig 2.10.

use std::collections::BTreeSet;

use super::builtin::{ANY, Answer, Arguments, Builtin, function, light};
use crate::error::Failure;
use crate::format::plain;
use crate::run::Run;
use crate::value::Value;
use crate::weight::{PART, weigh};

pub(super) const ALL: &[Builtin] = &[
    light(&["list", "tuple"], (0, ANY), |_, a| Ok(Value::list(a.all().iter().cloned()))),
    light(&["first"], (1, 1), |_, a| Ok(a.list(0)?.first().cloned().unwrap_or_default())),
    light(&["last"], (1, 1), |_, a| Ok(a.list(0)?.last().cloned().unwrap_or_default())),
    light(&["rest"], (1, 1), |_, a| Ok(Value::list(a.list(0)?.iter().skip(1).cloned()))),
    light(&["initial"], (1, 1), |_, a| {
        let list = a.list(0)?;
        Ok(Value::list(list.iter().take(list.len().saturating_sub(1)).cloned()))
    }),
    light(&["append", "push"], (2, 2), |_, a| {
        Ok(Value::list(a.list(0)?.iter().chain([a.value(1)]).cloned()))
    }),
    light(&["prepend"], (2, 2), |_, a| {
        Ok(Value::list([a.value(1)].into_iter().chain(a.list(0)?.iter()).cloned()))
    }),
    light(&["reverse"], (1, 1), |_, a| Ok(Value::list(a.list(0)?.iter().rev().cloned()))),
    light(&["compact"], (1, 1), |run, a| {
        run.handle(a.list(0)?.len() * PART)?;
        Ok(Value::list(a.list(0)?.iter().filter(|item| item.is_true()).cloned()))
    }),
    function(&["uniq"], (1, 1), |run, a| {
        let mut seen: Vec<Value> = Vec::new();
        for item in a.list(0)?.iter() {
            // Each is compared with all before it.
            run.handle(seen.len().saturating_mul(weigh(item)?))?;
            if !seen.contains(item) {
                seen.push(item.clone());
            }
        }
        Ok(Value::list(seen))
    }),
    function(&["without"], (1, ANY), |run, a| {
        let list = a.list(0)?;
        run.handle(weigh(a.value(0))?.saturating_mul(a.len() - 1))?;
        Ok(Value::list(list.iter().filter(|item| !a.all()[1..].contains(item)).cloned()))
    }),
    function(&["has"], (2, 2), |_, a| Ok(a.list(1)?.contains(a.value(0)).into())),
    function(&["join"], (2, 2), |run, a| {
        let (separator, texts) = (a.text(0)?, texts(a.value(1))?);
        run.produce(separator.len().saturating_mul(texts.len().saturating_sub(1)))?;
        Ok(texts.join(separator).into())
    }),
    function(&["toStrings"], (1, 1), |run, a| list_of(run, texts(a.value(0))?)),
    function(&["sortAlpha"], (1, 1), |run, a| {
        let mut texts = texts(a.value(0))?;
        texts.sort_unstable();
        list_of(run, texts)
    }),
    function(&["dict"], (0, ANY), |_, a| {
        let mut entries = Vec::new();
        for pair in a.all().chunks(2) {
            // A name without a value gets an empty text.
            entries.push((plain(&pair[0])?, pair.get(1).cloned().unwrap_or_else(|| "".into())));
        }
        Ok(Value::map(entries))
    }),
    light(&["set"], (3, 3), |run, a| {
        run.handle(a.text(1)?.len() + size_of::<Value>())?;
        let work = a.map(0)?.set(a.text(1)?, a.value(2).clone())?;
        run.handle(work)?;
        Ok(a.value(0).clone())
    }),
    light(&["unset"], (2, 2), |run, a| {
        run.handle(a.text(1)?.len())?;
        a.map(0)?.unset(a.text(1)?);
        Ok(a.value(0).clone())
    }),
    light(&["hasKey"], (2, 2), |run, a| {
        run.handle(a.text(1)?.len())?;
        Ok(a.map(0)?.get(a.text(1)?).is_some().into())
    }),
    light(&["keys"], (1, 1), |_, a| Ok(Value::list(a.map(0)?.entries().into_keys().map(Value::String)))),
    light(&["pluck"], (1, ANY), |run, a| {
        let mut found = Vec::new();
        for at in 1..a.len() {
            run.handle(a.text(0)?.len())?;
            found.extend(a.map(at)?.get(a.text(0)?));
        }
        Ok(found.into())
    }),
    light(&["pick"], (1, ANY), |run, a| only(run, a, true)),
    light(&["omit"], (1, ANY), |run, a| only(run, a, false)),
    light(&["default"], (1, ANY), |_, a| Ok(a.value(usize::from(a.value(1).is_true())).clone())),
    light(&["empty"], (1, 1), |_, a| Ok((!a.value(0).is_true()).into())),
    light(&["coalesce"], (0, ANY), |_, a| {
        Ok(a.all().iter().find(|value| value.is_true()).cloned().unwrap_or_default())
    }),
    light(&["typeOf"], (1, 1), |_, a| Ok(a.value(0).type_name().into())),
    light(&["typeIs"], (2, 2), |_, a| Ok((a.text(0)? == a.value(1).type_name()).into())),
    light(&["typeIsLike"], (2, 2), |run, a| {
        run.handle(a.text(0)?.len())?;
        Ok((a.text(0)?.trim_start_matches('*') == a.value(1).type_name()).into())
    }),
    light(&["kindOf"], (1, 1), |_, a| Ok(kind(a.value(0)).into())),
    light(&["kindIs"], (2, 2), |_, a| Ok((a.text(0)? == kind(a.value(1))).into())),
];

/// The items of a list as texts; a value that is no list is a list of one.
fn texts(value: &Value) -> Result<Vec<String>, Failure> {
    match value {
        Value::List(list) => list.iter().map(plain).collect(),
        Value::Nil => Ok(Vec::new()),
        value => Ok(vec![plain(value)?]),
    }
}

fn list_of(run: &mut Run<'_>, texts: Vec<String>) -> Answer {
    run.handle(texts.iter().map(|it| it.len() + PART).sum())?;
    Ok(Value::list(texts.into_iter().map(Value::from)))
}

/// A map with only the entries that are named, or only the others.
fn only(run: &mut Run<'_>, a: &Arguments<'_>, named: bool) -> Answer {
    let mut names = BTreeSet::new();
    for at in 1..a.len() {
        run.handle(a.text(at)?.len())?;
        names.insert(a.text(at)?);
    }
    let entries = a.map(0)?.entries();
    run.handle(entries.keys().map(|name| name.len() + PART).sum())?;
    Ok(Value::map(entries.into_iter().filter(|(name, _)| names.contains(&**name) == named)))
}

fn kind(value: &Value) -> &'static str {
    match value {
        Value::Nil => "invalid",
        Value::List(_) => "slice",
        Value::Map(_) => "map",
        Value::Time(_) => "struct",
        other => other.type_name(),
    }
}
