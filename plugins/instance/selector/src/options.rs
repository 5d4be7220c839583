//! The choices of a selector, as its options have them: in the short form of Docker's InfraKit, or as its list in JSON.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use types::ids::OF_CHOICE;
use types::tags::Tags;
use types::{LogicalId, PluginName, Problem};

/// The largest weight: percentages, with a decimal place to spare.
const HEAVIEST: u32 = 1000;

/// How a selector finds the choice for an instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rule {
    /// As many in each.
    Spread,
    /// To each its share.
    Weighted,
    /// The first that accepts it.
    Tiered,
}

/// An instance plugin behind a selector.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Choice {
    pub(crate) name: PluginName,
    /// Its share of the instances. One of 0 gets none, and those that it has are listed and can be destroyed.
    pub(crate) weight: u32,
    /// The logical ids that belong here, whatever the rule says.
    pub(crate) instances: BTreeSet<LogicalId>,
    /// Only instances with these tags are counted, where instances have to be.
    pub(crate) labels: Tags,
}

impl Rule {
    pub(crate) const ALL: [Rule; 3] = [Rule::Spread, Rule::Weighted, Rule::Tiered];

    /// The name of its option, and of the object that is served.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Rule::Spread => "spread",
            Rule::Weighted => "weighted",
            Rule::Tiered => "tiered",
        }
    }
}

/// The option with the choices that get no new instances.
pub(crate) const CLOSED: &str = "closed";

/// The option that says whether a slot may leave its choice.
pub(crate) const PLACEMENT: &str = "placement";
/// The option that turns on `Preflight.Resolve`.
pub(crate) const PIN_IMAGES: &str = "pin-images";

/// Whether a slot waits for its own choice, even when that choice has no capacity.
pub(crate) fn is_strict(options: &BTreeMap<String, String>) -> Result<bool, String> {
    match options.get(PLACEMENT).map(String::as_str) {
        None | Some("flexible") => Ok(false),
        Some("strict") => Ok(true),
        Some(other) => Err(format!("{PLACEMENT}: unknown value `{other}`; use `flexible` or `strict`")),
    }
}

pub(crate) fn pins_images(options: &BTreeMap<String, String>) -> Result<bool, String> {
    options.get(PIN_IMAGES).map_or(Ok(false), |it| {
        it.parse().map_err(|_| format!("{PIN_IMAGES}: `{it}` is not valid; use `true` or `false`"))
    })
}

/// The choices of each rule that is given, or everything that is wrong with the options; `own` is the name of the plugin.
pub(crate) fn read(
    own: &str,
    options: &BTreeMap<String, String>,
) -> Result<Vec<(Rule, Vec<Choice>)>, Vec<String>> {
    let closed = options.get(CLOSED).map(String::as_str).unwrap_or_default();
    let closed: BTreeSet<&str> = parts(closed).collect();
    let mut problems = Vec::new();
    let mut rules = Vec::new();
    for rule in Rule::ALL {
        let Some(text) = options.get(rule.name()) else { continue };
        let mut wrong = Vec::new();
        let mut choices = choices(rule, text, &mut wrong);
        check(own, &choices, &mut wrong);
        for choice in choices.iter_mut().filter(|it| closed.contains(it.name.as_str())) {
            choice.weight = 0;
        }
        // Every manager has a selector of its own, and all are to come to the same choice.
        if rule != Rule::Tiered {
            choices.sort_by(|a, b| a.name.cmp(&b.name));
        }
        problems.extend(wrong.into_iter().map(|why| format!("{}: {why}", rule.name())));
        rules.push((rule, choices));
    }
    if rules.is_empty() {
        problems.push(
            "no plugins to select from; use --set spread='NAME;NAME', or the option weighted or tiered"
                .into(),
        );
    }
    let is_choice = |name: &str| rules.iter().flat_map(|(_, all)| all).any(|it| it.name.as_str() == name);
    let unknown = closed.iter().filter(|name| !is_choice(name));
    problems.extend(
        unknown.map(|name| format!("{CLOSED}: `{name}` is not listed in spread, weighted or tiered")),
    );
    if problems.is_empty() { Ok(rules) } else { Err(problems) }
}

