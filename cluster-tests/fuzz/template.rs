//! No template, and no text that a template decodes, panics or exhausts memory.
#![no_main]

use template::{Nowhere, Scope, Template};

libfuzzer_sys::fuzz_target!(|text: &str| {
    let scope = Scope::default().variable("text", text);
    let decoders = ["jsonDecode", "yamlDecode", "hclDecode", "iniDecode"];
    let decoding = format!("{{{{ var `text` | {} | yamlEncode }}}}", decoders[text.len() % decoders.len()]);
    for source in [text, &decoding] {
        let rendered =
            Template::parse("str://", source, &scope.names()).and_then(|it| it.render(&scope, &Nowhere));
        if let Err(error) = rendered {
            assert!(!error.to_string().is_empty());
        }
    }
});
