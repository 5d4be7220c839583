//! The console log of a machine. It is a storage volume, so that it can be read from a remote host too.

use spi::{Error, LogChunk};
use types::InstanceId;
use virt::connect::Connect;
use virt::storage_pool::StoragePool;
use virt::storage_vol::StorageVol;
use virt::stream::Stream;
use xmltree::{Element, XMLNode};

use super::host::told;

pub(crate) fn volume_of(id: &InstanceId) -> String {
    format!("{id}-console")
}

/// Creates the empty volume, and returns its path.
pub(crate) fn create(pool: &StoragePool, name: &str) -> Result<String, Error> {
    let xml = format!(
        "<volume><name>{name}</name><capacity>0</capacity><target><format type='raw'/></target></volume>"
    );
    StorageVol::create_xml(pool, &xml, 0).and_then(|it| it.get_path()).map_err(told)
}

/// Makes the domain's first serial port log to `path`. A domain without a serial port gets one.
pub(crate) fn attach(devices: &mut Element, path: &str) {
    if devices.get_child("serial").is_none() {
        let mut serial = Element::new("serial");
        serial.attributes.insert("type".to_owned(), "pty".to_owned());
        devices.children.push(XMLNode::Element(serial));
    }
    let serial = devices.get_mut_child("serial").expect("it was just added");
    serial.take_child("log");
    let mut log = Element::new("log");
    log.attributes.extend([("file", path), ("append", "on")].map(|(k, v)| (k.to_owned(), v.to_owned())));
    serial.children.push(XMLNode::Element(log));
}

pub(crate) fn next_chunk(
    host: &Connect,
    pool: &StoragePool,
    name: &str,
    cursor: &str,
) -> Result<LogChunk, Error> {
    let volume = StorageVol::lookup_by_name(pool, name).map_err(told)?;
    kit::instance_log::of_ranges(volume.get_info().map_err(told)?.capacity, cursor, |start, count| {
        let stream = Stream::new(host, 0).map_err(told)?;
        volume.download(&stream, start, count, 0).map_err(told)?;
        let (mut bytes, mut buffer) = (Vec::new(), vec![0; 64 << 10]);
        loop {
            match stream.recv(&mut buffer).map_err(told)? {
                0 => return stream.finish().map(|()| bytes).map_err(told),
                received => bytes.extend(&buffer[..received]),
            }
        }
    })
}
