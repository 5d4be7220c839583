//! Text reaches a machine unchanged, as the real Terraform evaluates it.

use kit::boot;
use spi::secrets::encode;

use super::*;

/// Every text of up to three characters that are special somewhere, and some longer ones.
fn texts() -> Vec<String> {
    let alphabet = ["", "$", "%", "{", "}", "\"", "\\", "\n", "~"];
    let pairs = alphabet.iter().flat_map(|a| alphabet.map(|b| format!("{a}{b}")));
    let short = pairs.flat_map(|ab| alphabet.map(|c| format!("{ab}{c}")));
    short.chain(["pw${1+1}", "$$${a}", "%%%{ if }", "{{ add 1 2 }}", "ü\t\r😀"].map(String::from)).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Terraform: ./deploy/test terraform"]
async fn secrets_logical_ids_and_tags_are_never_evaluated() {
    let bed = Bed::new();
    let places = |secret: &str| {
        json!([
            secret,
            format!("${secret}{{"),
            format!("${{trimspace(\"<{secret}>\")}}"),
            format!("{{{{ print \"{secret}\" }}}}")
        ])
    };
    // An empty value leaves `${`, which is the author's syntax error.
    let texts: Vec<String> = texts().into_iter().filter(|it| !it.is_empty()).collect();
    let secrets: Vec<Value> = texts.iter().map(|it| places(&encode(it))).collect();
    let input =
        json!({"secrets": secrets, "name": "{{ var `/self/logicalId` }}", "keys": {encode("${k}"): 1}});
    let mut spec = spec("t", &json!({"resource": {"terraform_data": {"m": {"input": input}}}}));
    spec.logical_id = Some("db${2+2}".into());
    spec.tags.extend(texts.iter().map(|it| (it.clone(), it.clone())));
    let id = bed.start().provision(&spec, &Call::default()).await.expect("it is created");
    let got = bed.input(id.as_str());
    for (text, secrets) in texts.iter().zip(got["secrets"].as_array().expect("a list")) {
        assert_eq!(secrets, &json!([text, format!("${text}{{"), format!("<{text}>"), text]));
        assert_eq!(got["tags"][text], json!(text));
    }
    assert_eq!((&got["name"], &got["keys"]), (&json!("db${2+2}"), &json!({"${k}": 1})));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Terraform: ./deploy/test terraform"]
async fn user_data_from_an_expression_is_joined_by_its_kind() {
    let bed = Bed::new();
    let base64 = |text: &str| data_encoding::BASE64.encode(text.as_bytes());
    let archive = boot::join(&[("", "#cloud-config\na: 1"), ("", "echo")]).expect("an archive");
    let owns = ["echo own", "\n#!/bin/sh\nown", "#!/usr/bin/python3\nown", "#Cloud-Config\na: ü", &archive];
    let inits = ["echo ${init} $", "#!/bin/sh\ninit", "#cloud-config\nb: 2"];
    let cases: Vec<_> = owns.iter().flat_map(|own| inits.map(|init| (*own, init))).collect();
    let values = cases.iter().map(|(own, init)| {
        let own = crate::text::quoted(own);
        let join = |own: String, base64| user_data::join(&own, init, base64).expect("it is joined");
        json!([join(format!("${{{own}}}"), false), join(format!("${{base64encode({own})}}"), true)])
    });
    std::fs::create_dir(bed.terraform()).expect("a directory");
    bed.write(
        "main.tf.json",
        &json!({"resource": {"terraform_data": {"all": {"input": values.collect::<Value>()}}}}),
    );
    bed.run(&["apply", "-auto-approve"]);
    for ((own, init), got) in cases.iter().zip(bed.input("all").as_array().expect("a list")) {
        let plain = got[0].as_str().expect("a text");
        assert_eq!(got[1], base64(plain));
        let expected = boot::user_data(&boot::join(&[("", own), ("", init)]).expect("it is joined"));
        if boot::format(&expected) != boot::Format::Archive {
            assert_eq!(plain, expected);
            continue;
        }
        let part =
            if *own == archive { archive.clone() } else { base64(&format!("{}\n", boot::user_data(own))) };
        assert!(
            boot::format(plain) == boot::Format::Archive && plain.contains(&part) && plain.contains(init),
            "{plain}"
        );
    }
}
