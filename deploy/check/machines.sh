# shellcheck shell=bash disable=SC2030,SC2031 # Each run has its own CLOUD.
# The suites that build clusters on machines with systemd and cloud-init. Sourced by deploy/test and deploy/bench.

need_lab() {
    if [ "$(id -u)" != 0 ] || ! has_program apt-get; then cannot_run "the machines need root and apt"; fi
    has_program micromamba || cannot_run "needs micromamba, to install Kubernetes from conda-forge"
    need_python_packages "${cache:?}/grpcio" grpcio==1.86.1
    export LAB=$cache/machines INFRAKIT_TEST_GRPCIO=$cache/grpcio/bin/python
    # A second build would remove the files of one that is still running.
    flock --close "$LAB.lock" cluster-tests/machines/build
}

# Runs the named trials of `bootstrap`, or all, in a cloud of their own. FIRST_PROGRAM may name a release that builds the cluster.
machine_trials() ( # flavor, trials
    export CLOUD=infrakit-$1
    lab=cluster-tests/machines/lab
    $lab down
    [ -n "${INFRAKIT_BENCH_KEEP:-}" ] || trap '$lab down' EXIT
    INFRAKIT_BIN=${FIRST_PROGRAM:-$INFRAKIT_BIN} $lab up "$1"
    ln -s "$INFRAKIT_BIN" "$LAB/$CLOUD/www/infrakit-next"
    $lab inside python3 -B cluster-tests/machines/machine_trials.py "$@"
)

suite_machines() {
    machine_trials swarm rough-boot fails-late delete starter
    machine_trials kubernetes pods rough-boot starter
}

suite_bootstrap_trials() {
    machine_trials swarm
    machine_trials kubernetes
}

suite_machines_upgrade() {
    FIRST_PROGRAM=$(deploy/build-old-release 0.4.0)
    machine_trials swarm upgrade-by-rollout upgraded-managers lose-each
    machine_trials kubernetes upgraded-managers wiped-old-founder
    FIRST_PROGRAM=$(deploy/build-old-release 0.5.0)
    machine_trials swarm upgrade-by-rollout upgraded-managers lose-each
    machine_trials kubernetes upgraded-managers
}

# Tries `infrakit cluster` in an empty account. With INFRAKIT_BENCH_KEEP, the account stays, and the next such run continues in it.
cluster_trials() ( # provider, flavor, further arguments of trials.py
    [[ "${1:-} ${2:-}" =~ ^(aws|hetzner|digitalocean|ssh)\ (swarm|kubernetes)$ ]] \
        || fail "a provider and a flavor are required" "name aws, hetzner, digitalocean or ssh, and then swarm or kubernetes"
    export CLOUD=infrakit-$1-$2 INFRAKIT_TEST_FRONTS=$cache/vendor-sdks/bin/python
    need_conda_packages "$cache/conda-seaweedfs" seaweedfs=4.18
    export INFRAKIT_TEST_WEED=$cache/conda-seaweedfs/bin/weed
    exec {lock}>"$LAB/$CLOUD.lock"
    flock --nonblock $lock || fail "another run is using $CLOUD" "wait until it ends"
    lab=cluster-tests/machines/lab
    [ -n "${INFRAKIT_BENCH_KEEP:-}" ] || trap '$lab down' EXIT
    if [[ -n ${INFRAKIT_BENCH_KEEP:-} && -e $LAB/$CLOUD/environment && -e /run/netns/$CLOUD ]]; then
        strip -o "$LAB/$CLOUD/infrakit" "$INFRAKIT_BIN"
        mv "$LAB/$CLOUD/infrakit" "$LAB/$CLOUD/bin"
    else
        $lab down
        $lab account "$1" {lock}>&-
    fi
    PYTHONPATH=cluster-tests/machines $lab inside "${INFRAKIT_TEST_AWS:?}" -B cluster-tests/machines/cluster/trials.py "$@"
)

suite_clusters() {
    local provider
    for provider in hetzner aws ssh; do
        cluster_trials $provider swarm 1+1
        cluster_trials $provider kubernetes 1+1 create access delete
    done
    cluster_trials digitalocean swarm 1+1 create access delete
}

suite_swarm_trials() {
    cluster_trials hetzner swarm 3+2 overlays lose leader-leaves dead-voter partition removed-worker roll-workers roll-with-kill resize
    cluster_trials aws swarm 3+2 failed-install proxy worker-power-cuts power-cuts leader-kills bad-changes roll
}

suite_kubernetes_trials() {
    cluster_trials hetzner kubernetes 3+1 wiped-founder deleted-node certificates obstacles blocking-webhooks failed-join quorum \
        two-unhealthy blocked-rollout lose dead-voter roll-workers resize upgrade
    cluster_trials hetzner kubernetes 3+1 failed-install proxy worker-power-cuts power-cuts leader-kills bad-changes busy-bad-change
    cluster_trials aws kubernetes 3+2 roll
}

suite_closed_ports() {
    local provider flavor
    for provider in hetzner digitalocean ssh; do
        for flavor in swarm kubernetes; do cluster_trials $provider $flavor 1+1 closed-ports delete; done
    done
    for flavor in swarm kubernetes; do cluster_trials aws $flavor 1+1 load-balancer closed-ports delete; done
}

suite_first_run() {
    cluster_trials hetzner swarm 1+1 sold-out lost-overlay delete
    cluster_trials hetzner swarm 1+1 own-ssh host-keys delete
    cluster_trials hetzner kubernetes 1+1 blocked-addresses delete
}

