//! What readers of YAML do not agree on, and what each version makes of it.

use super::*;

#[test]
fn opaque_properties_keep_every_digit_and_escape() {
    let json = r#"{"ID":"g","Properties":{"Allocation":{"Size":1},"Flavor":{"Plugin":"vanilla"},
        "Instance":{"Plugin":"file","Properties":{ "big" : 12345678901234567890, "f":1.0e2 , "s":"a \u003c \ud83d\ude00 \/ b" }}}}"#;
    let spec = &specs(json)[0];
    assert_eq!(
        spec.template.instance.properties.as_json(),
        r#"{"big":12345678901234567890,"f":1.0e2,"s":"a \u003c \ud83d\ude00 \/ b"}"#
    );
    assert!(spec.template.flavor.properties.is_null(), "absent properties are null");
}

/// The properties of an instance that are written so, as JSON, with the warnings.
fn opaque(properties: &str, yaml: Yaml) -> Result<(String, String), String> {
    let text = WEB.replace("      image: v1\n", properties);
    let draft = read("f", text.as_bytes(), yaml).map_err(|problems| problems.to_string())?;
    let json = draft.specs[0].template.instance.properties.as_json().to_owned();
    Ok((json, draft.warnings.to_string()))
}

const SCALARS: &str = "      y: on\n      n: no\n      hex: 0x1F\n      oct: 012\n      big: 12345678901234567890\n      half: .5\n      e: 1e3\n      f: 2.0\n      text: \"1\"\n      ver: 1.2.3\n      nil: ~\n      date: 2026-11-20\n      time: 12:30:00\n      k: 1_000\n      eight: 08\n      neg: -0x10\n      bin: 0b11\n";

#[test]
fn yaml_is_read_by_the_rules_that_are_said() {
    let newer = opaque(SCALARS, Yaml::V1_2).expect("valid");
    let common = r#""big":12345678901234567890,"half":0.5,"e":1e3,"f":2.0,"text":"1","ver":"1.2.3","nil":null,"date":"2026-11-20","time":"12:30:00""#;
    assert_eq!(
        newer.0,
        format!(
            r#"{{"y":"on","n":"no","hex":31,"oct":12,{common},"k":"1_000","eight":8,"neg":"-0x10","bin":"0b11"}}"#
        )
    );
    assert_eq!(newer.1, "", "nothing is left to tell");
    // Go writes a float without a fraction as an integer.
    let whole = common.replace("1e3", "1000").replace("2.0", "2");
    let older = format!(
        r#"{{"true":true,"false":false,"hex":31,"oct":10,{whole},"k":1000,"eight":8,"neg":-16,"bin":3}}"#
    );
    assert_eq!(opaque(SCALARS, Yaml::V1_1), Ok((older.clone(), String::new())));
    // Where nobody says which, InfraKit's meaning holds, and both are told.
    let (unsaid, warnings) = opaque(SCALARS, Yaml::Unsaid).expect("valid");
    assert_eq!(unsaid, older);
    assert_eq!(warnings.lines().count(), 8, "{warnings}");
    for said in [
        "f:10:7: properties.Instance.Properties.true: the key `y` is `true` in YAML 1.1 and `y` in YAML 1.2: read as `true`; quote the key, or pass `--yaml 1.1` or `--yaml 1.2`",
        "f:10:10: properties.Instance.Properties.true: `on` is true in YAML 1.1 and the string \"on\" in YAML 1.2: read as true; use a form that both versions read alike (a quoted string, `true`, `false`, a decimal number), or pass `--yaml 1.1` or `--yaml 1.2`",
        "f:13:12: properties.Instance.Properties.oct: `012` is 10 in YAML 1.1 and 12 in YAML 1.2: read as 10;",
    ] {
        assert!(warnings.contains(said), "{said}\n{warnings}");
    }
}

