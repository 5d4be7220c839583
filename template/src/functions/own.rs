//! InfraKit's own functions, beside those that read and write data.

use super::builtin::{ANY, Answer, Arguments, Builtin, function};
use crate::error::Failure;
use crate::format::{plain, quoted};
use crate::host::Wish;
use crate::run::Run;
use crate::scope::Pass;
use crate::time::duration;
use crate::value::Value;
use crate::weight::{PART, build_cost};

pub(super) const ALL: &[Builtin] = &[
    function(&["include"], (1, ANY), |run, a| {
        let Extra { headers, context } = extra(a)?;
        Ok(run.include(a.text(0)?, &headers, context, false)?.into())
    }),
    function(&["source"], (1, ANY), |run, a| {
        let Extra { headers, context } = extra(a)?;
        Ok(run.include(a.text(0)?, &headers, context, true)?.into())
    }),
    function(&["fetch", "raw"], (1, ANY), |run, a| {
        let Extra { headers, .. } = extra(a)?;
        Ok(run.fetch(a.text(0)?, &headers)?.into())
    }),
    function(&["var"], (1, ANY), |run, a| match a.len() {
        1 => variable(run, a),
        // The last argument is the value. Any before it describe the variable.
        count => {
            run.set_variable(a.text(0)?, a.value(count - 1).clone())?;
            Ok("".into())
        }
    }),
    function(&["global"], (2, 2), |run, a| {
        run.set_until_include_ends(a.text(0)?, a.value(1).clone());
        Ok("".into())
    }),
    function(&["ref"], (1, 1), variable),
    function(&["def"], (2, 3), |run, a| {
        // Between the name and the value there may be a description.
        let name = a.text(0)?;
        if run.defaults.contains_key(name) {
            return Err(format!("variable `{name}` already has a default").into());
        }
        run.defaults.insert(name.to_owned(), a.value(a.len() - 1).clone());
        Ok("".into())
    }),
    function(&["metadata"], (1, 4), metadata),
    function(&["env"], (1, 1), |run, a| Ok(run.host.env(a.text(0)?).unwrap_or_default().into())),
    function(&["expandenv"], (1, 1), |run, a| expanded(run, a.text(0)?)),
    function(&["lines"], (1, 1), |run, a| {
        run.handle(a.text(0)?.matches('\n').count().saturating_mul(size_of::<Value>()))?;
        Ok(Value::list(a.text(0)?.split('\n').map(Value::from)))
    }),
    function(&["loop"], (1, 1), |run, a| {
        let count = usize::try_from(a.whole(0)?).map_err(|_| "the count must not be negative")?;
        run.handle(count.saturating_mul(size_of::<Value>()))?;
        Ok(Value::list(std::iter::repeat_n(Value::Nil, count)))
    }),
    function(&["index_of", "indexOf"], (2, 3), |_, a| {
        let is_strict = a.len() == 3 && a.truth(2)?;
        let (wanted, shown) = (a.value(0), plain(a.value(0))?);
        let Value::List(list) = a.value(1) else { return Ok(Value::Int(-1)) };
        for (index, item) in (0..).zip(list.iter()) {
            if item == wanted || !is_strict && plain(item)? == shown {
                return Ok(Value::Int(index));
            }
        }
        Ok(Value::Int(-1))
    }),
    function(&["echo"], (0, ANY), |run, a| {
        let shown: Result<Vec<String>, Failure> = a.all().iter().map(plain).collect();
        let line = shown?.join(" ");
        run.handle(line.len() + size_of::<String>())?;
        run.said.push(line);
        Ok("".into())
    }),
];

fn variable(run: &mut Run<'_>, a: &Arguments<'_>) -> Answer {
    let name = a.text(0)?;
    match (run.variable(name), run.scope.pass) {
        (Some(value), _) => Ok(value),
        (None, Pass::Early) => {
            let shown = if name.contains('`') { quoted(name, '"', false) } else { format!("`{name}`") };
            Ok(format!("{{{{ var {shown} }}}}").into())
        }
        (None, Pass::Final) => Ok(Value::Nil),
        (None, Pass::Strict | Pass::Complete) if run.has_default => Ok(Value::Nil),
        (None, Pass::Strict | Pass::Complete) => {
            let remedy = format!("pass `--var {name}=VALUE`, or add `| default VALUE`");
            Err(Failure::new(format!("variable `{name}` is not set"), remedy))
        }
    }
}

/// `metadata path`, `metadata path value`, or `metadata path every timeout [true]`: the last waits for a value, and
/// fails without one if so wished.
fn metadata(run: &mut Run<'_>, a: &Arguments<'_>) -> Answer {
    let path = a.text(0)?;
    let span = |at: usize| {
        duration(a.text(at)?).ok_or_else(|| Failure::new("invalid duration", "use a value such as `10s`"))
    };
    let wish = match a.len() {
        1 => Wish::Read,
        2 => {
            run.handle(build_cost(a.value(1))?)?;
            Wish::Write(a.value(1))
        }
        _ => Wish::Await { every: span(1)?, timeout: span(2)? },
    };
    run.charge_request()?;
    let is_write = matches!(wish, Wish::Write(_));
    match run.host.metadata(path, wish)? {
        _ if is_write => Ok("".into()),
        Some(value) => {
            run.handle(build_cost(&value)?)?;
            Ok(value.apart())
        }
        None if a.len() == 4 && a.truth(3)? => {
            Err(format!("no value appeared at `{path}` within {}", a.text(2)?).into())
        }
        None => Ok(Value::Nil),
    }
}

/// What may follow a URL.
struct Extra {
    headers: Vec<(String, String)>,
    context: Option<Value>,
}

/// A text of the form `name=value` is a header of the request, anything else the dot of the template.
fn extra(a: &Arguments<'_>) -> Result<Extra, Failure> {
    let mut extra = Extra { headers: Vec::new(), context: None };
    for value in &a.all()[1..] {
        match value {
            Value::String(text) => match text.split_once('=').filter(|(name, _)| !name.is_empty()) {
                Some((name, value)) => extra.headers.push((name.to_owned(), value.to_owned())),
                None => extra.context = Some(value.clone()),
            },
            Value::Nil => {}
            value => extra.context = Some(value.clone()),
        }
    }
    Ok(extra)
}

/// Fills `$NAME` and `${NAME}` from the environment.
fn expanded(run: &mut Run<'_>, text: &str) -> Answer {
    let mut out = String::new();
    let mut rest = text;
    // No `${` after the last `}` is closed, so the search for its end is skipped.
    let unclosed = text.len() - text.rfind('}').map_or(0, |at| at + 1);
    while let Some(at) = rest.find('$') {
        out.push_str(&rest[..at]);
        let after = &rest[at + 1..];
        let (name, left) = match after
            .strip_prefix('{')
            .filter(|it| it.len() > unclosed)
            .and_then(|it| it.split_once('}'))
        {
            Some(found) => found,
            None => {
                let end = after.find(|c: char| !c.is_ascii_alphanumeric() && c != '_');
                after.split_at(end.unwrap_or(after.len()))
            }
        };
        if name.is_empty() {
            out.push('$');
        }
        let value = run.host.env(name).unwrap_or_default();
        run.handle(PART + value.len())?;
        out.push_str(&value);
        rest = left;
    }
    Ok((out + rest).into())
}
