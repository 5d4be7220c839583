//! `infrakit diff`: compares stored specs with files, or two revisions of an object.

use std::io::IsTerminal;
use std::path::PathBuf;

use api::fields::{Difference, Lists, differences};
use api::{Client, Code, proto as pb, yaml};
use clap::Args;
use cluster_ops::spec::declared::Declared;
use cluster_ops::spec::update::client_of;
use kit::escape;
use model::draft::Yaml;
use model::{ObjectKey, Revision};
use serde_json::{Value, json};
use similar::{ChangeTag, TextDiff};

use crate::commands::changes::manifests::replace_packed;
use crate::commands::changes::{Named, group_name, history, is_object, key, masks, summaries};
use crate::commands::client;
use crate::files::Reading;
use crate::global::Global;
use crate::output;
use crate::report::{self, Failure};

#[derive(Args)]
pub(crate) struct DiffArgs {
    /// A spec file, or a group or KIND/NAME whose revisions are compared; with --file, the only object to compare
    #[arg(required_unless_present = "file", value_name = "FILE|OBJECT")]
    name: Option<String>,
    /// Revision to compare from [default: the revision before B]
    #[arg(value_name = "A", conflicts_with = "file")]
    from: Option<u64>,
    /// Revision to compare to [default: the latest revision]
    #[arg(value_name = "B")]
    to: Option<u64>,
    /// Compare the stored specs with the groups and other objects in this file or directory (repeatable)
    #[arg(short, long, value_name = "FILE")]
    file: Vec<PathBuf>,
    /// Also read the subdirectories of a directory
    #[arg(short = 'R', long)]
    recursive: bool,
    /// Exit with code 2 if there are differences
    #[arg(long)]
    detailed_exitcode: bool,
    #[command(flatten)]
    reading: Reading,
}

/// Two specs of one group, each with a word for where it is from.
struct Pair {
    group: String,
    before: (String, Value),
    after: (String, Value),
}

pub(crate) async fn run(mut args: DiffArgs, global: &Global) -> Result<u8, Failure> {
    if let Some(word) = args.name.take() {
        if args.file.is_empty() && args.from.is_none() && is_file(&word, global).await {
            args.file.push(word.into());
        } else {
            args.name = group_name(&word).ok();
        }
    }
    let mut pairs = match &args.name {
        Some(name) if args.file.is_empty() => {
            vec![revisions(&client(global).await?, name, args.from, args.to).await?]
        }
        _ => with_files(&args, global).await?,
    };
    for spec in pairs.iter_mut().flat_map(|it| [&mut it.before.1, &mut it.after.1]) {
        masks::hide(spec);
        replace_packed(spec, Value::Array);
    }
    let items: Vec<Value> = pairs.iter().map(Pair::as_json).collect();
    if !output::object(global.output, "Diff", json!({ "items": items }))? {
        let colour = is_coloured();
        for text in pairs.iter().map(|pair| pair.as_text(colour)).filter(|text| !text.is_empty()) {
            // Its lines are escaped already: what is left are the colours.
            output::raw(text.as_bytes())?;
        }
    }
    let differs = pairs.iter().any(|pair| pair.before.1 != pair.after.1);
    Ok(if args.detailed_exitcode && differs { report::CHANGES } else { 0 })
}

/// An existing object takes precedence over a file or directory of the same name.
async fn is_file(word: &str, global: &Global) -> bool {
    let Ok(key) = key(word) else { return true };
    let looks_so =
        std::path::Path::new(word).exists() || [".yaml", ".yml", ".json"].iter().any(|it| word.ends_with(it));
    let object = async { summaries::find(&client(global).await.ok()?, &key).await.ok()? };
    looks_so && object.await.is_none()
}

/// Two revisions that are kept.
async fn revisions(client: &Client, name: &str, from: Option<u64>, to: Option<u64>) -> Result<Pair, Failure> {
    let kept = Vec::from_iter(history::revisions(client, name).await?.iter().map(|it| it.revision));
    let latest = kept.last().copied().unwrap_or_default();
    let to = to.unwrap_or(latest);
    let from = from.or_else(|| kept.iter().copied().rfind(|it| *it < to));
    let from =
        from.ok_or_else(|| unknown(name, &kept, "there is no earlier revision to compare with".to_owned()))?;
    for revision in [from, to] {
        if !kept.contains(&revision) {
            return Err(unknown(name, &kept, format!("revision {revision} is not in the history")));
        }
    }
    let of = async |revision: u64| -> Result<(String, Value), Failure> {
        if is_object(name) {
            let (_, spec) = history::object_spec(client, name, Some(revision)).await?;
            return Ok((format!("revision {revision}"), api::object_document(&spec)));
        }
        let request = pb::HistoryRequest { group: name.to_owned(), revision: Some(revision) };
        let reply = client.call(async |c| c.rollouts().history(request.clone()).await).await?;
        let spec = reply.revisions.into_iter().next().and_then(|it| it.spec).unwrap_or_default();
        Ok((format!("revision {revision}"), api::written_spec(spec)))
    };
    Ok(Pair { group: name.to_owned(), before: of(from).await?, after: of(to).await? })
}

fn unknown(name: &str, kept: &[u64], what: String) -> Failure {
    let kept: Vec<String> = kept.iter().map(u64::to_string).collect();
    Failure::new(format!("`{name}`: {what}"))
        .cause(format!("available revisions: {}", kept.join(", ")))
        .remedy("pass two available revisions; `infrakit rollout history` describes each one")
        .exit(report::NOT_FOUND)
}

