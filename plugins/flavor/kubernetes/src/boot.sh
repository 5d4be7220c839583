# shellcheck shell=sh disable=SC2154 # The plugin sets the variables, and defines write_files and finish.
set -eu
umask 022
dir=/etc/kubernetes/infrakit state=/var/lib/infrakit-kubernetes
fail() { echo "kubernetes: $*" >&2; exit 1; }
has_systemd() { [ -d /run/systemd/system ]; }
file() { mkdir -p "${1%/*}"; (umask 077; printf %s "$2" >"$1"); }
kube() { kubectl --kubeconfig /etc/kubernetes/admin.conf "$@"; }
retry() { for _ in 1 2 3 4 5 6 7 8 9; do if "$@"; then return 0; fi; sleep 3; done; "$@"; }
apply() { echo "applying the add-on $1"; retry kube apply --server-side --force-conflicts --field-manager=infrakit --filename="$2"; }

[ "$(cat $state/done 2>/dev/null || :)" != "$node" ] || exit 0
# A failed attempt is undone with `kubeadm reset`, which must never hit another cluster.
if [ -e $state/done ] || { [ ! -e $state/started ] && { [ -e /etc/kubernetes/kubelet.conf ] || [ -e /var/lib/etcd/member ]; }; }; then
  fail "this machine has been a Kubernetes node before; use a new machine, or run 'kubeadm reset' and remove $state"
fi
for program in kubeadm kubelet kubectl ${proxy:+haproxy}; do
  command -v "$program" >/dev/null || fail "$program is not installed; add it to the image, or install it in an earlier flavor"
done
for found in "$(kubeadm version -o short)" "$(kubelet --version | cut -d' ' -f2)"; do
  [ "${found%%[-+]*}" = "$version" ] || fail "the group's Version is $version, but the machine has $found; change the image or Version"
done

start_proxy() {
  file $dir/haproxy.cfg "$proxy"
  if ! has_systemd; then
    # shellcheck disable=SC2046 # There may be no earlier process.
    haproxy -D -f $dir/haproxy.cfg -p /run/kubernetes-proxy.pid -sf $(cat /run/kubernetes-proxy.pid 2>/dev/null || :)
    return
  fi
  printf '[Unit]\nBefore=kubelet.service\n[Service]\nExecStart=%s -db -f %s\nRestart=always\nRestartSec=1\n[Install]\nWantedBy=multi-user.target\n' \
    "$(command -v haproxy)" $dir/haproxy.cfg >/etc/systemd/system/kubernetes-proxy.service
  systemctl daemon-reload
  systemctl enable --now kubernetes-proxy.service
}
# kubeadm and the kubelet look up the Node's name, which takes ten seconds each time where no DNS server answers.
grep -qF " $node" /etc/hosts || echo "127.0.1.1 $node" >>/etc/hosts || :
[ -z "$proxy" ] || start_proxy
if has_systemd; then systemctl enable kubelet.service; fi

mkdir -p $state $dir/patches
for attempt in 1 2 3; do
  if [ -e $state/started ]; then
    has_systemd || pkill -x kubelet || :
    kubeadm reset --force || :
  fi
  : >$state/started
  write_files
  # shellcheck disable=SC2086 # The command has several words.
  if kubeadm $command --config $dir/kubeadm.yaml; then break; fi
  [ $attempt != 3 ] || fail "kubeadm $command failed three times"
  sleep 5
done
rm -f $dir/discovery.conf
finish
echo "$node" >$state/done
