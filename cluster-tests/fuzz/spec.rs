//! The reader of spec files never panics, and what it converts is JSON.
#![no_main]

use model::draft::{self, Yaml};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let yaml = [Yaml::Unsaid, Yaml::V1_1, Yaml::V1_2][bytes.len() % 3];
    if let Err(problems) = draft::read("spec", bytes, yaml) {
        assert!(!problems.to_string().is_empty());
    }
    if let Ok(converted) = draft::to_json("spec", bytes, yaml) {
        serde_json::from_str::<&serde_json::value::RawValue>(&converted.json).expect("it is JSON");
    }
    let _ = draft::options("options", bytes);
});
