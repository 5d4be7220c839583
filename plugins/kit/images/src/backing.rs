//! Finds disk images that keep some of their content in another file.

use std::io::{self, Read, Seek, SeekFrom};

/// The tables of VHDX have this size, and the descriptor of a VMDK is far smaller.
const BLOCK: u64 = 64 << 10;
const SECTOR: u64 = 512;
/// QEMU looks for a VMDK's parent in this many sectors after the header, wherever the header says that the descriptor is.
const VMDK_DESCRIPTOR_SECTORS: u64 = 20;
const VHDX_REGION_TABLE: u64 = 192 << 10;
const VHDX_METADATA: &[u8] = b"\x06\xa2\x7c\x8b\x90\x47\x9a\x4b\xb8\xfe\x57\x5f\x05\x0f\x88\x6e";
const VHDX_FILE_PARAMETERS: &[u8] = b"\x37\x67\xa1\xca\x36\xfa\x43\x4d\xb3\xb6\x33\xf0\xaa\x44\xe7\x6b";

pub(crate) fn little_endian(bytes: &[u8], offset: usize, length: usize) -> Option<u64> {
    Some(bytes.get(offset..offset + length)?.iter().rev().fold(0, |sum, byte| sum << 8 | u64::from(*byte)))
}

fn contains(bytes: &[u8], word: &str) -> bool {
    bytes.windows(word.len()).any(|it| it == word.as_bytes())
}

pub(crate) fn depends_on_other_file(mut file: impl Read + Seek) -> io::Result<bool> {
    let size = file.seek(SeekFrom::End(0))?;
    let mut read = |offset: u64, length: u64| {
        let mut bytes = Vec::new();
        file.seek(SeekFrom::Start(offset.min(size)))?;
        file.by_ref().take(length.min(BLOCK)).read_to_end(&mut bytes).map(|_| bytes)
    };
    let header = read(0, 2 * SECTOR)?;
    let field = |offset, length| little_endian(&header, offset, length).unwrap_or_default();
    Ok(match header.get(..4).unwrap_or_default() {
        // A backing file, or in version 3 an external data file.
        b"QFI\xfb" => field(8, 8) != 0 || field(7, 1) >= 3 && field(79, 1) & 4 != 0,
        b"QED\0" => field(16, 1) & 1 != 0,
        // Without a capacity, the descriptor names the files that have the data.
        b"KDMV" => {
            let declared = read(field(28, 8).saturating_mul(SECTOR), field(36, 8).saturating_mul(SECTOR))?;
            let descriptors = [declared, read(SECTOR, VMDK_DESCRIPTOR_SECTORS * SECTOR)?];
            field(12, 8) == 0 || descriptors.iter().any(|it| contains(it, "parentFileNameHint"))
        }
        // In VHD and in VDI, type 4 is a differencing disk.
        b"cone" => field(63, 1) == 4,
        _ if field(64, 4) == 0xbeda_107f => field(76, 4) == 4,
        b"vhdx" => {
            let Some(region) = vhdx_offset(&read(VHDX_REGION_TABLE, BLOCK)?, 16, VHDX_METADATA, 8) else {
                return Ok(false);
            };
            let Some(item) = vhdx_offset(&read(region, BLOCK)?, 32, VHDX_FILE_PARAMETERS, 4) else {
                return Ok(false);
            };
            read(region.saturating_add(item), 8)?.get(4).is_some_and(|flags| flags & 2 != 0)
        }
        _ => {
            header.starts_with(b"# Disk DescriptorFile")
                || !header.contains(&0) && contains(&header, "createType")
        }
    })
}

/// Entries of 32 bytes start at `first`. Each has a GUID, and then an offset of `length` bytes.
fn vhdx_offset(table: &[u8], first: usize, guid: &[u8], length: usize) -> Option<u64> {
    little_endian(table.get(first..)?.chunks(32).find(|it| it.starts_with(guid))?, guid.len(), length)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_field_of_each_image_makes_it_dependent() {
        let table = VHDX_REGION_TABLE as usize;
        let images: [&[(usize, &[u8])]; 8] = [
            &[(0, b"QFI\xfb\0\0\0\x03"), (14, &[2])],
            &[(0, b"QFI\xfb\0\0\0\x03"), (79, &[4])],
            &[(0, b"QED\0"), (16, &[1])],
            &[(0, b"KDMV"), (13, &[8]), (600, b"parentFileNameHint")],
            &[(0, b"KDMV"), (13, &[8]), (13, &[0])],
            &[(0, b"conectix"), (63, &[4])],
            &[(64, b"\x7f\x10\xda\xbe"), (76, &[4])],
            &[
                (0, b"vhdxfile"),
                (table + 48, VHDX_METADATA),
                (table + 65, &[1]),
                (288, VHDX_FILE_PARAMETERS),
                (305, &[1]),
                (516, &[2]),
            ],
        ];
        for fields in images {
            let (mut image, mut verdicts) = (vec![0; 2 * table], Vec::new());
            for (at, bytes) in fields {
                image[*at..at + bytes.len()].copy_from_slice(bytes);
                verdicts.push(depends_on_other_file(io::Cursor::new(&image)).unwrap());
            }
            assert!(verdicts.ends_with(&[false, true]), "{fields:?}");
        }
    }
}
