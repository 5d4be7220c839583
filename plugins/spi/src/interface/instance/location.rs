//! The addresses and the zone of an instance, as part of the properties in its description.

use std::net::IpAddr;

use serde_json::{Map, Value};
use types::Description;
use types::ids::OF_CHOICE;

/// More addresses of one instance are ignored.
const MAX_ADDRESSES: usize = 16;
/// The longest DNS name. It also bounds a zone.
const MAX_NAME: usize = 253;

/// Where providers put addresses, in order of preference. Keys match in any case, with or without `_`.
const ADDRESS_KEYS: [&str; 17] = [
    "ipaddress",
    "privateipaddress",
    "privateip",
    "networkip",
    "ipv4addressprivate",
    "fixedipv4",
    "primarybackendipaddress",
    "ip",
    "publicipaddress",
    "publicip",
    "natip",
    "ipv4address",
    "accessipv4",
    "primaryipaddress",
    "globalipv6address",
    "ipv6address",
    "ipv6addresses",
];
/// The same for the zone.
const ZONE_KEYS: [&str; 3] = ["availabilityzone", "zone", "datacenter"];

/// Where an instance can be reached, and where it runs.
///
/// A plugin reports both in the properties of a description, under the keys `Addresses` and `Zone`:
///
/// ```
/// let mut properties = serde_json::json!({"Image": "debian"});
/// spi::Location::new(["10.0.0.5", "203.0.113.7"], "west-1").add_to(&mut properties);
/// assert_eq!(properties["Addresses"][0], "10.0.0.5");
/// assert_eq!(properties["Zone"], "west-1");
/// ```
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Location {
    /// IP addresses or DNS names, the preferred one first.
    pub addresses: Vec<String>,
    /// The failure domain, such as an availability zone or a host. Empty if unknown.
    pub zone: String,
}

impl Location {
    /// Drops duplicates, and everything that is neither a usable IP address nor a DNS name. Addresses end up in hosts files and SSH
    /// configurations, and a guest may choose its own.
    pub fn new(addresses: impl IntoIterator<Item = impl AsRef<str>>, zone: &str) -> Self {
        let mut usable: Vec<String> = Vec::new();
        for address in addresses.into_iter().filter_map(|it| normalized(it.as_ref())) {
            if !usable.contains(&address) && usable.len() < MAX_ADDRESSES {
                usable.push(address);
            }
        }
        let is_plain = zone.len() <= MAX_NAME && !zone.contains(char::is_control);
        Self { addresses: usable, zone: if is_plain { zone.to_owned() } else { String::new() } }
    }

    /// From all addresses that a guest has on its interfaces: IPv4 first, and no loopback address.
    pub fn of_interfaces(addresses: impl IntoIterator<Item = impl AsRef<str>>, zone: &str) -> Self {
        let parsed = addresses.into_iter().filter_map(|it| it.as_ref().parse::<IpAddr>().ok());
        let mut all: Vec<IpAddr> = parsed.filter(|it| !it.is_loopback()).collect();
        all.sort_by_key(IpAddr::is_ipv6);
        Self::new(all.iter().map(IpAddr::to_string), zone)
    }

    /// Finds a location at any depth of a provider's own description, by the keys that providers commonly use.
    pub fn found_in(properties: &Value) -> Self {
        let mut addresses = Vec::new();
        collect(properties, &ADDRESS_KEYS, &mut addresses);
        addresses.retain(|(_, text)| text.parse::<IpAddr>().is_ok());
        addresses.sort_by_key(|(rank, _)| *rank);
        let mut zones = Vec::new();
        collect(properties, &ZONE_KEYS, &mut zones);
        // Google writes a zone as a URL.
        let zone = zones.iter().min_by_key(|(rank, _)| *rank).and_then(|(_, it)| it.rsplit('/').next());
        Self::new(addresses.iter().map(|(_, text)| text), zone.unwrap_or_default())
    }

    /// The location of a listed instance. Without `Addresses` and `Zone`, it is [found in](Self::found_in) the other properties.
    /// The last resorts are a logical ID that is an IP address, and the choice of a selector as the zone.
    pub fn of(instance: &Description) -> Self {
        #[derive(serde::Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Reported {
            addresses: Vec<String>,
            #[serde(default)]
            zone: String,
        }
        let properties = instance.properties.as_ref().map_or("null", |it| it.as_json());
        let mut location = match serde_json::from_str(properties) {
            Ok(Reported { addresses, zone }) => Self::new(addresses, &zone),
            Err(_) => Self::found_in(&serde_json::from_str(properties).unwrap_or_default()),
        };
        if location.addresses.is_empty() {
            let address = instance.logical_id.as_ref().and_then(|id| id.as_str().parse::<IpAddr>().ok());
            location.addresses.extend(address.map(|it| it.to_string()));
        }
        if let Some((choice, _)) =
            instance.id.as_str().split_once(OF_CHOICE).filter(|_| location.zone.is_empty())
        {
            location.zone = choice.to_owned();
        }
        location
    }

    /// Writes the location into properties that are a JSON object.
    pub fn add_to(&self, properties: &mut Value) {
        if properties.is_null() {
            *properties = Map::new().into();
        }
        let Some(fields) = properties.as_object_mut() else { return };
        fields.insert("Addresses".to_owned(), self.addresses.clone().into());
        if !self.zone.is_empty() {
            fields.insert("Zone".to_owned(), self.zone.clone().into());
        }
    }
}

