# shellcheck shell=sh
# Prints what a host and its cluster are, as lines of a name and a value in base64. It changes nothing.
set -u
export LC_ALL=C PATH="$PATH:/usr/local/bin:/usr/sbin:/sbin:/snap/bin"
unset DOCKER_HOST DOCKER_CONTEXT
boot=/var/lib/infrakit-boot manifests=/etc/kubernetes/manifests pki=/etc/kubernetes/pki

put() { echo "$1 $(base64 -w 0)"; }
# Unlike `put`, this fails the script if the command fails.
ask() { # name, command
  name=$1
  shift
  answer=$("$@") || exit 1
  printf %s "$answer" | put "$name"
}
kube() { kubectl --kubeconfig /etc/kubernetes/admin.conf --cache-dir '' --request-timeout 20s "$@"; }
exists() { [ ! -e "$2" ] || echo yes | put "$1"; }
content() { [ ! -r "$2" ] || put "$1" <"$2"; }

hostname -I | put addresses
ip route get 192.0.2.1 2>/dev/null | sed -n 's/.* src \([^ ]*\).*/\1/p' | put default-address
cat /etc/ssh/ssh_host_ed25519_key.pub /etc/ssh/ssh_host_ecdsa_key.pub /etc/ssh/ssh_host_rsa_key.pub 2>/dev/null | head -n 1 | put host-key
content authorized-keys "$(getent passwd "${SUDO_USER:-root}" | cut -d: -f6)/.ssh/authorized_keys"
exists systemd /run/systemd/system
exists apt /usr/bin/apt-get
for it in k3s:/var/lib/rancher/k3s/agent RKE2:/var/lib/rancher/rke2/agent RKE:/etc/kubernetes/ssl/kube-node.pem k0s:/var/lib/k0s/bin \
  MicroK8s:/var/snap/microk8s/current; do
  [ ! -e "${it#*:}" ] || echo "${it%%:*}" | put distribution
done
exists infrakit /var/lib/infrakit
exists infrakit $boot/step-agent-credential
getent passwd infrakit | grep -v ':/var/lib/infrakit:' | put foreign-account
exists manager-began $boot/step-own-manager
exists manager-runs $boot/step-manager-runs
content adopted-by $boot/step-adopted

if [ -e /etc/kubernetes/kubelet.conf ]; then
  sha256sum <$pki/ca.crt | put kubernetes-ca
  [ -e $manifests/kube-apiserver.yaml ] || exit 0
  put api-server <$manifests/kube-apiserver.yaml
  sed -n 's/^ *- --name=//p' $manifests/etcd.yaml 2>/dev/null | put etcd-name
  grep -x ' *path: /var/lib/etcd/*' $manifests/etcd.yaml 2>/dev/null | put etcd-data
  kubeadm upgrade diff "$(sed -n 's/^ *image: .*://p' $manifests/kube-apiserver.yaml)" 2>/dev/null | sed -n 's/^- *- --\([^=]*\).*/--\1/p' | put edited-flags
  [ -e $pki/ca.key ] && [ -e $pki/front-proxy-ca.key ] && [ -e $pki/etcd/ca.key ] && echo yes | put ca-keys
  ask kubernetes-nodes kube get nodes -o json
  ask kubeadm-config kube -n kube-system get configmap kubeadm-config --ignore-not-found -o 'jsonpath={.data.ClusterConfiguration}'
elif command -v docker >/dev/null; then
  ask swarm timeout 20 docker info --format '{{json .Swarm}}'
  content docker-config /etc/docker/daemon.json
  dpkg-query -W -f '${db:Status-Status} ${Package}\n' docker-ce docker.io 2>/dev/null | sed -n 's/^installed //p' | put docker-package
  [ "$(docker info --format '{{.Swarm.ControlAvailable}}')" = true ] || exit 0
  nodes=$(docker node ls -q) || exit 1
  # shellcheck disable=SC2086
  ask swarm-nodes docker node inspect $nodes
fi
