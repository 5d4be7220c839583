//! What a word means in YAML 1.1, as yaml.v2 of Go takes it.

use crate::value::Value;

const TRUE: [&str; 11] = ["y", "Y", "yes", "Yes", "YES", "true", "True", "TRUE", "on", "On", "ON"];
const FALSE: [&str; 11] = ["n", "N", "no", "No", "NO", "false", "False", "FALSE", "off", "Off", "OFF"];
const NOTHING: [&str; 5] = ["", "~", "null", "Null", "NULL"];

pub(super) fn read(text: &str, is_plain: bool, tag: Option<&str>) -> Result<Value, String> {
    match tag {
        None if is_plain => plain(text),
        None | Some("!" | "!!str") => Ok(text.into()),
        Some("!!binary") => {
            let text: String = text.split_whitespace().collect();
            let bytes = data_encoding::BASE64.decode(text.as_bytes()).map_err(|error| error.to_string())?;
            String::from_utf8(bytes)
                .map(Value::from)
                .map_err(|_| "the `!!binary` value is not valid UTF-8".to_owned())
        }
        Some(tag @ ("!!int" | "!!float" | "!!bool" | "!!null")) => {
            let value = plain(text)?;
            let fits = match &value {
                Value::Float(number) => tag == "!!float" || tag == "!!int" && number.fract() == 0.0,
                Value::Bool(_) => tag == "!!bool",
                Value::Nil => tag == "!!null",
                _ => false,
            };
            if fits { Ok(value) } else { Err(format!("`{text}` is not a valid {}", &tag[2..])) }
        }
        // Tags of others are ignored, as by InfraKit's library.
        Some(_) => Ok(text.into()),
    }
}

/// The meaning of a word without quotes.
pub(super) fn plain(text: &str) -> Result<Value, String> {
    if TRUE.contains(&text) {
        return Ok(Value::Bool(true));
    }
    if FALSE.contains(&text) {
        return Ok(Value::Bool(false));
    }
    if NOTHING.contains(&text) {
        return Ok(Value::Nil);
    }
    let size = text.strip_prefix(['+', '-']).unwrap_or(text);
    if matches!(size, ".inf" | ".Inf" | ".INF") || matches!(text, ".nan" | ".NaN" | ".NAN") {
        return Err(format!("`{text}` cannot be represented as a JSON number"));
    }
    if !text.starts_with(|c: char| c.is_ascii_digit() || "+-.".contains(c)) {
        return Ok(text.into());
    }
    let digits = if text.starts_with('.') { text.to_owned() } else { text.replace('_', "") };
    Ok(whole(&digits).or_else(|| fraction(&digits)).map_or_else(|| text.into(), Value::Float))
}

/// A whole number of 64 bits: `0x1f`, `0b11` and `0o17` have their own digits, and so has `017`.
fn whole(text: &str) -> Option<f64> {
    let (is_negative, size) = match text.strip_prefix('-') {
        Some(size) => (true, size),
        None => (false, text.strip_prefix('+').unwrap_or(text)),
    };
    let lower = size.to_ascii_lowercase();
    let (digits, radix) = match lower.get(..2) {
        Some("0x") => (&lower[2..], 16),
        Some("0b") => (&lower[2..], 2),
        Some("0o") => (&lower[2..], 8),
        _ if lower.len() > 1 && lower.starts_with('0') => (&lower[1..], 8),
        _ => (lower.as_str(), 10),
    };
    // `from_str_radix` would take a sign of its own.
    if digits.starts_with(['+', '-']) {
        return None;
    }
    let size = i128::from_str_radix(digits, radix).ok()?;
    let number = if is_negative { -size } else { size };
    let is_of_64_bits =
        i64::try_from(number).is_ok() || !text.starts_with('+') && u64::try_from(number).is_ok();
    is_of_64_bits.then_some(number as f64)
}

fn fraction(text: &str) -> Option<f64> {
    let size = text.strip_prefix(['+', '-']).unwrap_or(text);
    let (number, power) = size.split_once(['e', 'E']).unwrap_or((size, "0"));
    let is_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let power = power.strip_prefix(['+', '-']).unwrap_or(power);
    let (units, part) = number.split_once('.').unwrap_or((number, ""));
    if power.is_empty() || !is_digits(power) || !is_digits(units) || !is_digits(part) {
        return None;
    }
    text.parse::<f64>().ok().filter(|number| number.is_finite())
}
