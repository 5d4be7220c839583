# shellcheck shell=sh disable=SC2154 # boot.sh sets the variables.
# This runs after kubeadm, which a restart of the proxy would disturb.
has_systemd || fail "the local proxy needs systemd to follow a control plane with Allocation.Size; use an image that has it"
cat >/etc/systemd/system/kubernetes-proxy-update.service <<END
[Unit]
Description=Updates the addresses of the Kubernetes API servers
After=kubernetes-proxy.service
[Service]
Environment=node=$node NO_PROXY=* kubectl=$(command -v kubectl) haproxy=$(command -v haproxy)
ExecStart=/bin/sh $dir/follow.sh
Restart=always
RestartSec=10
[Install]
WantedBy=multi-user.target
END
systemctl daemon-reload
systemctl enable --now kubernetes-proxy-update.service
