# shellcheck shell=sh
# Renews the certificates of a control-plane machine. It runs in the machine's root directory, and sees the machine's processes.
set -eu
configuration=$1 controller_manager=$2 scheduler=$3 api_server=$4

file=$(mktemp)
trap 'rm -f "$file"' EXIT
printf '%s\n' "$configuration" >"$file"
renew() { for name; do kubeadm certs renew "$name" --config "$file" >/dev/null; done; }

# A workload may have processes with the same names, so they are found by the ID of their static pod.
processes() {
  grep -lsF "$1" /proc/[0-9]*/cgroup | while read -r path; do
    if grep -qs '^kube-' "${path%/*}/comm"; then basename "${path%/*}"; fi
  done
}

# The kubelet starts the container again. An API server would refuse connections for a minute while it waits for its watches.
restart() {
  found=$(processes "$1")
  [ -n "$found" ] || { echo "the static pod $1 has no process" >&2; exit 1; }
  for id in $found; do
    kill "$id"
    for _ in $(seq 5); do [ ! -e "/proc/$id" ] || sleep 1; done
    [ ! -e "/proc/$id" ] || kill -KILL "$id" || :
  done
}

# etcd reads its certificates for each connection, so it keeps running.
renew etcd-server etcd-peer etcd-healthcheck-client apiserver-etcd-client apiserver-kubelet-client front-proxy-client \
  admin.conf super-admin.conf controller-manager.conf scheduler.conf
restart "$controller_manager"
restart "$scheduler"
# The plugin sees only this certificate. It comes last, so that a renewal that fails halfway is repeated.
renew apiserver
# The API server issues a certificate to itself when it starts, which expires too.
restart "$api_server"
