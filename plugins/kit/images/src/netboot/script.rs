//! The iPXE scripts. Their URLs are relative, so they also work behind a proxy or NAT.

/// `netX` is the interface that the machine is booting from. An unknown machine continues with its next boot device.
pub(super) const ENTRY: &str = "#!ipxe\nchain ${netX/mac:hexhyp}.ipxe || exit\n";

/// The script of one machine. Under UEFI, the kernel loads the files that its `initrd=` arguments name.
pub(super) fn of_machine(token: &str, cmdline: &str, has_boot_data: bool) -> String {
    let initrds = if has_boot_data { &["initrd", "boot-data"][..] } else { &["initrd"] };
    let arguments: String = initrds.iter().map(|it| format!(" initrd={it}")).collect();
    let downloads: String = initrds.iter().map(|it| format!("initrd {token}/{it}\n")).collect();
    format!("#!ipxe\nkernel {token}/kernel{arguments} {cmdline}\n{downloads}boot\n")
}

/// What iPXE would interpret or change in a kernel command line. iPXE has no quoting, so such a line must be refused.
pub(super) fn special_in(cmdline: &str) -> Option<String> {
    if let Some(c) = cmdline.chars().find(|c| !matches!(c, ' '..='~')) {
        return Some(format!("the character {c:?}"));
    }
    if let Some(word) = cmdline.split(' ').find(|it| ["||", "&&", ";"].contains(it) || it.starts_with('#')) {
        return Some(format!("the word `{word}`"));
    }
    let mut quoted = cmdline.split('"').skip(1).step_by(2);
    [
        (cmdline.contains("${"), "`${`"),
        (cmdline.ends_with('\\'), "a final backslash"),
        (quoted.any(|it| it.contains("  ")), "consecutive spaces within quotes"),
    ]
    .into_iter()
    .find_map(|(applies, what)| applies.then(|| what.to_owned()))
}
