//! Checks `BootService.Manager` before a machine is created. The managers cannot, because they do not know the plugins' options.

use agent::boot::manager;
use model::Template;
use spi::boot::{BootData, BootService};

use super::served;
use crate::failure::Failure;

/// Fails if `infrakit plugin start` would refuse its arguments. Returns warnings.
pub(crate) fn manager_setup(template: &Template) -> Result<Vec<String>, Failure> {
    // The managers report an invalid property themselves.
    let Ok(Some(settings)) = BootService::of(&template.flavor.properties) else { return Ok(Vec::new()) };
    let data = BootData::new(template, settings, String::new())?;
    let Some(setup) = &data.settings.manager else { return Ok(Vec::new()) };
    let entries = Vec::from_iter(manager::plugins(&data, setup).into_values().map(str::to_owned));
    served::check(&entries, &[])
        .map_err(|it| Failure::new(format!("BootService.Manager.Plugins: {}", it.what)))?;
    if let Some(key) = setup.options.keys().find(|it| served::check(&entries, &[format!("{it}=")]).is_err()) {
        return Err(Failure::new(format!("BootService.Manager.Options.{key}: none of the plugins has this option"))
            .cause(format!("the plugins are {}", entries.join(", ")))
            .remedy("see the options in `infrakit plugin kinds KIND`, or add the plugin to BootService.Manager.Plugins"));
    }
    let kinds = entries.iter().filter_map(|it| it.split(':').next());
    let external = kinds.filter(|it| builtin::kind(it).is_none()).map(|kind| {
        format!(
            "BootService.Manager: `{kind}` is not a built-in plugin, so the machines need the program infrakit-plugin-{kind}; if it \
             is your name for a built-in plugin, add KIND:{kind} to Plugins"
        )
    });
    let secrets = setup.options.iter().filter(|(_, value)| value.contains("secret://")).map(|(key, _)| {
        format!("BootService.Manager.Options.{key}: every user of the machine can read this secret; use Environment or Files")
    });
    Ok(external.chain(secrets).collect())
}
