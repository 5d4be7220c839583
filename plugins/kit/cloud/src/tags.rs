//! The forms in which providers store tags. Each returns any tag unchanged, and refuses one that does not fit.

pub use kit::tags::Codec;
use spi::Error;
use types::tags::{self, Tags};

use crate::properties::refused;

fn too_long(key: &str, part: &str, why: impl std::fmt::Display) -> Error {
    refused(&format!("Tags.{key}"), format!("the {part} is too long for this provider: {why}"), "shorten it")
}

fn check_count(tags: &Tags, max_count: usize) -> Result<(), Error> {
    if tags.contains_key("") {
        return Err(refused("Tags", "a key is empty", "remove that tag"));
    }
    match tags.len() > max_count {
        true => Err(refused(
            "Tags",
            format!(
                "there are {} tags, including InfraKit's own, and the provider's limit is {max_count}",
                tags.len()
            ),
            "remove some",
        )),
        false => Ok(()),
    }
}

/// Tags as a map of keys to values.
pub struct TagMap {
    /// The alphabet and length of keys.
    pub keys: Codec,
    /// The alphabet and length of values.
    pub values: Codec,
    /// How many tags a machine can have.
    pub max_count: usize,
    /// If a text must begin and end with a letter or digit: the two letters that are added at an end that does not.
    pub padding: Option<&'static str>,
}

impl TagMap {
    fn encode_text(&self, codec: Codec, text: &str) -> Result<String, String> {
        let mut text = codec.encode(text).map_err(|it| it.to_string())?;
        if let Some(pad) = self.padding {
            let is_odd = |c: char| !c.is_ascii_alphanumeric();
            if text.starts_with(is_odd) || text.starts_with(pad) {
                text.insert_str(0, pad);
            }
            if text.ends_with(is_odd) || text.ends_with(pad) {
                text.push_str(pad);
            }
        }
        let (length, limit) = (text.chars().count(), codec.max_length);
        if length > limit {
            Err(format!("it has {length} characters after escaping, and the limit is {limit}"))
        } else {
            Ok(text)
        }
    }

    fn decode_text(&self, codec: Codec, text: &str) -> String {
        let pad = self.padding.unwrap_or_default();
        let text = text.strip_suffix(pad).unwrap_or(text);
        codec.decode(text.strip_prefix(pad).unwrap_or(text))
    }

    /// The tags as the provider gets them.
    pub fn encode(&self, tags: &Tags) -> Result<Tags, Error> {
        check_count(tags, self.max_count)?;
        let encode = |(key, value): (&String, &String)| {
            Ok((
                self.encode_text(self.keys, key).map_err(|it| too_long(key, "key", it))?,
                self.encode_text(self.values, value).map_err(|it| too_long(key, "value", it))?,
            ))
        };
        tags.iter().map(encode).collect()
    }

    /// What the provider has stored, with `added`. Other tools' tags keep their spelling.
    pub fn merge(&self, mut stored: Tags, added: &Tags) -> Result<Tags, Error> {
        stored.extend(self.encode(added)?);
        check_count(&stored, self.max_count).map(|()| stored)
    }

    /// The tags that were encoded.
    pub fn decode(&self, stored: &Tags) -> Tags {
        stored
            .iter()
            .map(|(key, value)| (self.decode_text(self.keys, key), self.decode_text(self.values, value)))
            .collect()
    }
}

/// Tags as a list of texts, `key:value`.
pub struct TagList {
    /// The alphabet, which must not contain `:`, and the length of a whole text.
    pub codec: Codec,
    /// How many tags a machine can have.
    pub max_count: usize,
    /// Whether a dot is written as `::`, as Docker's InfraKit does for providers that allow no dots.
    pub doubles_colons: bool,
}

impl TagList {
    /// One tag as the provider gets it.
    pub fn encode_one(&self, key: &str, value: &str) -> Result<String, Error> {
        let encode = |text| self.codec.encode(text).map_err(|it| too_long(key, "tag", it));
        let parts = if self.doubles_colons { key.split('.').collect() } else { vec![key] };
        let text = format!(
            "{}:{}",
            parts.into_iter().map(encode).collect::<Result<Vec<_>, _>>()?.join("::"),
            encode(value)?
        );
        let (length, limit) = (text.chars().count(), self.codec.max_length);
        match length > limit {
            true => Err(too_long(
                key,
                "tag",
                format!("it has {length} characters after escaping, and the limit is {limit}"),
            )),
            false => Ok(text),
        }
    }

    /// The tags as the provider gets them.
    pub fn encode(&self, tags: &Tags) -> Result<Vec<String>, Error> {
        check_count(tags, self.max_count)?;
        tags.iter().map(|(key, value)| self.encode_one(key, value)).collect()
    }

    /// None for a text that is not `key:value`.
    pub fn decode_one(&self, text: &str) -> Option<(String, String)> {
        let text = if self.doubles_colons { text.replace("::", ".") } else { text.to_owned() };
        let decode = |part: &str| match self.doubles_colons {
            true => part.split('.').map(|it| self.codec.decode(it)).collect::<Vec<_>>().join("."),
            false => self.codec.decode(part),
        };
        text.split_once(':').map(|(key, value)| (decode(key), decode(value)))
    }

    /// The tags among the texts.
    pub fn decode(&self, stored: &[String]) -> Tags {
        stored.iter().filter_map(|it| self.decode_one(it)).collect()
    }

