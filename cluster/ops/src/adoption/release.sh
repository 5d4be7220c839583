# shellcheck shell=sh disable=SC2154 # common.sh and release.rs set the variables.
# Every function can be repeated. None restarts a container, or a service that the nodes depend on.
claim=/var/lib/infrakit-ssh/record local_proxy=127.0.0.1:7443

kube() { kubectl --kubeconfig /etc/kubernetes/admin.conf --cache-dir '' --request-timeout 30s "$@"; }

# Prints one word for each fact.
probe() {
  if grep -qs '^[0-9]* \(boot\|reset\) ' $claim && ! grep -qF "\"infrakit.part-of\":\"$cluster\"" $claim; then
    echo foreign
    return
  fi
  # A host of `ssh` without a claim may be anything. The key and the claim are the first traces of an adoption.
  if grep -qs '^[0-9]* boot ' $claim || { [ -z "$is_host" ] && [ -e "$boot/finished" ] || [ -e "$boot/step-adopted" ]; }; then echo member; fi
  if [ -e "${claim%/*}" ] || grep -qs " $key_mark\$" "$authorized_keys"; then echo traces; fi
  ! systemctl -q is-active infrakit || echo manager
  [ ! -e "$boot/firewall.nft" ] || echo firewall
  [ ! -e "$boot/mesh.sh" ] || echo mesh
  [ ! -e /etc/kubernetes/infrakit/haproxy.cfg ] || echo proxy
  [ ! -e /etc/kubernetes/infrakit/api-server ] || echo hardened
  if [ -e /etc/kubernetes/manifests/kube-apiserver.yaml ] || [ "$(timeout 20 docker info --format '{{.Swarm.ControlAvailable}}' 2>/dev/null)" = true ]; then
    echo control-plane
  fi
}

disable() {
  for unit; do
    systemctl -q disable "$unit" 2>/dev/null || :
    systemctl stop "$unit" 2>/dev/null || ! systemctl -q is-active "$unit"
    systemctl reset-failed "$unit" 2>/dev/null || :
  done
}

# Only a leader answers this.
has_leader() { timeout 4 /usr/bin/infrakit -H /var/lib/infrakit/manager.sock secret ls >/dev/null 2>&1; }

stop_services() {
  disable infrakit-agent infrakit infrakit-plugins 'infrakit-backup@*' infrakit-ssh-boot kubernetes-proxy-update
}

print_kubeconfig() { kube config view --raw --minify -o json; }

own_api_server() { sed -n 's/.*advertise-address.endpoint: *//p' /etc/kubernetes/manifests/kube-apiserver.yaml | tr -d "\"'"; }

edit_config_map() { # namespace, name, script for sed
  old=$(kube -n "$1" get configmap "$2" --ignore-not-found -o yaml)
  new=$(printf '%s\n' "$old" | sed "$3")
  [ "$new" = "$old" ] || printf '%s\n' "$new" | kube replace -f - >/dev/null
}

leave_kubernetes() {
  kube delete clusterrolebindings,rolebindings --all-namespaces --selector infrakit.io/access
  kube delete clusterrole infrakit:view-nodes --ignore-not-found
  kube -n kube-system delete configmaps --selector infrakit.io/labels-of
  kube -n kube-system delete configmap,role,rolebinding infrakit-api-servers infrakit-established --ignore-not-found
  kube annotate nodes --all infrakit.io/declared- infrakit.io/coredns-
  # A node that joins by hand has no local proxy.
  endpoint=${address:+$address:6443}
  to_endpoint="s|$local_proxy|${endpoint:-$(own_api_server)}|"
  edit_config_map kube-public cluster-info "$to_endpoint"
  edit_config_map kube-system kube-proxy "$to_endpoint"
  edit_config_map kube-system kubeadm-config "$to_endpoint"
  [ -e /etc/kubernetes/infrakit/api-server ] || return 0
  # kubeadm writes the manifests of an upgrade, and the kubelet's settings of a new node, from these two.
  if grep -q /encrypt.json /etc/kubernetes/manifests/kube-apiserver.yaml; then edit_config_map kube-system kubeadm-config 's|/decrypt-only.json|/encrypt.json|'; fi
  edit_config_map kube-system kubelet-config '/^ *serverTLSBootstrap:/d; s|^\( *\)kind: KubeletConfiguration$|&\n\1serverTLSBootstrap: true|'
}