#[test]
fn a_directive_says_the_version_of_its_document() {
    let with = |directive: &str, yaml| {
        let text = format!("{directive}\n---\n{}", WEB.replace("image: v1", "image: yes"));
        read("f", text.as_bytes(), yaml).map(|draft| {
            (draft.specs[0].template.instance.properties.as_json().to_owned(), draft.warnings.list.len())
        })
    };
    let image = |value: &str| format!("{{\"image\":{value}}}");
    assert_eq!(with("%YAML 1.1", Yaml::Unsaid), Ok((image("true"), 0)));
    assert_eq!(with("# a comment\n%YAML 1.2 # another", Yaml::Unsaid), Ok((image("\"yes\""), 0)));
    assert_eq!(with("# none", Yaml::Unsaid), Ok((image("true"), 1)));
    let both = with("%YAML 1.1", Yaml::V1_2).expect_err("they contradict each other").to_string();
    assert_eq!(
        both,
        "f:1:1: the `%YAML` directive and `--yaml` name different YAML versions; remove one of them"
    );
    // The second document is read by its own directive, and the first by none.
    let api = WEB.replace("name: web", "name: api").replace("image: v1", "image: yes");
    let two = format!("{}...\n%YAML 1.2\n---\n{api}", WEB.replace("image: v1", "image: yes"));
    let read = specs(&two);
    let images: Vec<_> = read.iter().map(|spec| spec.template.instance.properties.as_json()).collect();
    assert_eq!(images, [image("true"), image("\"yes\"")]);
}

#[test]
fn a_field_of_ours_that_readers_take_differently_is_refused() {
    for (from, to, said) in [
        (
            "Size: 3",
            "Size: 014",
            "web.yaml:6:11: properties.Allocation.Size: `014` is 12 in YAML 1.1 and 14 in YAML 1.2; use a form that both versions read alike (a quoted string, `true`, `false`, a decimal number), or pass `--yaml 1.1` or `--yaml 1.2`",
        ),
        ("Size: 3", "Size: !Ref three", "properties.Allocation.Size: the tag `!Ref` is not supported"),
        (
            "Size: 3",
            "LogicalIDs: !Ref [a]",
            "properties.Allocation.LogicalIDs: the tag `!Ref` is not supported",
        ),
        (
            "  Allocation:",
            "  Allocation: !GetAtt",
            "properties.Allocation: the tag `!GetAtt` is not supported",
        ),
        ("kind: group", "!Group\nkind: group", "the tag `!Group` is not supported"),
        ("    Size: 3", "    !Ref Size: 3", "the tag `!Ref` is not supported; quote the key"),
        ("  Healing: {}", "  Healing: {MaxUnhealthy: 1_0}", "`1_0` is 10 in YAML 1.1 and the string"),
    ] {
        let told = problems(&format!("{WEB}  Healing: {{}}\n").replace(from, to));
        assert!(told.contains(said), "{to} gave {told}");
    }
    let said = |yaml| {
        read("f", WEB.replace("Size: 3", "Size: 014").as_bytes(), yaml).expect("said").specs[0]
            .allocation
            .clone()
    };
    assert_eq!((said(Yaml::V1_1), said(Yaml::V1_2)), (Allocation::Size(12), Allocation::Size(14)));
}