/// The stored spec of each object in the files, and the declared one.
async fn with_files(args: &DiffArgs, global: &Global) -> Result<Vec<Pair>, Failure> {
    let mut pairs = Vec::new();
    for text in Named::of(args.file.clone()).recursive(args.recursive).texts(&args.reading).await? {
        let (file, mut declared) = (text.0.clone(), Declared::in_texts(&[text], args.reading.version())?);
        let client = match declared.cluster()? {
            None => client(global).await?,
            Some(mut cluster) => {
                let client = client_of(&cluster.name, global.host()).await?;
                let text = Box::pin(cluster.expand_at(&client)).await?;
                declared = Declared::in_texts(&[text], Yaml::Unsaid)?;
                client
            }
        };
        let groups = declared
            .specs
            .iter()
            .map(|it| (ObjectKey::group(&it.id), api::written_spec(api::spec(it, Revision(0)))));
        let objects =
            declared.objects.iter().map(|it| (it.key.clone(), api::object_document(&api::object_spec(it))));
        for (key, after) in groups.chain(objects) {
            let Ok(group) = group_name(&key.path());
            if args.name.as_ref().is_some_and(|it| *it != group) {
                continue;
            }
            let before = match summaries::spec(&client, &key).await {
                Ok((revision, spec)) => (format!("revision {revision}"), spec),
                Err(error) if error.code == Code::NotFound => ("not declared".to_owned(), Value::Null),
                Err(error) => return Err(error.into()),
            };
            let after = masks::comparable(&client, after, &before.1).await?;
            pairs.push(Pair { group, before, after: (file.clone(), after) });
        }
    }
    match &args.name {
        Some(name) if pairs.is_empty() => Err(Failure::new(format!("the file does not define `{name}`"))
            .remedy("name an object that the file defines, or omit the name to compare all of them")
            .exit(report::NOT_FOUND)),
        _ => Ok(pairs),
    }
}

/// Colours are for people, and only where they want them.
fn is_coloured() -> bool {
    let is_set = |name: &str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    let is_dumb = std::env::var_os("TERM").is_none_or(|term| term == "dumb");
    std::io::stdout().is_terminal() && !is_set("NO_COLOR") && !is_dumb
}

impl Pair {
    /// A unified diff of what `group inspect` prints; nothing when both are the same.
    fn as_text(&self, colour: bool) -> String {
        let yaml = |value: &Value| if value.is_null() { String::new() } else { yaml::write(value) };
        let (before, after) = (yaml(&self.before.1), yaml(&self.after.1));
        let diff = TextDiff::from_lines(&before, &after);
        let mut text = String::new();
        let mut line = |paint: &str, line: &str| {
            let line = escape::line(line);
            let (start, end) = if colour && !paint.is_empty() { (paint, "\x1b[0m") } else { ("", "") };
            text.push_str(&format!("{start}{line}{end}\n"));
        };
        for (at, hunk) in diff.unified_diff().iter_hunks().enumerate() {
            if at == 0 {
                line("\x1b[1m", &format!("--- {} ({})", self.group, self.before.0));
                line("\x1b[1m", &format!("+++ {} ({})", self.group, self.after.0));
            }
            line("\x1b[36m", &hunk.header().to_string());
            for change in hunk.iter_changes() {
                let (sign, paint) = match change.tag() {
                    ChangeTag::Equal => (' ', ""),
                    ChangeTag::Delete => ('-', "\x1b[31m"),
                    ChangeTag::Insert => ('+', "\x1b[32m"),
                };
                line(paint, &format!("{sign}{}", change.value().trim_end_matches('\n')));
            }
        }
        text
    }

    fn as_json(&self) -> Value {
        // A side that lacks the field is left out, so that it differs from null.
        let change = |(path, before, after): Difference<'_>| {
            let sides = [("path", Some(path.into())), ("before", before.cloned()), ("after", after.cloned())];
            Value::from_iter(sides.into_iter().filter_map(|(side, value)| Some((side, value?))))
        };
        let changes = Value::from_iter(
            differences(&self.before.1, &self.after.1, Lists::Whole).into_iter().map(change),
        );
        json!({"group": self.group, "from": self.before.0, "to": self.after.0, "changes": changes})
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair(before: Value, after: Value) -> Pair {
        Pair {
            group: "web".into(),
            before: ("revision 1".into(), before),
            after: ("revision 2".into(), after),
        }
    }

    #[test]
    fn a_difference_is_shown_with_what_is_around_it() {
        let of = |size: u32, image: &str| json!({"Instance": {"image": image}, "Size": size});
        let changed = pair(of(2, "v1"), of(3, "v1"));
        assert_eq!(
            changed.as_text(false),
            "--- web (revision 1)\n+++ web (revision 2)\n@@ -1,3 +1,3 @@\n Instance:\n   image: v1\n-Size: 2\n\
             +Size: 3\n"
        );
        assert!(changed.as_text(true).contains("\x1b[32m+Size: 3\x1b[0m"));
        assert_eq!(pair(of(2, "v1"), of(2, "v1")).as_text(true), "");
        let hostile = pair(json!({}), json!({"a": "\u{1b}[2J"}));
        assert!(!hostile.as_text(false).contains('\u{1b}'), "what plugins or files say controls no terminal");
    }

    #[test]
    fn programs_get_the_fields_that_have_changed() {
        let before = json!({"a": {"b": 1, "c": [1, 2]}, "d": true});
        let after = json!({"a": {"b": 2, "c": [1, 2]}, "e": null});
        assert_eq!(
            pair(before, after).as_json()["changes"],
            json!([
                {"path": "a.b", "before": 1, "after": 2},
                {"path": "d", "before": true},
                {"path": "e", "after": null},
            ])
        );
    }
}
