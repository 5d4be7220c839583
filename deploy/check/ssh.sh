# shellcheck shell=bash
# The tests of the ssh plugin, on lab machines that run sshd. Sourced by deploy/test.

suite_ssh() (
    export CLOUD=infrakit-ssh
    lab=cluster-tests/machines/lab
    $lab down
    [ -n "${INFRAKIT_BENCH_KEEP:-}" ] || trap '$lab down' EXIT
    $lab up swarm
    $lab inside "${cache:?}/vendor-sdks/bin/python" -B -m pytest --quiet -p no:cacheprovider --tb=short -rP cluster-tests/ssh
)
