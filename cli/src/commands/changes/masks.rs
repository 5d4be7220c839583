//! Compares the specs of a file with stored ones, whose literal credentials the managers hide.

use std::hash::{BuildHasher, RandomState};
use std::sync::LazyLock;

use api::literals;
use serde_json::Value;

pub(crate) use cluster_ops::managers::requests::comparable;

/// Hides the literals that the managers have not seen. These masks are valid only within this process.
pub(crate) fn hide(spec: &mut Value) {
    static KEY: LazyLock<RandomState> = LazyLock::new(RandomState::new);
    literals::replace(spec, &mut |it| Some(it.masked(KEY.hash_one(it.text))));
}
