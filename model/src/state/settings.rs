//! Cluster settings, which are the variables whose names begin with `infrakit/`, and the limits for each
//! group that follow from them and from the state of the cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::State;
use super::bounds::Bounds;
use super::context::Context;
use super::groups::Sums;
use super::records::Variable;
use crate::answer::{Answer, Refusal};
use crate::command::{VariableChange, VariablesVersion};
use crate::event::Kind;
use crate::ids::{GroupId, LogIndex, PluginName};
use crate::limits::{LEAST_SHARE, MANY, MOST_OPEN_IN_CLUSTER};
use crate::plugin::{Guarantees, PluginClass};
use crate::time::Millis;

/// Variables whose names start with this prefix are cluster settings. Only admins can change them, and
/// unknown names are rejected.
pub const RESERVED: &str = "infrakit/";
/// The maximum number of instances in all groups together: a number, or `none` for no limit. At the limit, no
/// more instances are created.
const MOST_INSTANCES: &str = "infrakit/max-instances";
/// What the managers do when a request to plugin NAME to create an instance gets no reply, so that a retry
/// could create a duplicate. Each plugin reports a class from A (safest to retry) to D, and this setting
/// overrides that class. With `C`, the request is retried only after the plugin's list of instances shows
/// that nothing was created. With `D`, the request is never retried, and an operator decides with `infrakit
/// group resolve`. With `none`, the plugin's own class applies.
const PLUGIN: &str = "infrakit/plugin/";
/// The suffix of the setting `infrakit/plugin/NAME/class`.
const CLASS: &str = "/class";

/// How long a voting manager may be unreachable before it is removed from the cluster automatically. Use
/// whole seconds (at least `3s`), or `never` to turn removal off.
const DEAD_MANAGER: &str = "infrakit/dead-manager-after";
/// The default of `infrakit/dead-manager-after`.
const DEAD_MANAGER_USUAL: Millis = Millis::seconds(300);

/// How long the cluster may be without a leader before the surviving managers start the stopped machines of
/// the other managers. Use whole seconds (at least `3s`), or `never` to turn this off.
const START_MANAGERS: &str = "infrakit/start-managers-after";
/// The default of `infrakit/start-managers-after`.
const START_MANAGERS_USUAL: Millis = Millis::seconds(30);

/// How long a manager's certificate is valid, in whole seconds (at least `60s`). Certificates are renewed
/// automatically.
const CERTIFICATE: &str = "infrakit/certificate-life";
/// The default of `infrakit/certificate-life`.
const CERTIFICATE_USUAL: Millis = Millis::seconds(30 * 24 * 3600);
/// The minimum of `infrakit/certificate-life`.
const CERTIFICATE_SHORTEST: Millis = Millis::seconds(60);

