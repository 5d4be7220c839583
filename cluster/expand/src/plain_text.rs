//! Checks the fields of a cluster that must be plain text, because they are copied into plugins' properties and into scripts.

use model::text::{Piece, Text};

use crate::error::Error;
use crate::input::Input;

/// The managers replace placeholders. In a label, that would publish a secret, or give a worker the join token of a manager.
fn placeholder_in(text: &str) -> Option<String> {
    Text::parse(text).0.iter().find(|piece| matches!(piece, Piece::Placeholder(_))).map(ToString::to_string)
}

fn is_image_name(text: &str) -> bool {
    !text.starts_with('-') && text.chars().all(|c| c.is_ascii_alphanumeric() || "_./:@-".contains(c))
}

impl Input<'_> {
    pub(crate) fn check_plain_text(&self) -> Result<(), Error> {
        for pool in self.cluster.pools() {
            let labels = pool.labels.iter().flat_map(|(key, value)| [key, value]);
            let gpus = pool.gpus.to_string();
            let mut texts = Vec::from_iter(labels.map(|it| ("Labels", it.as_str())));
            texts.extend(pool.taints.iter().flatten().map(|it| ("Taints", it.as_str())));
            texts.extend(pool.types().map(|it| ("Type", it)));
            texts.extend(pool.image.as_deref().map(|it| ("Image", it)));
            texts.push(("GPUs", gpus.as_str()));
            for (field, text) in texts {
                if let Some(placeholder) = placeholder_in(text) {
                    return Err(Error::Placeholder { field: pool.path(field), placeholder });
                }
            }
        }
        if !self.cluster.test_image.as_deref().is_none_or(is_image_name) {
            return Err(Error::InvalidTestImage);
        }
        Ok(())
    }
}
