//! `infrakit group diff`: what two specs of a group have in common, and what not.

use std::io::IsTerminal;
use std::path::{Path, PathBuf};

use api::fields::{Difference, Lists, differences};
use api::{Client, Code, proto as pb, yaml};
use clap::Args;
use kit::escape;
use model::Revision;
use model::draft;
use serde_json::{Value, json};
use similar::{ChangeTag, TextDiff};

use crate::commands::changes::{about, group_name, history, is_object};
use crate::commands::client;
use crate::files::{self, Reading};
use crate::global::Global;
use crate::output;
use crate::report::{self, Failure};

#[derive(Args)]
pub(crate) struct DiffArgs {
    /// Group name or KIND/NAME; with --file, compare only this one
    #[arg(required_unless_present = "file", value_parser = group_name)]
    name: Option<String>,
    /// Revision to compare from [default: the revision before B]
    #[arg(value_name = "A", conflicts_with = "file")]
    from: Option<u64>,
    /// Revision to compare to [default: the latest revision]
    #[arg(value_name = "B")]
    to: Option<u64>,
    /// Compare the stored specs with the groups and other objects in this file
    #[arg(short, long, value_name = "FILE")]
    file: Option<PathBuf>,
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

pub(crate) async fn run(args: DiffArgs, global: &Global) -> Result<u8, Failure> {
    let client = client(global).await?;
    let pairs = match (&args.file, &args.name) {
        (Some(file), _) => with_file(&client, file, &args).await?,
        (None, name) => {
            vec![revisions(&client, name.as_deref().unwrap_or_default(), args.from, args.to).await?]
        }
    };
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

/// What is stored of each group of a file, and the file.
async fn with_file(client: &Client, path: &Path, args: &DiffArgs) -> Result<Vec<Pair>, Failure> {
    let mut pairs = Vec::new();
    for path in files::expanded(path, false, false)? {
        let (file, bytes) = args.reading.read(&path).await?;
        let draft = draft::read(&file, &bytes, args.reading.version())?;
        files::warn(&draft.warnings);
        for spec in
            draft.specs.iter().filter(|it| args.name.as_deref().is_none_or(|name| name == it.id.as_str()))
        {
            let group = spec.id.to_string();
            let before = match client.call(async |c| c.groups().inspect(about(&group)).await).await {
                Ok(stored) => (format!("revision {}", stored.revision), api::written_spec(stored)),
                Err(error) if error.code == Code::NotFound => ("not declared".to_owned(), Value::Null),
                Err(error) => return Err(error.into()),
            };
            let after = (file.clone(), api::written_spec(api::spec(spec, Revision(0))));
            pairs.push(Pair { group, before, after });
        }
        for spec in
            draft.objects.iter().filter(|it| args.name.as_ref().is_none_or(|name| *name == it.key.path()))
        {
            let before = match diagnosis::reads::object(client, &spec.key.path(), false).await {
                Ok(it) => {
                    (format!("revision {}", it.revision), api::object_document(&it.spec.unwrap_or_default()))
                }
                Err(error) if error.code == Code::NotFound => ("not declared".to_owned(), Value::Null),
                Err(error) => return Err(error.into()),
            };
            let after = (file.clone(), api::object_document(&api::object_spec(spec)));
            pairs.push(Pair { group: spec.key.path(), before, after });
        }
    }
    match &args.name {
        Some(name) if pairs.is_empty() => {
            Err(Failure::new(format!("the file does not define group `{name}`"))
                .remedy("pass a group that the file defines, or omit the name to compare all of its groups")
                .exit(report::NOT_FOUND))
        }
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
