//! Numbers, times and paths as they appear in messages.

/// `1 member` or `2 members`.
pub fn counted(count: impl ToString, noun: &str) -> String {
    let count = count.to_string();
    format!("{count} {noun}{}", if count == "1" { "" } else { "s" })
}

/// How long ago a time was, for people.
pub fn ago(at_ms: u64) -> String {
    format!("{} ago", span(seconds_since(at_ms)))
}

pub fn seconds_since(at_ms: u64) -> i64 {
    (jiff::Timestamp::now().as_millisecond() - at_ms as i64).max(0) / 1000
}

pub fn span(seconds: i64) -> String {
    match seconds {
        0..60 => format!("{seconds}s"),
        60..3600 => format!("{}m", seconds / 60),
        3600..86_400 => format!("{}h", seconds / 3600),
        _ => format!("{}d", seconds / 86_400),
    }
}

/// A path as one word of a command that a message suggests. It has quotes only if a shell needs them.
pub fn argument(path: impl std::fmt::Display) -> String {
    let path = path.to_string();
    let is_plain = path.chars().all(|it| it.is_alphanumeric() || "_-./:@+,".contains(it));
    if is_plain && !path.is_empty() { path } else { template::shell_quote(&path) }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_suggested_command_quotes_only_a_path_that_needs_it() {
        assert_eq!(super::argument("../prod.yaml"), "../prod.yaml");
        assert_eq!(super::argument("my $prod.yaml"), "'my $prod.yaml'");
    }
}
