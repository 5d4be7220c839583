//! The object that a verb is for, and how its answers are printed.

use clap::Args;
use model::PluginName;
use serde_json::{Value, json};
use spi::Scripts;
use template::{Pass, Scope};

use crate::global::{Format, Global};
use crate::output;
use crate::report::Failure;

/// How answers are printed: by an option of ours, or by those of Docker's InfraKit.
#[derive(Args, Default)]
pub(super) struct Look {
    /// Output format
    #[arg(short, long, global = true, value_enum)]
    pub(super) output: Option<Format>,
    /// Omit the table header
    #[arg(short, long, global = true)]
    quiet: bool,
    /// Print plain JSON with the field names of Docker's InfraKit, without the apiVersion and kind wrapper
    #[arg(short, long, global = true)]
    raw: bool,
    /// With --raw, print YAML instead of JSON. Not needed for input files, whose format is detected
    #[arg(short = 'y', global = true)]
    as_yaml: bool,
}

/// The object that a verb is for.
pub(super) struct Target {
    pub(super) name: PluginName,
    /// The interface that the verb is of.
    pub(super) interface: &'static str,
    pub(super) client: spi::Client,
    /// With the output format that was asked for.
    pub(super) global: Global,
    pub(super) look: Look,
}

/// Several things: in columns for people, and with the fields of the protocol for programs.
#[derive(Debug, PartialEq)]
pub(super) struct Table {
    pub(super) kind: &'static str,
    pub(super) header: Vec<&'static str>,
    pub(super) rows: Vec<Vec<String>>,
    pub(super) items: Vec<Value>,
}

impl Look {
    /// The answer, if it is printed as Docker's InfraKit did.
    fn raw(&self, value: &Value) -> Option<String> {
        self.raw.then(|| if self.as_yaml { api::yaml::write(value) } else { value.to_string() })
    }

    fn columns(&self, format: Format, header: &[&str], rows: Vec<Vec<String>>) -> String {
        let text = output::rows_of(format, header, rows);
        match self.quiet && format != Format::Name {
            true => text.split_once('\n').map(|(_, rows)| rows.to_owned()).unwrap_or_default(),
            false => text,
        }
    }
}

impl Target {
    pub(super) fn table(&self, table: Table) -> Result<u8, Failure> {
        let Table { kind, header, rows, items } = table;
        if !self.programs(kind, &json!(items), json!({ "items": items }))? {
            let text = self.look.columns(self.global.output, &header, rows);
            if !text.is_empty() {
                output::block(&text)?;
            }
        }
        Ok(0)
    }

    /// One thing, which has no columns.
    pub(super) fn value(&self, kind: &str, value: &Value) -> Result<u8, Failure> {
        if !self.programs(kind, value, value.clone())? {
            output::block(&format!("{value:#}"))?;
        }
        Ok(0)
    }

    /// What was done: sentences for people, and for programs what it was done to.
    pub(super) fn done(&self, text: &str, items: &[Value]) -> Result<u8, Failure> {
        if !self.programs("Done", &json!(items), json!({"message": text, "items": items}))? {
            output::block(text)?;
        }
        Ok(0)
    }

    /// Prints for programs, if that was asked for.
    pub(super) fn programs(&self, kind: &str, raw: &Value, whole: Value) -> Result<bool, Failure> {
        match self.look.raw(raw) {
            Some(text) => output::block(text.trim_end()).map(|()| true),
            None => output::object(self.global.output, kind, whole),
        }
    }
}

/// A value as a template shows it: `view` is the template, or where it is.
pub(super) async fn viewed(view: &str, value: Value) -> Result<String, Failure> {
    let url = if view.contains("://") { view.to_owned() } else { format!("str://{view}") };
    let scope = Scope::default().context(value).pass(Pass::Final);
    Ok(Scripts::Anywhere.render(&url, scope).await?.text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_options_of_old_scripts_decide_what_is_printed() {
        let value = json!([{"ID": "a", "Tags": null}]);
        let look = |raw: bool, as_yaml: bool| Look { raw, as_yaml, ..Look::default() };
        assert_eq!(look(true, false).raw(&value).as_deref(), Some(r#"[{"ID":"a","Tags":null}]"#));
        assert_eq!(look(true, true).raw(&value).as_deref(), Some("- ID: a\n  Tags: null\n"));
        assert_eq!(look(false, true).raw(&value), None, "-y alone is about files");
        let columns = |quiet: bool, format: Format| {
            let rows = ["a", "b"].map(|id| vec![id.to_owned(), "x".to_owned()]).into();
            Look { quiet, ..Look::default() }.columns(format, &["ID", "TAGS"], rows)
        };
        assert_eq!(columns(false, Format::Table), "ID  TAGS\na   x\nb   x");
        assert_eq!(columns(true, Format::Table), "a   x\nb   x");
        assert_eq!(columns(true, Format::Name), "a\nb");
    }

    #[tokio::test]
    async fn a_view_is_a_template_or_says_where_it_is() {
        for view in ["{{ .ID }}!", "str://{{ .ID }}!"] {
            assert_eq!(viewed(view, json!({"ID": "i-1"})).await.as_deref(), Ok("i-1!"), "{view}");
        }
        assert!(viewed("{{ .ID", json!({})).await.is_err());
    }
}