    /// The stored texts that `added` replaces with another value.
    pub fn outdated(&self, stored: &[String], added: &Tags) -> Vec<String> {
        let differs = |(key, value): (String, String)| added.get(&key).is_some_and(|it| *it != value);
        stored.iter().filter(|it| self.decode_one(it).is_some_and(differs)).cloned().collect()
    }

    /// What the provider has stored, with `added`.
    pub fn merge(&self, stored: &[String], added: &Tags) -> Result<Vec<String>, Error> {
        let is_kept = |text: &&String| self.decode_one(text).is_none_or(|(key, _)| !added.contains_key(&key));
        Ok(stored.iter().filter(is_kept).cloned().chain(self.encode(added)?).collect())
    }
}

/// The tags by which the managers recognize an instance, the most important first, each with its short name in a packed text.
const IDENTITY: [(&str, &str); 8] = [
    (tags::INTENT, "@i"),
    (tags::OWNER, "@o"),
    (tags::GROUP, "@g"),
    (tags::SLOT, "@s"),
    (tags::GENERATION, "@n"),
    (tags::CONFIG_HASH, "@h"),
    (tags::LOGICAL_ID, "@l"),
    (tags::HOST_KEY, "@k"),
];
/// A packed text begins with this word, which tells it from a description that someone wrote.
const MARK: &str = "infrakit";
const PACKED: Codec = Codec {
    allows: |c| c.is_ascii_alphanumeric() || "-_./:%".contains(c),
    escape: '%',
    max_length: usize::MAX,
};

/// All tags in one text of at most `limit` characters, for a provider that has only a name or a description to hold them.
pub fn pack(tags: &Tags, limit: usize) -> Result<String, Error> {
    check_count(tags, usize::MAX)?;
    let encode = |text: &str| PACKED.encode(text).unwrap_or_default();
    let short =
        |key: &str| IDENTITY.iter().find(|it| it.0 == key).map_or_else(|| encode(key), |it| it.1.to_owned());
    let text = tags
        .iter()
        .fold(MARK.to_owned(), |all, (key, value)| format!("{all} {}={}", short(key), encode(value)));
    match text.len() > limit {
        true => Err(refused(
            "Tags",
            format!(
                "the tags have {} characters together, including InfraKit's own, and the provider's limit is {limit}",
                text.len()
            ),
            "shorten or remove some",
        )),
        false => Ok(text),
    }
}

/// The tags in a packed text. Any other text has none.
pub fn unpack(text: &str) -> Tags {
    let mut words = text.split(' ');
    let long = |key: &str| {
        IDENTITY.iter().find(|it| it.1 == key).map_or_else(|| PACKED.decode(key), |it| it.0.to_owned())
    };
    match words.next() {
        Some(MARK) => words
            .filter_map(|it| it.split_once('='))
            .map(|(key, value)| (long(key), PACKED.decode(value)))
            .collect(),
        _ => Tags::new(),
    }
}

/// Splits tags into those by which the managers recognize an instance, and the others.
pub fn split_identity(tags: &Tags) -> (Tags, Tags) {
    tags.clone().into_iter().partition(|(key, _)| IDENTITY.iter().any(|it| it.0 == key))
}

#[cfg(test)]
mod tests {
    use rand::seq::IndexedRandom;
    use rand::{RngExt, SeedableRng};

    use super::*;

    const LETTERS: Codec =
        Codec { allows: |c| c.is_ascii_alphanumeric() || "-_.".contains(c), escape: 'Z', max_length: 400 };
    const LOWER: Codec =
        Codec { allows: |c| matches!(c, 'a'..='z' | '0'..='9' | '_' | '-'), escape: '_', max_length: 400 };

    #[test]
    fn any_tags_come_back_from_every_form() {
        let mut random = rand::rngs::StdRng::seed_from_u64(48);
        let pieces =
            ["Z", "z", "Zz", "_", "2e", ".", ":", "::", "-", " ", "=", "%", "@i", "ü", "a", tags::INTENT];
        let map = TagMap { keys: LETTERS, values: LETTERS, max_count: 9, padding: Some("Zz") };
        for _ in 0..3000 {
            let mut text = |least| {
                (0..random.random_range(least..4))
                    .filter_map(|_| pieces.choose(&mut random).copied())
                    .collect::<String>()
            };
            let tags: Tags = (0..3).map(|_| (text(1), text(0))).collect();
            let stored = map.encode(&tags).expect("they fit");
            let is_plain = |c: char| c.is_ascii_alphanumeric();
            for text in stored.keys().chain(stored.values()).filter(|it| !it.is_empty()) {
                assert!(text.starts_with(is_plain) && text.ends_with(is_plain), "{text}");
            }
            assert_eq!(map.decode(&stored), tags);
            for doubles_colons in [true, false] {
                let list = TagList { codec: LOWER, max_count: 9, doubles_colons };
                assert_eq!(list.decode(&list.encode(&tags).expect("they fit")), tags);
            }
            assert_eq!(unpack(&pack(&tags, 9999).expect("they fit")), tags);
        }
    }

    #[test]
    fn the_tags_of_dockers_infrakit_are_read() {
        let list = TagList { codec: LOWER, max_count: 9, doubles_colons: true };
        let read = list.decode(&["infrakit::group:web".into(), "ip:10::0::0::1".into(), "plain".into()]);
        assert_eq!(read, Tags::from([(tags::GROUP.into(), "web".into()), ("ip".into(), "10.0.0.1".into())]));
        assert!(unpack("my server a=b").is_empty());
    }
}
