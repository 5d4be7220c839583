//! The basic flavor: a boot script, tags and attachments for every instance, and an optional health probe.

mod probe;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use schemars::JsonSchema;
use serde::Deserialize;
use spi::{
    Attachment, Error, Flavors, Index, InstanceSpec, Kind, KindOption, NotMade, Plugin, Schema, Scripts,
    Source, Verdict,
};
use template::{Pass, Scope};
use types::{Allocation, Description, Millis, Opaque, Problem};

use probe::{Probe, Watch};

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "vanilla",
    summary: "gives instances a boot script, tags, attachments and an optional health check",
    options: &[
        KindOption {
            key: "scripts",
            summary: "directories and URL prefixes, separated by commas, that InitScriptURL and InitScriptTemplateURL may \
                      refer to [default: none]",
            variable: None,
        },
        KindOption {
            key: "commands",
            summary: "set to true to allow Health.Command, which runs commands on the plugin's host \
                      [default: false]",
            variable: None,
        },
    ],
    schema: Schema::of::<Properties>("1.0.0").with_check(warnings),
    make: |setup| Box::pin(async move { configure(&setup.options).map(plugin).map_err(NotMade::Options) }),
};

/// The plugin.
pub fn plugin(config: Config) -> Plugin {
    Plugin::default()
        .with_flavor("", Arc::new(Vanilla { config, watch: Watch::default() }))
        .updating()
        .telling_sources()
        .with_dry_runs()
        .needing_own_id_only()
        .taking_encoded_secrets()
}

/// The options of the plugin: what its operator allows.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Config {
    /// What `InitScriptTemplateURL` may refer to.
    pub scripts: Scripts,
    /// Whether probes may run commands on this machine.
    pub commands: bool,
}

/// The boot script, tags, attachments and health check for the instances of a group.
#[derive(Deserialize, JsonSchema, Default, PartialEq)]
#[serde(default)]
struct Properties {
    /// The boot script, as a list of lines. The instance plugin runs it on each new instance. Cannot be
    /// combined with `InitScriptTemplateURL`.
    #[serde(rename = "Init")]
    #[schemars(extend("x-infrakit-phrases" = true))]
    init: Option<Vec<String>>,
    /// The URL of a template that renders to the boot script. The URL must be allowed by the plugin's
    /// `scripts` option. Cannot be combined with `Init`.
    #[serde(rename = "InitScriptTemplateURL")]
    script: Option<String>,
    /// The URL of a boot script that is not a template, so `{{ … }}` in it stays unchanged. The URL must be allowed
    /// by the plugin's `scripts` option. Cannot be combined with `Init` or `InitScriptTemplateURL`.
    #[serde(rename = "InitScriptURL")]
    file: Option<String>,
    /// Makes new machines fetch their boot script from the managers, and report its progress. Set it to `{}` for the defaults.
    #[serde(rename = "BootService")]
    boot_service: Option<spi::boot::BootService>,
    /// Tags to add to every instance.
    #[serde(rename = "Tags")]
    tags: Option<BTreeMap<String, String>>,
    /// Resources, such as volumes, for the instance plugin to attach to the instances.
    #[serde(rename = "Attachments")]
    attachments: Option<Vec<Attached>>,
    /// The health check, run from the plugin's host. Set exactly one of `TCP`, `HTTP` and `Command`. In
    /// these, `{ID}` is replaced by the instance ID, `{LogicalID}` by the member's ID from
    /// `Allocation.LogicalIDs`, and `{IP}` by the instance's IP address. By default, every running instance
    /// is healthy.
    #[serde(rename = "Health")]
    health: Option<HealthSpec>,
}

/// A resource to attach to an instance.
#[derive(Deserialize, JsonSchema, PartialEq)]
struct Attached {
    /// The ID of the resource, such as a volume name. The instance plugin interprets it.
    #[serde(rename = "ID")]
    id: String,
    /// The type of the resource, such as `volume`. The instance plugin defines the valid types.
    #[serde(rename = "Type")]
    kind: String,
}

