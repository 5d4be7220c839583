//! Secrets in properties, for plugins that parse their properties as templates (`EncodedSecrets/0.1.0`).
//!
//! A secret that is inserted before parsing would be evaluated: the password `pw{{ add 1 2 }}` would become `pw3`. A plugin with
//! [`Plugin::taking_encoded_secrets`](crate::Plugin::taking_encoded_secrets) therefore gets `secret+base64://VALUE;` in
//! `Validate`, `Provision`, `Prepare` and `Sources`. That text means nothing in any template language. The plugin parses its
//! properties, and then inserts the values, escaped for their destination.
//!
//! Other values that must stay text, such as those of `@depend`, are encoded in the same way. The client decodes the values for every other plugin.
//!
//! ```
//! let text = format!("login -p {}", spi::secrets::encode("pw{{ add 1 2 }}"));
//! assert!(!text.contains("{{"));
//! assert_eq!(spi::secrets::decode(&text), "login -p pw{{ add 1 2 }}");
//! ```

use data_encoding::BASE64URL_NOPAD;
use types::Opaque;
use types::secret::redaction::ENCODED_PREFIX;

use crate::client::Remote;
use crate::error::{Class, Error};
use crate::powers::ENCODED_SECRETS;

/// A value in its encoded form.
pub fn encode(value: &str) -> String {
    types::text::encode(value)
}

/// Whether a text may contain an encoded value.
pub fn is_in(text: &str) -> bool {
    text.contains(ENCODED_PREFIX)
}

/// The text with every encoded value decoded.
pub fn decode(text: &str) -> String {
    decode_with(text, |out, value| out.push_str(value))
}

/// The same, where `append` adds each value to the text before it. An added value is not searched again.
pub fn decode_with(text: &str, append: impl Fn(&mut String, &str)) -> String {
    let mut parts = text.split(ENCODED_PREFIX);
    let mut out = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let decoded = part.split_once(';').and_then(|(encoded, rest)| {
            Some((String::from_utf8(BASE64URL_NOPAD.decode(encoded.as_bytes()).ok()?).ok()?, rest))
        });
        match decoded {
            Some((value, rest)) => {
                append(&mut out, &value);
                out.push_str(rest);
            }
            None => out.extend([ENCODED_PREFIX, part]),
        }
    }
    out
}

/// Decodes only the values that are a single word, which cannot change how a template is parsed. A template may therefore use
/// such a secret without quotes, as in `{{ add secret://port 1 }}`.
pub fn decode_words(text: &str) -> String {
    let is_word = |value: &str| {
        !value.is_empty() && value.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
    };
    decode_with(text, |out, value| {
        out.push_str(&if is_word(value) { value.to_owned() } else { encode(value) })
    })
}

/// The properties with every encoded value decoded.
pub fn decode_properties(properties: &Opaque) -> Opaque {
    if !is_in(properties.as_json()) {
        return properties.clone();
    }
    Opaque::from_json(decode_with(properties.as_json(), |out, value| {
        out.push_str(&types::secret::escaped(value))
    }))
}

/// Reads properties of which only the field `template` is a template. Its secrets stay encoded, and [`Scripts`](crate::Scripts)
/// inserts them after parsing.
pub fn decode_except(properties: &Opaque, template: &str) -> Opaque {
    type Fields = serde_json::Map<String, serde_json::Value>;
    let decoded = decode_properties(properties);
    if decoded == *properties {
        return decoded;
    }
    let [Ok(encoded), Ok(mut fields)] =
        [properties, &decoded].map(|it| serde_json::from_str::<Fields>(it.as_json()))
    else {
        return decoded;
    };
    fields.extend(encoded.into_iter().filter(|(name, _)| name.eq_ignore_ascii_case(template)));
    Opaque::from_json(serde_json::Value::Object(fields).to_string())
}

impl Remote {
    /// The properties in the form that this plugin takes. The handshake is not cached, because another program may have taken
    /// over the socket, and would use an encoded value as if it were the secret.
    pub(crate) async fn with_secrets(&self, properties: &Opaque) -> Result<Opaque, Error> {
        if !is_in(properties.as_json()) {
            return Ok(properties.clone());
        }
        // The call itself has not been sent.
        let hello =
            self.client.hello().await.map_err(|error| Error { class: Class::Unavailable, ..error })?;
        Ok(if hello.serves(ENCODED_SECRETS, &self.subtype) {
            properties.clone()
        } else {
            decode_properties(properties)
        })
    }
}
