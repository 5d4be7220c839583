//! What distinguishes one resource type from another, and how its properties are read.

use async_trait::async_trait;
use serde_json::{Map, Value};
use spi::Error;
use types::problem::excerpt;
use types::problem::nearest;
use types::tags::{self as names, Tags};
use types::{Opaque, RunStatus};

use super::rules::{self, Rules};
use crate::account::Account;
use crate::errors::Failure;
use crate::shapes::{self, none_of, problem};
use crate::tags;

/// A resource type.
pub(crate) struct Definition {
    pub(crate) subtype: &'static str,
    pub(crate) create: &'static str,
    pub(super) uniqueness: Uniqueness,
    pub(crate) steps: &'static [Step],
    /// Replacing such a resource would lose what it stores.
    pub(crate) holds_data: bool,
    pub(super) service: &'static dyn Service,
}

/// What keeps AWS from creating a second resource for a repeated request.
pub(super) enum Uniqueness {
    /// `ClientToken`: class A.
    Token,
    /// The name in this field, with the error code for a taken name: class B.
    Name(&'static str, &'static str),
    /// A fixed address range, with the error code for an overlap: class B.
    Range(&'static str),
    /// Nothing: class C.
    None,
}

impl Uniqueness {
    /// The error code that a repeated request may get.
    pub(super) fn conflict(&self) -> Option<&'static str> {
        match self {
            Self::Token => Some("IdempotentParameterMismatch"),
            Self::Name(_, code) | Self::Range(code) => Some(code),
            Self::None => None,
        }
    }
}

/// A request that follows the creation.
pub(crate) struct Step {
    pub(crate) property: &'static str,
    pub(crate) operation: &'static str,
    /// The field that names the new resource.
    pub(crate) target: &'static str,
}

/// A resource as its service lists it.
pub(super) struct Resource {
    pub(super) id: String,
    pub(super) tags: Tags,
    pub(super) properties: Value,
    pub(super) status: RunStatus,
}

/// The calls that differ between types.
#[async_trait]
pub(super) trait Service: Sync {
    /// Adds the tags, and what else the type needs, to the creating request. A name is set already.
    fn complete(&self, input: &mut Value, tags: &Tags);

    /// Adds what the plugin's options decide to the creating request.
    fn apply_options(&self, _: &Account, _input: &mut Value) {}

    /// Adjusts a follow-up request, which is the `number`th of its resource.
    fn complete_step(&self, _input: &mut Value, _number: usize) {}

    async fn before_create(&self, _: &Account, _name: &str, _: &Tags) -> Result<(), Error> {
        Ok(())
    }

    /// The ID in the response of the creating request, unless the ID is the name.
    fn created_id<'a>(&self, _response: &'a Value) -> Option<&'a str> {
        None
    }

    /// What follow-up requests call the resource with this ID.
    fn name_of<'a>(&self, id: &'a str) -> &'a str {
        id
    }

    /// The name that a new resource cannot have while this one exists.
    fn unique_name<'a>(&self, resource: &'a Resource) -> &'a str {
        &resource.id
    }

    /// The resources that are not being deleted.
    async fn list(&self, account: &Account) -> Result<Vec<Resource>, Error>;

    /// The tags of a resource in any namespace.
    async fn tags_of(&self, account: &Account, id: &str) -> Result<Tags, Failure> {
        let found = self.list(account).await?.into_iter().find(|it| it.id == id);
        found.map(|it| it.tags).ok_or_else(|| Failure::unlisted(id))
    }

    async fn tag(&self, account: &Account, id: &str, tags: &Tags) -> Result<(), Failure>;

    /// Deletes a resource, after detaching what would prevent that.
    async fn delete(&self, account: &Account, id: &str) -> Result<(), Failure>;
}

/// Checked properties.
pub(crate) struct Requests {
    pub(super) create: Value,
    pub(super) steps: Vec<(&'static Step, Value)>,
    pub(super) tags: Tags,
}

impl Requests {
    /// The rules of a security group in one direction. `None` if the properties leave that direction alone.
    pub(super) fn rules(&self, direction: &rules::Direction) -> Option<Rules> {
        let inputs = Vec::from_iter(
            self.steps.iter().filter(|it| it.0.operation == direction.authorize).map(|it| &it.1),
        );
        (!inputs.is_empty()).then(|| inputs.into_iter().flat_map(rules::requested).collect())
    }

    /// The requests that follow the creation of the resource with this name.
    pub(super) fn follow_ups(&self, name: &str) -> Vec<(&'static str, Value)> {
        let mut all = Vec::new();
        for (step, input) in &self.steps {
            let mut input = input.clone();
            input[step.target] = name.into();
            all.extend(rules::split(input).into_iter().map(|it| (step.operation, it)));
        }
        if let Some(wanted) = self.rules(&rules::OUTGOING) {
            let unwanted =
                rules::initial_outgoing().into_iter().filter(|(rule, _)| !wanted.contains_key(rule));
            all.extend(unwanted.map(|(_, it)| (rules::OUTGOING.revoke, rules::request(name, &it))));
        }
        all
    }
}

impl Definition {
    pub(crate) fn deduplicates(&self) -> bool {
        self.uniqueness.conflict().is_some()
    }