#[test]
fn tags_are_obeyed_or_told() {
    let of = |value: &str, yaml| opaque(&format!("      a: {value}\n"), yaml);
    let all = [Yaml::Unsaid, Yaml::V1_1, Yaml::V1_2];
    for (value, json) in [
        ("!!str 3", r#""3""#),
        ("! yes", r#""yes""#),
        ("!!int \"3\"", "3"),
        ("!!float 3", "3"),
        ("!!bool \"true\"", "true"),
        ("!!null \"\"", "null"),
        ("!!map {x: 1}", r#"{"x":1}"#),
        ("!!seq [1]", "[1]"),
    ] {
        for yaml in all {
            assert_eq!(of(value, yaml), Ok((format!("{{\"a\":{json}}}"), String::new())), "{value} {yaml:?}");
        }
    }
    for (value, json) in [
        ("!!binary aGVsbG8=", r#""hello""#),
        ("!Ref web", r#""web""#),
        ("!Ref [web]", r#"["web"]"#),
        ("!GetAtt {b: c}", r#"{"b":"c"}"#),
        ("!!set {x}", r#"{"x":null}"#),
        ("!!int 0b11", "3"),
    ] {
        let json = format!("{{\"a\":{json}}}");
        assert_eq!(of(value, Yaml::V1_1), Ok((json.clone(), String::new())), "{value}");
        let (unsaid, warning) = of(value, Yaml::Unsaid).expect(value);
        assert_eq!((unsaid, warning.lines().count()), (json, 1), "{value}: {warning}");
        assert!(of(value, Yaml::V1_2).is_err(), "{value}");
    }
    for (value, said) in [
        ("!!int three", "`three` does not match its tag `!!int`"),
        ("!!binary /w==", "is not base64-encoded UTF-8 text"),
        ("!!bool 3", "`3` does not match its tag `!!bool`"),
        (".nan", "cannot be represented in JSON"),
    ] {
        for yaml in all {
            let told = of(value, yaml).expect_err(value);
            assert!(told.contains(said), "{told}");
        }
    }
}

#[test]
fn numbers_that_only_one_reader_has_are_told() {
    for (value, older, newer, told) in [
        ("0xFFFFFFFFFFFFFFFFFF", r#""0xFFFFFFFFFFFFFFFFFF""#, "4722366482869645213695", 1),
        ("1e400", r#""1e400""#, "1e400", 1),
        ("-0", "0", "-0", 0),
        ("1.50", "1.50", "1.50", 0),
        ("1e9", "1000000000", "1e9", 0),
        ("-1.0", "-1", "-1.0", 0),
        ("!!float 3.0", "3", "3.0", 0),
        ("1e21", "1e21", "1e21", 0),
    ] {
        let of = |yaml| opaque(&format!("      a: {value}\n"), yaml).expect(value);
        let json = |value: &str| format!("{{\"a\":{value}}}");
        assert_eq!(of(Yaml::V1_1).0, json(older), "{value}");
        assert_eq!(of(Yaml::V1_2).0, json(newer), "{value}");
        let (unsaid, warnings) = of(Yaml::Unsaid);
        assert_eq!((unsaid, warnings.lines().count()), (json(older), told), "{value}: {warnings}");
    }
    assert_eq!(specs(&WEB.replace("Size: 3", "Size: 3.0"))[0].allocation, Allocation::Size(3));
    let both = opaque("      y: 1\n      on: 2\n", Yaml::Unsaid).expect("accepted").1;
    assert!(both.contains("the key `true` appears twice"), "{both}");
}

#[test]
fn what_aliases_copy_is_counted_before_it_is_copied() {
    let long = "x".repeat(900_000);
    let texts = format!("a: &a {long}\nb: [{}]\n", vec!["*a"; 100_000].join(","));
    let opened: String = (0..100).map(|n| format!("&a{n} [")).collect();
    let anchors = format!("{opened}{}{}", "0,".repeat(100_000), "]".repeat(100));
    for bomb in [texts, anchors] {
        assert!(problems(&bomb).contains("more than 500000 values"));
    }
    let mut deep = String::from("a0: &a0 [x]\n");
    for n in 1..20 {
        deep.push_str(&format!("a{n}: &a{n} {}*a{}{}\n", "[".repeat(50), n - 1, "]".repeat(50)));
    }
    assert!(problems(&deep).contains("more than 128 levels of nesting"));
}

#[test]
fn merges_are_followed_and_told() {
    let merged = |text: &str| opaque(text, Yaml::Unsaid);
    let base = "      base: &b {x: 1, z: {w: 2}}\n      other: &o {x: 7, v: 8}\n";
    let parts = r#""base":{"x":1,"z":{"w":2}},"other":{"x":7,"v":8}"#;
    for (of, json) in [
        ("{<<: *b, q: 3}", r#"{"x":1,"z":{"w":2},"q":3}"#),
        ("{<<: *b, x: 9}", r#"{"x":9,"z":{"w":2}}"#),
        ("{q: 3, <<: *b}", r#"{"q":3,"x":1,"z":{"w":2}}"#),
        ("{<<: [*b, *o]}", r#"{"x":1,"z":{"w":2},"v":8}"#),
        ("{<<: {<<: *o, x: 2}}", r#"{"x":2,"v":8}"#),
        ("{<<: *b, <<: *o}", r#"{"x":7,"z":{"w":2},"v":8}"#),
    ] {
        let (got, warnings) = merged(&format!("{base}      a: {of}\n")).expect(of);
        assert_eq!(got, format!("{{{parts},\"a\":{json}}}"), "{of}");
        assert_eq!(warnings.lines().count(), 1, "{warnings}");
        assert!(warnings.contains("`<<` merges maps in YAML 1.1"), "{warnings}");
    }
    for (of, said) in [
        (
            "{x: 9, <<: *b}",
            "`x` is set before a `<<` merge that also sets it, and YAML parsers disagree on which value wins; move `<<` to the top",
        ),
        ("{<<: 3}", "`<<` takes a map or a list of maps, found a number"),
        ("{<<: [*b, 3]}", "`<<` takes a map or a list of maps, found a list"),
    ] {
        let told = merged(&format!("{base}      a: {of}\n")).expect_err(of);
        assert!(told.contains(said), "{told}");
    }
    let quoted = merged("      a: {\"<<\": 1}\n");
    assert_eq!(quoted, Ok((r#"{"a":{"<<":1}}"#.to_owned(), String::new())));
    assert_eq!(opaque("      a: {<<: 1}\n", Yaml::V1_2), quoted);
    // In fields of ours a merge has one meaning only.
    let flavor = WEB
        .replace("    Properties:\n      Init", "    <<: &f {Properties: {Tags: {a: b}}}\n    # Init")
        .replace("    # Init: [echo hi]\n", "");
    assert_eq!(specs(&flavor)[0].template.flavor.properties.as_json(), r#"{"Tags":{"a":"b"}}"#);
    let told = read("f", flavor.as_bytes(), Yaml::Unsaid).expect("accepted").warnings.to_string();
    assert!(told.contains("properties.Flavor: `<<` merges maps in YAML 1.1"), "{told}");
    // Merges count as what they copy.
    let mut bomb = String::from("a0: &a0 {x: [x, x, x, x, x, x, x, x, x, x]}\n");
    for i in 1..20 {
        let names: String = (0..8).map(|n| format!("k{n}: {{<<: *a{}}}, ", i - 1)).collect();
        bomb.push_str(&format!("a{i}: &a{i} {{{names}}}\n"));
    }
    assert!(problems(&bomb).contains("more than 500000 values"));
}

#[test]
fn keys_that_stand_twice_in_properties_are_told() {
    for (text, said) in [
        ("{x: 1, x: 2}", "the key `x` appears twice, first at 10:"),
        ("{Name: 1, name: 2}", "the key `name` appears twice with different capitalization, first at 10:"),
        ("{true: 1, \"true\": 2}", "the key `true` appears twice"),
        ("[{x: {q: 1, q: 1}}]", "properties.Instance.Properties.a[0].x.q: the key `q` appears twice"),
    ] {
        let (_, warnings) = opaque(&format!("      a: {text}\n"), Yaml::Unsaid).expect(text);
        assert!(warnings.contains(said) && warnings.lines().count() == 1, "{warnings}");
    }
    let json = r#"{"ID":"g","Properties":{"Allocation":{"Size":1},"Flavor":{"Plugin":"vanilla"},"Instance":{"Plugin":"file","Properties":{"x":1,"X":2}}}}"#;
    let told = read("f", json.as_bytes(), Yaml::Unsaid).expect("accepted").warnings.to_string();
    assert!(told.contains("the key `X` appears twice with different capitalization"), "{told}");
}

#[test]
fn a_text_that_is_json_but_for_a_number_gets_the_error_of_json() {
    for value in ["010", "0x2", "+2", "NaN", ".5", "yes", "True", "1_0"] {
        for text in [format!("{{\"a\": {value}}}"), format!("[1, {value}]")] {
            let told = to_json("f", text.as_bytes(), Yaml::Unsaid).expect_err(&text).to_string();
            assert!(told.contains("not valid JSON"), "{text}: {told}");
            assert_eq!(told.contains("write a finite number"), value == "NaN", "{text}: {told}");
        }
    }
    for (text, json) in [
        ("{a: 0x2}", r#"{"a":2}"#),
        ("{\"a\": 1,}", r#"{"a":1}"#),
        ("{\"a\": 1 # one\n}", r#"{"a":1}"#),
        ("{\"a\": 'x'}", r#"{"a":"x"}"#),
    ] {
        assert_eq!(to_json("f", text.as_bytes(), Yaml::Unsaid).expect(text).json, json);
    }
}

#[test]
fn an_alias_without_its_anchor_is_told_in_its_own_words() {
    let two = "a: &x 1\n---\nb: *x\n";
    assert_eq!(
        problems(two),
        "web.yaml:3:4: the alias `*x` refers to an anchor that is defined later or in another document; define the anchor before the alias, in the same document"
    );
    assert_eq!(
        problems("b: [*nobody, 1]\n"),
        "web.yaml:1:5: the alias `*nobody` has no anchor `&nobody`; define the anchor, or quote the value if it is a string"
    );
}

#[test]
fn anchors_are_followed_and_bombs_are_refused() {
    let text = WEB.replace("      image: v1\n", "      a: &a [1, 2]\n      b: *a\n");
    assert_eq!(specs(&text)[0].template.instance.properties.as_json(), r#"{"a":[1,2],"b":[1,2]}"#);
    let mut bomb = String::from("a: &a0 [x, x, x, x, x, x, x, x, x, x]\n");
    for i in 1..10 {
        bomb.push_str(&format!("k{i}: &a{i} [{}]\n", vec![format!("*a{}", i - 1); 10].join(", ")));
    }
    assert!(problems(&bomb).contains("more than 500000 values"));
}
