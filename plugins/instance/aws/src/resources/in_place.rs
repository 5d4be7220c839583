//! Changes without a replacement: tags, the rules of a security group, and the size of a volume.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use ipnet::IpNet;
use serde_json::{Value, json};
use spi::{Call, ChangeMethod, Error, InstanceSpec, Instances, Reconfigure};
use types::InstanceId;
use types::tags::Tags;

use super::Resources;
use super::definition::{Definition, Requests, Uniqueness};
use super::rules::{self, INCOMING, OUTGOING, Rules};
use crate::tags;
use crate::wire::{items, text};

/// The resource types by their names.
#[derive(Default)]
pub(crate) struct Changes(pub(crate) BTreeMap<&'static str, Arc<Resources>>);

/// A difference from the spec, and the request that corrects it.
type Correction = (String, &'static str, Value);

#[async_trait]
impl Reconfigure for Changes {
    async fn plan_change(
        &self,
        subtype: &str,
        from: &InstanceSpec,
        to: &InstanceSpec,
    ) -> Result<ChangeMethod, Error> {
        let Some(resources) = self.0.get(subtype) else { return Ok(ChangeMethod::DestroyFirst) };
        let (Ok(from), to) = (resources.requests(from), resources.requests(to)?) else {
            return Ok(ChangeMethod::DestroyFirst);
        };
        if subtype == "ec2-subnet" && from.create != to.create {
            resources.check_range(&to.create).await?;
        }
        let coexist = can_coexist(resources.shared.definition, &from, &to);
        Ok(match can_change(subtype, from, &to) {
            true => ChangeMethod::InPlace,
            false if coexist => ChangeMethod::CreateFirst,
            false => ChangeMethod::DestroyFirst,
        })
    }

    async fn reconfigure(
        &self,
        subtype: &str,
        instance: &InstanceId,
        from: &InstanceSpec,
        to: &InstanceSpec,
        _: &Call,
    ) -> Result<(), Error> {
        let resources = self.0.get(subtype).ok_or_else(|| {
            Error::invalid(format!(
                "`{instance}` cannot change in place, because the plugin does not support \
                 that for the resource type `{subtype}`"
            ))
        })?;
        let result =
            resources.change(instance.as_str(), &resources.requests(from)?, &resources.requests(to)?).await;
        resources.shared.inventory.listing.invalidate();
        result
    }

    async fn drift(
        &self,
        subtype: &str,
        instance: &InstanceId,
        spec: &InstanceSpec,
    ) -> Result<Vec<String>, Error> {
        let Some(resources) = self.0.get(subtype) else { return Ok(Vec::new()) };
        let (wanted, all) = (resources.requests(spec)?, resources.describe(&Tags::new(), true).await?);
        let listed = all.iter().find(|it| it.id == *instance).ok_or_else(|| unlisted(instance.as_str()))?;
        let actual = listed
            .properties
            .as_ref()
            .and_then(|it| serde_json::from_str(it.as_json()).ok())
            .unwrap_or_default();
        let tags = wanted.tags.iter().filter(|(key, it)| listed.tags.get(*key) != Some(it));
        let rules = correct_rules(instance.as_str(), &actual, &wanted, &wanted).into_iter().map(|it| it.0);
        Ok(rules
            .chain(tags.map(|(key, _)| format!("the tag `{key}` is missing or has another value")))
            .collect())
    }
}

fn unlisted(id: &str) -> Error {
    Error::not_found(format!("{id} is not listed by AWS"))
}

fn can_change(subtype: &str, mut from: Requests, to: &Requests) -> bool {
    if subtype == "ec2-volume" && to.create["Size"].as_u64() > from.create["Size"].as_u64() {
        from.create["Size"] = to.create["Size"].clone();
    }
    let has_same_steps = from.follow_ups("") == to.follow_ups("");
    let has_rules = subtype == "ec2-securitygroup"
        && [INCOMING, OUTGOING].iter().flat_map(|it| to.rules(it)).all(|it| rules::are_comparable(&it));
    let can_tag = subtype.starts_with("ec2-") || from.tags.keys().all(|it| to.tags.contains_key(it));
    from.create == to.create && (has_same_steps || has_rules) && can_tag
}

fn can_coexist(definition: &Definition, from: &Requests, to: &Requests) -> bool {
    let differ = |field: &str| from.create[field] != to.create[field];
    let range = |it: &Requests| it.create["CidrBlock"].as_str()?.parse::<IpNet>().ok();
    let is_in_other_vpc = differ("VpcId") && [from, to].iter().all(|it| it.create["VpcId"].is_string());
    match definition.uniqueness {
        _ if is_in_other_vpc => true,
        Uniqueness::Name(field, _) => to.create[field].is_null() || differ(field),
        Uniqueness::Range(_) => {
            to.create["Ipv6CidrBlock"].is_null()
                && range(from)
                    .zip(range(to))
                    .is_some_and(|(old, new)| !old.contains(&new) && !new.contains(&old))
        }
        // A VPC has one gateway, and a subnet has one route table.
        Uniqueness::Token | Uniqueness::None => {
            !["ec2-internetgateway", "ec2-routetable"].contains(&definition.subtype)
        }
    }
}

/// Missing rules come first, so that traffic which both specs allow is never blocked.
fn correct_rules(id: &str, actual: &Value, from: &Requests, to: &Requests) -> Vec<Correction> {
    let (mut missing, mut surplus) = (Vec::new(), Vec::new());
    let keeps_default = !tags::read(&actual["TagSet"]).contains_key(rules::RESTRICTED_TAG);
    let initial_ipv4 = Rules::from_iter(rules::initial_outgoing().pop_first());
    for (direction, initial) in [(INCOMING, Rules::new()), (OUTGOING, initial_ipv4)] {
        // A direction that has left the spec returns to what a new security group has.
        let wanted = to.rules(&direction).or_else(|| from.rules(&direction).map(|_| initial));
        let Some(wanted) = wanted.filter(rules::are_comparable) else { continue };
        let mut listed = rules::read(&actual[direction.listed]);
        if let Some(before) =
            from.rules(&direction).filter(|_| keeps_default && direction.name == OUTGOING.name)
        {
            let default = rules::initial_outgoing();
            listed.retain(|it, _| {
                !default.contains_key(it) || before.contains_key(it) || wanted.contains_key(it)
            });
        }
        for (these, others, list, fault, operation) in [
            (&wanted, &listed, &mut missing, "missing", direction.authorize),
            (&listed, &wanted, &mut surplus, "not in the spec", direction.revoke),
        ] {
            for (rule, it) in these.iter().filter(|(rule, _)| !others.contains_key(*rule)) {
                list.push((
                    format!("the {} rule `{rule}` is {fault}", direction.name),
                    operation,
                    rules::request(id, it),
                ));
            }
        }
    }
    [missing, surplus].concat()
}

impl Resources {
    /// With all tags that the spec gives the resource.
    fn requests(&self, spec: &InstanceSpec) -> Result<Requests, Error> {
        let mut requests = self.shared.definition.read(&spec.properties)?;
        requests.tags.extend(spec.tags.clone().into_iter().chain(self.shared.account.namespace.clone()));
        tags::checked(&requests.tags)?;
        Ok(requests)
    }

    async fn change(&self, id: &str, from: &Requests, to: &Requests) -> Result<(), Error> {
        let (account, definition) = (&self.shared.account, self.shared.definition);
        let all = definition.service.list(account).await?;
        let found = all.iter().find(|it| it.id == id).ok_or_else(|| unlisted(id))?;
        account.check_namespace(id, &found.tags)?;
        let actual = &found.properties;
        let mut requests =
            Vec::from_iter(correct_rules(id, actual, from, to).into_iter().map(|it| (it.1, it.2)));
        if definition.subtype == "ec2-volume"
            && to.create["Size"].as_u64() > text(&actual["Size"]).parse().ok()
        {
            requests.push(("ec2:ModifyVolume", json!({"VolumeId": id, "Size": to.create["Size"]})));
        }
        let removed = Vec::from_iter(
            from.tags.keys().filter(|it| !to.tags.contains_key(*it)).map(|it| json!({"Key": it})),
        );
        requests.extend(
            (!removed.is_empty()).then(|| ("ec2:DeleteTags", json!({"Resources": [id], "Tags": removed}))),
        );
        for (operation, input) in requests {
            if let Err(failure) = account.api.call(operation, input).await
                && !rules::is_done(&failure.code)
            {
                return Err(failure.error);
            }
        }
        let mut tags = to.tags.clone();
        if from.rules(&OUTGOING).is_none() && to.rules(&OUTGOING).is_some() {
            tags.insert(rules::RESTRICTED_TAG.to_owned(), "true".to_owned());
        }
        Ok(definition.service.tag(account, id, &tags).await?)
    }

    /// EC2 would refuse the new subnet only after the old one is gone.
    async fn check_range(&self, input: &Value) -> Result<(), Error> {
        let Some(written) = input["CidrBlock"].as_str() else { return Ok(()) };
        let invalid = |why: String| Error::invalid(format!("CreateSubnetInput.CidrBlock: {written} {why}"));
        let range = written.parse::<IpNet>().ok().filter(|it| (16..=28).contains(&it.prefix_len()));
        let range = range.ok_or_else(|| invalid("is not an address range from /16 to /28".to_owned()))?;
        let response =
            self.shared.account.api.call("ec2:DescribeVpcs", json!({"VpcIds": [input["VpcId"]]})).await?;
        let vpc = &response["VpcSet"][0];
        let mut blocks =
            items(&vpc["CidrBlockAssociationSet"]).iter().chain([vpc]).map(|it| text(&it["CidrBlock"]));
        match blocks.any(|it| it.parse::<IpNet>().is_ok_and(|it| it.contains(&range))) {
            true => Ok(()),
            false => Err(invalid(format!("is outside its VPC, which has {}", text(&vpc["CidrBlock"])))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_of_an_earlier_release_keeps_the_default_outgoing_rule() {
        let rule = |range| json!({"IpProtocol": "-1", "IpRanges": [{"CidrIp": range}]});
        let spec = json!({
            "CreateSecurityGroupInput": {"Description": "d"},
            "AuthorizeSecurityGroupEgressInput": {"IpPermissions": [rule("10.0.0.0/8")]},
        });
        let definition = super::super::all().find(|it| it.subtype == "ec2-securitygroup").expect("the type");
        let spec = definition.read(&types::Opaque::from_json(spec.to_string())).expect("valid properties");
        for (tag, corrections) in [("other", 0), (rules::RESTRICTED_TAG, 1)] {
            let rules = [rule("10.0.0.0/8"), rule("0.0.0.0/0")];
            let actual = json!({"IpPermissionsEgress": rules, "TagSet": [{"Key": tag, "Value": "true"}]});
            assert_eq!(correct_rules("sg-1", &actual, &spec, &spec).len(), corrections);
        }
    }

    #[test]
    fn a_successor_is_created_first_unless_it_needs_the_name_or_the_addresses() {
        let subnet = |vpc, range| json!({"CreateSubnetInput": {"VpcId": vpc, "CidrBlock": range}});
        let group = |name| json!({"CreateSecurityGroupInput": {"Description": "d", "GroupName": name}});
        for (subtype, from, to, expected) in [
            ("ec2-subnet", subnet("a", "10.0.0.0/24"), subnet("a", "10.0.1.0/24"), true),
            ("ec2-subnet", subnet("a", "10.0.0.0/24"), subnet("a", "10.0.0.0/23"), false),
            ("ec2-subnet", subnet("a", "10.0.0.0/24"), subnet("b", "10.0.0.0/24"), true),
            ("ec2-securitygroup", group("a"), group("a"), false),
            ("ec2-securitygroup", group("a"), group("b"), true),
        ] {
            let definition = super::super::all().find(|it| it.subtype == subtype).expect("the type");
            let read = |it: &Value| {
                definition.read(&types::Opaque::from_json(it.to_string())).expect("valid properties")
            };
            assert_eq!(can_coexist(definition, &read(&from), &read(&to)), expected, "{from} to {to}");
        }
    }
}
