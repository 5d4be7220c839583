//! Reads the XML replies of S3, EC2 and Google Cloud Storage, in which the elements of interest have unique names.

use cloud::{Dialect, Reply};

/// The texts of all elements with this name. None if the reply is not XML, or its root is another one.
pub fn texts(reply: &Reply, root: &str, name: &str) -> Option<Vec<String>> {
    let text = reply.text();
    let document = roxmltree::Document::parse(text.trim_start()).ok()?;
    let found = document
        .descendants()
        .filter(|it| it.tag_name().name() == name)
        .map(|it| it.text().unwrap_or_default().to_owned());
    document.root_element().tag_name().name().ends_with(root).then(|| found.collect())
}

/// The text of the first element with this name.
pub fn text(reply: &Reply, name: &str) -> Option<String> {
    texts(reply, "", name)?.into_iter().next()
}

pub const DIALECT: Dialect = Dialect {
    throttled: &["SlowDown", "RequestLimitExceeded"],
    quota: &["ResourceCountLimitExceeded", "ResourceCountExceeded", "SnapshotLimitExceeded"],
    conflict: &["InvalidAMIName.Duplicate", "InvalidSnapshot.InUse"],
    missing: &[
        "InvalidAMIID.NotFound",
        "InvalidAMIID.Unavailable",
        "InvalidSnapshot.NotFound",
        "InvalidConversionTaskId",
        "InvalidConversionTaskId.Malformed",
    ],
    signed_out: &[
        "ExpiredToken",
        "InvalidAccessKeyId",
        "SignatureDoesNotMatch",
        "AuthFailure",
        "RequestExpired",
    ],
    // A bucket that is missing must not look like an image that is missing.
    ..Dialect::new(|reply| {
        Some((
            text(reply, "Code").filter(|it| it != "NoSuchBucket")?,
            text(reply, "Message").unwrap_or_default(),
        ))
    })
};
