//! Checks of a group's plugin properties that need no cluster.

mod starter;

use model::draft::Spot;
use model::{Allocation, GroupSpec, Opaque, PluginName, Problem};
use serde_json::Value;

use super::origin::{Origin, join};

/// Properties that hold scripts or commands, in which `${NAME}` belongs to a shell. Compared in lower case, without `_` and `-`.
const SCRIPT_KEYS: [&str; 9] =
    ["init", "cmd", "command", "entrypoint", "test", "shell", "script", "inline", "userdata"];

/// What was found in one group. Errors and warnings are lines with their place in the file.
#[derive(Default)]
pub struct Findings {
    pub errors: Vec<String>,
    pub warnings: Vec<String>,
    /// The plugins whose properties only the running plugin can check.
    pub unchecked: Vec<String>,
}

/// Checks a group, whose instance plugin and flavor are at `spots` in `file`.
pub fn group(spec: &GroupSpec, file: &str, spots: &[Spot; 2]) -> Findings {
    let mut findings = Findings::default();
    for (part, is_flavor) in [(&spec.template.instance, false), (&spec.template.flavor, true)] {
        let properties: Value = serde_json::from_str(part.properties.as_json()).unwrap_or_default();
        let origin = Origin { file, group: &spec.id, spots, is_flavor };
        let mut checker = Checker { origin, findings: &mut findings };
        // The value of a reference to a resource is not known yet.
        match model::objects::reference::all_in(part.properties.as_json()).next() {
            Some(_) => checker.findings.unchecked.push(part.plugin.to_string()),
            None => checker.plugin(&part.plugin, &properties, &spec.allocation, ""),
        }
        checker.placeholders(&properties, "");
        for problem in starter::mistakes(&properties) {
            let line = checker.origin.describe("", problem);
            checker.findings.warnings.push(line);
        }
    }
    findings
}

struct Checker<'a> {
    origin: Origin<'a>,
    findings: &'a mut Findings,
}

impl Checker<'_> {
    /// Checks the properties of one plugin, which are at `path` within those of the group's part.
    fn plugin(&mut self, name: &PluginName, properties: &Value, allocation: &Allocation, path: &str) {
        let opaque = Opaque::from_json(properties.to_string());
        let kind = builtin::kind(name.lookup().split('@').next().unwrap_or_default());
        let checked = match kind.map(|it| (it.name, it.schema.check())) {
            Some(("combo", _)) => return self.combo(properties, allocation, path),
            // The check is that of the base type.
            Some(("docker" | "hetzner", _)) if !name.subtype().is_empty() => {
                return self.findings.unchecked.push(name.to_string());
            }
            Some(("digitalocean", _)) if name.subtype() == "firewall" => {
                return self.findings.unchecked.push(name.to_string());
            }
            Some((_, Some(check))) => check(&opaque, allocation),
            Some(("file", None)) => return,
            Some((_, None)) => return self.findings.unchecked.push(name.to_string()),
            // A built-in kind may run under any name. If it accepts the properties, its warnings probably apply.
            None => {
                self.findings.unchecked.push(name.to_string());
                let checks = builtin::KINDS.iter().filter_map(|it| it.schema.check());
                Ok(checks.filter_map(|check| check(&opaque, allocation).ok()).flatten().collect())
            }
        };
        match checked {
            Ok(warnings) => {
                self.findings.warnings.extend(warnings.into_iter().map(|it| self.origin.describe(path, it)));
            }
            Err(error) => self.findings.errors.extend(self.origin.describe_rejection(path, error)),
        }
    }

    fn combo(&mut self, properties: &Value, allocation: &Allocation, path: &str) {
        let (flavors, path) =
            properties.get("Flavors").map_or((properties, path.to_owned()), |it| (it, join(path, "Flavors")));
        let named = flavors.as_array().into_iter().flatten().enumerate();
        for (at, flavor) in named {
            match flavor["Plugin"].as_str() {
                Some(name) => self.plugin(
                    &name.into(),
                    &flavor["Properties"],
                    allocation,
                    &format!("{path}[{at}].Properties"),
                ),
                None => self.findings.unchecked.push("combo".to_owned()),
            }
        }
        if !flavors.is_array() {
            self.findings.unchecked.push("combo".to_owned());
        }
    }

    /// Warns about `${NAME}`, which Compose and envsubst expand but InfraKit does not. Terraform's expressions never have this form.
    fn placeholders(&mut self, value: &Value, path: &str) {
        match value {
            _ if self.findings.warnings.len() >= model::problem::MAX_PROBLEMS => {}
            Value::Object(fields) => {
                let is_script = |key: &str| {
                    let key = key.replace(['_', '-'], "").to_ascii_lowercase();
                    SCRIPT_KEYS.iter().any(|it| key.ends_with(it))
                };
                for (key, value) in fields.iter().filter(|(key, _)| !is_script(key)) {
                    self.placeholders(value, &join(path, key));
                }
            }
            Value::Array(items) => {
                items.iter().enumerate().for_each(|(at, it)| self.placeholders(it, &format!("{path}[{at}]")));
            }
            // Terraform's own variables begin with a slash, and its plugin renders them.
            Value::String(text)
                if text.replace(' ', "").contains("{{var\"")
                    && !text.contains("\"/")
                    && !text.starts_with("str://") =>
            {
                let what = "this template is not rendered and will be used as it is".to_owned();
                let remedy = "pass its variables with --var NAME=VALUE".to_owned();
                let line =
                    self.origin.describe(path, Problem { place: None, path: String::new(), what, remedy });
                self.findings.warnings.push(line);
            }
            Value::String(text) => {
                let Some(name) = shell_variable(text).filter(|_| !text.contains('\n')) else { return };
                let what = format!("`${{{name}}}` is not expanded and will be used as it is");
                let remedy =
                    format!("to fill in a value, write {{{{ var \"{name}\" }}}} and pass --var {name}=VALUE");
                let line =
                    self.origin.describe(path, Problem { place: None, path: String::new(), what, remedy });
                self.findings.warnings.push(line);
            }
            _ => {}
        }
    }
}

