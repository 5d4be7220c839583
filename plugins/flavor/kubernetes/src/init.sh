# shellcheck shell=sh disable=SC2154 # Only the first machine gets this part. boot.sh and the plugin set the variables.

wait_for() {
  for _ in $(seq 120); do ! "$@" || return 0; sleep 1; done
  return 1
}
has_files() { [ -n "$(ls "$1" 2>/dev/null)" ]; }
is_restarted() { grep -qsz '^--initial-cluster-state=existing' /proc/[0-9]*/cmdline; }

# With kubeadm's manifest, an etcd that has lost its data would start a second, empty cluster. So etcd restarts once, as a member of
# an existing cluster. That is quick only while no API server runs, because the kubelet would wait for its answers.
forbid_new_etcd() {
  etcd=/etc/kubernetes/manifests/etcd.yaml
  wal=$(sed -n 's/.*--wal-dir=//p' $etcd)
  wait_for has_files "${wal:-/var/lib/etcd/member/wal}" || return
  # The copy is edited outside the directory that the kubelet watches.
  (umask 077; sed '/--initial-cluster-state/d; s/^\( *- --initial-cluster\)=.*/&\n\1-state=existing/' $etcd >"$dir/etcd.yaml") &&
    mv "$dir/etcd.yaml" $etcd || return
  # A kubelet that has never reached an API server stops no pod, and starts the new one only if it has forgotten the old one.
  old=$(grep -lsz '^--data-dir=/var/lib/etcd$' /proc/[0-9]*/cmdline | cut -d / -f 3)
  if has_systemd; then systemctl restart kubelet; else pkill -x kubelet; fi
  for process in $old; do kill "$process" || :; done
  wait_for is_restarted
}

# No other machine joins before `kubeadm init` has succeeded, so it can start again. Its etcd data is only moved aside.
init() {
  if [ -e "$state/attempted" ] || [ -e /etc/kubernetes/admin.conf ] || [ -e /var/lib/etcd/member ]; then
    has_systemd || pkill -x kubelet || :
    kubeadm reset phase cleanup-node
    [ ! -e /var/lib/etcd/member ] || mv /var/lib/etcd/member "$state/etcd-$(date +%s)"
    write_files
  fi
  skip=$skipped
  for phase in preflight 'certs all' 'kubeconfig all' 'etcd local' kubelet-start; do
    case ,$skip, in *,"${phase% *}",*) continue ;; esac
    # A failed preflight has written nothing, and a reset would delete the user's own static pods.
    [ "$phase" = preflight ] || { : >"$state/attempted"; sync "$state"; }
    # shellcheck disable=SC2086 # One or two words.
    kubeadm init phase $phase --config "$dir/kubeadm.yaml" || return
    skip=${phase% *},$skip
  done
  forbid_new_etcd || { echo 'kubernetes: etcd did not start' >&2; return 1; }
  kubeadm init --skip-token-print --config "$dir/kubeadm.yaml" --skip-phases "${skip%,}"
}
