//! Variables and cluster settings.

use std::collections::BTreeSet;

use api::proto::variables_server::Variables;
use api::{Code, Error, proto as pb};
use model::command::{VariableChange, VariablesVersion};
use model::state::{Variable, setting_defaults};
use model::{Change, LogIndex};
use tonic::{Request, Response};

use super::{Answered, Service, principal, queue, role};

/// Limit of the key: an error names it, in the headers of an answer.
const LONGEST_KEY: usize = 1024;
/// Limit of the key and the value of a variable.
const LARGEST_VARIABLE: usize = 64 * 1024;
/// How many variables one request changes at most: as many as fit into an entry of the log, if they are small.
const MOST_AT_ONCE: usize = 1000;

#[tonic::async_trait]
impl Variables for Service {
    async fn set(&self, request: Request<pb::SetVariableRequest>) -> Answered<pb::Done> {
        let (by, role) = (principal(&request), role(&request));
        let request = request.into_inner();
        fits(&request.key, &request.value)?;
        may_change(&request.key, role)?;
        let id = api::request_id(&request.request_id)?;
        let change = Change::SetVariable { key: request.key, value: request.value };
        self.propose(id, &by, change).await?;
        Ok(Response::new(pb::Done {}))
    }

    async fn remove(&self, request: Request<pb::RemoveVariableRequest>) -> Answered<pb::Done> {
        let (by, role) = (principal(&request), role(&request));
        let request = request.into_inner();
        fits(&request.key, "")?;
        may_change(&request.key, role)?;
        let id = api::request_id(&request.request_id)?;
        self.propose(id, &by, Change::RemoveVariable { key: request.key }).await?;
        Ok(Response::new(pb::Done {}))
    }

    async fn change(&self, request: Request<pb::ChangeVariablesRequest>) -> Answered<pb::Done> {
        let (by, role) = (principal(&request), role(&request));
        let request = request.into_inner();
        let mut keys = BTreeSet::new();
        for it in &request.changes {
            fits(&it.key, it.value.as_deref().unwrap_or_default())?;
            may_change(&it.key, role)?;
            if !keys.insert(&it.key) {
                return Err(
                    Error::new(Code::Invalid, format!("the request changes `{}` twice", it.key)).into()
                );
            }
        }
        if !(1..=MOST_AT_ONCE).contains(&keys.len()) {
            let what = format!(
                "the request changes {} variables, but must change between 1 and {MOST_AT_ONCE}",
                keys.len()
            );
            return Err(Error::new(Code::Invalid, what).into());
        }
        let id = api::request_id(&request.request_id)?;
        let change = |it: pb::VariableChange| VariableChange {
            key: it.key,
            value: it.value,
            if_index: it.if_index.map(LogIndex),
        };
        let changes = request.changes.into_iter().map(change).collect();
        let if_version =
            request.if_version.map(|it| VariablesVersion { last: LogIndex(it.last), count: it.count });
        self.propose(id, &by, Change::ChangeVariables { changes, if_version }).await?;
        Ok(Response::new(pb::Done {}))
    }

    async fn get(&self, request: Request<pb::GetVariableRequest>) -> Answered<pb::Variable> {
        let key = request.into_inner().key;
        let state = self.read().await?.state;
        match state.variables.get(&key) {
            Some(known) => Ok(Response::new(variable(&key, known))),
            None => Err(Error::new(Code::NotFound, format!("variable `{key}` not found"))
                .remedy("`infrakit var ls` lists the variables, and the defaults of the settings")
                .into()),
        }
    }

    async fn list(&self, _: Request<pb::ListVariablesRequest>) -> Answered<pb::VariableList> {
        let state = self.read().await?.state;
        let bytes: usize = state.variables.iter().map(|(key, it)| key.len() + it.value.len()).sum();
        if bytes > api::LARGEST_MESSAGE {
            let what =
                format!("the variables exceed the limit of {} MiB for a reply", api::LARGEST_MESSAGE >> 20);
            return Err(Error::new(Code::Invalid, what).remedy("read them by name, or remove some").into());
        }
        queue::take_turn_if(bytes > queue::SMALL_REPLY).await?;
        let default = |(key, value): (&str, String)| pb::Variable {
            key: key.to_owned(),
            value,
            index: 0,
            default: true,
        };
        let defaults = setting_defaults().into_iter().filter(|(key, _)| !state.variables.contains_key(*key));
        let mut variables: Vec<pb::Variable> = state
            .variables
            .iter()
            .map(|(key, known)| variable(key, known))
            .chain(defaults.map(default))
            .collect();
        variables.sort_by(|a, b| a.key.cmp(&b.key));
        Ok(Response::new(pb::VariableList { variables }))
    }
}

fn fits(key: &str, value: &str) -> Result<(), Error> {
    if key.is_empty() || key.len() > LONGEST_KEY || key.len() + value.len() > LARGEST_VARIABLE {
        let what = format!(
            "a variable's name must be 1 to {LONGEST_KEY} bytes long, and its name and value together at \
             most 64 KiB"
        );
        return Err(Error::new(Code::Invalid, what));
    }
    Ok(())
}

/// Cluster settings are changed by admins.
fn may_change(key: &str, role: model::Role) -> Result<(), Error> {
    if key.starts_with(model::state::RESERVED) && role < model::Role::Admin {
        return Err(Error::new(
            Code::Forbidden,
            format!("changing the cluster setting `{key}` requires the role admin"),
        )
        .remedy("log in with an admin token (`infrakit login`); nothing was changed"));
    }
    Ok(())
}

fn variable(key: &str, known: &Variable) -> pb::Variable {
    pb::Variable { key: key.to_owned(), value: known.value.to_string(), index: known.index.0, default: false }
}