    /// Only EC2 generates IDs. Elsewhere, the ID follows from the name.
    pub(super) fn reuses_ids(&self) -> bool {
        !self.create.starts_with("ec2:")
    }

    /// The property with the creating request, such as `CreateVpcInput`.
    pub(crate) fn input_name(&self) -> String {
        let (service, action) = self.create.split_once(':').unwrap_or_default();
        // The offline check recognizes a type by this name, and classic load balancers have the same action.
        format!("{action}{}Input", if service == "elbv2" { "V2" } else { "" })
    }

    pub(super) fn name_in<'a>(&self, input: &'a Value) -> Option<&'a str> {
        let Uniqueness::Name(field, _) = self.uniqueness else { return None };
        input[field].as_str().filter(|it| !it.is_empty())
    }

    /// Fills in the name or the token, and the tags. A name in the properties is kept, and a logical ID comes next.
    pub(super) fn complete(&self, input: &mut Value, generated_name: &str, token: &str, tags: &Tags) {
        match self.uniqueness {
            Uniqueness::Token => input["ClientToken"] = token.into(),
            Uniqueness::Name(field, _) if self.name_in(input).is_none() => {
                input[field] = tags.get(names::LOGICAL_ID).map_or(generated_name, String::as_str).into();
            }
            Uniqueness::Name(..) | Uniqueness::Range(_) | Uniqueness::None => {}
        }
        self.service.complete(input, tags);
    }

    pub(crate) fn read(&self, properties: &Opaque) -> Result<Requests, Error> {
        let written: Option<Map<String, Value>> = serde_json::from_str(properties.as_json())
            .map_err(|_| Error::invalid(format!("aws: the properties of {} must be a map", self.subtype)))?;
        let (input_name, mut problems) = (self.input_name(), Vec::new());
        let mut written = written.unwrap_or_default();
        let mut take = |name: &str| {
            let key = written.keys().find(|it| it.eq_ignore_ascii_case(name)).cloned();
            key.and_then(|it| written.remove(&it)).unwrap_or_default()
        };
        let create = shapes::normalize(self.create, &take(&input_name), &input_name, &mut problems);
        let tags: Option<Tags> = serde_json::from_value(take("Tags")).unwrap_or_else(|_| {
            problems.push(problem("Tags", "the value has the wrong type", "write a map of strings"));
            None
        });
        let mut steps = Vec::new();
        for step in self.steps {
            let inputs = match take(step.property) {
                Value::Null => Vec::new(),
                Value::Array(all) => all
                    .into_iter()
                    .zip(0..)
                    .map(|(it, at)| (it, format!("{}[{at}]", step.property)))
                    .collect(),
                one => vec![(one, step.property.to_owned())],
            };
            for (input, path) in inputs {
                let mut input = shapes::normalize(step.operation, &input, &path, &mut problems);
                if input.is_object() {
                    input[step.target] = "".into();
                    self.service.complete_step(&mut input, steps.len());
                    shapes::require(step.operation, &input, &path, &mut problems);
                    steps.push((step, input));
                }
            }
        }
        let known: Vec<&str> = [input_name.as_str(), "Tags"]
            .into_iter()
            .chain(self.steps.iter().map(|it| it.property))
            .collect();
        for name in written.keys().take(types::problem::MAX_PROBLEMS) {
            let remedy = nearest(name, &known)
                .map_or_else(|| format!("use {}", known.join(", ")), |it| format!("did you mean `{it}`?"));
            problems.push(problem(
                name,
                format!("unknown field `{}` for {}", excerpt(name), self.subtype),
                remedy,
            ));
        }
        let tags = tags.unwrap_or_default();
        tags::check(&tags, tags::RESERVED, &mut problems);
        none_of(std::mem::take(&mut problems))?;

        let mut completed = create.clone();
        self.complete(&mut completed, "name", "token", &tags);
        shapes::require(self.create, &completed, &input_name, &mut problems);
        let has_range = ["CidrBlock", "Ipv6CidrBlock"].iter().any(|it| create.get(it).is_some());
        if matches!(self.uniqueness, Uniqueness::Range(_)) && !has_range {
            let what = "a fixed address range is required, because it keeps a repeated request from creating a second subnet";
            problems.push(problem(
                &format!("{input_name}.CidrBlock"),
                what,
                "write a range such as 10.0.1.0/24",
            ));
        }
        none_of(problems).map(|()| Requests { create, steps, tags })
    }
}

/// Adds tags to a request's list of `{Key, Value}`, and keeps its other entries.
pub(super) fn add_tags(list: &mut Value, tags: &Tags, extra: Option<(&str, Value)>) {
    let others = crate::wire::items(list)
        .iter()
        .filter(|it| !it["Key"].as_str().is_some_and(|key| tags.contains_key(key)));
    let mut all: Vec<Value> = others.cloned().collect();
    for mut tag in tags::list(tags).as_array().cloned().unwrap_or_default() {
        extra.iter().for_each(|(field, value)| tag[field] = value.clone());
        all.push(tag);
    }
    *list = all.into();
}

/// The result of a read about one listed resource; none if the resource was deleted in between.
pub(super) fn if_found(result: Result<Value, Failure>) -> Result<Option<Value>, Error> {
    match result {
        Err(it) if it.is_not_found() => Ok(None),
        result => Ok(Some(result?)),
    }
}
