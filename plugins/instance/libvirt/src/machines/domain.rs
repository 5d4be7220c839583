//! What is kept with a domain of libvirt, and how one is put together.

use spi::Error;
use types::tags::Tags;
use types::{InstanceId, LogicalId};
use xmltree::{Element, ParserConfig, XMLNode};

/// The namespace of what Docker's InfraKit and this plugin keep with a domain.
pub(crate) const OURS: &str = "https://github.com/docker/infrakit";
/// Where Docker's InfraKit wrote labels by mistake.
pub(crate) const MISSPELLED: &str = "https//github.com/docker/infrakit";

/// What is kept with a domain.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Kept {
    pub(crate) tags: Tags,
    pub(crate) logical_id: Option<String>,
    /// The volumes that go with it, by pool and name: that of its boot script, and its disk.
    pub(crate) volumes: Vec<(String, String)>,
}

fn text(name: &str, text: &str) -> XMLNode {
    let mut made = Element::new(name);
    made.children.push(XMLNode::Text(text.to_owned()));
    XMLNode::Element(made)
}

fn said(element: &Element, name: &str) -> Option<String> {
    element.get_child(name).map(|it| it.get_text().unwrap_or_default().into_owned())
}

impl Kept {
    pub(crate) fn read(xml: &str) -> Result<Self, Error> {
        let whole = ParserConfig::new().trim_whitespace(false).whitespace_to_characters(true);
        let element = Element::parse_with_config(xml.as_bytes(), whole).map_err(Error::internal)?;
        let mut kept = Self { logical_id: said(&element, "logicalid"), ..Self::default() };
        for child in element.children.iter().filter_map(XMLNode::as_element) {
            match child.name.as_str() {
                "tag" => {
                    let (key, value) = (said(child, "key"), said(child, "value"));
                    kept.tags.insert(key.unwrap_or_default(), value.unwrap_or_default());
                }
                "metadata-disk" => kept.volumes.extend(said(child, "pool").zip(said(child, "volume"))),
                _ => {}
            }
        }
        Ok(kept)
    }

    pub(crate) fn element(&self) -> Element {
        let mut made = Element::new("infrakit");
        made.attributes.insert("xmlns".to_owned(), OURS.to_owned());
        made.children.extend(self.logical_id.as_ref().map(|it| text("logicalid", it)));
        for (key, value) in &self.tags {
            let mut tag = Element::new("tag");
            tag.children = vec![text("key", key), text("value", value)];
            made.children.push(XMLNode::Element(tag));
        }
        for (pool, volume) in &self.volumes {
            let mut disk = Element::new("metadata-disk");
            disk.children = vec![text("pool", pool), text("volume", volume)];
            made.children.push(XMLNode::Element(disk));
        }
        made
    }
}

/// The XML of an element, or why there is none: a few characters have no place in it.
pub(crate) fn written(element: &Element) -> Result<String, Error> {
    let mut xml = Vec::new();
    element.write(&mut xml).map_err(Error::internal)?;
    let xml = String::from_utf8(xml).map_err(Error::internal)?;
    let odd = |it: &char| it.is_control() && !['\n', '\t'].contains(it);
    match xml.chars().find(odd) {
        Some(odd) => Err(Error::invalid(format!(
            "libvirt: the properties or tags contain the control character {odd:?}, which is not allowed \
             in XML"
        ))),
        None => Ok(xml),
    }
}

/// The first element of this name, which is added if there is none.
pub(crate) fn child<'a>(element: &'a mut Element, name: &str) -> &'a mut Element {
    if element.get_child(name).is_none() {
        element.children.push(XMLNode::Element(Element::new(name)));
    }
    element.get_mut_child(name).expect("it is there")
}

/// Where a volume is on the host. libvirt's AppArmor helper grants access to paths, and skips disks of `type='volume'`.
pub(crate) enum VolumePath {
    File(String),
    Block(String),
}

/// A volume as a disk of a machine.
pub(crate) struct Drive<'a> {
    pub(crate) pool: &'a str,
    pub(crate) volume: &'a str,
    /// Its file or block device, if it has one on the host.
    pub(crate) path: Option<VolumePath>,
    /// How it is formatted, where it is written to; otherwise it is a CD.
    pub(crate) format: Option<&'a str>,
}

/// Adds to a domain what belongs to this plugin.
pub(crate) fn complete(
    domain: &mut Element,
    id: &InstanceId,
    kept: &Kept,
    logical_id: Option<&LogicalId>,
    drives: &[Drive<'_>],
) -> Result<(), Error> {
    child(domain, "name").children = vec![XMLNode::Text(id.as_str().to_owned())];
    // Two would be one for libvirt.
    domain.take_child("uuid");
    let metadata = child(domain, "metadata");
    metadata.children.retain(|it| it.as_element().is_none_or(|it| it.name != "infrakit"));
    metadata.children.push(XMLNode::Element(kept.element()));
    let devices = child(domain, "devices");
    for drive in drives {
        let (device, bus, prefix) =
            if drive.format.is_some() { ("disk", "virtio", "vd") } else { ("cdrom", "sata", "sd") };
        let taken: Vec<String> = devices
            .children
            .iter()
            .filter_map(|it| it.as_element()?.get_child("target")?.attributes.get("dev").cloned())
            .collect();
        let mut names = ('a'..='z').map(|it| format!("{prefix}{it}"));
        let target = names.find(|it| !taken.contains(it)).unwrap_or_else(|| format!("{prefix}aa"));
        let mut disk = Element::new("disk");
        let (kind, source) = match &drive.path {
            Some(VolumePath::File(path)) => ("file", vec![("file", path.as_str())]),
            Some(VolumePath::Block(path)) => ("block", vec![("dev", path.as_str())]),
            None => ("volume", vec![("pool", drive.pool), ("volume", drive.volume)]),
        };
        disk.attributes.extend([("type", kind), ("device", device)].map(|(k, v)| (k.into(), v.into())));
        let part = |name: &str, attributes: &[(&str, &str)]| {
            let mut made = Element::new(name);
            made.attributes.extend(attributes.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())));
            XMLNode::Element(made)
        };
        disk.children = vec![
            part("driver", &[("name", "qemu"), ("type", drive.format.unwrap_or("raw"))]),
            part("source", &source),
            part("target", &[("dev", &target), ("bus", bus)]),
        ];
        if drive.format.is_none() {
            disk.children.push(part("readonly", &[]));
        }
        devices.children.push(XMLNode::Element(disk));
    }
    // A logical id may be the hardware address of a member.
    if let Some(address) = logical_id.map(LogicalId::as_str).filter(|it| is_mac(it)) {
        let why = || {
            Error::invalid(format!(
                "libvirt: the logical ID {address} is a MAC address, so the domain needs an `interface` \
             element"
            ))
        };
        let interface = devices.get_mut_child("interface").ok_or_else(why)?;
        child(interface, "mac").attributes.insert("address".to_owned(), address.to_owned());
    }
    Ok(())
}

fn is_mac(text: &str) -> bool {
    let is_byte = |it: &str| it.len() == 2 && u8::from_str_radix(it, 16).is_ok();
    text.split(':').count() == 6 && text.split(':').all(is_byte)
}
