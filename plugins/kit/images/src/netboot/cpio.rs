//! Writes an archive in the `newc` format of cpio, which Linux unpacks into its initial file system.

const DIRECTORY: usize = 0o040_700;
const FILE: usize = 0o100_600;

/// An archive with one directory and its files. Only root can read them.
pub(super) fn archive(directory: &str, files: &[(&str, &str)]) -> Vec<u8> {
    let mut archive = Vec::new();
    append(&mut archive, directory, DIRECTORY, "");
    for (name, content) in files {
        append(&mut archive, &format!("{directory}/{name}"), FILE, content);
    }
    append(&mut archive, "TRAILER!!!", 0, "");
    archive
}

fn append(archive: &mut Vec<u8>, name: &str, mode: usize, content: &str) {
    let inode = archive.len() + 1;
    // Inode, mode, user, group, links, time, size, four device numbers, size of the name, checksum.
    let fields = [inode, mode, 0, 0, 1, 0, content.len(), 0, 0, 0, 0, name.len() + 1, 0];
    let header = format!("070701{}{name}\0", fields.map(|it| format!("{it:08X}")).concat());
    for part in [header.as_str(), content] {
        archive.extend_from_slice(part.as_bytes());
        archive.resize(archive.len().next_multiple_of(4), 0);
    }
}
