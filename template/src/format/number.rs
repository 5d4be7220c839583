//! Numbers with a fraction, as Go writes them.

/// No float has more decimal digits than this. Rust's formatter panics at a precision above 65,535.
const MAX_DIGITS: usize = 1100;

/// The zeros that a precision asks for beyond [`MAX_DIGITS`].
fn padding(precision: Option<usize>) -> String {
    "0".repeat(precision.unwrap_or(0).saturating_sub(MAX_DIGITS))
}

/// The sign, the digits without zeros at the end, and the place of the point after the first digit.
fn digits(value: f64, precision: Option<usize>) -> (bool, String, i32) {
    let text = match precision {
        None => format!("{:e}", value.abs()),
        Some(precision) => format!("{:.*e}", precision.min(MAX_DIGITS), value.abs()),
    };
    let (mantissa, exponent) = text.split_once('e').unwrap_or((&text, "0"));
    (value.is_sign_negative(), mantissa.replace('.', ""), exponent.parse().unwrap_or(0))
}

/// A number by one of the verbs `e`, `f` and `g`; without a precision, as short as it can be read back.
pub(crate) fn float(value: f64, verb: char, precision: Option<usize>) -> String {
    if value.is_nan() {
        return "NaN".to_owned();
    }
    if value.is_infinite() {
        return if value > 0.0 { "+Inf" } else { "-Inf" }.to_owned();
    }
    match verb {
        'e' => {
            let (negative, digits, exponent) = digits(value, precision);
            with_exponent(negative, &(digits + &padding(precision)), exponent)
        }
        'f' => match precision {
            None => format!("{value}"),
            Some(digits) => format!("{value:.*}{}", digits.min(MAX_DIGITS), padding(precision)),
        },
        _ => {
            let precision = precision.map(|it| it.max(1));
            let (negative, digits, exponent) = digits(value, precision.map(|it| it - 1));
            let shown = match digits.trim_end_matches('0') {
                "" => "0",
                shown => shown,
            };
            let most = precision.map_or(6, |it| i32::try_from(it).unwrap_or(i32::MAX));
            match exponent < -4 || exponent >= most {
                true => with_exponent(negative, shown, exponent),
                false => without_exponent(negative, shown, exponent),
            }
        }
    }
}

fn with_exponent(negative: bool, digits: &str, exponent: i32) -> String {
    let (first, rest) = digits.split_at(1);
    let point = if rest.is_empty() { "" } else { "." };
    let sign = if negative { "-" } else { "" };
    let of_exponent = if exponent < 0 { '-' } else { '+' };
    format!("{sign}{first}{point}{rest}e{of_exponent}{:02}", exponent.abs())
}

fn without_exponent(negative: bool, digits: &str, exponent: i32) -> String {
    let sign = if negative { "-" } else { "" };
    let zeros = |count: i32| "0".repeat(usize::try_from(count).unwrap_or(0));
    if exponent < 0 {
        return format!("{sign}0.{}{digits}", zeros(-exponent - 1));
    }
    let whole = usize::try_from(exponent).unwrap_or(0) + 1;
    match digits.len() > whole {
        true => format!("{sign}{}.{}", &digits[..whole], &digits[whole..]),
        false => format!("{sign}{digits}{}", "0".repeat(whole - digits.len())),
    }
}

/// A number as Go writes it in JSON; `None` if JSON has no such number.
pub(crate) fn json_float(value: f64) -> Option<String> {
    if !value.is_finite() {
        return None;
    }
    let size = value.abs();
    if size == 0.0 || (1e-6..1e21).contains(&size) {
        return Some(float(value, 'f', None));
    }
    // `e-09` is written as `e-9`.
    Some(float(value, 'e', None).replace("e-0", "e-"))
}

/// A number by the verb `x`, such as `0x1.8p+01`.
pub(super) fn hexadecimal(value: f64) -> String {
    if !value.is_finite() {
        return float(value, 'g', None);
    }
    let sign = if value.is_sign_negative() { "-" } else { "" };
    if value == 0.0 {
        return format!("{sign}0x0p+00");
    }
    let bits = value.abs().to_bits();
    let mut exponent = i64::try_from(bits >> 52).unwrap_or(0) - 1023;
    let mut fraction = bits & ((1 << 52) - 1);
    if exponent == -1023 {
        // The smallest numbers have no leading 1 of their own.
        let shift = fraction.leading_zeros() - 11;
        fraction = (fraction << shift) & ((1 << 52) - 1);
        exponent = -1022 - i64::from(shift);
    }
    let digits = format!("{fraction:013x}");
    let digits = digits.trim_end_matches('0');
    let point = if digits.is_empty() { "" } else { "." };
    let of_exponent = if exponent < 0 { '-' } else { '+' };
    format!("{sign}0x1{point}{digits}p{of_exponent}{:02}", exponent.abs())
}

/// A number by the verb `b`: a whole number and a power of two.
pub(super) fn binary(value: f64) -> String {
    if !value.is_finite() {
        return float(value, 'g', None);
    }
    let sign = if value.is_sign_negative() { "-" } else { "" };
    let bits = value.abs().to_bits();
    let fraction = bits & ((1 << 52) - 1);
    let (size, power) = match i64::try_from(bits >> 52).unwrap_or(0) {
        0 => (fraction, -1074),
        exponent => (fraction | 1 << 52, exponent - 1075),
    };
    format!("{sign}{size}p{power:+}")
}
