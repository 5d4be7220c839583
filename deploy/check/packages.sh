# shellcheck shell=bash
# Finds and installs system packages. Sourced by lib.sh.
#
# Packages have Debian's names. Each is recognised by a program or file that it provides, so any distribution's package will do.

# Debian keeps servers such as haproxy off the PATH of ordinary users.
PATH=$PATH:/usr/sbin:/sbin

has_program() { # alternatives
    local name
    for name in "$@"; do ! command -v "$name" >/dev/null || return 0; done
    return 1
}

has_file() { # alternative patterns
    local pattern
    for pattern in "$@"; do ! compgen -G "$pattern" >/dev/null || return 0; done
    return 1
}

is_installed() { # package
    case $1 in
        ansible-core) has_program ansible-inventory ;;
        apt-utils) has_program apt-ftparchive ;;
        busybox-static) has_program busybox && ! ldd "$(command -v busybox)" >/dev/null 2>&1 ;;
        bsdutils) has_program script ;;
        ca-certificates) has_file /etc/ssl/{certs/ca-certificates.crt,cert.pem,ca-bundle.pem} /etc/pki/{tls/certs,ca-trust/extracted/pem}/'*ca-bundle.*' ;;
        chromium) has_program chromium chromium-browser google-chrome ;;
        dnsmasq-base) has_program dnsmasq ;;
        docker.io) has_program docker ;;
        dpkg-dev) has_program dpkg-shlibdeps ;;
        etcd-client) has_program etcdctl ;;
        etcd-server) has_program etcd ;;
        fonts-dejavu-core) [ -n "$(fc-list 'DejaVu Sans' 2>/dev/null)" ] ;;
        fonts-inter) [ -n "$(fc-list Inter 2>/dev/null)" ] ;;
        golang-github-vmware-govmomi-dev) has_file /usr/share/gocode/src/github.com/vmware/govmomi ;;
        golang-go) has_program go ;;
        iproute2) has_program ip ;;
        ipxe-qemu) has_file /usr/{lib/ipxe/qemu,share/qemu}/pxe-virtio.rom /usr/share/ipxe/1af41000.rom ;;
        libc6-amd64-cross) has_file /usr/x86_64-linux-gnu/lib/libc.so.6 ;;
        libc6-arm64-cross) has_file /usr/aarch64-linux-gnu/lib/libc.so.6 ;;
        libclang-dev) has_file {"${LIBCLANG_PATH:-/usr/lib}",/usr/lib64,/usr/local/lib,'/usr/lib/llvm*/lib'}/'libclang.so*' ;;
        libvirt-clients) has_program virsh ;;
        libvirt-dev) pkg-config --exists libvirt 2>/dev/null ;;
        llvm-19) has_program llvm-profdata-19 ;;
        nftables) has_program nft ;;
        openssh-client) has_program ssh ;;
        procps) has_program ps ;;
        python3-venv) python3 -c 'import ensurepip' 2>/dev/null ;;
        python3-*) /usr/bin/python3 -c "import ${1#python3-}" 2>/dev/null ;;
        qemu-user) has_program qemu-aarch64 ;;
        xz-utils) has_program xz ;;
        *) has_program "$1" ;;
    esac
}

# Prints which of these packages, and of those in `packages`, are missing, and installs them with apt.
install_packages() {
    local package missing=() root=()
    for package in ${packages:-} "$@"; do
        [[ " ${missing[*]} " = *" $package "* ]] || is_installed "$package" || missing+=("$package")
    done
    [ ${#missing[@]} -gt 0 ] || return 0
    has_program apt-get || fail "these packages are missing: ${missing[*]}" \
        "install them with your distribution's package manager; the names are Debian's"
    if [ "$(id -u)" != 0 ]; then
        has_program sudo || fail "these packages are missing: ${missing[*]}" "as root, run: apt-get install ${missing[*]}"
        root=(sudo)
    fi
    say "installing system packages: ${missing[*]}"
    "${root[@]}" apt-get update -qq
    "${root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}" >/dev/null
}

# Creates a Python environment with these packages, unless it has them already.
need_python_packages() { # directory, packages
    local directory=$1
    shift
    [[ ! -x $directory/bin/python || $(cat "$directory/installed" 2>/dev/null) != "$*" ]] || return 0
    install_packages python3-venv
    say "installing Python packages into $directory: $*"
    python3 -m venv --clear "$directory"
    "$directory/bin/pip" install --quiet --no-compile "$@"
    echo "$*" >"$directory/installed"
}

# Keeps bytecode in the environment's directory, even if the user's settings forbid writing it. Some SDKs take 10 s to compile.
run_pytest() { # directory of a Python environment, arguments
    PYTHONDONTWRITEBYTECODE='' PYTHONPYCACHEPREFIX=$1/bytecode "$1/bin/python" -m pytest --quiet -p no:cacheprovider --tb=short "${@:2}"
}

# Installs packages from conda-forge with micromamba, unless the directory has them already.
need_conda_packages() { # directory, packages
    local directory=$1
    shift
    [ "$(cat "$directory/installed" 2>/dev/null)" != "$*" ] || return 0
    rm -rf "$directory"
    micromamba create --quiet --yes --prefix "$directory" --channel conda-forge "$@" >/dev/null && echo "$*" >"$directory/installed"
}
