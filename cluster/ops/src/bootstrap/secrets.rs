//! The secrets of a cluster that does not exist yet: those from `--secret`, and those that the flavors generate for the first
//! machine.

use api::{Client, proto as pb};
use model::joining::Joining;
use model::text::{self, Form, Lookup, Origin, Placeholder, Unresolved};
use model::{GroupSpec, Opaque, Part};
use spi::SecretValues;

use crate::exit;
use crate::failure::Failure;
use crate::managers::requests::set_secret;

/// The properties of a part, with the values of the secrets that it references, and with these stand-ins for its join placeholders.
pub(crate) fn fill(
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
pub(crate) fn stand_ins(group: &GroupSpec, values: &SecretValues) -> Result<Joining, Failure> {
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
    failure.exit(exit::INVALID_FILE)
}

/// Stores the secrets that the cluster does not have yet.
pub(crate) async fn store(values: &SecretValues, client: &Client) -> Result<(), Failure> {
    if values.is_empty() {
        return Ok(());
    }
    let stored = client.call(async |c| c.secrets().list(pb::ListSecretsRequest {}).await).await?.secrets;
    for (name, value) in values.iter().filter(|(name, _)| stored.iter().all(|it| it.name != **name)) {
        set_secret(client, name.clone(), value.clone().into()).await?;
    }
    Ok(())
}
