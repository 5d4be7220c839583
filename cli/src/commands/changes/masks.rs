//! Compares the specs of a file with stored ones, whose literal credentials the managers hide.

use std::hash::{BuildHasher, RandomState};
use std::sync::LazyLock;

use api::literals::{self, SECRET_PREFIX, masks_in};
use api::{Client, proto as pb};
use serde_json::Value;

/// `own` as the managers would show it, as far as that is needed to compare it with `stored`.
pub(crate) async fn comparable(client: &Client, own: Value, stored: &Value) -> Result<Value, api::Error> {
    let stored = stored.to_string();
    if masks_in(&stored).next().is_none() && !stored.contains(SECRET_PREFIX) {
        return Ok(own);
    }
    let request = pb::MaskRequest { json: own.to_string() };
    let reply = client.call(async |c| c.spec_files().mask(request.clone()).await).await?;
    Ok(serde_json::from_str(&reply.json).unwrap_or_default())
}

/// Hides the literals that the managers have not seen. These masks are valid only within this process.
pub(crate) fn hide(spec: &mut Value) {
    static KEY: LazyLock<RandomState> = LazyLock::new(RandomState::new);
    literals::replace(spec, &mut |it| Some(it.masked(KEY.hash_one(it.text))));
}
