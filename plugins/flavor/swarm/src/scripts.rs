//! Scripts of the group's own, from templates. Their functions have the names of Docker's InfraKit:
//!
//! | name | value |
//! |---|---|
//! | `SPEC` | the properties of the flavor, such as `SPEC.SwarmJoinIP` |
//! | `INSTANCE_LOGICAL_ID` | the address of a manager; empty for an instance without a logical id |
//! | `ALLOCATIONS` | `Size` and `LogicalIDs` of the group |
//! | `INDEX` | `Group` and `Sequence` |
//! | `INFRAKIT_LABELS` | the engine labels that the script has to set, as `NAME=VALUE` |
//! | `SWARM_INITIALIZED` | whether there is a Swarm; if not, the script has to make it |
//! | `SWARM_MANAGER_ADDR` | where to join, as `HOST:PORT` |
//! | `SWARM_JOIN_TOKENS` | `Manager` or `Worker`: that of the group's own role is set, the other is empty |
//! | `SWARM_CLUSTER_ID` | the id of the Swarm; empty before it is made |

use serde_json::{Value, json};
use spi::{Error, Index, Scripts, Source};
use template::{Pass, Scope};
use types::Allocation;

use crate::engine::Role;
use crate::properties::Written;
use crate::token::{self, JoinToken};

/// What a template is told.
pub(crate) struct Facts<'a> {
    pub(crate) spec: &'a Written,
    pub(crate) role: Role,
    pub(crate) logical_id: &'a str,
    pub(crate) allocation: &'a Allocation,
    pub(crate) index: Option<&'a Index>,
    pub(crate) labels: &'a [String],
    pub(crate) join: Option<Join<'a>>,
}

/// The Swarm that is joined.
pub(crate) struct Join<'a> {
    pub(crate) cluster: &'a str,
    pub(crate) manager: &'a str,
    pub(crate) token: &'a JoinToken,
}

/// It holds the join token.
fn values(facts: &Facts<'_>) -> Result<Value, Error> {
    let allocation = match facts.allocation {
        Allocation::Size(size) => json!({"Size": size, "LogicalIDs": []}),
        Allocation::LogicalIds(ids) => {
            json!({"Size": 0, "LogicalIDs": ids.iter().map(|id| id.as_str()).collect::<Vec<_>>()})
        }
    };
    let (group, sequence) = facts.index.map_or(("", 0), |it| (it.group.as_str(), it.sequence));
    let token = |role| facts.join.as_ref().filter(|_| role == facts.role).map_or("", |it| it.token.reveal());
    Ok(json!({
        "SPEC": serde_json::to_value(facts.spec).map_err(Error::internal)?,
        "INSTANCE_LOGICAL_ID": facts.logical_id,
        "ALLOCATIONS": allocation,
        "INDEX": {"Group": group, "Sequence": sequence},
        "INFRAKIT_LABELS": facts.labels,
        "SWARM_INITIALIZED": facts.join.is_some(),
        "SWARM_MANAGER_ADDR": facts.join.as_ref().map_or("", |it| it.manager),
        "SWARM_JOIN_TOKENS": {"Manager": token(Role::Manager), "Worker": token(Role::Worker)},
        "SWARM_CLUSTER_ID": facts.join.as_ref().map_or("", |it| it.cluster),
    }))
}

fn scope(facts: &Facts<'_>) -> Result<Scope, Error> {
    let Value::Object(values) = values(facts)? else {
        return Err(Error::internal("internal error: the template values are not a map"));
    };
    // Nobody renders it again: what nobody has set would stay in it.
    Ok(values.into_iter().fold(Scope::default().pass(Pass::Complete), |scope, (name, value)| {
        let value = template::Value::from(value);
        scope.function(name, move |_| Ok(value.clone()))
    }))
}

fn refused(why: &str) -> Error {
    Error::invalid(format!("swarm: InitScriptTemplateURL: {}", token::hide(why)))
}

/// What a template reads, itself included.
pub(crate) async fn sources(scripts: &Scripts, url: &str, facts: &Facts<'_>) -> Result<Vec<Source>, Error> {
    scripts.sources(url, scope(facts)?).await.map_err(|error| refused(&error.message))
}

/// The script of a template. Blanks before its `#!` are left out, which would hide it.
pub(crate) async fn script(
    scripts: &Scripts,
    url: &str,
    facts: &Facts<'_>,
) -> Result<(String, Vec<Source>), Error> {
    let scope = scope(facts)?;
    let (rendered, sources) =
        scripts.render_with_sources(url, scope).await.map_err(|error| refused(&error.message))?;
    match rendered.text.trim_start() {
        "" => Err(refused(&format!("{url} renders to an empty script"))),
        script => Ok((script.to_owned(), sources)),
    }
}
