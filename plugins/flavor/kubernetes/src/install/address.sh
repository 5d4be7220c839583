# shellcheck shell=sh disable=SC2154 # common.sh and install.rs set the variables.
# Kubernetes' download sites answer 403 to some addresses that location databases have misplaced. Only that fails this step, because
# the managers then replace the machine. The later steps report all other faults.
check() { # URL, the site, the field that avoids it
  for _ in 1 2 3 4 5; do
    [ "$(status_of "$1" -m 15)" = 403 ] || return 0
    sleep 3
  done
  refuse "$2 keeps answering 403 Forbidden, so it probably blocks this machine's address; if that happens to every machine, set $3"
}
# With a proxy, the sites do not see this machine's address.
has curl && [ -z "${https_proxy:-}${HTTPS_PROXY:-}" ] || exit 0
if [ -n "$mirror" ] && ! (locate kubelet && is_installed kubelet) 2>/dev/null; then
  check "$mirror/$version/bin/linux/amd64/kubelet" dl.k8s.io Install.Mirror
fi
if $uses_registry && ! { has ctr && timeout 10 ctr -n k8s.io images ls -q 2>/dev/null | grep -qF "/kube-proxy:$version"; }; then
  check "https://registry.k8s.io/v2/kube-proxy/manifests/$version" registry.k8s.io Install.RegistryMirrors
fi
