//! The ways to name objects on the command line: `KIND/NAME`, `KIND NAME`, or a group's name alone.

use api::Client;
use clap::Args;
use model::ObjectKey;
use model::ids::ObjectKind;

use super::summaries;
use crate::report::Failure;

/// One object.
#[derive(Args)]
pub(crate) struct Target {
    /// A group (web), or any object as KIND/NAME (ingress/web) or KIND NAME (ingress web)
    #[arg(value_name = "OBJECT")]
    name: String,
    #[arg(hide = true, value_name = "NAME")]
    name_after_kind: Option<String>,
}

impl Target {
    pub(crate) fn key(&self) -> Result<ObjectKey, Failure> {
        key(&self.name()?)
    }

    /// The name of a group, or KIND/NAME.
    pub(crate) fn name(&self) -> Result<String, Failure> {
        let Ok(name) = group_name(&joined(&self.name, self.name_after_kind.as_deref())?);
        Ok(name)
    }
}

/// Turns `KIND NAME` into `KIND/NAME`.
pub(crate) fn joined(first: &str, second: Option<&str>) -> Result<String, Failure> {
    let Some(name) = second else { return Ok(first.to_owned()) };
    kind(first).map(|it| format!("{}/{name}", it.as_str())).ok_or_else(|| {
        Failure::usage(format!("unexpected argument `{name}`, because `{first}` is not a kind"))
            .remedy(format!("name one object; the kinds are {}", model::objects::kind_names()))
    })
}

/// A kind in the singular or the plural.
pub(crate) fn kind(word: &str) -> Option<ObjectKind> {
    let endings = [("", ""), ("s", ""), ("sses", "ss"), ("ies", "y")];
    endings.iter().find_map(|(plural, singular)| {
        model::objects::kind(&format!("{}{singular}", word.strip_suffix(plural)?))
    })
}

/// Reads `KIND/NAME`. A name alone is that of a group.
pub(crate) fn key(text: &str) -> Result<ObjectKey, Failure> {
    let Ok(name) = group_name(text);
    model::objects::key(&if is_object(&name) { name } else { format!("group/{name}") })
        .map_err(Failure::usage)
}

/// Reads `KIND NAME...`, or several names of which each may have a kind. A group can be named like a kind, so this may ask the managers.
pub(crate) async fn keys(client: &Client, words: &[String]) -> Result<Vec<ObjectKey>, Failure> {
    let separate = words.iter().map(|it| key(it)).collect::<Result<Vec<_>, _>>()?;
    let is_list = words.len() > 1 && !words.iter().any(|it| it.contains('/'));
    let Some(kind) = words.first().filter(|_| is_list).and_then(|it| kind(it)) else { return Ok(separate) };
    let of_kind = Vec::from_iter(separate[1..].iter().map(|it| ObjectKey { kind, name: it.name.clone() }));
    if !summaries::all_exist(client, &separate).await? {
        return Ok(of_kind);
    }
    if !summaries::all_exist(client, &of_kind).await? {
        return Ok(separate);
    }
    Err(Failure::usage(format!("`{}` is both a kind and the name of a group", words[0])).remedy(format!(
        "write each object as KIND/NAME, such as {}; nothing was changed",
        of_kind[0].path()
    )))
}

/// Parses the name of a group, which may be written as `infrakit get` prints it. Another object stays KIND/NAME.
pub(crate) fn group_name(text: &str) -> Result<String, std::convert::Infallible> {
    Ok(match text.split_once('/').and_then(|(word, name)| Some((kind(word)?, name))) {
        Some((ObjectKind::Group, name)) => name.to_owned(),
        Some((kind, name)) => format!("{}/{name}", kind.as_str()),
        None => text.to_owned(),
    })
}

/// Whether a name from [`group_name`] is that of another kind.
pub(crate) fn is_object(name: &str) -> bool {
    name.contains('/')
}
