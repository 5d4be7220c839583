//! Credentials and other settings as secret stores, `.env` files and editors deliver them.

/// What the message of an error contains when the provider has definitely refused the credentials, so that a retry is pointless.
pub const REFUSED: &str = "does not accept the credentials";

/// The value of a variable or an option without a byte-order mark and the white space around it. None if nothing else is left.
///
/// A password keeps its spaces. A value of several lines, such as a key in PEM, needs its last line break, and stays as it is.
pub fn trimmed(name: &str, value: &str) -> Option<String> {
    let is_password = name.to_ascii_lowercase().contains("pass");
    let is_line_break = |it: char| matches!(it, '\r' | '\n');
    let is_padding = |it: char| is_line_break(it) || it == '\u{feff}' || it.is_whitespace() && !is_password;
    let inner = value.trim_matches(is_padding);
    let kept = if inner.contains(is_line_break) { value } else { inner };
    (!kept.is_empty()).then(|| kept.to_owned())
}

/// An environment variable, [`trimmed`].
pub fn variable(name: &str) -> Option<String> {
    trimmed(name, &std::env::var(name).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn padding_is_removed_unless_it_may_be_part_of_the_secret() {
        for padded in ["abc\n", "abc\r", "abc\r\n", " abc\t", "\u{feff}abc\u{a0}"] {
            assert_eq!(trimmed("HCLOUD_TOKEN", padded).as_deref(), Some("abc"), "{padded:?}");
        }
        assert_eq!(trimmed("HCLOUD_TOKEN", "\r"), None);
        assert_eq!(trimmed("GOVC_PASSWORD", " a b \r\n").as_deref(), Some(" a b "));
        assert_eq!(trimmed("KEY", "BEGIN\nEND\n").as_deref(), Some("BEGIN\nEND\n"));
    }
}
