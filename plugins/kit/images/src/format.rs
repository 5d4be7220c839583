//! What the header of an image file says about its format and its size.

use crate::backing::little_endian;
use crate::source::{Defect, Role};

/// All headers that are read here lie within this many bytes.
pub(crate) const HEADER_SIZE: usize = 36 << 10;
/// The largest limit of any architecture that Linux supports.
const MAX_CMDLINE: u64 = 4096;
const ISO_DESCRIPTOR: usize = 16 * 2048;

/// The format of a disk image, by QEMU's name for it.
pub(crate) fn of_disk(header: &[u8]) -> &'static str {
    let formats: [(&[u8], _); 4] =
        [(b"QFI\xfb", "qcow2"), (b"KDMV", "vmdk"), (b"conectix", "vpc"), (b"vhdxfile", "vhdx")];
    formats.into_iter().find(|(magic, _)| header.starts_with(magic)).map_or("raw", |(_, format)| format)
}

/// Refuses a file that cannot be complete. A file in an unknown format passes.
pub(crate) fn check(role: Role, header: &[u8], size: u64) -> Result<(), Defect> {
    let expected = match role {
        // An image may need no arguments.
        Role::Cmdline if size <= MAX_CMDLINE && types::document::decode_text(header).is_ok() => {
            return Ok(());
        }
        Role::Cmdline => return Err(Defect::NotACommandLine),
        _ if size == 0 => return Err(Defect::Empty),
        Role::Kernel => size_of_bzimage(header),
        Role::Iso => size_of_iso(header),
        Role::Initrd | Role::Disk => None,
    };
    expected.filter(|it| size < *it).map_or(Ok(()), |expected| Err(Defect::Truncated { size, expected }))
}

/// The least size of an x86 kernel. Its header counts sectors of setup code, and 16-byte units of the rest, rounded up.
fn size_of_bzimage(header: &[u8]) -> Option<u64> {
    if header.get(0x202..0x206)? != b"HdrS" || little_endian(header, 0x206, 2)? < 0x204 {
        return None;
    }
    Some(
        (little_endian(header, 0x1f1, 1)? + 1) * 512
            + little_endian(header, 0x1f4, 4)?.saturating_sub(1) * 16,
    )
}

/// The primary volume descriptor has the number of blocks and their size.
fn size_of_iso(header: &[u8]) -> Option<u64> {
    let descriptor = header.get(ISO_DESCRIPTOR..).filter(|it| it.starts_with(b"\x01CD001"))?;
    Some(little_endian(descriptor, 80, 4)? * little_endian(descriptor, 128, 2)?)
}
