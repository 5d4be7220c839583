//! `infrakit whoami`.

use api::proto as pb;
use serde_json::json;

use super::{client, context};
use crate::global::Global;
use crate::output;
use crate::report::Failure;

pub(crate) async fn run(global: &Global) -> Result<u8, Failure> {
    let it = client(global).await?.call(async |c| c.sessions().get(pb::GetSessionRequest {}).await).await?;
    let (context, expires) = (context::current(global)?, it.expires_ms.map(output::rfc3339));
    let value = json!({"name": it.name, "role": it.role, "expires": expires, "manager": it.manager, "context": context});
    if !output::object(global.output, "Identity", value)? {
        let left = it.expires_ms.and_then(output::from_now).map_or("-".to_owned(), |it| format!("in {it}"));
        let row = vec![it.name, it.role, left, it.manager, context];
        output::table(global.output, &["NAME", "ROLE", "EXPIRES", "MANAGER", "CONTEXT"], [row])?;
    }
    Ok(0)
}
