//! Gives a machine its boot image. The libvirt host may be another machine, so each file is uploaded as a volume. The volumes
//! belong to one machine and are deleted with it, so the host needs no pruning.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use images::Image;
use kit::state::failed;
use spi::Error;
use types::InstanceId;
use virt::connect::Connect;
use virt::storage_pool::StoragePool;
use virt::storage_vol::StorageVol;
use virt::stream::Stream;
use xmltree::{Element, XMLNode};

use super::domain::child;
use super::host::told;

/// The limit of a stream message in older versions of libvirt is just below 256 KiB.
const CHUNK_SIZE: usize = 128 << 10;

/// What a volume of a boot image contains.
#[derive(Clone, Copy)]
pub(crate) enum Part {
    Kernel,
    Initrd,
    Root,
    Iso,
}

impl Part {
    pub(crate) const ALL: [Self; 4] = [Self::Kernel, Self::Initrd, Self::Root, Self::Iso];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Kernel => "kernel",
            Self::Initrd => "initrd",
            Self::Root => "root",
            Self::Iso => "iso",
        }
    }

    pub(crate) fn volume(self, id: &InstanceId) -> String {
        format!("{id}-{}", self.name())
    }

    pub(crate) fn file(self, image: &Image) -> Option<&Path> {
        match self {
            Self::Kernel => image.kernel.as_deref(),
            Self::Initrd => image.initrd.as_deref(),
            Self::Root => image.disk.as_ref().map(|it| it.path.as_path()),
            Self::Iso => image.iso.as_deref(),
        }
    }
}

/// Creates a volume with `size` bytes of content.
pub(crate) fn upload(
    host: &Connect,
    pool: &StoragePool,
    name: &str,
    size: u64,
    mut content: impl Read,
) -> Result<(), Error> {
    let xml = format!(
        "<volume><name>{name}</name><capacity>{size}</capacity><target><format type='raw'/></target></volume>"
    );
    let volume = StorageVol::create_xml(pool, &xml, 0).map_err(told)?;
    let stream = Stream::new(host, 0).map_err(told)?;
    volume.upload(&stream, 0, size, 0).map_err(told)?;
    let mut chunk = vec![0; CHUNK_SIZE];
    loop {
        let read = content
            .read(&mut chunk)
            .map_err(|error| Error::internal(format!("libvirt: cannot upload {name}: {error}")))?;
        if read == 0 {
            return stream.finish().map_err(told);
        }
        let mut left = &chunk[..read];
        while !left.is_empty() {
            left = &left[stream.send(left).map_err(told)?..];
        }
    }
}

pub(crate) fn upload_file(host: &Connect, pool: &StoragePool, name: &str, path: &Path) -> Result<(), Error> {
    let file = File::open(path).map_err(|error| failed(path, error))?;
    upload(host, pool, name, file.metadata().map_err(|error| failed(path, error))?.len(), file)
}

/// Sets an element of the domain's `os`, such as `kernel`.
pub(crate) fn set_os(domain: &mut Element, name: &str, text: &str) {
    child(child(domain, "os"), name).children = vec![XMLNode::Text(text.to_owned())];
}

/// Sets the command line, or lets the firmware boot the image's CD, which libvirt does not do by default. A boot order in the
/// domain's own XML stays.
pub(crate) fn set_boot_options(domain: &mut Element, image: &Image) {
    if image.kernel.is_some() {
        return set_os(domain, "cmdline", &image.cmdline);
    }
    let has_order = |it: &Element| it.get_child("boot").is_some();
    let devices_have_order =
        child(domain, "devices").children.iter().filter_map(XMLNode::as_element).any(has_order);
    let os = child(domain, "os");
    if image.disk.is_none() && !devices_have_order && !has_order(os) {
        child(os, "boot").attributes.insert("dev".to_owned(), "cdrom".to_owned());
    }
}
