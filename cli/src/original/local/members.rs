//! Instances in columns, with the options that Docker's InfraKit had for them.

use clap::Args;
use model::Description;
use model::tags::Tags;
use serde_json::Value;

use super::target::{Table, Target, viewed};
use crate::global::Format;
use crate::report::{self, Failure};

#[derive(Args, Default)]
pub(super) struct Columns {
    /// Add a column with the instance properties
    #[arg(short, long)]
    properties: bool,
    /// Show only instances with all of these tags
    #[arg(long, value_name = "KEY=VALUE", value_delimiter = ',')]
    tags: Vec<String>,
    /// Format the properties column with this Go template
    #[arg(short = 'w', long, value_name = "TEMPLATE")]
    properties_view: Option<String>,
    /// Format the tags column with this Go template
    #[arg(short, long, value_name = "TEMPLATE")]
    tags_view: Option<String>,
    /// Format each whole row with this Go template
    #[arg(short = 'z', long, value_name = "TEMPLATE")]
    description_view: Option<String>,
}

/// What `--tags` says.
pub(super) fn tags(written: &[String]) -> Result<Tags, Failure> {
    let pair = |pair: &String| match pair.split_once('=') {
        Some((key, value)) => Ok((key.to_owned(), value.to_owned())),
        None => Err(Failure::usage(format!("--tags {pair}: write KEY=VALUE"))),
    };
    written.iter().map(pair).collect()
}

/// Whether something has all of these tags: some plugins take one that is missing for a match.
pub(super) fn has(its: &Tags, wanted: &Tags) -> bool {
    wanted.iter().all(|(key, value)| its.get(key) == Some(value))
}

impl Columns {
    pub(super) fn tags(&self) -> Result<Tags, Failure> {
        tags(&self.tags)
    }

    /// Prints those with the tags and, if any are given, these ids.
    pub(super) async fn print(
        &self,
        target: &Target,
        mut found: Vec<Description>,
        ids: &[String],
    ) -> Result<u8, Failure> {
        if let Some(id) = ids.iter().find(|id| found.iter().all(|it| it.id.as_str() != **id)) {
            return Err(
                Failure::new(format!("{} has no instance `{id}`", target.name)).exit(report::NOT_FOUND)
            );
        }
        let tags = self.tags()?;
        found.retain(|it| {
            has(&it.tags, &tags) && (ids.is_empty() || ids.iter().any(|id| it.id.as_str() == id))
        });
        target.table(self.table(&found, target.global.output).await?)
    }

    async fn table(&self, found: &[Description], format: Format) -> Result<Table, Failure> {
        let with_properties = self.properties || self.properties_view.is_some() || format == Format::Wide;
        let mut header = vec!["ID", "LOGICAL", "TAGS"];
        if with_properties {
            header.push("PROPERTIES");
        }
        if self.description_view.is_some() {
            header = vec!["DESCRIPTION"];
        }
        let mut table = Table { kind: "InstanceList", header, rows: Vec::new(), items: Vec::new() };
        for it in found {
            let item: Value = serde_json::from_str(&spi::description_to_json(it)).unwrap_or_default();
            let row = if let Some(view) = &self.description_view {
                vec![viewed(view, item.clone()).await?]
            } else {
                let written = it.tags.iter().map(|(key, value)| format!("{key}={value}"));
                let tags = match &self.tags_view {
                    Some(view) => viewed(view, item["Tags"].clone()).await?,
                    None => written.collect::<Vec<_>>().join(","),
                };
                let logical = it.logical_id.as_ref().map_or_else(|| "-".to_owned(), ToString::to_string);
                let mut row = vec![it.id.to_string(), logical, tags];
                if with_properties {
                    row.push(match &self.properties_view {
                        Some(view) => viewed(view, item["Properties"].clone()).await?,
                        None => item["Properties"].to_string(),
                    });
                }
                row
            };
            table.rows.push(row);
            table.items.push(item);
        }
        Ok(table)
    }
}

#[cfg(test)]
mod tests {
    use model::Opaque;

    use super::*;

    #[tokio::test]
    async fn an_instance_is_shown_with_what_was_asked_for() {
        let found = [Description {
            id: "i-1".into(),
            logical_id: None,
            tags: tags(&["a=1".to_owned(), "b=x=y".to_owned()]).expect("pairs"),
            properties: Some(Opaque::from_json(r#"{"image":"v1"}"#)),
            state: None,
        }];
        let shown = async |columns: Columns| {
            let table = columns.table(&found, Format::Table).await.expect("valid templates");
            assert_eq!(table.items[0]["Tags"]["b"], "x=y");
            (table.header.join(" "), table.rows[0].join(" "))
        };
        let told = |header: &str, row: &str| (header.to_owned(), row.to_owned());
        assert_eq!(shown(Columns::default()).await, told("ID LOGICAL TAGS", "i-1 - a=1,b=x=y"));
        let properties =
            Columns { properties: true, tags_view: Some("{{ .a }}".into()), ..Columns::default() };
        let row = r#"i-1 - 1 {"image":"v1"}"#;
        assert_eq!(shown(properties).await, told("ID LOGICAL TAGS PROPERTIES", row));
        let whole = Some("{{ .ID }} runs {{ .Properties.image }}".to_owned());
        let whole = Columns { description_view: whole, ..Columns::default() };
        assert_eq!(shown(whole).await, told("DESCRIPTION", "i-1 runs v1"));
        assert!(
            !has(&found[0].tags, &tags(&["c=1".to_owned()]).expect("a pair")),
            "a missing tag is no match"
        );
        assert!(tags(&["a".to_owned()]).is_err());
    }
}
