# shellcheck shell=sh disable=SC2154,SC2086 # Every machine but the first gets this part. boot.sh and the plugin set the variables.

upload() { kubeadm init phase upload-config "$1" --config $dir/cluster.yaml --kubeconfig $dir/admin.conf; }

# The machine may be an etcd voter already, so another attempt undoes nothing. It skips the phases that cannot be repeated.
join() {
  skip=$skipped
  if [ -e /etc/kubernetes/admin.conf ] || [ -e /var/lib/kubelet/config.yaml ]; then
    skip=preflight,$skip
  elif [ -e $dir/cluster.yaml ]; then
    # Every `kubeadm join` reads the cluster's configuration, so it is published only after this machine's kubeadm has accepted it.
    kubeadm init phase kubeconfig admin --config $dir/cluster.yaml --kubeconfig-dir $dir && upload kubeadm || return
    # No machine can join after this ConfigMap was deleted.
    if kubectl --kubeconfig $dir/admin.conf -n kube-system get cm kubelet-config 2>&1 | grep NotFound; then upload kubelet; fi
  else
    rm -f /etc/kubernetes/bootstrap-kubelet.conf /etc/kubernetes/pki/ca.crt
  fi
  [ ! -e /var/lib/kubelet/pki/kubelet-client-current.pem ] || skip=kubelet-start,$skip
  kubeadm join --config $dir/kubeadm.yaml ${skip:+--skip-phases "${skip%,}"}
}
