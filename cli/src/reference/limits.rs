//! The page on limits: the text of `limits.md`, with the values of constants filled in.

use model::draft::LARGEST_FILE;

use super::source::Items;

/// A placeholder is `<<UNIT FILE NAME>>`, where UNIT is `count`, `bytes` or `seconds`.
pub(super) fn page() -> String {
    let mut pieces = include_str!("limits.md").split("<<");
    let mut page = pieces.next().unwrap_or_default().to_owned();
    for (placeholder, rest) in pieces.map(|it| it.split_once(">>").expect("a placeholder is closed")) {
        let [unit, file, name] = placeholder.split(' ').collect::<Vec<_>>()[..] else {
            panic!("{placeholder}")
        };
        let value = if name == "LARGEST_FILE" { LARGEST_FILE as u64 } else { Items::of(file).number(name) };
        page += &(formatted(value, unit) + rest);
    }
    page
}

fn formatted(value: u64, unit: &str) -> String {
    let scales: &[(u64, &str)] = match unit {
        "bytes" => &[(1 << 20, " MiB"), (1 << 10, " KiB"), (1, " bytes")],
        "seconds" => &[(86_400, " d"), (3600, " h"), (60, " min"), (1, " s")],
        _ => &[(1, "")],
    };
    let (scale, suffix) =
        scales.iter().find(|(scale, _)| value.is_multiple_of(*scale)).expect("the last scale is 1");
    let mut digits = (value / scale).to_string();
    for at in (1..digits.len()).rev().skip(2).step_by(3).collect::<Vec<_>>() {
        digits.insert(at, ',');
    }
    digits + suffix
}
