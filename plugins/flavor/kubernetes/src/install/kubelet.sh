# shellcheck shell=sh disable=SC2154,SC2086 # common.sh and install.rs set the variables.
# The kubelet takes the address of the default route, which is public on some clouds. `ip route get` sends no packet.
source_for() { ip route get "$1" 2>/dev/null | sed -n 's/.* src \([^ ]*\).*/\1/p'; }
address=$(source_for "$control_plane")
# With a cloud controller and without the flag, the Node would have no address for the CNI until it is initialized.
[ -n "$cloud" ] || [ "$address" != "$(source_for 192.0.2.1)" ] || address=

# cloud-init has read the provider's metadata already.
metadata() { # key, pattern
  cloud-init query "v1.$1" | grep -xE "$2" || { echo "kubernetes: CloudProvider is $cloud, but cloud-init has no such $1" >&2; return 1; }
}
case $cloud in
  aws)
    zone=$(metadata availability_zone '[a-z]+-[a-z0-9-]+')
    provider_id=aws:///$zone/$(metadata instance_id 'i-[0-9a-f]+') ;;
  hetzner) provider_id=hcloud://$(metadata instance_id '[0-9]+') ;;
esac

mkdir -p /etc/kubernetes/manifests
systemctl cat kubelet.service >/dev/null 2>&1 ||
  printf '[Unit]\nDescription=Kubernetes node agent\n[Install]\nWantedBy=multi-user.target\n' | write_file $units/kubelet.service
# This file hides the one of kubeadm's package, which may start another version. kubeadm's flags override `--node-ip`.
write_file $units/kubelet.service.d/10-kubeadm.conf <<END
[Unit]
Wants=network-online.target
After=network-online.target containerd.service
StartLimitIntervalSec=0
[Service]
EnvironmentFile=-/var/lib/kubelet/kubeadm-flags.env
EnvironmentFile=-/etc/default/kubelet
# cloud-init may rewrite /etc/hosts at each boot.
ExecStartPre=-/bin/sh -c 'grep -qF " $node" /etc/hosts || echo "127.0.1.1 $node" >>/etc/hosts'
ExecStart=
ExecStart=$(command -v kubelet) --config=/var/lib/kubelet/config.yaml --kubeconfig=/etc/kubernetes/kubelet.conf \\
  ${cloud:+--cloud-provider=external --provider-id=$provider_id} \\
  --bootstrap-kubeconfig=/etc/kubernetes/bootstrap-kubelet.conf ${address:+--node-ip=$address} \$KUBELET_KUBEADM_ARGS \$KUBELET_EXTRA_ARGS
Restart=always
RestartSec=5
END
systemctl daemon-reload
