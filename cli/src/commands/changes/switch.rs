//! `infrakit pause`, `resume`, `protect` and `unprotect`.

use api::proto as pb;

use super::names::Target;
use super::request::Wait;
use super::wait::until_converged;
use crate::commands::{client, request_id};
use crate::global::Global;
use crate::output;
use crate::report::Failure;

pub(crate) async fn set_paused(
    target: &Target,
    on: bool,
    wait: &Wait,
    global: &Global,
) -> Result<u8, Failure> {
    let (request, timeout, client) = (request(target, on)?, wait.timeout()?, client(global).await?);
    client.call(async |c| c.objects().set_paused(request.clone()).await).await?;
    let what =
        if on { "paused; all actions are suspended until you run `infrakit resume`" } else { "resumed" };
    output::done(global.output, &format!("{}: {what}", request.name))?;
    if let Some(timeout) = timeout {
        until_converged(&client, &target.key()?, timeout).await?;
    }
    Ok(0)
}

pub(crate) async fn set_protected(target: &Target, on: bool, global: &Global) -> Result<u8, Failure> {
    let request = request(target, on)?;
    client(global).await?.call(async |c| c.objects().set_protected(request.clone()).await).await?;
    let what = if on { "on" } else { "off" };
    output::done(global.output, &format!("{}: deletion protection is {what}", request.name)).map(|()| 0)
}

fn request(target: &Target, on: bool) -> Result<pb::SwitchRequest, Failure> {
    Ok(pb::SwitchRequest { request_id: request_id(), name: target.key()?.path(), on })
}