suite_cluster_trials() {
    cluster_trials hetzner swarm 1+1 bad-seed kills
    cluster_trials aws swarm 1+0 kills
    cluster_trials hetzner kubernetes 1+1 upgrade full-disk
    cluster_trials hetzner kubernetes 1+1 cloud-controller
    cluster_trials hetzner kubernetes 1+1 harden delete
    cluster_trials aws kubernetes 1+0 cloud-controller
    cluster_trials hetzner swarm 3+2 versus-script lose-everything
    cluster_trials aws kubernetes 3+0 load-balancer create lose-everything
    cluster_trials aws kubernetes 1+0 many-workers
}

suite_cluster_disasters() {
    cluster_trials hetzner swarm 3+2 local-backups restore recover named-survivor new-program delete
    cluster_trials hetzner kubernetes 3+2 restore recover new-program delete
    cluster_trials hetzner swarm 1+1 backups roll-back undelete delete
    cluster_trials hetzner swarm 1+0 interrupted-delete restore-with-data delete
    cluster_trials ssh swarm 1+0 restore-with-data delete
    cluster_trials hetzner kubernetes 1+0 restore-with-data delete
    cluster_trials aws kubernetes 1+1 roll-back large-backup delete
}

suite_cluster_data() {
    local provider flavor release
    for provider in hetzner ssh; do
        for flavor in swarm kubernetes; do cluster_trials $provider $flavor 3+2 data delete; done
    done
    # The release is built without the plugin `hetzner`.
    release=$(deploy/build-old-release 0.5.0)
    cluster_trials aws swarm 1+1 "from-release=$release" delete
}

suite_cluster_upkeep() {
    cluster_trials hetzner swarm 3+2 in-place delete
    cluster_trials hetzner kubernetes 3+2 in-place delete
    cluster_trials hetzner kubernetes 1+1 kubernetes-in-place patch-releases delete
    cluster_trials hetzner kubernetes 1+2 inherited-labels lost-managers delete
    cluster_trials ssh swarm 1+1 in-place restart dead-after-restart docker-upgrade patches delete mesh
    cluster_trials ssh swarm 1+1 scheduled-backup new-credentials lost-managers pool-with-own-host delete
    cluster_trials hetzner swarm 3+2 docker-upgrade-kills patches inherited-labels full-disk
    cluster_trials ssh kubernetes 1+1 doctor add-ons only-ssh dead-webhook delete
    cluster_trials ssh swarm 1+1 max-age doctor delete
    cluster_trials hetzner kubernetes 1+1 no-secrets delete
    cluster_trials digitalocean swarm 1+1 no-secrets delete
}

suite_cluster_people() {
    cluster_trials hetzner kubernetes 3+1 people pipeline delete
    cluster_trials ssh swarm 3+1 people delete
    cluster_trials hetzner kubernetes 3+1 rotate restore delete
    cluster_trials hetzner swarm 3+2 rotate old-backup delete
}

suite_cluster_adoption() {
    cluster_trials hetzner swarm 3+1 adopt take-over lose-adopted upgrade-adopted release-adopted
    cluster_trials hetzner kubernetes 3+1 adopt take-over lose-adopted upgrade-adopted release-adopted
    cluster_trials ssh swarm 3+1 adoption-kills
    cluster_trials hetzner swarm 1+1 stranded-service release
    cluster_trials hetzner kubernetes 1+1 release
}

suite_drills() {
    cluster_trials hetzner kubernetes 3+1 drill
    cluster_trials aws swarm 3+1 drill
    cluster_trials ssh swarm 3+1 drill
    cluster_trials hetzner swarm 1+1 failing-drills
}

# The backups go to a directory of this host, which the control plane mounts.
suite_docker_drill() {
    local before directory
    directory=$(mktemp -d "$cache/drill-XXXX")
    deploy/demo/base-image swarm
    before=$(docker_host_state)
    ssh-keygen -q -t ed25519 -N '' -f "$directory/key"
    strip -o "$directory/infrakit" "$INFRAKIT_BIN"
    mkdir "$directory/backups"
    cat >"$directory/dev.yaml" <<END
kind: cluster
metadata: {name: dev}
properties:
  Swarm: {}
  Provider: {Plugin: docker, Image: "infrakit-demo:swarm"}
  Workers:
    general: {Size: 1, Healing: {UnhealthyFor: 20s}}
  Access: {SSHKey: key.pub}
  Backups: {To: "$directory/backups"}
  TestImage: localhost/busybox:1
END
    env -u XDG_CONFIG_HOME -u DOCKER_CONFIG HOME="$directory" "$directory/infrakit" cluster drill "$directory/dev.yaml" --yes
    docker_host_state | diff <(echo "$before") - || fail "the drill has changed this host"
    rmdir "$directory/backups"
    rm -r "$directory"
}

# Tries a cluster on emulated machines with Debian's own kernel. With INFRAKIT_BENCH_KEEP, the machines stay.
vm_trials() ( # Debian's release, flavor, number of workers
    export DEBIAN=$1 VMS=$cache/vms-$1 CLOUD=infrakit-vms-$2 SLOW=${SLOW:-4}
    vms=cluster-tests/vms/vms
    cluster-tests/vms/build
    $vms down
    [ -n "${INFRAKIT_BENCH_KEEP:-}" ] || trap '$vms down' EXIT
    $vms up
    PYTHONPATH=cluster-tests/machines python3 -B cluster-tests/vms/trials.py "${@:2}"
)

suite_vms_debian_13() {
    vm_trials trixie swarm 1
    vm_trials trixie kubernetes 0
}

suite_vms_debian_12() {
    vm_trials bookworm swarm 1
    vm_trials bookworm kubernetes 0
}
