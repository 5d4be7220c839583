# shellcheck shell=sh disable=SC2154 # Only the first machine gets this part. boot.sh and the plugin set the variables.

wait_for() {
  for _ in $(seq 120); do ! "$@" || return 0; sleep 1; done
  return 1
}
has_files() { [ -n "$(ls "$1" 2>/dev/null)" ]; }
is_restarted() { grep -qsz '^--initial-cluster-state=existing' /proc/[0-9]*/cmdline; }
# Small images have no pgrep or pkill.
processes() { grep -ls "$2" -e "$3" /proc/[0-9]*/"$1" | sed 's|/[^/]*$||; s|.*/||'; }
stop() { for id in $1; do kill "$id" || :; done; }
stop_kubelet() { stop "$(processes comm -x kubelet)"; }

# Sets `old` to etcd's processes. A patch may have moved the data on the machine, so this looks through etcd's own mounts.
has_wal() {
  old=$(processes cmdline -zxF "--data-dir=$data")
  has_files "/proc/${old%%[!0-9]*}/root${wal:-$data/member/wal}"
}

# With kubeadm's manifest, an etcd that has lost its data would start a second, empty cluster. So etcd restarts once, as a member of
# an existing cluster. That is quick only while no API server runs, because the kubelet would wait for its answers.
forbid_new_etcd() {
  etcd=/etc/kubernetes/manifests/etcd.yaml
  wal=$(sed -n 's/.*--wal-dir=//p' $etcd) data=$(sed -n 's/.*--data-dir=//p' $etcd)
  wait_for has_wal || return
  # The copy is edited outside the directory that the kubelet watches.
  (umask 077; sed '/--initial-cluster-state/d; s/^\( *- --initial-cluster\)=.*/&\n\1-state=existing/' $etcd >"$dir/etcd.yaml") &&
    mv "$dir/etcd.yaml" $etcd || return
  # A kubelet that has never reached an API server stops no pod, and starts the new one only if it has forgotten the old one.
  if has_systemd; then systemctl restart kubelet; else stop_kubelet; fi
  stop "$old"
  wait_for is_restarted
}

# kubeadm would empty two directories that may also hold the user's static pods and keys, so its own files are removed by name.
reset() (
  cd /etc/kubernetes && mkdir -p manifests || exit
  [ -e pods.kept ] || mv manifests pods.kept || exit
  kubeadm reset phase cleanup-node --cert-dir "$state/none"
  for name in etcd kube-apiserver kube-controller-manager kube-scheduler; do rm -f pods.kept/$name.yaml; done
  for name in apiserver apiserver-kubelet-client apiserver-etcd-client front-proxy-client etcd/server etcd/peer etcd/healthcheck-client; do
    rm -f pki/$name.crt pki/$name.key
  done
  rm -rf manifests && mv pods.kept manifests
)

# `cluster restore` has put this script on the machine. Without the boot service, script.rs leaves out every line with `restore`.
restore_hook=/var/lib/infrakit-boot/step-restore
restore() { [ ! -e $restore_hook ] || sh $restore_hook "$1" "$node"; }

# No other machine joins before `kubeadm init` has succeeded, so it can start again. Its etcd data is only moved aside.
init() {
  if [ -e "$state/attempted" ] || [ -e /etc/kubernetes/admin.conf ] || [ -e /var/lib/etcd/member ]; then
    has_systemd || stop_kubelet
    reset || return
    ! has_files /var/lib/etcd || mv /var/lib/etcd/* "$(mktemp -d "$state/etcd-XXXXXX")"
    write_files
  fi
  skip=$skipped
  # A backup has CoreDNS and kube-proxy, with the user's changes.
  [ ! -e $restore_hook ] || skip=addon,$skip
  for phase in preflight 'certs all' 'kubeconfig all' 'etcd local' kubelet-start; do
    [ "$phase" != kubelet-start ] || restore data || return
    case ,$skip, in *,"${phase% *}",*) continue ;; esac
    # A failed preflight has written nothing that needs a reset.
    [ "$phase" = preflight ] || { : >"$state/attempted"; sync "$state"; }
    # shellcheck disable=SC2086 # One or two words.
    kubeadm init phase $phase --config "$dir/kubeadm.yaml" || return
    skip=${phase% *},$skip
  done
  forbid_new_etcd || { echo 'kubernetes: etcd did not start' >&2; return 1; }
  [ ! -e $restore_hook ] || { kubeadm init phase control-plane all --config "$dir/kubeadm.yaml" && restore webhooks; } || return
  kubeadm init --skip-token-print --config "$dir/kubeadm.yaml" --skip-phases "${skip%,}" || return
  restore nodes
}
