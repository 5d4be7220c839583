//! What a function is: its names, its arguments, and how it is called.

use std::fmt;

use crate::error::Failure;
use crate::run::Run;
use crate::value::{List, Map, Value};
use crate::weight::{build_cost, measure};

/// A function: its names, how many arguments it takes, and what it does.
pub(crate) struct Builtin {
    pub(super) names: &'static [&'static str],
    least: usize,
    most: usize,
    /// Whether it looks only at the arguments themselves, not at all their parts.
    is_light: bool,
    answer: fn(&mut Run<'_>, &Arguments<'_>) -> Result<Value, Failure>,
}

impl fmt::Debug for Builtin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.names)
    }
}

/// As many arguments as one likes.
pub(super) const ANY: usize = usize::MAX;

pub(super) type Answer = Result<Value, Failure>;

pub(super) const fn function(
    names: &'static [&'static str],
    (least, most): (usize, usize),
    answer: fn(&mut Run<'_>, &Arguments<'_>) -> Answer,
) -> Builtin {
    Builtin { names, least, most, is_light: false, answer }
}

pub(super) const fn light(
    names: &'static [&'static str],
    count: (usize, usize),
    answer: fn(&mut Run<'_>, &Arguments<'_>) -> Answer,
) -> Builtin {
    Builtin { is_light: true, ..function(names, count, answer) }
}

pub(crate) fn call(builtin: &Builtin, run: &mut Run<'_>, values: &[Value]) -> Answer {
    let given = values.len();
    if given < builtin.least || given > builtin.most {
        let wanted = match (builtin.least, builtin.most) {
            (least, most) if least == most => format!("{least}"),
            (least, ANY) => format!("at least {least}"),
            (least, most) => format!("{least} to {most}"),
        };
        let is_singular = matches!((builtin.least, builtin.most), (1, 1 | ANY));
        let noun = if is_singular { "argument" } else { "arguments" };
        return Err(format!("takes {wanted} {noun}, found {given}").into());
    }
    // A function does work in proportion to its arguments and its result. One that can do more charges for that beforehand.
    if !builtin.is_light {
        run.handle(measure(values)?.weight)?;
    }
    let answer = (builtin.answer)(run, &Arguments(values))?;
    run.handle(size(&answer))?;
    Ok(answer)
}

/// A function of the scope. A template was read with the names of a scope, and may be rendered with another one.
pub(crate) fn call_of_scope(name: &str, run: &mut Run<'_>, values: &[Value], is_piped: bool) -> Answer {
    let Some(function) = run.scope.functions.get(name) else {
        return Err("this function is not available here".into());
    };
    let answer = function(values, is_piped)?;
    run.handle(build_cost(&answer)?)?;
    // What the template does to a map must not be seen by the next one.
    Ok(answer.apart())
}

/// How much memory the value itself takes, without its parts.
fn size(value: &Value) -> usize {
    match value {
        Value::String(text) => text.len(),
        Value::List(list) => list.len() * size_of::<Value>(),
        Value::Map(map) => map.len() * 2 * size_of::<Value>(),
        _ => 0,
    }
}

/// The arguments of a call. Their number was checked before.
pub(crate) struct Arguments<'a>(pub(super) &'a [Value]);

impl<'a> Arguments<'a> {
    pub(super) fn all(&self) -> &'a [Value] {
        self.0
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// Nothing, if there are not so many.
    pub(super) fn value(&self, at: usize) -> &'a Value {
        static NOTHING: Value = Value::Nil;
        self.0.get(at).unwrap_or(&NOTHING)
    }

    pub(super) fn text(&self, at: usize) -> Result<&'a str, Failure> {
        match self.value(at) {
            Value::String(text) => Ok(text),
            other => Err(self.misfit(at, "a string", other)),
        }
    }

    /// A whole number. One of JSON is taken too if it has no fraction.
    pub(super) fn whole(&self, at: usize) -> Result<i64, Failure> {
        match self.value(at) {
            Value::Int(number) => Ok(*number),
            // Beyond this size a float skips whole numbers.
            Value::Float(number) if number.fract() == 0.0 && number.abs() < 9e15 => Ok(*number as i64),
            other => Err(self.misfit(at, "an integer", other)),
        }
    }

    pub(super) fn truth(&self, at: usize) -> Result<bool, Failure> {
        match self.value(at) {
            Value::Bool(it) => Ok(*it),
            other => Err(self.misfit(at, "true or false", other)),
        }
    }

    /// A list; nothing is an empty one.
    pub(super) fn list(&self, at: usize) -> Result<List, Failure> {
        match self.value(at) {
            Value::List(list) => Ok(list.clone()),
            Value::Nil => Ok(List::default()),
            other => Err(self.misfit(at, "a list", other)),
        }
    }

    pub(super) fn map(&self, at: usize) -> Result<Map, Failure> {
        match self.value(at) {
            Value::Map(map) => Ok(map.clone()),
            other => Err(self.misfit(at, "a map", other)),
        }
    }

    pub(super) fn misfit(&self, at: usize, wanted: &str, found: &Value) -> Failure {
        let which =
            if self.0.len() > 1 { format!("argument {} must be", at + 1) } else { "takes".to_owned() };
        format!("{which} {wanted}, found {}", found.kind()).into()
    }
}
