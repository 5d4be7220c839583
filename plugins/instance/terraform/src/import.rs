//! Takes over machines that somebody else has made: each gets a file like those that the plugin makes, and its group finds it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use serde::Deserialize;
use serde_json::Value;
use spi::{Call, Class, Error, InstanceSpec};
use types::document::{self, Yaml};
use types::tags::{self, Tags};
use types::{GroupId, InstanceId, Template};

use crate::applier::Applier;
use crate::compose::compose;
use crate::configuration::{Configuration, Fragment, Resources, address, addresses};
use crate::program::LOCK;

/// The file that the option `import` names.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Written {
    /// The file with the group that they belong to from now on.
    group: PathBuf,
    machines: Vec<Machine>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Machine {
    /// The ids at their provider, by the resources in the properties of the group: `TYPE.NAME`.
    resources: BTreeMap<String, String>,
    #[serde(rename = "LogicalID", default)]
    logical_id: Option<String>,
}

/// One machine to take over.
pub(crate) struct Import {
    id: InstanceId,
    /// The types and ids of its resources.
    whole: BTreeSet<String>,
    fragment: Fragment,
    spec: InstanceSpec,
}

/// With this argument a resource has its id at its provider, until Terraform gets it.
const ID: &str = "@import";

/// Reads the file with the machines to take over, and that of their group.
pub(crate) fn read(path: &Path) -> Result<Vec<Import>, Error> {
    let failed =
        |path: &Path, why: &dyn std::fmt::Display| Error::invalid(format!("{}: {why}", path.display()));
    let text =
        |path: &Path| spi::read_limited(path, document::LARGEST_FILE).map_err(|error| failed(path, &error));
    let converted = document::to_json(&path.display().to_string(), &text(path)?, Yaml::Unsaid);
    let converted = converted.map_err(|problems| Error::invalid(problems.to_string()))?;
    let written: Value = serde_json::from_str(&converted.json).map_err(Error::internal)?;
    let written: Written = spi::properties::read(written, &|_, _| None).map_err(|problems| {
        let all: Vec<String> = problems.iter().map(ToString::to_string).collect();
        failed(path, &all.join("; "))
    })?;
    let group = path.parent().unwrap_or(Path::new("")).join(&written.group);
    let groups = Template::read_groups(&group.display().to_string(), &text(&group)?);
    let groups = groups.map_err(|problems| Error::invalid(problems.to_string()))?;
    let [(id, template)] = &groups[..] else {
        return Err(failed(&group, &"the file must declare exactly one group"));
    };
    let imports = written
        .machines
        .into_iter()
        .map(|machine| import(id, template, machine).map_err(|error| failed(path, &error)));
    imports.collect()
}

fn import(group: &GroupId, template: &Template, machine: Machine) -> Result<Import, Error> {
    let properties = &template.instance.properties;
    let mut fragment: Fragment = spi::properties::read_opaque("terraform", properties)?;
    for (name, id) in &machine.resources {
        let found =
            name.split_once('.').and_then(|(kind, name)| fragment.resource.get_mut(kind)?.get_mut(name));
        let Some(arguments) = found else {
            let known: Vec<String> = addresses(&fragment.resource).collect();
            return Err(Error::invalid(format!(
                "the group has no resource `{name}`; its resources are {}",
                known.join(", ")
            )));
        };
        arguments.insert(ID.to_owned(), Value::from(id.as_str()));
    }
    let tags = Tags::from([
        (tags::GROUP.to_owned(), group.to_string()),
        (tags::CONFIG_HASH.to_owned(), template.fingerprint()),
    ]);
    let spec = InstanceSpec {
        properties: properties.clone(),
        tags,
        init: String::new(),
        logical_id: machine.logical_id.map(Into::into),
        attachments: vec![],
    };
    // Whoever imports it again finds it.
    let token =
        machine.resources.iter().map(|(name, id)| format!("{name}={id}")).collect::<Vec<_>>().join(" ");
    let id = spec.name(&Call { token: Some(token), ..Call::default() });
    let kind = |name: &String| name.split('.').next().unwrap_or_default().to_owned();
    let whole = machine.resources.iter().map(|(name, id)| format!("{} {id}", kind(name))).collect();
    Ok(Import { id, whole, fragment, spec })
}

