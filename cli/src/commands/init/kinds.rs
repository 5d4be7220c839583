//! The starters of the kinds other than `group`.

use clap::ValueEnum;

use crate::report::Failure;

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum StarterKind {
    /// Machines or containers that are healed and updated together
    Group,
    /// A load balancer's routes to a group
    Ingress,
    /// Rules that resize a group
    Autoscaler,
    /// Networks, volumes and other resources
    Resource,
    /// Numbered instances without health checks
    Pool,
    /// One entry, such as a permission, for each member of a group
    Enrollment,
    /// A read-only list of instances
    Inventory,
    /// Removal of the Swarm nodes of lost machines
    Gc,
    // Accepted only so that the error can name the right command.
    #[value(hide = true)]
    Cluster,
}

const ALONE: &str = "# Try it on a throwaway cluster:  infrakit dev FILE";
const WITH_GROUP: &str = "# Try it on a throwaway cluster, together with the group `NAME`:
#   infrakit init NAME-group.yaml --name NAME --provider simulator
#   infrakit dev NAME-group.yaml FILE";
const WITH_SWARM: &str =
    "# It needs a running Swarm. Start the plugin on a Swarm manager, and apply the file:
#   infrakit plugin start swarm --set nodes=true
#   infrakit apply --wait FILE";

impl StarterKind {
    pub(super) fn name(self) -> String {
        self.to_possible_value().map(|it| it.get_name().to_owned()).unwrap_or_default()
    }

    /// `None` for a group, whose starter depends on the provider and the flavor.
    pub(super) fn starter(self, name: &str) -> Result<Option<String>, Failure> {
        let (usage, body) = match self {
            Self::Group => return Ok(None),
            Self::Cluster => {
                return Err(Failure::usage("--kind cluster: a cluster's file has its own command")
                    .remedy("run `infrakit cluster init`"));
            }
            Self::Ingress => (WITH_GROUP, include_str!("kinds/ingress.yaml")),
            Self::Autoscaler => (WITH_GROUP, include_str!("kinds/autoscaler.yaml")),
            Self::Resource => (ALONE, include_str!("kinds/resource.yaml")),
            Self::Pool => (ALONE, include_str!("kinds/pool.yaml")),
            Self::Enrollment => (WITH_GROUP, include_str!("kinds/enrollment.yaml")),
            Self::Inventory => (WITH_GROUP, include_str!("kinds/inventory.yaml")),
            Self::Gc => (WITH_SWARM, include_str!("kinds/gc.yaml")),
        };
        let kind = self.name();
        let text = format!(
            "{usage}
# `infrakit explain {kind}` describes the fields, and `infrakit validate FILE` checks this file.
kind: {kind}
metadata:
  name: \"NAME\"
{body}"
        );
        Ok(Some(text.replace("NAME", name)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_has_a_valid_starter_without_warnings() {
        for kind in model::objects::KINDS {
            let starter = StarterKind::from_str(kind.name, false).unwrap().starter("007");
            if kind.name == "cluster" {
                assert!(starter.is_err_and(|it| it.remedy.contains("infrakit cluster init")));
                continue;
            }
            let Ok(Some(text)) = starter else { panic!("{} has no starter", kind.name) };
            let draft = model::draft::read("x.yaml", text.as_bytes(), model::draft::Yaml::Unsaid);
            let draft = draft.unwrap_or_else(|problems| panic!("{problems}\n{text}"));
            assert!(draft.warnings.list.is_empty(), "{}\n{text}", draft.warnings);
            let declared = Vec::from_iter(draft.objects.iter().map(|it| it.key.path()));
            assert_eq!(declared, [format!("{}/007", kind.name)]);
        }
    }
}
