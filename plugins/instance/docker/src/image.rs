//! The names of images, as the engine reads them.

/// An image as it is asked from a registry.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Reference<'a> {
    /// The repository, with its registry if it names one.
    pub(crate) name: &'a str,
    /// The tag or the digest. Without one the engine would pull every tag.
    pub(crate) version: &'a str,
}

impl<'a> Reference<'a> {
    pub(crate) fn of(image: &'a str) -> Self {
        if let Some((name, digest)) = image.split_once('@') {
            return Self { name, version: digest };
        }
        // A colon before the last slash is the port of a registry.
        let last = image.rfind('/').map_or(0, |slash| slash + 1);
        match image[last..].find(':') {
            Some(colon) => Self { name: &image[..last + colon], version: &image[last + colon + 1..] },
            None => Self { name: image, version: "latest" },
        }
    }

    /// The whole name, with its tag or digest.
    pub(crate) fn full(&self) -> String {
        let between = if self.version.contains(':') { '@' } else { ':' };
        format!("{}{between}{}", self.name, self.version)
    }

    /// The registry that has it; none for Docker's own.
    pub(crate) fn registry(&self) -> Option<&'a str> {
        let (first, _) = self.name.split_once('/')?;
        let is_host = first.contains(['.', ':']) || first == "localhost";
        (is_host && !matches!(first, "docker.io" | "index.docker.io")).then_some(first)
    }
}

/// Why an engine would refuse this image name, if it would.
pub(crate) fn fault(image: &str) -> Option<&'static str> {
    let (named, digest) =
        image.split_once('@').map_or((image, None), |(named, digest)| (named, Some(digest)));
    let Reference { name, version: tag } = Reference::of(named);
    let is_word = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    let is_registry = |it: &str| it.contains(['.', ':']) || it.contains(|c: char| c.is_ascii_uppercase());
    let (registry, path) = name.split_once('/').filter(|(first, _)| is_registry(first)).unwrap_or(("", name));
    let is_component = |it: &str| {
        let is_end = |c: char| c.is_ascii_alphanumeric();
        it.starts_with(is_end) && it.ends_with(is_end) && it.chars().all(is_word) && !it.contains("..")
    };
    let is_digest = |it: &str| {
        it.split_once(':')
            .is_some_and(|(_, hex)| hex.len() >= 32 && hex.bytes().all(|c| c.is_ascii_hexdigit()))
    };
    if image.contains("://") {
        Some("it must not begin with a URL scheme")
    } else if !registry.chars().all(|c| is_word(c) || ":[]".contains(c)) {
        Some("the registry must be HOST or HOST:PORT")
    } else if !path.split('/').all(is_component) {
        Some(
            "each part of the name must begin and end with a letter or digit, and may also contain `.`, `_` and `-`",
        )
    } else if path.contains(|c: char| c.is_ascii_uppercase()) {
        Some("the name must be in lower case")
    } else if !(1..=128).contains(&tag.len()) || !tag.chars().all(is_word) || tag.starts_with(['.', '-']) {
        Some("the tag must be 1 to 128 letters, digits, `_`, `.` or `-`, and not begin with `.` or `-`")
    } else if !digest.is_none_or(is_digest) {
        Some("the digest must be sha256: and 64 hexadecimal digits")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_names_are_found_and_unusual_ones_are_accepted() {
        let hex = "0123456789abcdef".repeat(4);
        let (id, pinned) = (format!("sha256:{hex}"), format!("x:v1@sha256:{hex}"));
        for good in
            ["x", "a_b/c--d.e:V1_2", "Host/x", "host:5000/x:v1", "[::1]:5000/x", &id, &pinned, &hex[..12]]
        {
            assert_eq!(fault(good), None, "{good}");
        }
        for bad in [
            "Nginx",
            "nginx:",
            "nginx: 1",
            "x::1",
            "x:${TAG}",
            "https://a.b/x",
            "a//b",
            "/x",
            "x@1",
            " x",
            "x:1:2",
        ] {
            assert!(fault(bad).is_some(), "{bad}");
        }
    }

    #[test]
    fn an_image_without_tag_or_digest_is_the_latest() {
        for (image, name, version, registry) in [
            ("busybox", "busybox", "latest", None),
            ("busybox:1.36", "busybox", "1.36", None),
            ("library/busybox", "library/busybox", "latest", None),
            ("docker.io/library/busybox", "docker.io/library/busybox", "latest", None),
            ("host:5000/x", "host:5000/x", "latest", Some("host:5000")),
            ("host:5000/x:v1", "host:5000/x", "v1", Some("host:5000")),
            ("localhost/x", "localhost/x", "latest", Some("localhost")),
            ("ghcr.io/a/b:v2", "ghcr.io/a/b", "v2", Some("ghcr.io")),
            ("host:5000/x@sha256:ab", "host:5000/x", "sha256:ab", Some("host:5000")),
            ("x:v1@sha256:ab", "x:v1", "sha256:ab", None),
        ] {
            let read = Reference::of(image);
            assert_eq!(read, Reference { name, version }, "{image}");
            assert_eq!(read.registry(), registry, "{image}");
        }
        assert_eq!(Reference::of("host:5000/x").full(), "host:5000/x:latest");
        assert_eq!(Reference::of("x@sha256:ab").full(), "x@sha256:ab");
    }
}
