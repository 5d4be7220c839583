# shellcheck shell=bash
# The suites that need a real provider. Sourced by deploy/test.

need_docker() {
    if [ ! -S /var/run/docker.sock ] || ! docker version >/dev/null 2>&1; then cannot_run "no Docker engine answers"; fi
}

# Containers that act as machines are built with debootstrap.
need_machine_images() {
    need_docker
    if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null; then cannot_run "building machine images needs root and apt"; fi
}

need_qemu() { # further programs
    local programs=("qemu-system-$(uname -m)" qemu-img "$@") system=qemu-system-x86 release=
    if ! type "${programs[@]}" >/dev/null 2>&1 && [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null; then
        say "installing QEMU and libvirt"
        [ "$(uname -m)" = x86_64 ] || system=qemu-system-arm
        # qemu-img must match the emulator. On a disposable CI machine, a newer one is downgraded.
        [ -z "${CI:-}" ] || release=/$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)
        apt-get update -qq
        DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends ${CI:+--allow-downgrades} \
            "$system" "qemu-utils$release" libvirt-daemon libvirt-daemon-driver-qemu >/dev/null \
            || cannot_run "apt cannot install $system; if qemu-utils is a newer version, install both from the same release"
    fi
    type "${programs[@]}" >/dev/null 2>&1 || cannot_run "needs ${programs[*]}"
}

need_libvirt() {
    need_qemu libvirtd
}

need_busybox_image() {
    install_packages busybox-static
    local root tool
    root=$(mktemp -d)
    mkdir -p "$root/bin" "$root/tmp" "$root/var/lib"
    cp "$(command -v busybox)" "$root/bin/busybox"
    for tool in sh sleep cat echo mkdir touch httpd wc; do ln -s busybox "$root/bin/$tool"; done
    tar -C "$root" -c . \
        | docker import --change 'CMD ["/bin/sh","-c","trap exit TERM; sleep 86400 & wait"]' - infrakit-test:busybox >/dev/null
    rm -rf "$root"
}

suite_docker() {
    run_ignored_tests docker
}

suite_haproxy() {
    run_ignored_tests haproxy
}

need_traefik() {
    if ! command -v traefik >/dev/null; then
        command -v micromamba >/dev/null || cannot_run "needs traefik, or micromamba to install it from conda-forge"
        export INFRAKIT_TEST_TRAEFIK=${cache:?}/conda-traefik/bin/traefik
        need_conda_packages "$cache/conda-traefik" traefik
    fi
}

suite_traefik() {
    run_ignored_tests traefik
}

suite_terraform() {
    command -v terraform >/dev/null || cannot_run "terraform is not installed"
    run_ignored_tests terraform
    deploy/walk --terraform
}

suite_qemu() {
    # The guests of the image tests get Debian's kernel through apt, and boot over the network.
    if [ "$(uname -m)" = x86_64 ]; then
        command -v apt-get >/dev/null || cannot_run "needs apt, to download Debian's kernel"
        [ "$(id -u)" != 0 ] || apt-get update -qq
    fi
    run_ignored_tests qemu
}

suite_libvirt() {
    run_ignored_tests libvirt
}

suite_swarm() {
    deploy/machine-image infrakit-test:node iptables busybox-static docker.io
    run_ignored_tests swarm
    trap 'deploy/swarm/bootstrap-demo --stop' EXIT
    timeout --foreground 600 deploy/swarm/bootstrap-demo --workers 1 >/dev/null
}

suite_swarm_autoscale() {
    python3 -B cluster-tests/autoscale/swarm.py
}

suite_zookeeper() {
    deploy/machine-image infrakit-test:zookeeper zookeeperd
    run_ignored_tests zookeeper
    trap 'deploy/zookeeper-demo --stop' EXIT
    # It takes a minute. A hang must not use up the time of the other suites.
    timeout --foreground 400 deploy/zookeeper-demo >/dev/null
}

suite_incus() {
    trap 'deploy/incus-lab --stop' EXIT
    local code=0
    INFRAKIT_TEST_INCUS=$(deploy/incus-lab) || code=$?
    [ $code != 69 ] || cannot_run "Incus does not run in a container on this machine"
    [ $code = 0 ] || return $code
    export INFRAKIT_TEST_INCUS
    run_ignored_tests incus
}

suite_vagrant() {
    export INFRAKIT_TEST_VAGRANT=infrakit-test:vagrant
    deploy/vagrant-image "$INFRAKIT_TEST_VAGRANT"
    run_ignored_tests vagrant
}

suite_kubernetes() {
    has_program micromamba || cannot_run "needs micromamba, to install Kubernetes from conda-forge"
    trap 'deploy/kubernetes/bootstrap-demo --stop' EXIT
    timeout --foreground 1800 deploy/kubernetes/bootstrap-demo
    [ "$(deploy/kubernetes/bootstrap-demo -- kubectl get nodes | grep -cw Ready)" = 5 ] || fail "the demo lacks five Ready nodes"
}

# What a cluster on Docker must leave as it was.
docker_host_state() {
    { docker ps --all --quiet; docker network ls --quiet; docker volume ls --quiet; } | sort
    cut -d ' ' -f 1 /proc/swaps
    sysctl kernel.{core_pattern,panic,panic_on_oops,pid_max} vm.{max_map_count,overcommit_memory} net.netfilter.nf_conntrack_max
    cksum ~/.{kube,ssh}/config ~/.docker/contexts/meta/*/* 2>/dev/null || :
}

# Stands in for a restart of the engine. The newest machine starts first, so dynamic addresses would change.
check_cluster_restart() { # flavor
    local machines machine before
    local format='{{.HostConfig.RestartPolicy.Name}} {{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}'
    mapfile -t machines < <(docker ps --quiet --filter "label=infrakit.part-of=$1-demo")
    before=$(docker inspect --format "$format" "${machines[@]}")
    ! grep -v ^unless-stopped <<<"$before" || fail "a machine would not start with the engine"
    docker stop "${machines[@]}"
    for machine in "${machines[@]}"; do docker start "$machine"; done
    timeout --foreground 300 sh -c "until deploy/$1-demo -- true 2>/dev/null; do sleep 2; done" || fail "no manager answers after the restart"
    # The nodes are listed as Ready from before the stop. A repeated creation runs the test workload again.
    timeout --foreground 600 "deploy/$1-demo"
    docker inspect --format "$format" "${machines[@]}" | diff <(echo "$before") - || fail "a machine was replaced, or has another address"
}

check_cluster_demo() { # flavor, the command that lists the nodes
    local demo=deploy/$1-demo before
    before=$(docker_host_state)
    timeout --foreground 2400 "$demo" --workers 1
    check_cluster_restart "$1"
    [ "$("$demo" -- "${@:2}" | grep -cw Ready)" = 4 ] || fail "$demo lacks four Ready nodes"
    "$demo" --stop
    docker_host_state | diff <(echo "$before") - || fail "$demo has changed this host"
}

suite_cluster_demos() {
    has_program micromamba || cannot_run "needs micromamba, to install Kubernetes from conda-forge"
    trap 'deploy/swarm-demo --stop; deploy/kubernetes-demo --stop' EXIT
    check_cluster_demo swarm docker node ls
    check_cluster_demo kubernetes kubectl get nodes
}
