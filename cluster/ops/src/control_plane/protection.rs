//! Whether deletion protection forbids a command to destroy machines. The managers decide. If none answers, the tags that the leader
//! keeps at the provider decide, and a control plane without those tags counts as protected.

use model::state::ProtectionTag;
use model::tags;

use super::managers_view::ManagersView;
use crate::failure::Failure;
use crate::provider::account::{Account, Asset};
use crate::spec::file::ClusterFile;
use crate::{console, exit};

/// What a command destroys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    Everything,
    ControlPlane,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Unprotected,
    /// The managers protect this group or object, as `KIND/NAME`.
    Object(String),
    /// The managers protect this instance.
    Member(String),
    /// No manager answers, and this instance is tagged as protected.
    Tagged(String),
    /// No manager answers, and no machine of the control plane has the tag.
    Unknown,
}

pub(crate) fn tag_of(machine: &Asset) -> Option<ProtectionTag> {
    machine.instance.tags.get(tags::PROTECTION).map(|it| ProtectionTag::parse(it))
}

/// `selects` picks the machines whose tags count. They are listed again, because the attempts to reach the managers have taken a while.
pub(crate) async fn judge(
    file: &ClusterFile,
    account: &Account,
    managers: Option<&ManagersView>,
    scope: Scope,
    selects: impl Fn(&Asset) -> bool,
) -> Result<Verdict, Failure> {
    if let Some(managers) = managers {
        return Ok(by_managers(managers, scope, &file.apply_set(), &file.control_plane()));
    }
    let mut machines = account.machines().await?;
    machines.retain(selects);
    Ok(by_tags(&machines, scope, &file.control_plane()))
}

fn by_managers(managers: &ManagersView, scope: Scope, cluster: &str, control_plane: &str) -> Verdict {
    let covers_group = |group: &str| scope == Scope::Everything || group == control_plane;
    let objects = managers.objects.iter().filter(|it| it.protected).map(|it| it.name.clone());
    let objects = objects.filter(|it| scope == Scope::Everything || it == cluster);
    let groups = managers.groups.iter().filter(|it| it.protected && covers_group(&it.id));
    if let Some(name) = objects.chain(groups.map(|it| format!("group/{}", it.id))).next() {
        return Verdict::Object(name);
    }
    let member = managers.protected_members.iter().find(|(group, _)| covers_group(group));
    member.map_or(Verdict::Unprotected, |(_, instance)| Verdict::Member(instance.clone()))
}

fn by_tags(machines: &[Asset], scope: Scope, control_plane: &str) -> Verdict {
    let is_manager = |it: &Asset| it.tag(tags::GROUP) == control_plane;
    let forbids = |it: &&Asset| match tag_of(it) {
        None | Some(ProtectionTag::None) => false,
        Some(ProtectionTag::Other) => scope == Scope::Everything,
        Some(_) => scope == Scope::Everything || is_manager(it),
    };
    if let Some(machine) = machines.iter().find(forbids) {
        return Verdict::Tagged(machine.instance.id.to_string());
    }
    let mut managers = machines.iter().filter(|it| is_manager(it)).peekable();
    if managers.peek().is_some() && managers.all(|it| tag_of(it).is_none()) {
        return Verdict::Unknown;
    }
    Verdict::Unprotected
}

impl Verdict {
    /// `is_overridden` is the flag `--ignore-protection`. It does not count while the managers can lift the protection themselves.
    pub(crate) fn enforce(self, file: &ClusterFile, is_overridden: bool) -> Result<(), Failure> {
        let without_managers = format!(
            "if the cluster runs, check Access.From and run `infrakit cluster login {} --update-firewall`; if it is dead, pass \
             --ignore-protection; nothing was changed",
            file.argument()
        );
        let failure = match self {
            Self::Unprotected => return Ok(()),
            Self::Tagged(_) | Self::Unknown if is_overridden => {
                console::warn("no manager answers, and the cluster's deletion protection is ignored");
                return Ok(());
            }
            Self::Object(name) => Failure::new(format!("{name} is protected from deletion"))
                .remedy(format!("run `infrakit unprotect {name}` first; nothing was changed")),
            Self::Member(id) => Failure::new(format!("the member `{id}` is protected"))
                .remedy(format!("run `infrakit instance unprotect {id}` first; nothing was changed")),
            Self::Tagged(id) => Failure::new(format!("cluster `{}` is protected from deletion", file.name))
                .cause(format!("no manager answers, and the tag {} of `{id}` records a protection", tags::PROTECTION))
                .remedy(without_managers),
            Self::Unknown => Failure::new(format!("cannot check whether cluster `{}` is protected", file.name))
                .cause(format!(
                    "no manager answers, and the control plane lacks the tag {}, which managers write since 0.6.0",
                    tags::PROTECTION
                ))
                .remedy(without_managers),
        };
        Err(failure.exit(exit::REFUSED))
    }
}

#[cfg(test)]
mod tests {
    use api::proto as pb;

    use super::*;

    /// The tags of the control plane's machines and of the workers. An empty text stands for no tag.
    fn machines(control_plane: &[&str], workers: &[&str]) -> Vec<Asset> {
        let all =
            control_plane.iter().map(|it| ("control", *it)).chain(workers.iter().map(|it| ("web", *it)));
        let machine = |(group, tag): (&str, &str)| {
            let tags = [(tags::GROUP, group), (tags::PROTECTION, tag)];
            Asset::example(group, &Vec::from_iter(tags.into_iter().filter(|it| !it.1.is_empty())))
        };
        all.map(machine).collect()
    }

    #[test]
    fn without_managers_only_a_tag_proves_that_nothing_is_protected() {
        use Verdict::{Unknown, Unprotected};
        let tagged = |id: &str| Verdict::Tagged(id.to_owned());
        for (machines, deletion, restore) in [
            (machines(&["none", ""], &[""]), Unprotected, Unprotected),
            (machines(&["", ""], &[""]), Unknown, Unknown),
            (machines(&[], &[""]), Unprotected, Unprotected),
            (machines(&["none", "cluster"], &[]), tagged("control"), tagged("control")),
            (machines(&["instance"], &[]), tagged("control"), tagged("control")),
            (machines(&["of-a-later-release"], &[]), tagged("control"), tagged("control")),
            (machines(&["other"], &["instance"]), tagged("control"), Unprotected),
            (machines(&[], &["group"]), tagged("web"), Unprotected),
        ] {
            assert_eq!(by_tags(&machines, Scope::Everything, "control"), deletion);
            assert_eq!(by_tags(&machines, Scope::ControlPlane, "control"), restore);
        }
    }

    #[test]
    fn a_deletion_obeys_every_protection_and_a_restore_that_of_the_control_plane() {
        let object = |name: &str| ManagersView {
            objects: vec![pb::Object { name: name.into(), protected: true, ..Default::default() }],
            ..Default::default()
        };
        let group = |id: &str| ManagersView {
            groups: vec![pb::Group { id: id.into(), protected: true, ..Default::default() }],
            ..Default::default()
        };
        let member = |group: &str| ManagersView {
            protected_members: vec![(group.to_owned(), "1".to_owned())],
            ..Default::default()
        };
        for (managers, stops_restore) in [
            (object("cluster/prod"), true),
            (object("resource/prod"), false),
            (group("control"), true),
            (group("web"), false),
            (member("control"), true),
            (member("web"), false),
        ] {
            let forbids =
                |scope| by_managers(&managers, scope, "cluster/prod", "control") != Verdict::Unprotected;
            assert!(forbids(Scope::Everything));
            assert_eq!(forbids(Scope::ControlPlane), stops_restore);
        }
    }
}
