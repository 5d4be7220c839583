//! The rules of a security group, in a form in which a spec's and EC2's can be compared.
//!
//! EC2 refuses a whole request if one of its rules exists already, so each request has one rule.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::wire::{items, text};

/// Marks a security group whose declared outgoing rules have replaced EC2's default. Releases before 0.5.0 left that default in
/// place, and machines may depend on it.
pub(super) const RESTRICTED_TAG: &str = "infrakit.aws.restricted";

pub(super) struct Direction {
    pub(super) name: &'static str,
    pub(super) authorize: &'static str,
    pub(super) revoke: &'static str,
    /// The field of a listed security group.
    pub(super) listed: &'static str,
}

pub(super) const INCOMING: Direction = Direction {
    name: "incoming",
    authorize: "ec2:AuthorizeSecurityGroupIngress",
    revoke: "ec2:RevokeSecurityGroupIngress",
    listed: "IpPermissions",
};
pub(super) const OUTGOING: Direction = Direction {
    name: "outgoing",
    authorize: "ec2:AuthorizeSecurityGroupEgress",
    revoke: "ec2:RevokeSecurityGroupEgress",
    listed: "IpPermissionsEgress",
};

/// Each rule in words, such as `tcp 80 10.0.0.0/8`, with its entry for `IpPermissions`.
pub(super) type Rules = BTreeMap<String, Value>;

/// The kinds of peers: their list in a request and in a response, and the field that identifies one.
const PEERS: [(&str, &str, &str); 4] = [
    ("IpRanges", "IpRanges", "CidrIp"),
    ("Ipv6Ranges", "Ipv6Ranges", "CidrIpv6"),
    ("PrefixListIds", "PrefixListIds", "PrefixListId"),
    ("UserIdGroupPairs", "Groups", "GroupId"),
];

/// Whether the error means that a rule is already as the request wants it.
pub(super) fn is_done(code: &str) -> bool {
    matches!(code, "InvalidPermission.Duplicate" | "InvalidPermission.NotFound")
}

pub(super) fn request(group: &str, permission: &Value) -> Value {
    json!({"GroupId": group, "IpPermissions": [permission]})
}

/// What EC2 gives every new security group. The second rule exists only in a VPC with IPv6.
pub(super) fn initial_outgoing() -> Rules {
    read(
        &json!([{"IpProtocol": "-1", "IpRanges": [{"CidrIp": "0.0.0.0/0"}], "Ipv6Ranges": [{"CidrIpv6": "::/0"}]}]),
    )
}

/// One request for each rule of this one. A request of another kind stays as it is.
pub(super) fn split(input: Value) -> Vec<Value> {
    let rules = read(&input["IpPermissions"]);
    let single = |it: Value| {
        let mut input = input.clone();
        input["IpPermissions"] = json!([it]);
        input
    };
    if rules.is_empty() { vec![input] } else { rules.into_values().map(single).collect() }
}

/// The rules of a request, which may have one rule at its top level.
pub(super) fn requested(input: &Value) -> Rules {
    let mut short = input.clone();
    short["IpRanges"] = Value::from_iter(input.get("CidrIp").map(|it| json!({"CidrIp": it})));
    short["UserIdGroupPairs"] =
        Value::from_iter(input.get("SourceSecurityGroupName").map(|it| json!({"GroupName": it})));
    read(&json!([short])).into_iter().chain(read(&input["IpPermissions"])).collect()
}

/// EC2 lists a peer group by its ID, so a rule that has only the group's name cannot be found in a listing.
pub(super) fn are_comparable(rules: &Rules) -> bool {
    rules.values().flat_map(|it| items(&it["UserIdGroupPairs"])).all(|it| it.get("GroupId").is_some())
}

/// Reads the `IpPermissions` of a request or of a response. Descriptions do not distinguish rules.
pub(super) fn read(permissions: &Value) -> Rules {
    let mut rules = Rules::new();
    for permission in items(permissions) {
        let written = text(&permission["IpProtocol"]).to_lowercase();
        let protocol = match written.as_str() {
            "6" => "tcp",
            "17" => "udp",
            "1" => "icmp",
            "58" => "icmpv6",
            "-1" => "all",
            other => other,
        };
        let mut base = json!({"IpProtocol": written});
        let [from, to] = ["FromPort", "ToPort"].map(|field| {
            let port = permission[field].as_i64().or_else(|| text(&permission[field]).parse().ok());
            port.inspect(|it| base[field] = json!(it)).unwrap_or(-1)
        });
        let ports = match protocol {
            "tcp" | "udp" if from == to => format!(" {from}"),
            "tcp" | "udp" => format!(" {from}-{to}"),
            "icmp" | "icmpv6" => format!(" type {from} code {to}"),
            _ => String::new(),
        };
        for (list, listed, id) in PEERS {
            for peer in items(permission.get(list).unwrap_or(&permission[listed])) {
                let id = if peer.get(id).is_some() { id } else { "GroupName" };
                let name = text(&peer[id]);
                let name = name
                    .parse::<ipnet::IpNet>()
                    .map_or_else(|_| name.to_owned(), |it| it.trunc().to_string());
                let fields =
                    [id, "UserId", "Description"].into_iter().filter(|it| !text(&peer[it]).is_empty());
                let mut rule = base.clone();
                rule[list] = json!([Value::from_iter(fields.map(|it| (it, peer[it].clone())))]);
                rules.insert(format!("{protocol}{ports} {name}"), rule);
            }
        }
    }
    rules
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_spec_and_a_listing_name_a_rule_alike() {
        let spec = json!({"IpProtocol": "6", "FromPort": 22, "ToPort": 22, "CidrIp": "10.1.2.3/8", "IpPermissions": [
            {"IpProtocol": "-1", "FromPort": 0, "ToPort": 0, "UserIdGroupPairs": [{"GroupId": "sg-1", "Description": "a"}]},
        ]});
        let listed = json!([
            {"IpProtocol": "tcp", "FromPort": "22", "ToPort": "22", "IpRanges": [{"CidrIp": "10.0.0.0/8"}], "Groups": ""},
            {"IpProtocol": "-1", "Groups": [{"GroupId": "sg-1", "UserId": "1"}]},
        ]);
        for rules in [requested(&spec), read(&listed)] {
            assert_eq!(Vec::from_iter(rules.keys()), ["all sg-1", "tcp 22 10.0.0.0/8"]);
        }
    }

    #[test]
    fn no_request_has_two_rules() {
        let ranges = json!([{"CidrIp": "10.0.0.0/8"}, {"CidrIp": "192.0.2.0/24"}]);
        let all = split(request("sg-1", &json!({"IpProtocol": "-1", "IpRanges": ranges})));
        assert_eq!(Vec::from_iter(all.iter().map(|it| requested(it).len())), [1, 1]);
    }
}
