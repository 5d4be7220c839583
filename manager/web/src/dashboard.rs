//! The dashboard's files, which are embedded in the binary.

use http::{HeaderValue, StatusCode, header};

use crate::reply::{self, Response};

macro_rules! embedded {
    ($($name:literal),* $(,)?) => {
        &[$(($name, include_str!(concat!("../dashboard/", $name)))),*]
    };
}

const FILES: &[(&str, &str)] = embedded![
    "index.html",
    "icon.svg",
    "style.css",
    "actions.js",
    "advice.js",
    "api.js",
    "connection.js",
    "dom.js",
    "format.js",
    "graph.js",
    "main.js",
    "plot.js",
    "relations.js",
    "widgets.js",
    "pages/access.js",
    "pages/autoscaler.js",
    "pages/cluster.js",
    "pages/events.js",
    "pages/group.js",
    "pages/list.js",
    "pages/login.js",
    "pages/managers.js",
    "pages/member.js",
    "pages/object.js",
    "pages/overview.js",
    "pages/plan.js",
    "pages/rollout.js",
    "pages/workloads.js",
];

pub(crate) fn file(path: &str, managers: &dyn Fn() -> Vec<String>) -> Option<Response> {
    if ["/", "/ui"].contains(&path) {
        let mut response =
            reply::with_bytes("text/plain", "The dashboard is at /ui/, and the API at /v1/.\n");
        *response.status_mut() = StatusCode::FOUND;
        response.headers_mut().insert(header::LOCATION, HeaderValue::from_static("/ui/"));
        return Some(response);
    }
    let name = Some(path.strip_prefix("/ui/")?).filter(|it| !it.is_empty()).unwrap_or("index.html");
    let (_, text) = FILES.iter().find(|(known, _)| *known == name)?;
    let content_type = match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    };
    let mut response = reply::with_bytes(content_type, *text);
    if name == "index.html" {
        let policy = HeaderValue::try_from(policy(&managers())).ok()?;
        response.headers_mut().insert(header::CONTENT_SECURITY_POLICY, policy);
    }
    Some(response)
}

/// The page may contact the other managers, to find one that runs when its own does not. Trusted Types forbid HTML from strings.
fn policy(managers: &[String]) -> String {
    // A policy cannot name an IPv6 address.
    let is_plain = |it: &&String| it.chars().all(|c| c.is_ascii_alphanumeric() || ".-:".contains(c));
    let probes: String =
        managers.iter().filter(is_plain).map(|it| format!(" https://{it}/ui/icon.svg")).collect();
    format!(
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'{probes}; \
         base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; \
         trusted-types 'none'"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_imported_script_is_served() {
        for (name, text) in FILES {
            for import in
                text.lines().filter(|it| it.starts_with("import ")).filter_map(|it| it.split('"').nth(1))
            {
                let file = import.rsplit('/').next();
                assert!(FILES.iter().any(|it| it.0.rsplit('/').next() == file), "{name} imports {import}");
            }
        }
    }

    #[test]
    fn the_files_stay_under_300_kb() {
        assert!(FILES.iter().map(|(_, text)| text.len()).sum::<usize>() < 300_000);
    }

    #[test]
    fn a_managers_address_cannot_add_to_the_policy() {
        let policy = policy(&["m1:7701".into(), "x; script-src *".into()]);
        assert!(policy.contains(" https://m1:7701/ui/icon.svg;") && !policy.contains('*'), "{policy}");
    }
}
