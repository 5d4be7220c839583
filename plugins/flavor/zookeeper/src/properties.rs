//! The properties of a group and its members, and everything that can be wrong with them.

use std::collections::BTreeSet;
use std::net::IpAddr;

use schemars::JsonSchema;
use serde::Deserialize;
use spi::Error;
use types::{Allocation, Opaque};

/// The settings for a ZooKeeper ensemble. The group's `LogicalIDs` must be an odd number of IP addresses.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct RawProperties {
    /// The role of the servers. Only `member`, a voting member, is supported.
    #[schemars(extend("enum" = ["member", null], "default" = "member"))]
    r#type: Option<String>,
    /// Runs ZooKeeper in a Docker container on each machine instead of as a system package. The machine image
    /// must include Docker Engine.
    #[schemars(extend("default" = false))]
    use_docker: Option<bool>,
    /// The password of ZooKeeper's superuser. If set, the plugin adds and removes ZooKeeper servers when you
    /// change the list in `Allocation.LogicalIDs`. By default there is no password, and the ensemble's
    /// membership cannot be changed.
    #[schemars(length(min = 1))]
    password: Option<String>,
}

/// Properties that are right by themselves.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Properties {
    pub(crate) in_docker: bool,
    /// Of the superuser. Without it, nobody may change the ensemble.
    pub(crate) password: Option<String>,
}

impl Properties {
    pub(crate) fn read(properties: &Opaque) -> Result<Self, Error> {
        let written = match properties.is_null() {
            true => RawProperties::default(),
            false => spi::properties::read_opaque::<RawProperties>("zookeeper properties", properties)?,
        };
        match written.r#type.as_deref() {
            None | Some("member") => {}
            Some(other) => {
                return Err(Error::invalid(format!(
                    "zookeeper: Type: unknown type `{other}`; write `member`, or omit the field"
                )));
            }
        }
        if written.password.as_deref() == Some("") {
            return Err(Error::invalid(
                "zookeeper: Password: must not be empty; set a password, or omit the field",
            ));
        }
        Ok(Self { in_docker: written.use_docker.unwrap_or_default(), password: written.password })
    }
}

/// The addresses of the members, in the order in which they are declared.
pub(crate) fn members(allocation: &Allocation) -> Result<Vec<IpAddr>, Error> {
    let Allocation::LogicalIds(ids) = allocation else {
        return Err(Error::invalid(
            "zookeeper: LogicalIDs: required, because members find each other by fixed addresses; write \
             the IP addresses of 1, 3 or 5 machines",
        ));
    };
    let (mut members, mut wrong) = (Vec::new(), Vec::new());
    let mut seen = BTreeSet::new();
    for id in ids.iter() {
        match id.as_str().parse::<IpAddr>() {
            Err(_) => wrong
                .push(format!("`{id}` is not an IP address; write the member's IP address without a port")),
            Ok(address) if !seen.insert(address) => {
                wrong.push(format!("{id} is repeated; every member needs its own address"));
            }
            Ok(address) => members.push(address),
        }
    }
    if ids.len().is_multiple_of(2) {
        let (count, less, more) = (ids.len(), ids.len().saturating_sub(1), ids.len() + 1);
        wrong.push(format!(
            "the number of members must be odd, because {count} members tolerate no more failures than \
             {less}; write {less} or {more} addresses"
        ));
    }
    match wrong.is_empty() {
        true => Ok(members),
        false => Err(Error::invalid(format!("zookeeper: LogicalIDs: {}", wrong.join("; ")))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(properties: &str) -> Result<Properties, Error> {
        Properties::read(&Opaque::from_json(properties))
    }

    #[test]
    fn the_properties_of_dockers_infrakit_are_read_as_they_are() {
        let of = |in_docker, password: Option<&str>| Properties {
            in_docker,
            password: password.map(str::to_owned),
        };
        for (properties, expected) in [
            (r#"{"Type":"member"}"#, of(false, None)),
            (r#"{"Type":"member","UseDocker":true}"#, of(true, None)),
            (r#"{"type":"member","usedocker":false,"Password":"x"}"#, of(false, Some("x"))),
            ("{}", of(false, None)),
            ("null", of(false, None)),
        ] {
            assert_eq!(read(properties), Ok(expected), "{properties}");
        }
        for (properties, said) in [
            (r#"{"Type":"observer"}"#, "Type: unknown type `observer`; write `member`"),
            (r#"{"Password":""}"#, "Password: must not be empty"),
            (r#"{"UseDocker":"yes"}"#, "UseDocker: invalid type"),
            (r#"{"UseDoker":true}"#, "did you mean `UseDocker`?"),
        ] {
            let error = read(properties).expect_err(properties);
            assert!(error.message.contains(said), "{properties}: {error}");
        }
    }

    #[test]
    fn the_members_are_an_odd_number_of_addresses() {
        let of = |ids: &[&str]| members(&Allocation::LogicalIds(ids.iter().map(|id| (*id).into()).collect()));
        assert_eq!(of(&["10.0.0.2", "10.0.0.1", "fd00::1"]).map(|it| it.len()), Ok(3));
        assert_eq!(of(&["10.0.0.1"]).map(|it| it.len()), Ok(1));
        for (ids, said) in [
            (&["10.0.0.1", "10.0.0.2"][..], "2 members tolerate no more failures than 1; write 1 or 3"),
            (&["10.0.0.1", "10.0.0.2", "10.0.0.1"], "10.0.0.1 is repeated"),
            (&["fd00::1", "fd00::2", "fd00:0::1"], "fd00:0::1 is repeated"),
            (&["zk-1"], "`zk-1` is not an IP address"),
            (&["10.0.0.1:2181"], "write the member's IP address without a port"),
        ] {
            let error = of(ids).expect_err(said);
            assert!(error.message.contains(said), "{ids:?}: {error}");
        }
        let error = members(&Allocation::Size(3)).expect_err("nobody has an address");
        assert!(error.message.contains("write the IP addresses of 1, 3 or 5 machines"), "{error}");
    }
}
