//! What the managers ask for when they create an instance.

use std::net::IpAddr;

use kit::boot;
use ring::digest::{SHA256, digest};
use spi::{Call, Error, InstanceSpec};
use types::Opaque;
use types::tags::{self, Tags};

use crate::properties::{Properties, refused};

/// A host name has 63 characters, and must leave room for a hyphen and a number of 19 digits.
const MAX_NAME_PREFIX: usize = 40;

/// The request for one machine.
#[derive(Clone)]
pub struct Order {
    /// The idempotency token. It is random if the caller sent none.
    pub token: String,
    /// All tags of the machine, including the token, the logical ID and the plugin's namespace.
    pub tags: Tags,
    /// The IDs of the volumes to attach.
    pub attachments: Vec<String>,
    properties: Opaque,
    init: String,
    /// Follows from the token.
    number: String,
}

impl Order {
    /// The order for a spec, with the tags of the plugin's namespace.
    pub fn new(spec: &InstanceSpec, call: &Call, namespace: &Tags) -> Self {
        let name = spec.name(call).to_string();
        let token = spec.token(call).cloned().unwrap_or_else(|| name.clone());
        let mut all = spec.tags.clone();
        all.extend(namespace.clone());
        all.extend(spec.logical_id.iter().map(|id| (tags::LOGICAL_ID.to_owned(), id.to_string())));
        all.insert(tags::INTENT.to_owned(), token.clone());
        Self {
            token,
            tags: all,
            attachments: spec.attachments.iter().map(|it| it.id.clone()).collect(),
            properties: spec.properties.clone(),
            init: spec.init.clone(),
            number: name.trim_start_matches("instance-").to_owned(),
        }
    }

    /// The group's properties for the plugin.
    pub fn properties<P: Properties>(&self) -> Result<P, Error> {
        P::read(&self.properties)
    }

    /// The member's logical ID.
    pub fn logical_id(&self) -> Option<&str> {
        self.tags.get(tags::LOGICAL_ID).map(String::as_str)
    }

    /// The logical ID, if it is an IP address.
    pub fn address(&self) -> Option<IpAddr> {
        self.logical_id()?.parse().ok()
    }

    /// Refuses a logical ID that is an IP address, for a provider that cannot give a machine a chosen address.
    pub fn refuse_address(&self) -> Result<(), Error> {
        let refuse = |it| {
            Error::invalid(format!(
                "this plugin cannot give a machine the address {it}; use names as LogicalIDs, not IP addresses"
            ))
        };
        self.address().map(refuse).map_or(Ok(()), Err)
    }

    /// A host name that is the same for every call with this token. It begins with `prefix` or, if that is empty, the group's name.
    pub fn name(&self, prefix: &str) -> String {
        let group = self.tags.get(tags::GROUP).map_or("", String::as_str);
        format!("{}-{}", host_label(if prefix.is_empty() { group } else { prefix }), self.number)
    }

    /// A number below `count` that follows from the token, so that concurrent orders tend to choose different machines.
    pub fn pick(&self, count: usize) -> usize {
        let hash = digest(&SHA256, self.token.as_bytes());
        usize::from(u16::from_be_bytes([hash.as_ref()[0], hash.as_ref()[1]])) % count.max(1)
    }

    /// A UUID that is the same for every call with this token in this scope. A selector gives all its choices the same token, and with
    /// one UUID for all, the provider would repeat the failure of the first choice.
    pub fn uuid(&self, scope: &str) -> String {
        let hex = data_encoding::HEXLOWER
            .encode(digest(&SHA256, format!("{}{scope}", self.token).as_bytes()).as_ref());
        format!("{}-{}-4{}-a{}-{}", &hex[..8], &hex[8..12], &hex[13..16], &hex[17..20], &hex[20..32])
    }

    /// The user data: `own`, which is the property `field`, joined with the flavor's boot data. None if both are empty.
    pub fn user_data(&self, field: &str, own: &str, limit: usize) -> Result<Option<String>, Error> {
        let joined = boot::join(&[(field, own), ("the flavor", &self.init)])
            .map_err(|it| refused(field, it.to_string(), ""))?;
        let data = boot::user_data(&joined);
        if data.len() > limit {
            let what = format!("the user data has {} bytes, and the provider's limit is {limit}", data.len());
            return Err(refused(field, what, "shorten the boot script, or let it download the rest"));
        }
        Ok(Some(data).filter(|it| !it.is_empty()))
    }

    /// [`user_data`](Self::user_data) in base64. `limit` applies before encoding.
    pub fn user_data_base64(&self, field: &str, own: &str, limit: usize) -> Result<Option<String>, Error> {
        Ok(self.user_data(field, own, limit)?.map(|it| data_encoding::BASE64.encode(it.as_bytes())))
    }

    /// Refuses boot data, for a provider that cannot deliver it. Dropping it would leave a member that never joins its cluster.
    pub fn refuse_user_data(&self, remedy: &str) -> Result<(), Error> {
        match self.init.trim().is_empty() {
            true => Ok(()),
            false => Err(Error::invalid(format!(
                "this plugin cannot pass the flavor's boot data to the machine; {remedy}"
            ))),
        }
    }
}

/// The text in lower-case letters, digits and hyphens, beginning with a letter.
fn host_label(text: &str) -> String {
    let plain = text.chars().map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' });
    let label: String = plain.skip_while(|c| !c.is_ascii_lowercase()).take(MAX_NAME_PREFIX).collect();
    if label.is_empty() { "instance".to_owned() } else { label.trim_end_matches('-').to_owned() }
}
