//! The readers of what plugins send never panic, and what they accept can be written and read again.
#![no_main]

use model::Opaque;

libfuzzer_sys::fuzz_target!(|text: &str| {
    if let Ok(spec) = spi::instance_spec_from_json(text) {
        let again =
            spi::instance_spec_from_json(&spi::instance_spec_to_json(&spec)).expect("it is read again");
        assert_eq!((again.tags, again.init), (spec.tags, spec.init));
    }
    for description in spi::descriptions_from_json(&[text.to_owned()]).unwrap_or_default() {
        spi::descriptions_from_json(&[spi::description_to_json(&description)]).expect("it is read again");
    }
    if spi::read_strict::<serde_json::Value>(text).is_ok() {
        let properties = spi::secrets::decode_except(&Opaque::from_json(text), "Init");
        let _ = spi::properties::read_opaque::<serde_json::Value>("fuzz", &properties);
    }
    model::redaction::Redactor::default().redacted(text);
});