/// The first `${NAME}` or `${NAME:-default}` with a name in upper case, unless it is escaped as `$${`.
fn shell_variable(text: &str) -> Option<&str> {
    text.match_indices("${").find_map(|(at, _)| {
        let rest = &text[at + 2..];
        let (name, after) =
            rest.split_at(rest.find(|c: char| !c.is_ascii_uppercase() && !c.is_ascii_digit() && c != '_')?);
        let is_name =
            name.starts_with(|c: char| c.is_ascii_uppercase()) && after.starts_with(['}', ':', '-']);
        (is_name && !text[..at].ends_with('$')).then_some(name)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(instance: &str, flavor: &str) -> Findings {
        let text = format!(
            "ID: web\nProperties:\n  Allocation: {{Size: 2}}\n  Instance: {instance}\n  Flavor: {flavor}\n"
        );
        let draft =
            model::draft::read("web.yaml", text.as_bytes(), model::draft::Yaml::Unsaid).expect("a spec");
        group(&draft.specs[0], "web.yaml", &draft.parts[0])
    }

    #[test]
    fn mistakes_are_found_with_their_line_also_in_nested_and_renamed_plugins() {
        let docker = r#"{Plugin: west, Properties: {Config: {Image: x, Env: ["A=${TAG}"], Cmd: ["${HOME}"]}, HostConfig: {PortBindings: {80/tcp: [{HostPort: "80"}]}}}}"#;
        let found = findings(
            docker,
            r#"{Plugin: combo, Properties: [{Plugin: vanilla, Properties: {Health: {TCP: "{ip}:80"}}}]}"#,
        );
        let [port, variable, probe] = &found.warnings[..] else { panic!("{:?}", found.warnings) };
        assert!(port.starts_with("web.yaml:4:") && port.contains("publish port 80"), "{port}");
        assert!(variable.contains("Config.Env[0]") && variable.contains("${TAG}"), "{variable}");
        assert!(probe.starts_with("web.yaml:5:") && probe.contains("{ip}"), "{probe}");
        assert_eq!((found.errors, found.unchecked), (vec![], vec!["west".to_owned()]));
    }

    #[test]
    fn invalid_properties_of_built_in_kinds_are_errors() {
        let found = findings(
            r#"{Plugin: docker, Properties: {Config: {Image: "Web:1"}}}"#,
            "{Plugin: vanilla, Properties: {Int: []}}",
        );
        assert!(
            matches!(&found.errors[..], [a, b] if a.contains("lower case") && b.contains("`Init`")),
            "{:?}",
            found.errors
        );
    }

    #[test]
    fn expressions_of_terraform_are_not_shell_variables() {
        for text in ["${var.image}", "$${HOME}", "${", "${A.b}", "${1}"] {
            assert_eq!(shell_variable(text), None, "{text}");
        }
        assert_eq!(shell_variable("x:${TAG_1:-latest}"), Some("TAG_1"));
    }
}
