//! How much there is to walk of a value, before it is walked: walking is done by recursion.

use crate::error::Failure;
use crate::value::{Map, Value};

/// No value may nest deeper than this where all of it is walked: walking is done by recursion.
pub const DEEPEST_VALUE: usize = 100;
/// No value may be heavier than this where all of it is walked: a part counts 16, and each byte of text 1. A list
/// that holds another one many times over is small in memory and endless to print.
pub const HEAVIEST_VALUE: usize = 16 << 20;

/// The weight of one part of a value. Visiting a part takes about as long as copying this many bytes.
pub(crate) const PART: usize = 16;

/// What a function is charged for each part that it builds. A small map takes several hundred bytes.
pub(crate) const BUILT_PART: usize = 128;

impl Map {
    /// Puts a value into this map and all its copies, unless the map would then hold itself. Returns the work of that check.
    pub(crate) fn set(&self, name: &str, value: Value) -> Result<usize, Failure> {
        let mut scale = Scale::default();
        if holds(&value, self, &mut scale)? {
            return Err(Failure::new(
                "a map cannot contain itself",
                "use a copy of the map, made with `pick` or `omit`",
            ));
        }
        self.put(name, value);
        Ok(scale.parts * PART)
    }
}

/// Counts what is walked.
#[derive(Default)]
pub(crate) struct Scale {
    depth: usize,
    pub(crate) weight: usize,
    pub(crate) parts: usize,
}

impl Scale {
    fn put(&mut self, value: &Value) -> Result<(), Failure> {
        self.parts += 1;
        self.weight += match value {
            Value::String(text) => PART + text.len(),
            _ => PART,
        };
        if self.depth > DEEPEST_VALUE {
            return Err(
                format!("a value in the template is nested more than {DEEPEST_VALUE} levels deep").into()
            );
        }
        if self.weight > HEAVIEST_VALUE {
            return Err(format!(
                "a value in the template is larger than the limit of {} MiB",
                HEAVIEST_VALUE >> 20
            )
            .into());
        }
        Ok(())
    }

    fn weigh(&mut self, value: &Value) -> Result<(), Failure> {
        self.put(value)?;
        self.depth += 1;
        match value {
            Value::List(list) => list.iter().try_for_each(|item| self.weigh(item))?,
            Value::Map(map) => map.entries().iter().try_for_each(|(name, item)| {
                self.weight += name.len();
                self.weigh(item)
            })?,
            _ => {}
        }
        self.depth -= 1;
        Ok(())
    }
}

/// The weight of a value; an error if it is too deep or too heavy to be walked whole.
pub(crate) fn weigh(value: &Value) -> Result<usize, Failure> {
    measure([value]).map(|it| it.weight)
}

/// The size of several values together, which have the same limits as one value.
pub(crate) fn measure<'a>(values: impl IntoIterator<Item = &'a Value>) -> Result<Scale, Failure> {
    let mut scale = Scale::default();
    values.into_iter().try_for_each(|value| scale.weigh(value))?;
    Ok(scale)
}

/// What it costs to build a value from nothing.
pub(crate) fn build_cost(value: &Value) -> Result<usize, Failure> {
    measure([value]).map(|it| it.weight + it.parts * BUILT_PART)
}

fn holds(value: &Value, wanted: &Map, scale: &mut Scale) -> Result<bool, Failure> {
    scale.put(value)?;
    scale.depth += 1;
    let found = match value {
        Value::Map(map) if map.is(wanted) => true,
        Value::Map(map) => any(map.entries().values(), wanted, scale)?,
        Value::List(list) => any(list.iter(), wanted, scale)?,
        _ => false,
    };
    scale.depth -= 1;
    Ok(found)
}

fn any<'a>(
    values: impl Iterator<Item = &'a Value>,
    wanted: &Map,
    scale: &mut Scale,
) -> Result<bool, Failure> {
    for value in values {
        if holds(value, wanted, scale)? {
            return Ok(true);
        }
    }
    Ok(false)
}
