//! Decides whether a URL is within an allowed place, however a server may decode it.

use hyper::Uri;
use percent_encoding::percent_decode;

use crate::http::is_url;

/// How often a path is decoded. Each proxy in front of a server may decode it once.
const MAX_DECODINGS: usize = 4;

/// The scheme, host and port of a URL.
pub(super) fn origin(url: &str) -> Option<(String, String, u16)> {
    let uri: Uri = url.parse().ok().filter(|_| is_url(url))?;
    let (scheme, authority) = (uri.scheme_str()?, uri.authority()?);
    let port = authority.port_u16().unwrap_or(if scheme == "https" { 443 } else { 80 });
    Some((scheme.to_owned(), authority.host().to_ascii_lowercase(), port))
}

/// Whether `url` is `place` or below it. `https://a/x` contains neither `https://a/xy` nor `https://a/x/../y`.
pub(super) fn contains(place: &str, url: &str) -> bool {
    let (Ok(outer), Ok(inner)) = (place.parse::<Uri>(), url.parse::<Uri>()) else { return false };
    let segments = |uri: &Uri| -> Vec<Vec<u8>> {
        uri.path()
            .trim_end_matches('/')
            .split('/')
            .map(|it| percent_decode(it.as_bytes()).collect())
            .collect()
    };
    let is_below = match outer.query() {
        Some(query) => segments(&inner) == segments(&outer) && inner.query() == Some(query),
        None => segments(&inner).starts_with(&segments(&outer)),
    };
    origin(url).is_some_and(|it| Some(it) == origin(place)) && is_below && !may_ascend(inner.path())
}

/// Whether some server would read a segment of the path as `..`.
fn may_ascend(path: &str) -> bool {
    let mut path = path.as_bytes().to_vec();
    for _ in 0..MAX_DECODINGS {
        let decoded: Vec<u8> = percent_decode(&path).collect();
        if decoded == path {
            // Servlet containers ignore what follows `;`, and Windows ignores trailing spaces and dots.
            let is_dots = |it: &[u8]| it.starts_with(b"..") && it.iter().all(|it| *it == b'.' || *it <= b' ');
            // Overlong UTF-8 is another spelling of a dot or a slash.
            return str::from_utf8(&path).is_err() || path.split(|it| b"/\\;?#\0".contains(it)).any(is_dots);
        }
        path = decoded;
    }
    true
}

/// The URL that a `Location` header leads to.
pub(super) fn redirect(url: &str, location: &str) -> Result<String, String> {
    let next = match (location.strip_prefix("//"), url.split_once("://")) {
        (Some(rest), Some((scheme, _))) => format!("{scheme}://{rest}"),
        _ if is_url(location) => location.to_owned(),
        _ => {
            let (path, query) = location.split_at(location.find('?').unwrap_or(location.len()));
            template::resolve(url, path)? + query
        }
    };
    match next.starts_with("https://") || next.starts_with("http://") && url.starts_with("http://") {
        true => Ok(next),
        false => Err(format!("the server redirects to {next}, which is not https")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_contains_what_is_below_it_in_any_spelling() {
        for url in [
            "https://a/x",
            "https://a/x/i.sh",
            "https://a/x?v=../1",
            "https://A:443/%78/i..sh",
            "https://a/x/a%2fb",
        ] {
            assert!(contains("https://a/x", url) && contains("https://a/x/", url), "{url}");
        }
    }

    #[test]
    fn no_spelling_leaves_a_place() {
        let ascents = [
            "../y",
            "%2e%2e/y",
            ".%2E/y",
            "..%2fy",
            "..%5cy",
            "%252e%252e/y",
            "..;/y",
            "..%20/y",
            "%c0%ae%c0%ae/y",
            "..",
        ];
        let others = [
            "https://a/xy",
            "https://a/x%2fy",
            "http://a/x",
            "https://a:8/x",
            "https://a.b/x",
            "https://a@b/x",
        ];
        for url in ascents.map(|it| format!("https://a/x/{it}")).into_iter().chain(others.map(str::to_owned))
        {
            assert!(!contains("https://a/x", &url), "{url}");
        }
    }

    #[test]
    fn a_redirect_leads_neither_to_a_file_nor_from_https_to_http() {
        assert_eq!(redirect("https://a/x/i", "j?k=/../l").as_deref(), Ok("https://a/x/j?k=/../l"));
        assert_eq!(redirect("https://a/x", "//b/y").as_deref(), Ok("https://b/y"));
        assert!(
            redirect("http://a/x", "file:///etc/hosts").is_err()
                && redirect("https://a/x", "http://a/x").is_err()
        );
    }
}
