# shellcheck shell=sh disable=SC2154,SC2086 # common.sh and install.rs set the variables.
containerd --version
# Pod networks install their own plugins in /opt/cni/bin, and expect the standard ones there.
for plugin in /usr/lib/cni/*; do
  [ ! -f "$plugin" ] || [ -e "/opt/cni/bin/${plugin##*/}" ] || write_file "/opt/cni/bin/${plugin##*/}" 755 <"$plugin"
done

config=/etc/containerd/config.toml mark='# Written by InfraKit.'
if grep -qsE '^\s*SystemdCgroup\s*=\s*true' $config && ! grep -qxF "$mark" $config; then
  echo "keeping the image's $config"
else
  pause=$(kubeadm config images list --kubernetes-version "$version" ${repository:+--image-repository "$repository"} | grep /pause:)
  [ ! -e $config ] || grep -qxF "$mark" $config || mv $config $config.before-infrakit
  # With other directories, containerd would lose the images and containers that the machine has, including Docker's.
  directories=$([ ! -e $config.before-infrakit ] || sed -nE '/^\s*\[/q; /^\s*(root|state)\s*=/p' $config.before-infrakit)
  # containerd 1 and 2 both read this format.
  cri='plugins."io.containerd.grpc.v1.cri"'
  write_file $config <<END
$mark
version = 2
$directories
[$cri]
sandbox_image = "$pause"
[$cri.cni]
bin_dir = "/opt/cni/bin"
conf_dir = "/etc/cni/net.d"
[$cri.registry]
config_path = "/etc/containerd/certs.d"
[$cri.containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
[$cri.containerd.runtimes.runc.options]
SystemdCgroup = true
END
fi

# A proxy's URL may contain a password, and every user can read a unit. CNI plugins inherit these variables, and call the API.
variable() { [ -z "$2" ] || printf '%s="%s"\n' "$1" "$(printf %s "$2" | sed 's/["\\$`]/\\&/g')"; }
{
  variable HTTP_PROXY "${http_proxy:-${HTTP_PROXY:-}}"
  variable HTTPS_PROXY "${https_proxy:-${HTTPS_PROXY:-}}"
  [ -z "${http_proxy:-}${HTTP_PROXY:-}${https_proxy:-}${HTTPS_PROXY:-}" ] || variable NO_PROXY "$direct,${no_proxy:-${NO_PROXY:-}}"
} | write_file /etc/containerd/proxy.env 600
printf '[Service]\nEnvironmentFile=-/etc/containerd/proxy.env\n' | write_file $units/containerd.service.d/kubernetes.conf
systemctl daemon-reload
systemctl -q --no-reload enable containerd.service
systemctl restart containerd.service || { journalctl -u containerd -n 10 -o cat; exit 1; }
