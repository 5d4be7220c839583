//! The types of resources that are machines, and where each of them keeps its tags and its boot script.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use types::tags::Tags;
use types::{InstanceState, LogicalId, RunStatus};

use crate::text::{is_template, literal};
use crate::user_data;

/// A resource's arguments, as Terraform's JSON syntax has them.
pub(crate) type Arguments = Map<String, Value>;

/// A resource type that is a machine. Its fields are paths of arguments, separated by dots.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Machine<'a> {
    pub(crate) name: &'a str,
    tags: TagField<'a>,
    /// Where cloud-init's user data goes.
    user_data: Option<&'a str>,
    base64: bool,
    /// Where a script goes, if the provider runs scripts without cloud-init.
    script: Option<&'a str>,
}

/// How a provider stores tags. The plugin has all of them in its own file in any case.
#[derive(Debug, Clone, Copy)]
enum TagField<'a> {
    Map(&'a str),
    /// `key:value` in lower case, as SoftLayer requires.
    List,
    /// It has no tags, or none that accept keys with a dot.
    None,
}

/// The value of `@machine`, by which a spec makes a resource of any type the machine.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct MachineFields {
    tags: Option<String>,
    user_data: Option<String>,
    base64: bool,
}

const fn known(name: &'static str, tags: TagField<'static>, user_data: &'static str) -> Machine<'static> {
    Machine { name, tags, user_data: Some(user_data), base64: false, script: None }
}

const MACHINES: &[Machine<'static>] = &[
    known("aws_instance", TagField::Map("tags"), "user_data"),
    Machine { base64: true, ..known("azurerm_linux_virtual_machine", TagField::Map("tags"), "custom_data") },
    known("azurerm_virtual_machine", TagField::Map("tags"), "os_profile.custom_data"),
    known("digitalocean_droplet", TagField::None, "user_data"),
    Machine {
        script: Some("metadata_startup_script"),
        ..known("google_compute_instance", TagField::None, "metadata.user-data")
    },
    known("ibm_compute_vm_instance", TagField::List, "user_metadata"),
    known("openstack_compute_instance_v2", TagField::Map("metadata"), "user_data"),
    known("softlayer_virtual_guest", TagField::List, "user_metadata"),
    // It has no provider: whatever its provisioners create is the machine.
    known(TERRAFORM_DATA, TagField::Map("input.tags"), "input.user_data"),
];

/// The resource that is built into Terraform and OpenTofu.
pub(crate) const TERRAFORM_DATA: &str = "terraform_data";

/// What a hostname begins with, where the plugin gives one.
const HOSTNAME_PREFIX: &str = "@hostname_prefix";
/// Stands for the logical id where an address is asked for.
const ITS_LOGICAL_ID: &str = "INSTANCE_LOGICAL_ID";

/// The machine of this resource type, with the fields that a spec names in place of the known ones.
pub(crate) fn machine<'a>(name: &'a str, fields: Option<&'a MachineFields>) -> Option<Machine<'a>> {
    let known = MACHINES.iter().find(|it| it.name == name).copied();
    let Some(fields) = fields else { return known };
    let mut machine =
        known.unwrap_or(Machine { name, tags: TagField::None, user_data: None, base64: false, script: None });
    if let Some(path) = &fields.tags {
        machine.tags = TagField::Map(path);
    }
    if let Some(path) = &fields.user_data {
        machine = Machine { user_data: Some(path), base64: fields.base64, script: None, ..machine };
    }
    Some(machine)
}

/// Their names, for a message.
pub(crate) fn names() -> String {
    let names: Vec<_> = MACHINES.iter().map(|it| it.name).collect();
    names.join(", ")
}

impl Machine<'_> {
    /// Gives it the tags and the boot script; what the arguments have already stays.
    pub(crate) fn fill(&self, arguments: &mut Arguments, tags: &Tags, init: &str) -> Result<(), String> {
        match self.tags {
            TagField::Map(path) => {
                let (place, last) = place(arguments, path)?;
                let all = place.entry(last).or_insert_with(|| Value::Object(Map::new()));
                let all = all.as_object_mut().ok_or_else(|| not_a_map(path))?;
                for (key, value) in tags {
                    all.insert(literal(key), Value::String(literal(value)));
                }
            }
            TagField::List => {
                let all = arguments.entry("tags").or_insert_with(|| Value::Array(Vec::new()));
                let all = all.as_array_mut().ok_or("tags: must be a list of `key:value` strings")?;
                let is_ours = |it: &Value| {
                    let key = it.as_str().and_then(|it| it.split_once(':')).map(|it| it.0);
                    key.is_some_and(|key| tags.keys().any(|ours| ours.to_lowercase() == key))
                };
                all.retain(|it| !is_ours(it));
                // A comma would divide a tag in two.
                let written = tags.iter().map(|(key, value)| format!("{key}:{value}").replace(',', " "));
                all.extend(written.map(|it| Value::String(literal(&it.to_lowercase()))));
            }
            TagField::None => {}
        }
        if init.is_empty() {
            return Ok(());
        }
        let script = self.script.filter(|_| kit::boot::require_script(init).is_ok());
        let path = script.or(self.user_data).ok_or(
            "the flavor provides boot data, but this resource has no known argument for it; name the \
             argument with `@machine: {user_data: ARGUMENT}`",
        )?;
        let (place, last) = place(arguments, path)?;
        let own = match place.get(last) {
            None | Some(Value::Null) => "",
            Some(Value::String(own)) => own,
            Some(_) => return Err(format!("{path}: must be a string")),
        };
        let whole = match script {
            Some(_) => user_data::join_scripts(own, init),
            None => user_data::join(own, init, self.base64).map_err(|why| format!("{path}: {why}"))?,
        };
        place.insert(last.to_owned(), Value::String(whole));
        Ok(())
    }

    /// Arguments that Docker's InfraKit sets for some types.
    pub(crate) fn address(&self, arguments: &mut Arguments, id: &str, logical_id: Option<&LogicalId>) {
        if matches!(self.tags, TagField::List) {
            let own = literal(logical_id.map_or(id, LogicalId::as_str));
            let prefix = arguments.remove(HOSTNAME_PREFIX);
            let prefix = prefix.as_ref().and_then(Value::as_str).map(str::trim).unwrap_or_default();
            let hostname = match prefix {
                "" => own,
                _ => format!("{prefix}-{}", own.replace("instance-", "")),
            };
            arguments.insert("hostname".to_owned(), Value::String(hostname));
        }
        if arguments.get("private_ip").and_then(Value::as_str) == Some(ITS_LOGICAL_ID) {
            match logical_id {
                Some(it) => arguments.insert("private_ip".to_owned(), Value::String(literal(it.as_str()))),
                None => arguments.remove("private_ip"),
            };
        }
    }

    /// What its provider tells, without the boot script: that has tokens.
    pub(crate) fn shown(&self, values: &Value) -> Value {
        let mut shown = values.as_object().cloned().unwrap_or_default();
        if self.name == TERRAFORM_DATA {
            // The same as its input.
            shown.remove("output");
        }
        for path in self.user_data.into_iter().chain(self.script) {
            if let Ok((place, last)) = place(&mut shown, path) {
                place.remove(last);
            }
        }
        let mut shown = Value::Object(shown);
        spi::Location::found_in(&shown).add_to(&mut shown);
        shown
    }

    /// The tags in its arguments that are plain texts.
    pub(crate) fn tags(&self, arguments: &Arguments) -> Tags {
        let plain = |it: &str| !is_template(it);
        match self.tags {
            TagField::Map(path) => {
                let at = path.split('.').try_fold(None, |at: Option<&Value>, key| {
                    let next = at.map_or_else(|| arguments.get(key), |it| it.get(key));
                    next.map(Some)
                });
                let all = at.flatten().and_then(Value::as_object).into_iter().flatten();
                let text = |value: &Value| match value {
                    Value::String(text) => plain(text).then(|| text.clone()),
                    Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
                    Value::Null | Value::Array(_) | Value::Object(_) => None,
                };
                all.filter_map(|(key, value)| Some((key.clone(), text(value).filter(|_| plain(key))?)))
                    .collect()
            }
            TagField::List | TagField::None => {
                let all = arguments.get("tags").and_then(Value::as_array).into_iter().flatten();
                let pair = |it: &str| match it.split_once(':') {
                    Some((key, value)) => (key.to_owned(), value.to_owned()),
                    None => (it.to_owned(), String::new()),
                };
                all.filter_map(Value::as_str).filter(|it| plain(it)).map(pair).collect()
            }
        }
    }
}

