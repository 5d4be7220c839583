//! Boot data as an ISO 9660 image. cloud-init reads this format, and LinuxKit's metadata service reads no other.

use std::io::Cursor;
use std::sync::Arc;

use hadris_iso::read::PathSeparator;
use hadris_iso::write::options::{CreationFeatures, IsoFormatOptions};
use hadris_iso::write::{File, InputFiles, IsoImageWriter};
use kit::boot;
use spi::Error;

/// An ISO image with `user-data` and `meta-data` for cloud-init. The file `config` has the unchanged text, as in Docker's
/// InfraKit.
pub fn user_data(id: &str, host_name: &str, init: &str) -> Result<Vec<u8>, Error> {
    let (meta_data, user_data) = (boot::meta_data(id, host_name), boot::user_data(init));
    let files = [("config", init), ("meta-data", &meta_data), ("user-data", &user_data)];
    let file = |(name, text): (&str, &str)| File::File {
        name: Arc::new(name.to_owned()),
        contents: text.as_bytes().to_vec(),
    };
    let files = InputFiles {
        path_separator: PathSeparator::ForwardSlash,
        files: files.into_iter().map(file).collect(),
    };
    let options = IsoFormatOptions {
        // cloud-init finds the volume by this label.
        volume_name: "CIDATA".to_owned(),
        system_id: None,
        volume_set_id: None,
        publisher_id: None,
        preparer_id: None,
        application_id: None,
        sector_size: 2048,
        path_separator: PathSeparator::ForwardSlash,
        features: CreationFeatures::extensions(),
        strict_charset: false,
    };
    let mut image = Cursor::new(Vec::new());
    IsoImageWriter::create(&mut image, files, options).map_err(Error::internal)?;
    Ok(image.into_inner())
}
