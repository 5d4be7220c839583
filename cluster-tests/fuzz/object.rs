//! No kind panics on any document, and an accepted spec reads back as it was checked.
#![no_main]

use model::objects;
use serde_json::Value;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let Ok(converted) = model::draft::to_json("spec", bytes, model::draft::Yaml::V1_2) else { return };
    let Ok(document) = serde_json::from_str::<Value>(&converted.json) else { return };
    for kind in objects::KINDS {
        let key = objects::key(&format!("{}/a", kind.name)).expect("a key");
        let check = |it: &Value| objects::check(key.clone(), it["properties"].clone(), it["options"].clone());
        let Ok((spec, _)) = check(&document) else { continue };
        let stored = serde_json::from_str(spec.document.as_json()).expect("it can be read");
        assert_eq!(check(&stored).expect("it is still valid").0.relations, spec.relations);
        objects::plugins(&spec);
    }
});