fn parts(text: &str) -> impl Iterator<Item = &str> {
    text.split(';').map(str::trim).filter(|part| !part.is_empty())
}

fn check(own: &str, choices: &[Choice], wrong: &mut Vec<String>) {
    if choices.is_empty() && wrong.is_empty() {
        wrong.push("the list is empty; name at least one instance plugin".into());
    }
    let (mut names, mut pinned) = (BTreeSet::new(), BTreeSet::new());
    for choice in choices {
        let name = &choice.name;
        if !names.insert(name) {
            wrong.push(format!("`{name}` is repeated"));
        }
        if name.lookup() == own {
            wrong.push(format!(
                "`{name}` refers to this selector itself; to nest selectors, start the inner one under a \
                 different name"
            ));
        }
        if name.as_str().contains(',') {
            wrong.push(format!("`{name}` is not a valid plugin name; separate plugins with `;`"));
        }
        if name.as_str().contains(OF_CHOICE) {
            wrong.push(format!(
                "`{name}` must not contain `{OF_CHOICE}`, which separates the plugin name from the rest \
                 of an instance ID"
            ));
        }
        for id in choice.instances.iter().filter(|id| !pinned.insert(*id)) {
            wrong.push(format!("`{name}`: the logical ID `{id}` is already assigned to another plugin"));
        }
    }
    if !choices.is_empty() && choices.iter().all(|it| it.weight == 0) {
        wrong.push("every plugin is closed or has weight 0; remove a plugin from the option `closed`, or raise a weight, so that one accepts new instances".into());
    }
}

/// A choice in JSON, as Docker's InfraKit has it in its configuration.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Written {
    name: String,
    instances: Option<Vec<String>>,
    affinity: Option<Affinity>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase")]
struct Affinity {
    weight: Option<u32>,
    labels: Option<Tags>,
}

fn choices(rule: Rule, text: &str, wrong: &mut Vec<String>) -> Vec<Choice> {
    let written = if text.trim_start().starts_with('[') {
        let read = serde_json::from_str(text).map_err(|error| vec![format!("not valid JSON: {error}")]);
        let told = |problems: Vec<Problem>| problems.iter().map(Problem::to_string).collect::<Vec<_>>();
        let read = read.and_then(|value| spi::properties::read(value, &|_, _| None).map_err(told));
        read.unwrap_or_else(|why| {
            wrong.extend(why);
            Vec::new()
        })
    } else {
        parts(text).filter_map(|part| short(rule, part).map_err(|why| wrong.push(why)).ok()).collect()
    };
    let choice = |it: Written| {
        let affinity = it.affinity.unwrap_or_default();
        let weight = match (rule, affinity.weight) {
            (Rule::Weighted, None) => Err(format!("`{}` has no weight; write NAME=WEIGHT", it.name)),
            (_, Some(weight)) if weight > HEAVIEST => {
                Err(format!("`{}`: the weight {weight} exceeds the maximum of {HEAVIEST}", it.name))
            }
            (Rule::Weighted, Some(weight)) => Ok(weight),
            (Rule::Spread | Rule::Tiered, _) => Ok(1),
        };
        Ok(Choice {
            name: PluginName::check(&it.name).map_err(|why| why.to_string())?,
            weight: weight?,
            instances: it.instances.unwrap_or_default().into_iter().map(LogicalId::from).collect(),
            labels: affinity.labels.unwrap_or_default(),
        })
    };
    let read = written.into_iter().map(choice);
    read.filter_map(|read: Result<_, String>| read.map_err(|why| wrong.push(why)).ok()).collect()
}

