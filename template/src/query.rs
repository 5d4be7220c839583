//! JMESPath, for the function `q`.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use jmespath::functions::Function;
use jmespath::{
    Context, DEFAULT_RUNTIME, ErrorReason, JmespathError, Rcvar, Runtime, SearchResult, Variable,
};

use crate::error::Failure;
use crate::json::Json;
use crate::run::Run;
use crate::value::Value;
use crate::weight::{DEEPEST_VALUE, HEAVIEST_VALUE, PART, measure};

/// An expression has at most so many signs: it is read and answered by recursion.
const MOST_SIGNS: usize = 200;

/// What each `{` of an expression is charged for each part of the value: it builds a map.
const MAP_COST: usize = 256;

/// What an expression finds in a value.
pub(crate) fn search(run: &mut Run<'_>, expression: &str, value: &Value) -> Result<Value, Failure> {
    let signs = expression.chars().filter(|c| !c.is_alphanumeric() && !c.is_whitespace()).count();
    if signs > MOST_SIGNS {
        return Err(Failure::new("the JMESPath query is too long", "split it into several queries"));
    }
    let (size, growth) = (measure([value])?, growth(expression));
    if size.weight as f64 * growth > 2.0 * HEAVIEST_VALUE as f64 {
        return Err(Failure::new(
            "the query's result could exceed the size limit for a value",
            "select less data, or split the query",
        ));
    }
    // The whole expression may be applied to every part.
    let per_part = expression.len() + signs * PART + expression.matches('{').count() * MAP_COST;
    run.handle((size.parts as f64 * growth * per_part as f64) as usize + SETUP_COST)?;
    let remedy = match expression.contains('`') {
        true => "write string literals in single quotes, such as 'a'",
        false => "",
    };
    let wrong = |error: JmespathError| {
        let told = error.to_string();
        Failure::new(told.lines().next().unwrap_or_default().trim(), remedy)
    };
    let used = Arc::new(AtomicUsize::new(0));
    let runtime = metered_runtime(expression, &used);
    let query = runtime.compile(expression).map_err(wrong)?;
    let data = Variable::from_serializable(Json(value)).map_err(wrong)?;
    let found = query.search(data).map_err(wrong)?;
    run.handle(used.load(Ordering::Relaxed))?;
    let mut left = HEAVIEST_VALUE;
    from(&found, 0, &mut left)
}

/// What it costs to set up and compile a query.
const SETUP_COST: usize = 1024;

/// A runtime with the functions that the expression names, which add the size of their arguments to `used`.
fn metered_runtime(expression: &str, used: &Arc<AtomicUsize>) -> Runtime {
    let mut runtime = Runtime::new();
    for name in expression.split(|c: char| !c.is_ascii_alphanumeric() && c != '_') {
        if let Some(inner) = DEFAULT_RUNTIME.get_function(name) {
            let metered = Metered { inner, joins: name == "join", used: used.clone() };
            runtime.register_function(name, Box::new(metered));
        }
    }
    runtime
}

/// A function of JMESPath that refuses to run when the functions of its query have handled too much.
struct Metered {
    inner: &'static dyn Function,
    /// It repeats its first argument for every item of the second.
    joins: bool,
    used: Arc<AtomicUsize>,
}

impl Function for Metered {
    fn evaluate(&self, arguments: &[Rcvar], context: &mut Context<'_>) -> SearchResult {
        let repeated = match arguments {
            [separator, items] if self.joins => separator
                .as_string()
                .map_or(0, String::len)
                .saturating_mul(items.as_array().map_or(0, Vec::len)),
            _ => 0,
        };
        if self.charge(repeated) && arguments.iter().all(|it| self.charge_for(it)) {
            return self.inner.evaluate(arguments, context);
        }
        Err(JmespathError::from_ctx(
            context,
            ErrorReason::Parse("the functions in the query process too much data".into()),
        ))
    }
}

impl Metered {
    /// Whether the limit still holds with this much more.
    fn charge(&self, weight: usize) -> bool {
        let weight = weight.min(2 * HEAVIEST_VALUE + 1);
        self.used.fetch_add(weight, Ordering::Relaxed) + weight <= 2 * HEAVIEST_VALUE
    }

    fn charge_for(&self, value: &Variable) -> bool {
        self.charge(PART)
            && match value {
                Variable::String(text) => self.charge(text.len()),
                Variable::Array(items) => items.iter().all(|it| self.charge_for(it)),
                Variable::Object(entries) => {
                    entries.iter().all(|(name, it)| self.charge(name.len()) && self.charge_for(it))
                }
                _ => true,
            }
    }
}

/// How often an expression can repeat a value: `[@, @] | [@, @]` does it four times.
fn growth(expression: &str) -> f64 {
    let mut open = Vec::new();
    let mut growth = 1.0;
    for c in expression.chars() {
        match c {
            '[' | '{' | '(' => open.push(1.0),
            ']' | '}' | ')' => growth *= open.pop().unwrap_or(1.0),
            ',' => open.iter_mut().last().map_or((), |parts| *parts += 1.0),
            _ => {}
        }
    }
    growth
}

/// Whole numbers stay whole here.
fn from(found: &Variable, depth: usize, left: &mut usize) -> Result<Value, Failure> {
    let weight = if let Variable::String(text) = found { PART + text.len() } else { PART };
    *left = left.checked_sub(weight).ok_or("the query's result is too large; select less data")?;
    if depth > DEEPEST_VALUE {
        return Err("the query's result is nested too deeply".into());
    }
    Ok(match found {
        Variable::Null | Variable::Expref(_) => Value::Nil,
        Variable::Bool(it) => Value::Bool(*it),
        Variable::String(it) => it.as_str().into(),
        Variable::Number(number) => match number.as_i64() {
            Some(whole) => Value::Int(whole),
            None => Value::Float(number.as_f64().unwrap_or(f64::NAN)),
        },
        Variable::Array(items) => {
            let items: Result<Vec<Value>, Failure> =
                items.iter().map(|item| from(item, depth + 1, left)).collect();
            items?.into()
        }
        Variable::Object(entries) => {
            let mut read = Vec::new();
            for (name, item) in entries {
                *left = left.saturating_sub(name.len());
                read.push((name.as_str(), from(item, depth + 1, left)?));
            }
            Value::map(read)
        }
    })
}