impl Import {
    /// The files of the machine, and the ids of its resources by their addresses.
    pub(crate) fn compose(
        self,
        beside: &crate::compose::Beside,
    ) -> Result<(Configuration, BTreeMap<String, String>), Error> {
        let mut made = compose(self.fragment, &self.id, &self.spec, beside)?;
        let mut ids = BTreeMap::new();
        let mut take = |resources: &mut Resources| {
            for (kind, named) in resources {
                for (name, arguments) in named {
                    if let Some(Value::String(id)) = arguments.remove(ID) {
                        ids.insert(address(kind, name), id);
                    }
                }
            }
        };
        take(&mut made.resource);
        made.note.iter_mut().flat_map(|it| it.beside.values_mut()).for_each(take);
        Ok((made, ids))
    }
}

/// Why it is unknown how much of a machine was taken over.
const BROKEN_OFF: &str = "its import was broken off; start the plugin with it again";

impl Applier {
    /// Takes these machines over, all resources of each or none. What was taken over once is not again, whatever has become of it.
    pub(crate) async fn import(&self, all: Vec<Import>) -> Result<(), Error> {
        let _turn = self.terraform.turn().await?;
        let mut imported = self.directory.imported()?;
        for import in all {
            if import.whole.is_subset(&imported) {
                continue;
            }
            if let Some(part) = import.whole.iter().find(|it| imported.contains(*it)) {
                return Err(Error::invalid(format!(
                    "terraform: the resource {part} was already imported with another machine; list each \
                     resource under only one machine in the import file"
                )));
            }
            let (id, whole_now) = (import.id.clone(), import.whole.clone());
            match self.directory.find(&id)? {
                Some(known) if known.doubt.as_deref() == Some(BROKEN_OFF) => {
                    self.directory.forget(&id, &self.only_of(&id)?)?;
                }
                Some(_) => continue,
                None => {}
            }
            let (mut made, ids) = import.compose(&self.directory.beside()?)?;
            let before = self.look().await?;
            let beside = made.note.iter().flat_map(|it| it.beside.values());
            let whole: Vec<String> = beside.chain([&made.resource]).flat_map(addresses).collect();
            if let Some(other) = whole.iter().find(|it| !before.has(it) && !ids.contains_key(*it)) {
                return Err(Error::invalid(format!(
                    "terraform: {other} is not in the Terraform state; add its ID to the import file"
                )));
            }
            if let Some(address) = ids.iter().find_map(|(address, id)| before.other(address, id)) {
                return Err(Error::invalid(format!(
                    "terraform: a resource to import is already in the Terraform state, as {address}"
                )));
            }
            self.directory.doubt(&id, Some(BROKEN_OFF))?;
            self.directory.give(&id, &mut made)?;
            for (address, of) in ids.iter().filter(|(address, _)| !before.has(address)) {
                let answer = self.ask(&["import", "-no-color", LOCK, address, of]).await?;
                if answer.is_yes {
                    continue;
                }
                let now = self.look().await?;
                for address in ids.keys().filter(|it| now.has(it) && !before.has(it)) {
                    self.ask(&["state", "rm", LOCK, address]).await?;
                }
                self.directory.forget(&id, &self.only_of(&id)?)?;
                let why = answer.errors.split_whitespace().collect::<Vec<_>>().join(" ");
                return Err(Error::new(Class::Exhausted, format!("terraform import {address} {of}: {why}")));
            }
            imported.extend(whole_now);
            self.directory.note_imported(&imported)?;
            self.directory.doubt(&id, None)?;
        }
        Ok(())
    }
}
