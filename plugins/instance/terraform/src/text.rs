//! Escapes text for Terraform, which reads every string of a JSON configuration as a template.

/// A whole string that Terraform takes as it is.
pub(crate) fn literal(text: &str) -> String {
    text.replace("${", "$${").replace("%{", "%%{")
}

/// Whether a string may contain an expression or an escape.
pub(crate) fn is_template(text: &str) -> bool {
    text.contains("${") || text.contains("%{")
}

/// A string literal, for use within an expression.
pub(crate) fn quoted(text: &str) -> String {
    let escaped = text.chars().map(|c| match c {
        '\n' => "\\n".to_owned(),
        c if is_special(c) => format!("\\u{:04x}", u32::from(c)),
        c => c.to_string(),
    });
    format!("\"{}\"", escaped.collect::<String>())
}

fn is_special(c: char) -> bool {
    c.is_control() || "$%{\"\\".contains(c)
}

/// Whether a value means the same wherever it is inserted.
pub(crate) fn is_plain(value: &str) -> bool {
    !value.contains(is_special)
}

/// Appends a value to a template. The form is right both in the text of the template and in a quoted string within one of its
/// expressions, so the template need not be parsed.
pub(crate) fn append(template: &mut String, value: &str) {
    if is_plain(value) {
        return template.push_str(value);
    }
    // `$${` would be an escape, so such characters move into the literal.
    let before = template.split_off(template.trim_end_matches(['$', '%']).len());
    template.push_str(&format!("${{{}}}", quoted(&format!("{before}{value}"))));
}
