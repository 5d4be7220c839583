# shellcheck shell=sh disable=SC2154 # The plugin sets the variables, and defines write_files and finish.
set -eu
umask 022
dir=/etc/kubernetes/infrakit state=/var/lib/infrakit-kubernetes
fail() { echo "kubernetes: $*" >&2; exit 1; }
has_systemd() { [ -d /run/systemd/system ]; }
file() { mkdir -p "${1%/*}"; (umask 077; printf %s "$2" >"$1"); }
kube() { kubectl --kubeconfig /etc/kubernetes/admin.conf "$@"; }
# Tries at least three times, and for at least three minutes.
retry() {
  tries=0 end=$(($(date +%s) + 180))
  until "$@"; do
    [ $((tries += 1)) -lt 3 ] || [ "$(date +%s)" -lt $end ] || return 1
    sleep 5
  done
}
apply() {
  echo "applying the add-on $1"
  retry kube apply --server-side --force-conflicts --field-manager=infrakit --filename="$2" || fail "cannot apply the add-on $1"
}

[ "$(cat $state/done 2>/dev/null)" != "$node" ] || exit 0
if [ -s $state/done ] || { [ ! -e $state/started ] && { [ -e /etc/kubernetes/kubelet.conf ] || [ -e /var/lib/etcd/member ]; }; }; then
  fail "this machine has been a Kubernetes node before; use a new machine, or run 'kubeadm reset' and remove $state"
fi
for it in kubeadm kubelet kubectl ${proxy:+haproxy}; do
  command -v "$it" >/dev/null || fail "$it is not installed; install it in the image or in an earlier flavor"
done
for it in "$(kubeadm version -o short)" "$(kubelet --version | cut -d' ' -f2)"; do
  [ "${it%%[-+]*}" = "$version" ] || fail "the group's Version is $version, but the machine has $it; change the image or Version"
done

start_proxy() {
  file $dir/haproxy.cfg "$proxy"
  if ! has_systemd; then
    # shellcheck disable=SC2046 # There may be no earlier process.
    haproxy -D -f $dir/haproxy.cfg -p /run/kubernetes-proxy.pid -sf $(cat /run/kubernetes-proxy.pid 2>/dev/null)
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
! has_systemd || systemctl enable kubelet.service

# The Node registers with the label `running`. The kubelet's flags keep the result, in case the Node has to register again.
cat >/var/lib/infrakit-boot/report-kubernetes <<END
sed -i "s|infrakit.io/boot=[a-z]*|infrakit.io/boot=\$1|" /var/lib/kubelet/kubeadm-flags.env
$(command -v kubectl) --kubeconfig /etc/kubernetes/kubelet.conf --cache-dir $state --request-timeout 9s label --overwrite node $node infrakit.io/boot=\$1
END

# kubeadm waits for minutes without saying why, so this prints the errors of the components that keep exiting.
explain() {
  for log in /var/log/pods/kube-system_*-"$node"_*/*/[1-9]*.log; do
    name=${log%/*}
    grep -asE 'Error:|fatal|command failed|not defined|invalid value' "$log" | tail -n 1 | cut -d ' ' -f 4- | sed "s/^/${name##*/} failed: /"
  done | uniq
  if has_systemd && [ -e /var/lib/kubelet/config.yaml ] && ! systemctl -q is-active kubelet; then
    journalctl -u kubelet -o cat | grep '^E' | tail -n 1 | sed 's/^[^]]*]/kubelet failed:/'
  fi
}

# kubeadm refuses a new ext4 disk for etcd, because it is not empty.
rmdir /var/lib/etcd/lost+found 2>/dev/null || :
mkdir -p $state $dir/patches
: >$state/started
write_files
# The configuration differs only if an unfinished `infrakit bootstrap` runs again with a corrected spec.
joined=$state/joined-$(cksum <$dir/kubeadm.yaml | tr ' ' -)
if [ ! -e "$joined" ]; then
  rm -f $state/joined-*
  (while sleep 15 >/dev/null 2>&1 && kill -0 $$; do explain || :; done) &
  pid=$!
  retry "$command" || { kill $pid || :; explain; fail "kubeadm $command failed"; }
  kill $pid || :
  sync -f $dir || sync
  : >"$joined"
  sync -f $state || sync
fi
rm -f $dir/discovery.conf $dir/admin.conf
finish
echo "$node" >$state/done
