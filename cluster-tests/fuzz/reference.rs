//! Resolving placeholders keeps a document valid, and data never becomes a placeholder.
#![no_main]

use model::text::{self, Form, Origin, Placeholder};
use serde_json::{Value, json};

libfuzzer_sys::fuzz_target!(|input: &str| {
    let (json, value) = input.split_once('\n').unwrap_or((input, ""));
    let parse = |it: &str| serde_json::from_str::<Value>(it).ok();
    for origin in [Origin::Author, Origin::Controller] {
        let [plain, stored, encoded] = [Form::Plain, Form::Stored, Form::Encoded].map(|form| {
            text::resolve(json, origin, form, |_| Ok::<_, ()>(Some(value.into())))
                .ok()
                .and_then(|it| parse(&it))
        });
        assert!(parse(json).is_none() || plain.is_some() && plain == stored && encoded.is_some());
    }
    let stored = text::data(&json!(input), Form::Stored);
    let sent = text::resolve(&stored, Origin::Controller, Form::Encoded, |it: &Placeholder| Err(it.clone()));
    let sent: String = serde_json::from_str(&sent.expect("data has no placeholders")).expect("a string");
    assert!(["{{", "${", "%{"].iter().all(|it| !sent.contains(it)));
    assert_eq!(spi::secrets::decode(&sent), input);
});