leave_swarm() {
  nodes=$(docker node ls -q)
  for node in $nodes; do
    # shellcheck disable=SC2016
    labels=$(docker node inspect --format '{{range $name, $_ := .Spec.Labels}}{{println $name}}{{end}}' "$node" | sed -n 's/^infrakit_[a-z_]*$/--label-rm=&/p')
    # shellcheck disable=SC2086
    [ -z "$labels" ] || docker node update $labels "$node"
  done
  docker config ls -q --filter name=infrakit-labels- | xargs -r docker config rm
}

remove_what_adoption_added() {
  disable infrakit-reconnect
  rm -rf /etc/systemd/system/infrakit-reconnect.service /etc/docker/infrakit-reconnect.sh /etc/kubernetes/infrakit/upgrade*
  # The owner's own patches stay.
  rm -f '/etc/kubernetes/infrakit/patches/kubeletconfiguration!own+merge.yaml'
  rmdir /etc/kubernetes/infrakit/patches /etc/kubernetes/infrakit 2>/dev/null || :
  getent passwd infrakit-admin >/dev/null || rm -rf /home/infrakit-admin
  list_holds | grep -vxFf "$boot/step-earlier-holds" | grep -xE 'docker.io|docker-cli|docker-ce|docker-ce-cli|containerd|containerd.io' | xargs -r apt-mark unhold
}

remove_programs() {
  stop_services
  disable infrakit-boot
  [ ! -e "$boot/step-adopted" ] || remove_what_adoption_added
  # `kubeadm token create --print-join-command` prints the address in this file.
  if grep -qsF $local_proxy /etc/kubernetes/admin.conf; then sed -i "s|$local_proxy|$(own_api_server)|" /etc/kubernetes/admin.conf; fi
  for unit in infrakit infrakit-plugins infrakit-backup@ infrakit-agent infrakit-boot kubernetes-proxy-update; do
    rm -rf /lib/systemd/system/$unit.service /etc/systemd/system/$unit.service /etc/systemd/system/$unit.service.d
  done
  systemctl daemon-reload
  rm -rf --one-file-system /var/lib/infrakit /var/lib/infrakit-backups /var/lib/infrakit-plugins /var/lib/infrakit-kubernetes /etc/infrakit /run/infrakit \
    /usr/lib/infrakit /usr/local/lib/infrakit-kubernetes /usr/bin/infrakit /usr/bin/infrakit.new /usr/bin/infrakit.previous \
    /etc/kubernetes/infrakit/follow.sh /etc/docker/infrakit-configured
  # The manager's unit creates this directory. Anything in it is the user's.
  rmdir /var/backups/infrakit 2>/dev/null || :
  # The owner may have an account of that name.
  if getent passwd infrakit | grep -q ':/var/lib/infrakit:'; then userdel infrakit; fi
  if getent group infrakit | grep -q ':$' && ! getent passwd infrakit >/dev/null; then groupdel infrakit; fi
  [ -d "$boot" ] || return 0
  # The units of the firewall and of the mesh read their files here. The markers go last, because a repeat looks for them.
  find "$boot" -mindepth 1 -maxdepth 1 ! -name firewall.nft ! -name mesh.sh ! -name finished ! -name step-adopted ! -name step-earlier-holds -exec rm -rf {} +
  sync -f "$boot"
  rm -f "$boot/finished" "$boot/step-adopted" "$boot/step-earlier-holds"
  rmdir --ignore-fail-on-non-empty "$boot"
}

remove_traces() {
  rm -rf --one-file-system "${claim%/*}" /run/infrakit-ssh
  ! grep -qs " $key_mark\$" "$authorized_keys" || sed -i --follow-symlinks "/ $key_mark\$/d" "$authorized_keys"
  sync -f /etc /var/lib
}