/// The settings that have a default, with it as one would write it.
pub fn setting_defaults() -> [(&'static str, String); 4] {
    let seconds = |span: Millis| format!("{}s", span.0 / 1000);
    [
        (MOST_INSTANCES, "none".to_owned()),
        (DEAD_MANAGER, seconds(DEAD_MANAGER_USUAL)),
        (START_MANAGERS, seconds(START_MANAGERS_USUAL)),
        (CERTIFICATE, seconds(CERTIFICATE_USUAL)),
    ]
}

/// Checks the value of a variable; the error says why it is refused. It is part of the replicated answer: its words are
/// those of every version.
fn check(key: &str, value: &str) -> Result<(), String> {
    if !key.starts_with(RESERVED) {
        return Ok(());
    }
    if key == MOST_INSTANCES {
        let fits = value == "none" || value.parse::<usize>().is_ok();
        return if fits { Ok(()) } else { Err(format!("`{value}` is neither a number nor `none`")) };
    }
    if key == DEAD_MANAGER || key == START_MANAGERS {
        let fits = value == "never" || seconds(value).is_some();
        return if fits {
            Ok(())
        } else {
            Err(format!("`{value}` is neither three seconds or more, as in `300s`, nor `never`"))
        };
    }
    if key == CERTIFICATE {
        let fits = seconds(value).is_some_and(|lifecycle| lifecycle >= CERTIFICATE_SHORTEST);
        return if fits { Ok(()) } else { Err(format!("`{value}` is not a minute or more, as in `86400s`")) };
    }
    let plugin = key.strip_prefix(PLUGIN).and_then(|rest| rest.strip_suffix(CLASS));
    if plugin.is_some_and(|name| !name.is_empty() && !name.contains('/')) {
        let fits = matches!(value, "C" | "D" | "none");
        return if fits { Ok(()) } else { Err(format!("`{value}` is none of `C`, `D` and `none`")) };
    }
    Err(format!(
        "names that begin with `{RESERVED}` are the managers' own: {MOST_INSTANCES}, {DEAD_MANAGER}, {START_MANAGERS}, {CERTIFICATE} and {PLUGIN}NAME{CLASS}"
    ))
}

/// `300s`; at least three: a manager that has replied within the last two seconds counts as reachable.
fn seconds(text: &str) -> Option<Millis> {
    let seconds: u32 = text.strip_suffix('s')?.parse().ok()?;
    (seconds >= 3).then(|| Millis::seconds(u64::from(seconds)))
}

impl State {
    pub(super) fn set_variable(&mut self, context: &mut Context<'_>, key: &str, value: &str) -> Answer {
        if let Err(message) = check(key, value) {
            return Answer::Refused(Refusal::BadSetting { key: key.to_owned(), message });
        }
        let variable = Variable { value: Arc::from(value), index: context.log.index };
        let before = self.variables.insert(key.to_owned(), variable);
        if before.is_none_or(|it| *it.value != *value) {
            // What users keep in their own variables is not for everybody who reads events.
            let to = if key.starts_with(RESERVED) { format!(" to `{value}`") } else { String::new() };
            context.emit(None, Kind::VariableSet, format!("variable `{key}` was set{to}"));
        }
        Answer::Done
    }

    pub(super) fn remove_variable(&mut self, context: &mut Context<'_>, key: &str) -> Answer {
        if self.variables.remove(key).is_none() {
            return Answer::Refused(Refusal::NoVariable { key: key.to_owned() });
        }
        context.emit(None, Kind::VariableRemoved, format!("variable `{key}` was removed"));
        Answer::Done
    }

    /// All of these changes, or none.
    pub(super) fn change_variables(
        &mut self,
        context: &mut Context<'_>,
        changes: &[VariableChange],
        if_version: Option<VariablesVersion>,
    ) -> Answer {
        if let Some(expected) = if_version {
            let version = VariablesVersion::of(self.variables.values().map(|it| it.index));
            if version != expected {
                return Answer::Refused(Refusal::VariableChanged { key: "*".into(), index: version.last });
            }
        }
        for VariableChange { key, value, if_index } in changes {
            let index = self.variables.get(key).map_or(LogIndex(0), |it| it.index);
            if if_index.is_some_and(|expected| expected != index) {
                return Answer::Refused(Refusal::VariableChanged { key: key.clone(), index });
            }
            let refused = match value {
                Some(value) => {
                    check(key, value).err().map(|message| Refusal::BadSetting { key: key.clone(), message })
                }
                None if index == LogIndex(0) => Some(Refusal::NoVariable { key: key.clone() }),
                None => None,
            };
            if let Some(refusal) = refused {
                return Answer::Refused(refusal);
            }
        }
        for change in changes {
            match &change.value {
                Some(value) => self.set_variable(context, &change.key, value),
                None => self.remove_variable(context, &change.key),
            };
        }
        Answer::Done
    }

    /// How long a voter may be unreachable before autopilot removes it; none when it never does.
    pub fn dead_manager_after(&self) -> Option<Millis> {
        match self.setting(DEAD_MANAGER) {
            Some("never") => None,
            Some(text) => seconds(text),
            None => Some(DEAD_MANAGER_USUAL),
        }
    }

    /// How long there may be no leader before stopped machines of managers are started; none when they never are.
    pub fn start_managers_after(&self) -> Option<Millis> {
        match self.setting(START_MANAGERS) {
            Some("never") => None,
            Some(text) => seconds(text),
            None => Some(START_MANAGERS_USUAL),
        }
    }

    /// How long a manager's certificate is valid.
    pub fn certificate_life(&self) -> Millis {
        self.setting(CERTIFICATE).and_then(seconds).unwrap_or(CERTIFICATE_USUAL)
    }

    fn setting(&self, key: &str) -> Option<&str> {
        self.variables.get(key).map(|variable| &*variable.value)
    }

    /// The maximal number of instances of all groups together; none without a limit.
    pub fn ceiling(&self) -> Option<usize> {
        self.setting(MOST_INSTANCES)?.parse().ok()
    }

    /// The guarantees of a plugin: those that it reports, or a lower class that an operator has set.
    pub fn guarantees(&self, plugin: &PluginName, said: Guarantees) -> Guarantees {
        let class = match self.setting(&format!("{PLUGIN}{}{CLASS}", plugin.lookup())) {
            Some("D") => PluginClass::D,
            Some("C") => PluginClass::C,
            _ => said.class,
        };
        Guarantees { class, ..said }
    }

    /// How many more intents a group may open by those that are open in all groups, and by the share of its plugin.
    fn room(&self, id: &GroupId, sums: &Sums) -> usize {
        let open: usize = sums.open.values().sum();
        let room = MOST_OPEN_IN_CLUSTER.saturating_sub(open);
        let Some(group) = self.groups.get(id).filter(|_| self.level >= 2) else { return room };
        let mut by_plugin: BTreeMap<&str, usize> = BTreeMap::new();
        by_plugin.extend(sums.groups.keys().map(|plugin| (plugin.lookup(), 0)));
        for (plugin, open) in &sums.open {
            *by_plugin.entry(plugin.lookup()).or_default() += open;
        }
        let share = (MOST_OPEN_IN_CLUSTER / by_plugin.len()).max(LEAST_SHARE);
        let used = by_plugin.get(group.plugin_of(group.target).lookup()).copied().unwrap_or_default();
        room.min(share.saturating_sub(used))
    }

    /// Whether everybody whom the flavor of this group is asked about is unhealthy, in all groups, and they are several.
    fn probes_fail(&self, group: &GroupId, sums: &Sums) -> bool {
        let Some(asked) = self.groups.get(group).filter(|group| group.roster.unhealthy() > 0) else {
            return false;
        };
        let flavor = &asked.template().template.flavor.plugin;
        !sums.ready.contains_key(flavor) && sums.unhealthy.get(flavor).is_some_and(|it| *it >= MANY)
    }

    /// The flavor of this group, if everybody whom it is asked about is unhealthy, and some of them are in other groups.
    pub(super) fn flavor_failing_elsewhere(&self, id: &GroupId) -> Option<PluginName> {
        let group = self.groups.get(id).filter(|it| it.roster.ready() == 0 && it.roster.unhealthy() > 0)?;
        let (sums, flavor) = (self.groups.sums(), &group.template().template.flavor.plugin);
        let elsewhere = sums.unhealthy.get(flavor).is_some_and(|all| *all > group.roster.unhealthy());
        (self.level >= 2 && elsewhere && self.probes_fail(id, &sums)).then(|| flavor.clone())
    }

    /// The limits of the cluster for this group, at this entry of the log.
    pub fn bounds(&self, index: LogIndex, group: &GroupId) -> Bounds {
        let machine =
            |manager: &crate::command::Manager| Some((manager.instance.clone()?, manager.name.clone()));
        let sums = self.groups.sums();
        let present = sums.present;
        let demoted = self.learners.iter().filter_map(|it| self.managers.get(it));
        Bounds {
            level: self.level,
            instances: self.ceiling().map_or(usize::MAX, |most| most.saturating_sub(present)),
            overfull: self.ceiling().is_some_and(|most| present > most),
            open: self.room(group, &sums),
            hosts: self.managers.values().chain(self.leaving.values()).filter_map(machine).collect(),
            nonvoting_hosts: self.leaving.values().chain(demoted).filter_map(machine).collect(),
            allows_data_loss: self.allows_data_loss_in(group),
            missing_resource: self.missing_resource_of(group),
            probes_fail: self.probes_fail(group, &sums),
            turn: self.turn_before(group),
            groups: self.groups.len(),
            index,
            since: self.lineages.earlier.last().map_or(LogIndex(0), |era| era.until),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_what_holds_while_nothing_is_set() {
        let holds = |state: &State| {
            (
                state.ceiling(),
                state.dead_manager_after(),
                state.start_managers_after(),
                state.certificate_life(),
            )
        };
        let mut state = State::default();
        let before = holds(&state);
        for (key, value) in setting_defaults() {
            assert_eq!(check(key, &value), Ok(()), "{key}");
            state.variables.insert(key.to_owned(), Variable { value: Arc::from(value), index: LogIndex(1) });
        }
        assert_eq!(holds(&state), before);
    }
}