fn not_a_map(path: &str) -> String {
    format!("{path}: must be a map, because the plugin adds tags or boot data to it")
}

/// The map that holds the last key of a path, and that key. Missing maps are created.
fn place<'a, 'p>(
    arguments: &'a mut Arguments,
    path: &'p str,
) -> Result<(&'a mut Arguments, &'p str), String> {
    let path: Vec<&str> = path.split('.').collect();
    let (last, parents) = path.split_last().expect("a split is never empty");
    let mut at = arguments;
    for (depth, key) in parents.iter().enumerate() {
        let next = at.entry(*key).or_insert_with(|| Value::Object(Map::new()));
        // A block may be a list of one.
        let is_list = next.as_array().is_some_and(|it| it.len() == 1);
        let next = if is_list { &mut next[0] } else { next };
        at = next.as_object_mut().ok_or_else(|| not_a_map(&path[..=depth].join(".")))?;
    }
    Ok((at, last))
}

/// Whether a machine runs, if its provider told that when Terraform asked last.
pub(crate) fn state(values: &Value) -> Option<InstanceState> {
    let keys = ["instance_state", "current_status", "power_state", "status"];
    let told = keys.iter().find_map(|key| values.get(key)?.as_str())?;
    let status = match told.to_lowercase().as_str() {
        "running" | "active" => RunStatus::Running,
        "pending" | "provisioning" | "staging" | "new" | "build" => RunStatus::Starting,
        "stopped" | "stopping" | "off" | "shutoff" | "terminated" => RunStatus::Stopped,
        "paused" | "suspended" | "suspending" => RunStatus::Paused,
        "error" | "crashed" => RunStatus::Failed,
        _ => return None,
    };
    Some(InstanceState { status, ended: false, exit_code: None, since: None, message: String::new() })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn filled(name: &str, arguments: Value, init: &str) -> Result<Value, String> {
        let machine = machine(name, None).expect("a type of machines");
        let mut arguments = arguments.as_object().expect("a map").clone();
        let tags = Tags::from([("A.b".to_owned(), "x,${Y}".to_owned()), ("e".to_owned(), String::new())]);
        machine.fill(&mut arguments, &tags, init)?;
        Ok(Value::Object(arguments))
    }

    #[test]
    fn each_type_gets_tags_and_boot_script_where_its_provider_reads_them() {
        let tags = json!({"A.b": "x,$${Y}", "e": ""});
        let (script, base64) =
            ("#!/bin/sh\na $${B}", |text: &str| data_encoding::BASE64.encode(text.as_bytes()));
        for (name, arguments, said) in [
            ("aws_instance", json!({}), json!({"tags": tags, "user_data": script})),
            (
                "aws_instance",
                json!({"tags": {"own": "${var.x}", "e": 1}, "user_data": "#!/bin/bash"}),
                json!({"tags": {"own": "${var.x}", "A.b": "x,$${Y}", "e": ""}, "user_data": "#!/bin/bash\na $${B}"}),
            ),
            (
                "azurerm_virtual_machine",
                json!({"os_profile": [{"admin_username": "u"}]}),
                json!({"tags": tags, "os_profile": [{"admin_username": "u", "custom_data": script}]}),
            ),
            (
                "azurerm_linux_virtual_machine",
                json!({"custom_data": base64("first")}),
                json!({"tags": tags, "custom_data": base64("#!/bin/sh\nfirst\na ${B}")}),
            ),
            (
                "google_compute_instance",
                json!({"tags": ["web"]}),
                json!({"tags": ["web"], "metadata_startup_script": "a $${B}"}),
            ),
            (
                "softlayer_virtual_guest",
                json!({"tags": ["own", "e:old"]}),
                json!({"tags": ["own", "a.b:x $${y}", "e:"], "user_metadata": script}),
            ),
            ("terraform_data", json!({}), json!({"input": {"tags": tags, "user_data": script}})),
        ] {
            assert_eq!(filled(name, arguments, "a ${B}"), Ok(said), "{name}");
        }
        let google = filled("google_compute_instance", json!({}), "#cloud-config");
        assert_eq!(google, Ok(json!({"metadata": {"user-data": "#cloud-config"}})));
        assert_eq!(filled("openstack_compute_instance_v2", json!({}), ""), Ok(json!({"metadata": tags})));
        for (name, arguments) in [
            ("terraform_data", json!({"input": "text"})),
            ("aws_instance", json!({"tags": ["a"]})),
            ("aws_instance", json!({"user_data": 3})),
            ("ibm_compute_vm_instance", json!({"tags": {}})),
        ] {
            let error = filled(name, arguments, "a").expect_err(name);
            assert!(error.contains(": must be a "), "{error}");
        }
    }

    #[test]
    fn what_infrakit_wrote_is_read_and_completed() {
        let arguments = json!({"tags": ["infrakit.group:web", "word"], "@hostname_prefix": " web "});
        let mut arguments = arguments.as_object().expect("a map").clone();
        let ibm = machine("ibm_compute_vm_instance", None).expect("it is known");
        let tags = Tags::from([("infrakit.group".into(), "web".into()), ("word".into(), String::new())]);
        assert_eq!(ibm.tags(&arguments), tags);
        ibm.address(&mut arguments, "instance-15", None);
        assert_eq!(arguments["hostname"], "web-15");
        assert!(!arguments.contains_key(HOSTNAME_PREFIX));

        let aws = machine("aws_instance", None).expect("it is known");
        let arguments =
            json!({"private_ip": "INSTANCE_LOGICAL_ID", "tags": {"a": "b", "n": 3, "c": "${var.c}"}});
        let arguments = arguments.as_object().expect("a map");
        let tags = Tags::from([("a".into(), "b".into()), ("n".into(), "3".into())]);
        assert_eq!(aws.tags(arguments), tags);
        let (mut pet, mut cattle) = (arguments.clone(), arguments.clone());
        aws.address(&mut pet, "instance-1", Some(&"10.0.0.9".into()));
        assert_eq!(pet["private_ip"], "10.0.0.9");
        aws.address(&mut cattle, "instance-1", None);
        assert!(!cattle.contains_key("private_ip"));
    }

    #[test]
    fn a_provider_has_its_own_word_for_what_runs() {
        for (values, status) in [
            (json!({"instance_state": "running"}), Some(RunStatus::Running)),
            (json!({"current_status": "TERMINATED"}), Some(RunStatus::Stopped)),
            (json!({"power_state": "shutoff"}), Some(RunStatus::Stopped)),
            (json!({"status": "new"}), Some(RunStatus::Starting)),
            (json!({"status": "whatever"}), None),
            (json!({"id": "1"}), None),
        ] {
            assert_eq!(state(&values).map(|it| it.status), status, "{values}");
        }
    }
}
