# shellcheck shell=sh disable=SC2154 # The playbook's scripts set the variables.

fail() { # problem, remedy
    printf 'error: %s\n remedy: %s\n' "$1" "$2" >&2
    exit 1
}

need() { # programs
    for program in "$@"; do
        command -v "$program" >/dev/null || fail "$program is not installed" "install it, or add it to PATH"
    done
}

# Writes os-kernel, os-initrd.img and os-cmdline.
build_image() { # key
    [ -n "$1" ] || fail "the key is empty" "pass --key"
    mkdir -p "$dir"
    printf '%s\n' "$1" >"$dir/key"
    if [ "$builder" = auto ]; then
        builder=busybox
        if command -v linuxkit >/dev/null; then builder=linuxkit; fi
    fi
    case $builder in
        linuxkit) (cd -- "$dir" && build_with_linuxkit) ;;
        busybox) (cd -- "$dir" && build_with_busybox) ;;
        *) fail "unknown builder $builder" "pass --builder linuxkit, busybox or auto" ;;
    esac
    echo "built $dir/os with $builder"
}

build_with_linuxkit() {
    need linuxkit
    printf '%s\n' "$linuxkit_config" >os.yml
    linuxkit build --format kernel+initrd --name os --dir . os.yml
}

# Unpacks Debian's kernel and busybox into the directory `debian`, once. Nothing is installed.
fetch_debian_packages() {
    [ ! -d debian ] || return 0
    need apt-get dpkg-deb
    kernel=$(apt-cache depends linux-image-cloud-amd64 | awk '/Depends:/ { print $2; exit }')
    [ -n "$kernel" ] || fail "apt does not know Debian's cloud kernel" "run apt-get update on Debian, or install linuxkit"
    rm -rf packages
    mkdir packages
    (cd packages && apt-get download -qq -o "APT::Sandbox::User=$(id -un)" "$kernel" busybox-static)
    for package in packages/*.deb; do dpkg-deb --extract "$package" packages/root; done
    mv packages/root debian
    rm -r packages
}

build_with_busybox() {
    fetch_debian_packages
    busybox=$(find "$PWD/debian" -type f -path '*/bin/busybox')
    rm -rf initrd
    mkdir -p initrd/bin initrd/lib/modules/drivers initrd/www
    cp "$busybox" initrd/bin/busybox
    cp key initrd/www/key
    printf '%s\n' "$busybox_init" >initrd/init
    chmod +x initrd/init
    # A driver that is built into the kernel has no file.
    for module in virtio virtio_ring virtio_pci_legacy_dev virtio_pci_modern_dev virtio_pci failover net_failover virtio_net \
        scsi_common scsi_mod virtio_scsi cdrom sr_mod isofs; do
        find debian -name "$module.ko*" -exec cp {} initrd/lib/modules/drivers \;
    done
    cp debian/boot/vmlinuz-* os-kernel
    (cd initrd && find . | sort | "$busybox" cpio -o -H newc 2>/dev/null) | gzip -1 >os-initrd.img
    echo "console=ttyS0 quiet" >os-cmdline
}

# Prints the name and the key of each guest that answers.
show_keys() {
    for machine in "$dir"/machines/instance-*; do
        port=$(grep -so '"80":[0-9]*' "$machine/machine.json" | cut -d : -f 2)
        if [ -n "$port" ] && key=$(curl -fs --max-time 2 --noproxy 127.0.0.1 "http://127.0.0.1:$port/key"); then
            printf '%s %s\n' "${machine##*/}" "$key"
        fi
    done
}
