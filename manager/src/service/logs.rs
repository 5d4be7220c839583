//! The logs of members.
//!
//! Secrets are redacted in each chunk, so a caller must not be able to make a chunk begin inside one. Cursors are therefore signed,
//! and do not move past a line that is unfinished.

use api::{Code, Error, proto as pb};
use model::{InstanceRef, State};
use sha2::{Digest, Sha256};
use spi::Class;

use super::{Service, queue};

impl Service {
    pub(super) async fn member_logs(
        &self,
        state: &State,
        member: &InstanceRef,
        given: &str,
    ) -> Result<pb::LogsReply, Error> {
        // Every manager has this key, so a cursor survives a change of leader.
        let key = state.authorities.as_ref().map_or(&[][..], |it| it.signing.key.expose());
        let cursor = verified(key, member, given);
        if let Some(chunk) = self.world.boot_output(member, cursor) {
            let cursor = signed(key, member, &chunk.cursor);
            return Ok(pb::LogsReply {
                instance: member.id.to_string(),
                text: chunk.text,
                cursor,
                ..Default::default()
            });
        }
        let chunk = self.world.logs(member, cursor).await.map_err(|error| {
            let code = match error.class {
                Class::NotFound => Code::NotFound,
                Class::InvalidSpec => Code::Conflict,
                _ => Code::PluginUnavailable,
            };
            Error::new(code, format!("plugin `{}` cannot read the log of `{}`", member.plugin, member.id))
                .cause(error.message)
                .remedy("check the leader's plugins with `infrakit plugin ls`")
        })?;
        queue::take_turn_if(chunk.text.len() > queue::SMALL_REQUEST).await?;
        // A line that fills a chunk is passed on, because waiting for its end would stop the log.
        let is_unfinished =
            !chunk.text.is_empty() && !chunk.text.contains('\n') && !chunk.more && !cursor.is_empty();
        let mut reply =
            pb::LogsReply { instance: member.id.to_string(), more: chunk.more, ..Default::default() };
        if is_unfinished {
            reply.cursor = given.to_owned();
            reply.unfinished =
                self.world.redact_log(member, chunk.text + CUT).await.trim_end_matches(CUT).to_owned();
        } else {
            reply.cursor = signed(key, member, &chunk.cursor);
            reply.text = self.world.redact_log(member, chunk.text).await;
        }
        Ok(reply)
    }
}

/// Before this mark, what may be the beginning of a secret is hidden.
const CUT: &str = "…";

fn signed(key: &[u8], member: &InstanceRef, cursor: &str) -> String {
    let mut digest = Sha256::new_with_prefix("infrakit log cursor\0");
    for part in [key, member.plugin.as_str().as_bytes(), member.id.as_str().as_bytes(), cursor.as_bytes()] {
        digest.update(Sha256::digest(part));
    }
    format!("{}.{cursor}", data_encoding::HEXLOWER.encode(&digest.finalize()[..16]))
}

/// The plugin's cursor in a signed one; empty unless it was signed for this member.
fn verified<'a>(key: &[u8], member: &InstanceRef, given: &'a str) -> &'a str {
    // Digests are compared, so that the time of the comparison reveals nothing about the signature.
    let is_signed = |cursor: &&str| Sha256::digest(signed(key, member, cursor)) == Sha256::digest(given);
    given.split_once('.').map(|(_, cursor)| cursor).filter(is_signed).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_caller_cannot_choose_where_a_chunk_begins() {
        let [member, other] = ["a", "b"].map(|id| InstanceRef::new(&"qemu".into(), &id.into()));
        let cursor = signed(b"key", &member, "10:20");
        assert_eq!(verified(b"key", &member, &cursor), "10:20");
        assert_eq!(verified(b"key", &other, &cursor), "");
        for forged in ["11:20", ".11:20", &cursor.replace("10:20", "11:20")] {
            assert_eq!(verified(b"key", &member, forged), "");
        }
    }
}
