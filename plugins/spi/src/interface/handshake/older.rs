//! The handshakes of before `Handshake.Hello`, and what is asked where there was none. Both ends of the
//! wire.

use std::collections::BTreeMap;

use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};

use super::{Hello, HelloReply};
use crate::call::Call;
use crate::client::Client;
use crate::generation::Generation;
use crate::interface::{controller, event, flavor, group, instance, metadata, stack};
use crate::reply::{self, Fault};
use crate::rpc;
use crate::transport::Failure;
use crate::wire::Form;

/// What a plugin may be that says in JSON-RPC 2.0 that it does not know `Hello`, the newest first.
const IN_JSON_RPC_2: [(Generation, Form); 4] = [
    (Generation::V0_5, Form::Current),
    (Generation::V0_3, Form::Current),
    (Generation::V0_1, Form::Current),
    (Generation::JsonRpc2, Form::Current),
];

/// What a plugin may be that replies in HTTP, and not in JSON-RPC 2.0.
const IN_HTTP: [(Generation, Form); 3] =
    [(Generation::V0_1, Form::Once), (Generation::JsonRpc1, Form::Listed), (Generation::Rest, Form::Rest)];

/// What a plugin may be that closes the connection without a reply.
const SILENT: [(Generation, Form); 2] = [(Generation::V0_1, Form::Once), (Generation::Socket, Form::Socket)];

/// The interfaces with `Hello`. A plugin that has one knows it, though it may just have failed to answer.
const CURRENT: [&str; 7] =
    [instance::ID, flavor::ID, event::ID, group::ID, controller::ID, metadata::ID, stack::ID];

/// What is looked for where there is no handshake: services, and the first version that had a number.
const SERVICES: [(&str, &str); 3] =
    [("Instance", "Instance/0.1.0"), ("Flavor", "Flavor/0.1.0"), ("Group", "Group/0.1.0")];

/// The names of objects by interface.
type Objects = BTreeMap<String, Option<Vec<String>>>;

impl Client {
    /// The handshake, in the words of whichever generation the plugin speaks.
    pub(super) async fn greet(&self, call: &Call) -> Result<Hello, Fault> {
        if let Some((generation, form)) = self.older() {
            match self.hello_of(generation, form, call).await {
                Ok(Some(hello)) => return Ok(hello),
                // Another program is there by now.
                Ok(None) => self.remember(None),
                Err(fault) => return Err(fault),
            }
        }
        let answer = self.ask(Form::Current, "Handshake.Hello", &serde_json::Map::new(), call).await;
        let (fault, others): (Fault, &[_]) = match answer {
            Ok(answer) => match reply::read::<HelloReply>(&answer.body) {
                Ok(reply) => return Ok(reply.into()),
                Err(fault) if fault.is_unknown_method() && !answer.is_foreign => (fault, &IN_JSON_RPC_2),
                Err(fault) if answer.is_foreign => (fault, &IN_HTTP),
                Err(fault) => return Err(fault),
            },
            Err(failure @ Failure::Unanswered(_)) => (failure.into(), &SILENT),
            Err(failure) => return Err(failure.into()),
        };
        for (generation, form) in others {
            if let Some(hello) = self.hello_of(*generation, *form, call).await? {
                self.remember(Some((*generation, *form)));
                return Ok(hello);
            }
        }
        Err(fault)
    }

    /// What a plugin serves, asked in the words of an older generation. None if it does not speak that.
    async fn hello_of(
        &self,
        generation: Generation,
        form: Form,
        call: &Call,
    ) -> Result<Option<Hello>, Fault> {
        let said = match generation {
            Generation::V0_5 => self.heard(form, "Handshake.Types", call).await?.map(|it: Types| it.types),
            Generation::V0_3 => self.heard(form, "Handshake.Implements", call).await?.map(Apis::types),
            Generation::V0_1 => self.heard(form, "Plugin.Implements", call).await?.map(Apis::types),
            Generation::JsonRpc2 | Generation::JsonRpc1 | Generation::Socket | Generation::Rest => {
                self.services(form, call).await?
            }
            Generation::Hello => None,
        };
        let said = said.filter(|it| !it.keys().any(|interface| CURRENT.contains(&interface.as_str())));
        Ok(said.map(|said| {
            let objects = |objects: Option<Vec<String>>| objects.unwrap_or_default();
            let interfaces = said.into_iter().map(|(id, names)| (of_today(id), objects(names))).collect();
            Hello { interfaces, generation }
        }))
    }

    /// The answer to a question without parameters. None if it is not understood.
    async fn heard<R: DeserializeOwned>(
        &self,
        form: Form,
        method: &str,
        call: &Call,
    ) -> Result<Option<R>, Fault> {
        match self.ask(form, method, &serde_json::Map::new(), call).await {
            Ok(answer) => Ok(reply::read(&answer.body).ok()),
            Err(Failure::Unanswered(_)) => Ok(None),
            Err(failure) => Err(failure.into()),
        }
    }

    /// The services of a plugin without a handshake: a method that none has is missed by those that are there, and the
    /// others are missed themselves.
    async fn services(&self, form: Form, call: &Call) -> Result<Option<Objects>, Fault> {
        let mut found = BTreeMap::new();
        for (service, id) in SERVICES {
            let method = format!("{service}.Implements");
            let answer = match self.ask(form, &method, &serde_json::Map::new(), call).await {
                Ok(answer) => answer,
                Err(Failure::Unanswered(_)) => return Ok(None),
                Err(failure) => return Err(failure.into()),
            };
            if let Err(Fault::Said { message, .. }) = reply::read::<IgnoredAny>(&answer.body)
                && message.starts_with("rpc: can't find method")
            {
                found.insert(id.to_owned(), base());
            }
        }
        Ok(Some(found).filter(|found| !found.is_empty()))
    }
}

/// The objects of a plugin that does not list them.
fn base() -> Option<Vec<String>> {
    Some(vec![".".to_owned()])
}

/// The interface of today that has the messages of this one, too.
fn of_today(id: String) -> String {
    let today = [&instance::INTERFACE, &flavor::INTERFACE];
    let today = today.into_iter().find(|it| it.older.contains(&id.as_str()));
    today.map_or(id, |today| today.id.to_owned())
}

/// The answer of a plugin that serves these objects to `Handshake.Types`.
pub(crate) fn answer_types(objects: BTreeMap<String, Vec<String>>) -> rpc::Result {
    let types = objects.into_iter().map(|(id, names)| (id, Some(names))).collect();
    rpc::done(&Types { types })
}

/// The answer of a plugin that serves these objects to `Handshake.Implements` and `Plugin.Implements`.
pub(crate) fn answer_implements(objects: &BTreeMap<String, Vec<String>>) -> rpc::Result {
    let api = |id: &String| {
        let (name, version) = id.split_once('/').unwrap_or((id, ""));
        Api { name: name.to_owned(), version: version.to_owned() }
    };
    rpc::done(&Apis { apis: Some(objects.keys().map(api).collect()) })
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Types {
    types: Objects,
}

#[derive(Serialize, Deserialize)]
struct Apis {
    #[serde(rename = "APIs")]
    apis: Option<Vec<Api>>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Api {
    name: String,
    version: String,
}

impl Apis {
    fn types(self) -> Objects {
        let apis = self.apis.unwrap_or_default().into_iter();
        apis.map(|api| (format!("{}/{}", api.name, api.version), base())).collect()
    }
}
