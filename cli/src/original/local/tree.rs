//! Names that are in a tree, listed level by level: the values of metadata, and the topics of events.

use clap::Args;
use serde_json::json;

use super::target::{Table, Target};
use crate::report::{self, Failure};

/// How many names are listed at most: a plugin may make them up as it is asked.
const MOST: usize = 10_000;

#[derive(Args)]
pub(super) struct Listing {
    /// The path to list [default: the root]
    #[arg(default_value = "", hide_default_value = true)]
    path: String,
    /// List recursively
    #[arg(short, long)]
    all: bool,
    /// Print full paths
    #[arg(short, long)]
    long: bool,
}

/// A name below a path.
pub(super) fn join(path: &str, name: &str) -> String {
    if matches!(path, "" | ".") { name.to_owned() } else { format!("{}/{name}", path.trim_end_matches('/')) }
}

impl Listing {
    /// Prints what `children` finds below each path: nothing below a leaf, and none if there is no such path.
    pub(super) async fn print(
        &self,
        target: &Target,
        children: impl AsyncFn(String) -> Result<Option<Vec<String>>, spi::Error>,
    ) -> Result<u8, Failure> {
        let names = self.names(children).await?.ok_or_else(|| {
            Failure::new(format!("{} has no path `{}`", target.name, self.path)).exit(report::NOT_FOUND)
        })?;
        let items = names.iter().map(|it| json!(it)).collect();
        let rows = names.into_iter().map(|it| vec![it]).collect();
        target.table(Table { kind: "NameList", header: vec!["NAME"], rows, items })
    }

    async fn names(
        &self,
        children: impl AsyncFn(String) -> Result<Option<Vec<String>>, spi::Error>,
    ) -> Result<Option<Vec<String>>, Failure> {
        let Some(mut open) = children(self.path.clone()).await? else { return Ok(None) };
        open.reverse();
        let mut found = Vec::new();
        while let Some(name) = open.pop() {
            if found.len() + open.len() > MOST {
                return Err(Failure::new(format!("cannot list this path: it has more than {MOST} entries"))
                    .remedy("list a more specific path"));
            }
            let inner = match self.all {
                true => children(join(&self.path, &name)).await?.unwrap_or_default(),
                false => Vec::new(),
            };
            if inner.is_empty() {
                found.push(if self.long { join(&self.path, &name) } else { name });
            } else {
                open.extend(inner.iter().rev().map(|it| join(&name, it)));
            }
        }
        Ok(Some(found))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn names_are_listed_by_level_or_all_together() {
        let children = async |path: String| {
            let names: Option<&[&str]> = match path.as_str() {
                "" => Some(&["a", "b"]),
                "a" => Some(&["x", "y"]),
                "a/y" => Some(&["[0]"]),
                "b" | "a/x" | "a/y/[0]" => Some(&[]),
                _ => None,
            };
            let owned = |names: &[&str]| names.iter().map(|it| (*it).to_owned()).collect::<Vec<String>>();
            Ok::<_, spi::Error>(names.map(owned))
        };
        for (path, all, long, wanted) in [
            ("", false, false, Some("a b")),
            ("", true, false, Some("a/x a/y/[0] b")),
            ("a", false, true, Some("a/x a/y")),
            ("a", true, false, Some("x y/[0]")),
            ("b", true, true, Some("")),
            ("c", false, false, None),
        ] {
            let found =
                Listing { path: path.to_owned(), all, long }.names(&children).await.expect("few names");
            assert_eq!(found.map(|it| it.join(" ")).as_deref(), wanted, "{path} {all} {long}");
        }
        let endless = async |_: String| Ok::<_, spi::Error>(Some(vec!["x".to_owned(), "y".to_owned()]));
        let listing = Listing { path: String::new(), all: true, long: false };
        assert!(listing.names(&endless).await.is_err(), "it ends");
    }
}