/// A health check: exactly one of `TCP`, `HTTP` and `Command`, which may contain `{ID}`, `{LogicalID}` and
/// `{IP}`.
#[derive(Deserialize, JsonSchema, Default, PartialEq)]
#[serde(default)]
struct HealthSpec {
    /// A `HOST:PORT` address, such as `{IP}:80`. The check passes if a TCP connection succeeds.
    #[serde(rename = "TCP")]
    tcp: Option<String>,
    /// An `http://` or `https://` URL, such as `http://{IP}/health`. The check passes if a GET request
    /// returns a status below 400. TLS certificates are not verified.
    #[serde(rename = "HTTP")]
    http: Option<String>,
    /// A program and its arguments, run on the plugin's host without a shell. The check passes if the exit
    /// code is 0. Requires the plugin option `commands=true`.
    #[serde(rename = "Command")]
    command: Option<Vec<String>>,
    /// How long one check may take before it counts as failed. Must be greater than 0 and at most `10s`.
    #[serde(rename = "Timeout")]
    #[schemars(extend("default" = "3s"))]
    timeout: Option<String>,
    /// A grace period, such as `1m`, that starts with an instance's first check. During this period, a failed
    /// check reports the health as unknown instead of unhealthy.
    #[serde(rename = "Grace")]
    #[schemars(extend("default" = "0s"))]
    grace: Option<String>,
}

const TIMEOUT: Duration = Duration::from_secs(3);
/// The whole call has 15 s.
const LONGEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Nobody renders a boot script again: what nobody has set would stay in it.
fn scope() -> Scope {
    Scope::default().pass(Pass::Complete)
}

struct Vanilla {
    config: Config,
    watch: Watch,
}

fn read(properties: &Opaque) -> Result<Properties, Error> {
    if properties.is_null() {
        return Ok(Properties::default());
    }
    let properties = spi::secrets::decode_except(properties, "InitScriptTemplateURL");
    let read: Properties = spi::properties::read_opaque("vanilla properties", &properties)?;
    if read.init.is_some() && read.script.is_some() {
        return Err(Error::invalid("vanilla: Init and InitScriptTemplateURL cannot both be set"));
    }
    if read.file.is_some() && (read.init.is_some() || read.script.is_some()) {
        return Err(Error::invalid(
            "vanilla: InitScriptURL cannot be combined with Init or InitScriptTemplateURL",
        ));
    }
    for it in read.attachments.iter().flatten() {
        if it.id.is_empty() || it.kind.is_empty() {
            return Err(Error::invalid("vanilla: an attachment needs an ID and a Type"));
        }
    }
    Ok(read)
}

/// Checks the properties, apart from what depends on the plugin's options, and warns about unknown placeholders.
fn warnings(properties: &Opaque, _: &Allocation) -> Result<Vec<Problem>, Error> {
    let Some(health) = read(properties)?.health else { return Ok(Vec::new()) };
    Vanilla { config: Config { commands: true, ..Config::default() }, watch: Watch::default() }
        .probe(&health)?;
    let words = health.command.iter().flatten().map(|it| ("Command", it));
    let texts =
        health.tcp.iter().map(|it| ("TCP", it)).chain(health.http.iter().map(|it| ("HTTP", it))).chain(words);
    let warnings = texts.flat_map(|(field, text)| {
        probe::unknown_placeholders(text, field == "Command").map(move |name| Problem {
            place: None,
            path: format!("Health.{field}"),
            what: format!("`{{{name}}}` is not a placeholder and will be used as it is"),
            remedy: "the placeholders are {IP}, {ID} and {LogicalID}".to_owned(),
        })
    });
    Ok(warnings.collect())
}

fn span(text: Option<&str>, field: &str) -> Result<Option<Duration>, Error> {
    let Some(text) = text else { return Ok(None) };
    let span =
        Millis::parse_go(text).map_err(|why| Error::invalid(format!("vanilla: Health.{field}: {why}")))?;
    Ok(Some(Duration::from_millis(span.0)))
}

impl Vanilla {
    fn probe(&self, health: &HealthSpec) -> Result<(Probe, Duration, Duration), Error> {
        let kinds = [health.tcp.is_some(), health.http.is_some(), health.command.is_some()];
        if kinds.into_iter().filter(|given| *given).count() != 1 {
            return Err(Error::invalid("vanilla: Health requires exactly one of TCP, HTTP and Command"));
        }
        let probe = match health {
            HealthSpec { tcp: Some(address), .. } => Probe::tcp(address),
            HealthSpec { http: Some(url), .. } => Probe::http(url),
            HealthSpec { command: Some(command), .. } if self.config.commands => Probe::command(command),
            _ => Err("commands are not allowed; start the plugin with --set commands=true".to_owned()),
        };
        let probe = probe.map_err(|why| Error::invalid(format!("vanilla: Health: {why}")))?;
        let timeout = span(health.timeout.as_deref(), "Timeout")?.unwrap_or(TIMEOUT);
        if timeout > LONGEST_TIMEOUT || timeout.is_zero() {
            return Err(Error::invalid(format!(
                "vanilla: Health.Timeout must be more than 0 and at most {LONGEST_TIMEOUT:?}"
            )));
        }
        Ok((probe, timeout, span(health.grace.as_deref(), "Grace")?.unwrap_or_default()))
    }

