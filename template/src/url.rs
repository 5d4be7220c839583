//! The URLs that templates name.

use crate::error::Failure;

/// What follows it is the text itself.
pub(crate) const LITERAL: &str = "str://";

const READABLE: [&str; 3] = ["file", "http", "https"];

/// The URL that a path means in the template at `base`.
pub(crate) fn resolve(base: &str, path: &str) -> Result<String, Failure> {
    if path.is_empty() {
        return Err("the URL is empty".into());
    }
    if let Some((scheme, _)) = path.split_once("://").filter(|(scheme, _)| is_scheme(scheme)) {
        if READABLE.contains(&scheme) {
            return Ok(path.to_owned());
        }
        return Err(Failure::new(
            format!("unsupported URL scheme `{scheme}`"),
            "use file, http, https or str",
        ));
    }
    let base = base.split(['?', '#']).next().unwrap_or_default();
    let (root, directory) = match base.split_once("://").filter(|(scheme, _)| is_scheme(scheme)) {
        // A text that was given as it is stands nowhere.
        Some(("str", _)) => return Ok(path.to_owned()),
        Some((scheme, rest)) => {
            let host = rest.find('/').unwrap_or(rest.len());
            (format!("{scheme}://{}", &rest[..host]), &rest[host..])
        }
        None => (String::new(), base),
    };
    let directory = directory.rfind('/').map_or("", |end| &directory[..end + 1]);
    let whole = if path.starts_with('/') { path.to_owned() } else { format!("{directory}{path}") };
    let is_absolute = whole.starts_with('/') || !root.is_empty();
    let mut parts: Vec<&str> = Vec::new();
    for part in whole.split('/') {
        match part {
            "" | "." => {}
            ".." if parts.last().is_some_and(|last| *last != "..") => {
                parts.pop();
            }
            ".." if is_absolute => {}
            part => parts.push(part),
        }
    }
    Ok(format!("{root}{}{}", if is_absolute { "/" } else { "" }, parts.join("/")))
}

fn is_scheme(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte))
}

#[cfg(test)]
mod tests {
    use super::resolve;

    #[test]
    fn a_path_stands_beside_its_template() {
        for (base, path, url) in [
            ("https://a/b/c.sh?x=/", "d.sh", "https://a/b/d.sh"),
            ("https://a/b/c.sh", "../../../d.sh", "https://a/d.sh"),
            ("https://a", "d.sh", "https://a/d.sh"),
            ("file://localhost/a/b", "/c", "file://localhost/c"),
            ("a/b.sh", "./c.sh", "a/c.sh"),
            ("a.sh", "../c.sh", "../c.sh"),
            ("/a/b", "http://c/d", "http://c/d"),
        ] {
            assert_eq!(resolve(base, path).unwrap(), url);
        }
        assert!(resolve("a", "unix:///x").is_err());
    }
}
