# shellcheck shell=bash
# The suites that check our output with the programs that read it. Sourced by deploy/test.

# Unpacks a Debian package into the cache. Installing these packages would start services.
unpack_package() { # name
    local root=${cache:?}/debian-$1 download
    [ ! -d "$root" ] || return 0
    command -v apt-get >/dev/null || skip "needs Debian's package $1"
    download=$(mktemp -d "$cache/download.XXXXXX")
    (cd "$download" && { apt-get download -qq "$1" || { apt-get update -qq && apt-get download -qq "$1"; }; } 2>/dev/null) \
        || fail "the package $1 cannot be downloaded" "run 'apt-get update' as root"
    dpkg --extract "$download"/*.deb "$download/root"
    mv "$download/root" "$root"
    rm -r "$download"
}

suite_cloud_init() {
    unpack_package cloud-init
    install_packages python3-{configobj,jinja2,jsonpatch,jsonschema,requests,yaml}
    PYTHONPATH=$cache/debian-cloud-init/usr/lib/python3/dist-packages run_ignored_tests cloud-init
}

suite_packaging() {
    unpack_package prometheus
    "$cache/debian-prometheus/usr/bin/promtool" test rules deploy/monitoring/alerts_test.yaml
}

suite_prometheus() {
    unpack_package prometheus
    PATH=$PATH:$cache/debian-prometheus/usr/bin run_ignored_tests prometheus
}

suite_inventory() {
    unpack_package prometheus
    install_packages ansible-core openssh-client
    PATH=$PATH:$cache/debian-prometheus/usr/bin run_ignored_tests inventory
}
