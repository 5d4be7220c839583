//! The secrets of a cluster that does not exist yet: those from `--secret`, and those that the flavors generate for the first
//! machine.

use std::path::Path;

use api::{Client, proto as pb};
use model::joining::Joining;
use model::secret::{LARGEST, SecretName};
use model::text::{self, Form, Lookup, Origin, Placeholder, Unresolved};
use model::{GroupSpec, Opaque, Part};
use spi::SecretValues;

use crate::commands::request_id;
use crate::input::read_text;
use crate::report::{self, Failure};

/// Reads the arguments of `--secret`.
pub(super) fn read(arguments: &[String]) -> Result<SecretValues, Failure> {
    let mut values = SecretValues::new();
    for argument in arguments {
        let Some((name, file)) = argument.split_once('=') else {
            return Err(Failure::usage("--secret needs a name and a file").remedy("write --secret NAME=FILE"));
        };
        SecretName::check(name).map_err(|why| Failure::usage(format!("--secret: {why}")))?;
        let bytes = crate::commands::secret::without_line_ending(read_text(Path::new(file))?.into_bytes());
        let text = String::from_utf8(bytes).ok().filter(|it| (1..=LARGEST).contains(&it.len()));
        let text = text.ok_or_else(|| {
            Failure::usage(format!("--secret {name}: the file must have 1 to {LARGEST} bytes of UTF-8 text"))
        })?;
        if values.insert(name.to_owned(), text).is_some() {
            return Err(Failure::usage(format!("--secret {name} is given twice")));
        }
    }
    Ok(values)
}

/// The properties of a part, with the values of the secrets that it references, and with these stand-ins for its join placeholders.
pub(super) fn fill(
    group: &GroupSpec,
    part: &Part,
    values: &SecretValues,
    form: Form,
    stand_ins: &Joining,
) -> Result<Opaque, Failure> {
    let value = |it: &Placeholder| Ok(stand_ins.value_of(it).or(lookup(values, it)?));
    text::resolve(part.properties.as_json(), Origin::Author, form, text::bounded(value))
        .map(Opaque::from_json)
        .map_err(|why| unresolved(group, &why))
}

/// See [`text::stand_ins`].
pub(super) fn stand_ins(group: &GroupSpec, values: &SecretValues) -> Result<Joining, Failure> {
    text::stand_ins(&group.template, Joining::unique(rand::random()), |it| lookup(values, it))
        .map_err(|why| unresolved(group, &why))
}

/// References to resources stay, because no resource exists yet.
fn lookup(values: &SecretValues, placeholder: &Placeholder) -> Lookup {
    let Placeholder::Secret(name) = placeholder else { return Ok(None) };
    let value = values.get(name.as_str()).ok_or_else(|| Unresolved::Secret(name.clone()))?;
    Ok(Some(value.as_str().into()))
}

fn unresolved(group: &GroupSpec, why: &Unresolved) -> Failure {
    let failure = match why {
        Unresolved::Secret(name) => Failure::new(format!("group `{}` needs the secret `{name}`", group.id))
            .cause("secrets are stored in the cluster, which does not exist yet")
            .remedy(format!("pass --secret {name}=FILE to `infrakit bootstrap`; nothing was changed")),
        other => Failure::new(format!("group `{}`: {other}", group.id)),
    };
    failure.exit(report::INVALID_FILE)
}

/// Stores the secrets that the cluster does not have yet.
pub(super) async fn store(values: &SecretValues, client: &Client) -> Result<(), Failure> {
    if values.is_empty() {
        return Ok(());
    }
    let stored = client.call(async |c| c.secrets().list(pb::ListSecretsRequest {}).await).await?.secrets;
    for (name, value) in values.iter().filter(|(name, _)| stored.iter().all(|it| it.name != **name)) {
        let request = pb::SetSecretRequest {
            request_id: request_id(),
            name: name.clone(),
            value: value.clone().into(),
        };
        client.call(async |c| c.secrets().set(request.clone()).await).await?;
    }
    Ok(())
}