/// `NAME`, `NAME=WEIGHT` for weighted, and `NAME=KEY:VALUE,…` for spread.
fn short(rule: Rule, part: &str) -> Result<Written, String> {
    let (name, rest) = part.split_once('=').map_or((part, None), |(name, rest)| (name, Some(rest)));
    let mut affinity = Affinity::default();
    match (rule, rest) {
        (_, None) => {}
        (Rule::Weighted, Some(weight)) => {
            let weight = weight.trim();
            let read = weight.parse().map_err(|_| format!("`{part}`: `{weight}` is not a whole number"))?;
            affinity.weight = Some(read);
        }
        (Rule::Spread, Some(labels)) => {
            let label = |text: &str| match text.split_once(':') {
                Some((key, value)) => Ok((key.trim().to_owned(), value.trim().to_owned())),
                None => Err(format!("`{part}`: `{text}` is not a label; write KEY:VALUE")),
            };
            affinity.labels = Some(labels.split(',').map(label).collect::<Result<_, _>>()?);
        }
        (Rule::Tiered, Some(_)) => {
            return Err(format!(
                "`{part}`: the tiered selector takes only plugin names; remove `=` and the text after it"
            ));
        }
    }
    Ok(Written { name: name.trim().to_owned(), instances: None, affinity: Some(affinity) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn given(pairs: &[(&str, &str)]) -> Result<Vec<(Rule, Vec<Choice>)>, Vec<String>> {
        read("selector", &pairs.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect())
    }

    fn choice(name: &str, weight: u32) -> Choice {
        Choice { name: name.into(), weight, instances: BTreeSet::new(), labels: Tags::new() }
    }

    #[test]
    fn the_short_forms_of_infrakit_are_read() {
        let all = given(&[
            ("spread", "b/compute=a:1,b:2; a/compute;"),
            ("weighted", "aws/compute=80;gcp/compute=20"),
            ("tiered", "spot/compute;ondemand/compute"),
        ]);
        let labels = Tags::from([("a".into(), "1".into()), ("b".into(), "2".into())]);
        let labelled = Choice { labels, ..choice("b/compute", 1) };
        let expected = vec![
            (Rule::Spread, vec![choice("a/compute", 1), labelled]),
            (Rule::Weighted, vec![choice("aws/compute", 80), choice("gcp/compute", 20)]),
            (Rule::Tiered, vec![choice("spot/compute", 1), choice("ondemand/compute", 1)]),
        ];
        assert_eq!(all, Ok(expected));
    }

    #[test]
    fn its_list_is_read_too_and_a_closed_choice_has_no_share() {
        let list = r#"[{"Name": "a", "Instances": ["db-1"], "Affinity": {"Weight": 3}},
                       {"Name": "b", "Instances": null, "Affinity": {"Weight": 5, "Labels": null}}]"#;
        let pinned = Choice { instances: BTreeSet::from(["db-1".into()]), ..choice("a", 3) };
        let expected = vec![(Rule::Weighted, vec![pinned, choice("b", 0)])];
        assert_eq!(given(&[("weighted", list), ("closed", "b")]), Ok(expected));
    }

    #[test]
    fn every_problem_is_told_with_its_place() {
        let why = |pairs: &[(&str, &str)]| given(pairs).expect_err("it is wrong").join("; ");
        assert!(why(&[]).contains("no plugins to select from"));
        assert!(why(&[("tiered", " ; ")]).contains("tiered: the list is empty"));
        assert!(why(&[("weighted", "a=0;b=0")]).contains("every plugin is closed or has weight 0"));
        assert!(why(&[("spread", "selector/tiered")]).contains("refers to this selector itself"));
        assert!(why(&[("spread", "[{")]).contains("spread: not valid JSON"));
        let all = why(&[
            ("spread", r#"[{"Name": "a", "Instances": ["x"], "Colour": 1}, {"Name": 5}]"#),
            ("weighted", "a=many;b;c=1001;d=1;d=2;e::f=1; =3"),
            ("tiered", "a=5;b"),
            ("closed", "b;z"),
        ]);
        for part in [
            "spread: [0].Colour: unknown field",
            "spread: [1].Name: invalid type",
            "weighted: `a=many`: `many` is not a whole number",
            "weighted: `b` has no weight",
            "weighted: `c`: the weight 1001 exceeds the maximum of 1000",
            "weighted: `d` is repeated",
            "weighted: `e::f` must not contain `::`",
            "weighted: `` is not a plugin name",
            "tiered: `a=5`: the tiered selector takes only plugin names",
            "closed: `z` is not listed in",
        ] {
            assert!(all.contains(part), "{part}\n{all}");
        }
        let pins = r#"[{"Name": "a", "Instances": ["x"]}, {"Name": "b", "Instances": ["x"]}]"#;
        assert!(
            why(&[("tiered", pins)])
                .contains("`b`: the logical ID `x` is already assigned to another plugin")
        );
    }
}
