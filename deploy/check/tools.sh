# shellcheck shell=bash
# The suites that check our output with the programs that read it. Sourced by deploy/test.

# Unpacks a Debian package into the cache. Installing these packages would start services.
unpack_package() { # name
    local root=${cache:?}/debian-$1 download
    [ ! -d "$root" ] || return 0
    command -v apt-get >/dev/null || cannot_run "needs Debian's package $1"
    download=$(mktemp -d "$cache/download.XXXXXX")
    (cd "$download" && { apt-get download -qq "$1" || { apt-get update -qq && apt-get download -qq "$1"; }; } 2>/dev/null) \
        || fail "the package $1 cannot be downloaded" "run 'apt-get update' as root"
    dpkg --extract "$download"/*.deb "$download/root"
    mv "$download/root" "$root"
    rm -r "$download"
}

need_cloud_init() {
    /usr/bin/python3 -c 'import cloudinit' 2>/dev/null || unpack_package cloud-init
    export PYTHONPATH=$cache/debian-cloud-init/usr/lib/python3/dist-packages
}

need_prometheus() {
    type prometheus promtool >/dev/null 2>&1 || unpack_package prometheus
    PATH=$PATH:$cache/debian-prometheus/usr/bin
}

suite_cloud_init() {
    run_ignored_tests cloud-init
}

suite_packaging() {
    promtool test rules deploy/monitoring/alerts_test.yaml
}

suite_prometheus() {
    run_ignored_tests prometheus
}

suite_inventory() {
    run_ignored_tests inventory
}
