# shellcheck shell=bash
# The suites that boot the AWS starters on machines with systemd and cloud-init. Sourced by deploy/test and deploy/bench.

need_lab() {
    if [ "$(id -u)" != 0 ] || ! has_program apt-get; then cannot_run "the machines need root and apt"; fi
    has_program micromamba || cannot_run "needs micromamba, to install Kubernetes from conda-forge"
    need_python_packages "${cache:?}/grpcio" grpcio==1.85.1
    export LAB=$cache/machines INFRAKIT_TEST_GRPCIO=$cache/grpcio/bin/python
    cluster-tests/machines/build
}

# Builds a cluster in a cloud of its own, and runs the named trials, or all. FIRST_PROGRAM may name a release that builds the cluster.
machine_trials() ( # flavor, trials
    export CLOUD=infrakit-$1
    lab=cluster-tests/machines/lab
    $lab down
    [ -n "${INFRAKIT_BENCH_KEEP:-}" ] || trap '$lab down' EXIT
    INFRAKIT_BIN=${FIRST_PROGRAM:-$INFRAKIT_BIN} $lab up "${1%-boot}"
    ln -s "$INFRAKIT_BIN" "$LAB/$CLOUD/www/infrakit-next"
    $lab inside python3 -B cluster-tests/machines/machine_trials.py "$@"
)

suite_machines() {
    machine_trials swarm overlays rough-boot fails-late delete
    machine_trials kubernetes pods deleted-node rough-boot missing-add-on scheduler-flag
}

suite_swarm_trials() {
    machine_trials swarm
    machine_trials swarm-boot
}

suite_kubernetes_trials() {
    machine_trials kubernetes
    machine_trials kubernetes-boot
}

suite_machines_upgrade() {
    FIRST_PROGRAM=$(deploy/build-old-release 0.4.0)
    machine_trials swarm upgrade-by-rollout upgraded-managers lose-leader
    machine_trials kubernetes upgraded-managers wiped-old-founder
}
