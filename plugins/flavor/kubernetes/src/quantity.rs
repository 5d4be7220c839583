//! Kubernetes' notation for amounts, such as `500m`, `16Gi` and `1e3`.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use spi::workloads::{Amounts, CPU};

/// Kubernetes' own limit.
const MAX_AMOUNT: u64 = i64::MAX as u64;

pub(crate) fn amounts(quantities: Option<&BTreeMap<String, Quantity>>) -> Result<Amounts, String> {
    let read = |(name, quantity): (&String, &Quantity)| {
        let amount = amount(name, &quantity.0);
        Ok((
            name.clone(),
            amount.ok_or_else(|| format!("`{}` is not a valid quantity of {name}", quantity.0))?,
        ))
    };
    quantities.into_iter().flatten().map(read).collect()
}

/// The amount of a resource in the unit of [`spi::workloads`], rounded up as the scheduler does. `None` for a negative amount too.
pub(crate) fn amount(resource: &str, text: &str) -> Option<u64> {
    let text = text.strip_prefix('+').unwrap_or(text);
    let (number, suffix) =
        text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len()));
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits = format!("{whole}{fraction}");
    if digits.is_empty() || fraction.contains('.') {
        return None;
    }
    let position = |all: &[&str]| all.iter().position(|it| *it == suffix);
    let (binary, decimal) = if let Some(at) = position(&["Ki", "Mi", "Gi", "Ti", "Pi", "Ei"]) {
        (1u128 << (10 * (at + 1)), 0)
    } else if let Some(at) = position(&["n", "u", "m", "", "k", "M", "G", "T", "P", "E"]) {
        (1, 3 * at as i64 - 9)
    } else {
        (1, i64::from(suffix.strip_prefix(['e', 'E'])?.parse::<i32>().ok()?))
    };
    let exponent = decimal - fraction.len() as i64 + if resource == CPU { 3 } else { 0 };
    let scale = 10u128.saturating_pow(u32::try_from(exponent.unsigned_abs()).unwrap_or(u32::MAX));
    let value = digits.parse().unwrap_or(u128::MAX).saturating_mul(binary);
    let value = if exponent < 0 { value.div_ceil(scale) } else { value.saturating_mul(scale) };
    Some(u64::try_from(value).unwrap_or(MAX_AMOUNT).min(MAX_AMOUNT))
}