    /// The boot script, and the files that it comes from.
    async fn script(&self, read: &Properties) -> Result<(String, Vec<Source>), Error> {
        let scripts = &self.config.scripts;
        let script = match (&read.script, &read.file) {
            (Some(url), _) => {
                scripts.render_with_sources(url, scope()).await.map(|(it, sources)| (it.text, sources))
            }
            (None, Some(url)) => scripts.fetch_with_sources(url).await,
            (None, None) => Ok((read.init.as_deref().unwrap_or_default().join("\n"), Vec::new())),
        };
        script.map_err(|error| Error { message: format!("vanilla: {}", error.message), ..error })
    }
}

#[async_trait]
impl Flavors for Vanilla {
    async fn validate(&self, properties: &Opaque, _: &Allocation) -> Result<(), Error> {
        let read = read(properties)?;
        if let Some(health) = &read.health {
            self.probe(health)?;
        }
        self.script(&read).await.map(drop)
    }

    async fn prepare(
        &self,
        properties: &Opaque,
        mut spec: InstanceSpec,
        allocation: &Allocation,
        _: &Index,
    ) -> Result<InstanceSpec, Error> {
        let read = read(properties)?;
        let (script, sources) = self.script(&read).await?;
        spec.tags.extend(Source::tags(&sources));
        // A `#!` must stay the first two bytes, so nothing ever comes before it.
        let mut script = without_blanks_before(script);
        if read.boot_service.is_some() && kit::boot::format(&script).is_script() {
            // The scripts of other flavors then become steps too, even if this one is empty.
            script = kit::boot::supervise(&[kit::boot::user_data(if script.trim().is_empty() {
                ":"
            } else {
                &script
            })]);
        }
        let joined = kit::boot::join(&[("the instance spec", &spec.init), ("Init", &script)]);
        spec.init = joined.map_err(|why| Error::invalid(format!("vanilla: {why}")))?;
        spec.tags.extend(read.tags.unwrap_or_default());
        let attachments = read.attachments.unwrap_or_default().into_iter();
        spec.attachments.extend(attachments.map(|it| Attachment { id: it.id, kind: it.kind }));
        spec.share_attachments(allocation);
        Ok(spec)
    }

    async fn healthy(&self, properties: &Opaque, instance: &Description) -> Result<Verdict, Error> {
        let read = read(properties)?;
        match &read.health {
            None => Ok(Verdict::healthy()),
            Some(health) => {
                let (probe, timeout, grace) = self.probe(health)?;
                let result = probe.run(instance, timeout).await;
                Ok(self.watch.judge(&instance.id, result, grace))
            }
        }
    }

    async fn drain(&self, _: &Opaque, instance: &Description) -> Result<(), Error> {
        self.watch.forget(&instance.id);
        Ok(())
    }

    async fn sources(&self, properties: &Opaque, _: &Allocation) -> Result<Vec<Source>, Error> {
        Ok(self.script(&read(properties)?).await?.1)
    }

    /// How an instance is probed is nothing of its own.
    async fn can_update(&self, from: &Opaque, to: &Opaque) -> Result<bool, Error> {
        let made_by = |properties| read(properties).map(|it| Properties { health: None, ..it });
        Ok(made_by(from)? == made_by(to)?)
    }

    /// The next question has the new probe.
    async fn update(&self, _: &Opaque, _: &Description) -> Result<(), Error> {
        Ok(())
    }
}

fn configure(options: &BTreeMap<String, String>) -> Result<Config, String> {
    let scripts = options.get("scripts").map(|it| Scripts::below(it));
    let commands = options
        .get("commands")
        .map(|it| it.parse().map_err(|_| format!("commands: `{it}` is not true or false")));
    Ok(Config { scripts: scripts.unwrap_or_default(), commands: commands.transpose()?.unwrap_or_default() })
}

/// cloud-init looks at the first bytes of what it gets, so blanks before `#!` or `#cloud-config` would hide them.
fn without_blanks_before(script: String) -> String {
    let trimmed = script.trim_start();
    match trimmed.starts_with('#') && trimmed.len() < script.len() {
        true => trimmed.to_owned(),
        false => script,
    }
}

#[cfg(test)]
mod tests;
