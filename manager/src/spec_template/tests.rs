use model::access::Secret;
use model::secret::SecretName;
use model::state::StoredSecret;
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

use super::*;

const AWKWARD: [&str; 26] = [
    "secret://other",
    "secret",
    "://",
    "other",
    "infrakit://join-token",
    "infrakit",
    "managers",
    "@depend('o/n/ID')@",
    "secret+base64://eA;",
    "{{ add 1 2 }}",
    "{",
    "}}",
    r"\{\{",
    "${1+1}",
    "%{",
    "$",
    "\"",
    "'",
    "`",
    "\\",
    r"\u0041",
    "\n",
    " ",
    "é😀",
    "\u{e000}",
    "",
];

fn state_with(value: &str) -> Arc<State> {
    let stored = StoredSecret {
        value: Secret::new(value.as_bytes()),
        at: model::Timestamp(0),
        by: String::new(),
        former: Vec::new(),
    };
    Arc::new(State { secrets: [(SecretName::new("pw"), stored)].into_iter().collect(), ..State::default() })
}

fn rendered(text: &str, context: &Value) -> Result<Opaque, String> {
    Renderer::new(context, None).render(&json!(text).to_string())
}

fn string(json: &str) -> String {
    serde_json::from_str(json).expect(json)
}

#[tokio::test]
async fn an_awkward_value_arrives_unchanged_from_every_source_at_every_destination() {
    for seed in 0..200 {
        let mut rng = StdRng::seed_from_u64(seed);
        let value = String::from_iter((0..=seed % 4).map(|_| *AWKWARD.choose(&mut rng).unwrap()));
        let glue = *["", "://", " "].choose(&mut rng).unwrap();
        let (member, slot) = (json!({"Tags": {"a": value}}), json!({"Key": "k"}));
        let twice = |it: &str| json!(format!("{it}{glue}{it}")).to_string();
        let lookup = |it: &Placeholder| match it.to_string().as_str() {
            "secret://pw" | "@depend('a/b/ID')@" => Ok(Some(json!(value))),
            other => Err(format!("seed {seed}: {value:?} became the placeholder {other}")),
        };
        let pinned = |it| text::resolve(&twice(it), Origin::Controller, Form::Stored, lookup).unwrap();
        let render = |json: String, context| {
            Renderer::new(context, Some(state_with(&value))).render(&json).unwrap().as_json().to_owned()
        };
        let expected = format!("{value}{glue}{value}");
        for (origin, json) in [
            (Origin::Author, json!(format!("@depend('a/b/ID')@{glue}secret://pw")).to_string()),
            (Origin::Author, twice("@depend('a/b/ID')@")),
            (Origin::Controller, pinned("@depend('a/b/ID')@")),
            (Origin::Controller, text::data(&json!(expected), Form::Stored)),
            (Origin::Controller, render(twice("{{ .Tags.a }}"), &member)),
            (Origin::Controller, render(twice(r#"{{ print "secret://pw" }}"#), &slot)),
            (Origin::Controller, render(pinned("@depend('a/b/ID')@"), &slot)),
            (Origin::Controller, render(pinned(r#"{{ print "@depend('a/b/ID')@" }}"#), &slot)),
        ] {
            let [plain, encoded] = [Form::Plain, Form::Encoded]
                .map(|it| string(&text::resolve(&json, origin, it, lookup).unwrap()));
            let script = spi::Scripts::default()
                .render(&format!("str://{encoded}"), Scope::default())
                .await
                .expect(&json)
                .text;
            assert_eq!(
                [&plain, &spi::secrets::decode(&encoded), &script],
                [&expected; 3],
                "seed {seed}: {json}"
            );
            assert!(
                !encoded.contains("${") && !encoded.contains("%{"),
                "seed {seed}: Terraform would evaluate {encoded}"
            );
        }
    }
}

#[test]
fn an_author_can_compose_a_name_and_write_an_action_for_a_plugin() {
    for (text, expected) in
        [(r"secret://key-\{\{ .ID \}\}", r#""secret://key-a""#), ("{{ `{{` }} 1 {{ `}}` }}", r#""{{ 1 }}""#)]
    {
        assert_eq!(rendered(text, &json!({"ID": "a"})).unwrap().as_json(), expected);
    }
}

#[tokio::test]
async fn templates_share_the_budgets_of_their_instance_and_their_pass() {
    let (large, slot) = ("{{ repeat 400000 `x` }}", json!({"Key": "k"}));
    let error = Renderer::new(&slot, None).render(&json!([large, large, large]).to_string()).unwrap_err();
    assert!(error.contains("1 MiB of output"), "{error}");
    for (count, fits) in [(20, true), (22, false)] {
        let (result, _) = budget::within(async { (0..count).all(|_| rendered(large, &slot).is_ok()) }).await;
        assert_eq!(result.ok(), fits.then_some(true));
    }
}

#[test]
fn randomness_and_the_time_are_refused_instead_of_constant() {
    for text in ["{{ randAlphaNum 16 }}", "{{ uuidv4 | upper }}", "{{ date `2006` (now) }}"] {
        assert!(check(text).expect_err(text).contains("the same result"));
    }
}

#[test]
fn a_template_cannot_read_the_managers_files() {
    let error = render("{{ include `file:///etc/hostname` }}", &Value::Null).expect_err("it has no host");
    assert!(error.contains("hostname"), "{error}");
}