/// An address in its canonical form; none if no other machine could use it.
fn normalized(text: &str) -> Option<String> {
    let is_label = |it: &str| {
        !it.is_empty() && !it.starts_with('-') && it.bytes().all(|c| c.is_ascii_alphanumeric() || c == b'-')
    };
    match text.parse::<IpAddr>() {
        Ok(IpAddr::V4(it)) if it.is_link_local() => None,
        Ok(IpAddr::V6(it)) if it.is_unicast_link_local() => None,
        Ok(it) => (!it.is_unspecified()).then(|| it.to_string()),
        Err(_) => (text.len() <= MAX_NAME && text.split('.').all(is_label)).then(|| text.to_owned()),
    }
}

/// Adds the non-empty strings under these keys, each with the position of its key.
fn collect<'a>(value: &'a Value, keys: &[&str], found: &mut Vec<(usize, &'a str)>) {
    match value {
        Value::Array(items) => items.iter().for_each(|it| collect(it, keys, found)),
        Value::Object(fields) => {
            for (key, value) in fields {
                let plain = key.replace('_', "").to_ascii_lowercase();
                if let Some(rank) = keys.iter().position(|it| *it == plain) {
                    let values = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
                    let texts = values.iter().filter_map(Value::as_str).filter(|it| !it.is_empty());
                    found.extend(texts.map(|it| (rank, it)));
                }
                collect(value, keys, found);
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use types::Opaque;

    use super::*;

    fn located(id: &str, logical_id: Option<&str>, properties: &str) -> (String, String) {
        let location = Location::of(&Description {
            id: id.into(),
            logical_id: logical_id.map(Into::into),
            tags: Default::default(),
            properties: Some(Opaque::from_json(properties)),
            state: None,
        });
        (location.addresses.join(" "), location.zone)
    }

    #[test]
    fn foreign_plugins_are_read_by_the_keys_of_their_providers() {
        for (properties, addresses, zone) in [
            (
                r#"{"NetworkSettings":{"IPAddress":"","Networks":{"a":{"IPAddress":"172.17.0.2"}}}}"#,
                "172.17.0.2",
                "",
            ),
            (
                r#"{"PublicIpAddress":"203.0.113.7","PrivateIpAddress":"10.0.0.5","Placement":{"AvailabilityZone":"w-1a"},
                    "NetworkInterfaces":[{"PrivateIpAddress":"10.0.0.5"}]}"#,
                "10.0.0.5 203.0.113.7",
                "w-1a",
            ),
            (
                r#"{"zone":"https://x/zones/z-b","networkInterfaces":[{"accessConfigs":[{"natIP":"203.0.113.7"}],"networkIP":"10.0.0.5"}]}"#,
                "10.0.0.5 203.0.113.7",
                "z-b",
            ),
            (
                r#"{"private_ip":"10.0.0.5","ipv6_addresses":["2001:DB8::0:1"],"ip":"dhcp"}"#,
                "10.0.0.5 2001:db8::1",
                "",
            ),
            (r#"{"Addresses":[{"Type":"x"}],"Zone":5}"#, "", ""),
            ("[1]", "", ""),
        ] {
            assert_eq!(located("i", None, properties), (addresses.into(), zone.into()), "{properties}");
        }
    }

    #[test]
    fn reported_addresses_take_precedence_and_are_only_addresses() {
        let properties = r#"{"IPAddress":"10.9.9.9","Zone":"a\nb","Addresses":
            ["web.example","10.0.0.1\nProxyCommand x","-oProxyCommand","a b","0.0.0.0","fe80::1","10.0.0.2","10.0.0.2"]}"#;
        assert_eq!(located("i", None, properties), ("web.example 10.0.0.2".into(), String::new()));
    }

    #[test]
    fn the_logical_id_and_the_choice_of_a_selector_are_the_last_resort() {
        let id = format!("west/compute{OF_CHOICE}i");
        assert_eq!(located(&id, Some("10.0.0.7"), "{}"), ("10.0.0.7".into(), "west/compute".into()));
        assert_eq!(located("i", Some("db-1"), "{}"), Default::default());
    }
}
