//! `infrakit pause`, `resume`, `protect` and `unprotect`.

use api::proto as pb;
use clap::Args;

use super::request::key;
use crate::commands::{client, request_id};
use crate::global::Global;
use crate::output;
use crate::report::Failure;

#[derive(Args)]
pub(crate) struct SwitchArgs {
    /// An object, such as autoscaler/web or group/web
    #[arg(value_name = "KIND/NAME")]
    name: String,
}

impl SwitchArgs {
    pub(crate) async fn set_paused(self, on: bool, global: &Global) -> Result<u8, Failure> {
        let request = self.request(on)?;
        client(global).await?.call(async |c| c.objects().set_paused(request.clone()).await).await?;
        let what =
            if on { "paused; all actions are suspended until you run `infrakit resume`" } else { "resumed" };
        output::done(global.output, &format!("{}: {what}", request.name)).map(|()| 0)
    }

    pub(crate) async fn set_protected(self, on: bool, global: &Global) -> Result<u8, Failure> {
        let request = self.request(on)?;
        client(global).await?.call(async |c| c.objects().set_protected(request.clone()).await).await?;
        let what = if on { "on" } else { "off" };
        output::done(global.output, &format!("{}: deletion protection is {what}", request.name)).map(|()| 0)
    }

    fn request(&self, on: bool) -> Result<pb::SwitchRequest, Failure> {
        Ok(pb::SwitchRequest { request_id: request_id(), name: key(&self.name)?.path(), on })
    }
}
