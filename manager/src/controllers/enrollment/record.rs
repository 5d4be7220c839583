//! What an enrollment remembers of each entry. The name of a record is the entry's key.

use data_encoding::HEXLOWER;
use sha2::{Digest, Sha256};

/// It is stored as the member's ID, or since feature level 4 as the JSON list `[ID, TEMPLATE, VALUES]`.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Record {
    pub(super) member: String,
    pub(super) rendered: Option<Rendered>,
}

/// The digests of `Instance.Properties`, and of what that template gave for the member.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Rendered {
    template: String,
    values: String,
}

impl Rendered {
    pub(super) fn new(template: &str, values: &str) -> Self {
        let [template, values] = [template, values].map(|it| HEXLOWER.encode(&Sha256::digest(it)[..12]));
        Self { template, values }
    }
}

impl Record {
    pub(super) fn decode(text: &str) -> Self {
        match serde_json::from_str::<[String; 3]>(text) {
            Ok([member, template, values]) => Self { member, rendered: Some(Rendered { template, values }) },
            Err(_) => Self { member: text.to_owned(), rendered: None },
        }
    }

    pub(super) fn encode(&self) -> String {
        match &self.rendered {
            Some(it) => serde_json::json!([self.member, it.template, it.values]).to_string(),
            None => self.member.clone(),
        }
    }

    /// Whether the same template gives other values now. Neither a new template nor an upgrade makes an entry outdated.
    pub(super) fn is_outdated_by(&self, current: &Self) -> bool {
        let both = self.rendered.as_ref().zip(current.rendered.as_ref());
        both.is_some_and(|(old, new)| old.template == new.template && old.values != new.values)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_other_values_of_the_same_template_make_an_entry_outdated() {
        let record = |template, values| Record {
            member: "i-1".into(),
            rendered: Some(Rendered::new(template, values)),
        };
        let stored = Record::decode(&record("t", "a").encode());
        assert_eq!(
            [("t", "a"), ("t", "b"), ("u", "b")].map(|(t, v)| stored.is_outdated_by(&record(t, v))),
            [false, true, false]
        );
        let of_level_3 = Record::decode("i-1");
        assert!(of_level_3.member == "i-1" && !of_level_3.is_outdated_by(&record("t", "b")));
    }
}
