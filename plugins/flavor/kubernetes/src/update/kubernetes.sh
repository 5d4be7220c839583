# shellcheck shell=sh disable=SC2154 # The earlier parts set the variables.
node=$(cat "$state/done")
kubelet_config=/var/lib/kubelet/config.yaml
kubelet_unit=$units/kubelet.service.d/10-kubeadm.conf
kube() { kubectl --kubeconfig /etc/kubernetes/admin.conf --cache-dir "$state" --request-timeout 5s "$@"; }
# An API server that has just restarted may refuse the first requests.
retry() {
  end=$(($(date +%s) + 60))
  until "$@"; do
    [ "$(date +%s)" -lt $end ] || return 1
    sleep 2
  done
}

# A terminating API server refuses new connections, but waits for its watches until the pod's grace period ends.
shorten_api_server_restart() {
  is_upgraded() { grep -q "image: .*:$version\$" /etc/kubernetes/manifests/kube-apiserver.yaml; }
  filter="labels.\"io.kubernetes.pod.name\"==kube-apiserver-$node,labels.\"io.kubernetes.container.name\"==kube-apiserver"
  old=''
  while kill -0 $$; do
    containers=$(ctr -n k8s.io containers ls -q "$filter")
    ! is_upgraded || break
    old=$containers
    sleep 1
  done
  sleep 5
  is_upgraded || return 0
  for id in $old; do ctr -n k8s.io tasks kill -s KILL "$id" || :; done
}

upgrade_control_plane() {
  write_configuration
  retry kubeadm init phase upload-config kubeadm --config "$config" --kubeconfig /etc/kubernetes/admin.conf
  # With kubeadm's own manifest, an etcd that has lost its data would start a second, empty cluster.
  rm -rf "$dir/upgrade-patches"
  cp -a "$dir/patches" "$dir/upgrade-patches"
  echo '[{"op": "add", "path": "/spec/containers/0/command/-", "value": "--initial-cluster-state=existing"}]' \
    >"$dir/upgrade-patches/etcd~existing+json.json"
  shorten_api_server_restart >/dev/null 2>&1 &
  watcher=$!
  # The images are here already, and the managers upgrade the add-ons after the last API server.
  kubeadm upgrade node --patches "$dir/upgrade-patches" --skip-phases preflight,addon || { kill $watcher || :; exit 1; }
  kill $watcher 2>/dev/null || :
  tag=$(kubeadm config images list --config "$config" | sed -n 's|.*/coredns:||p')
  retry kube annotate --overwrite node "$node" "$dns_annotation=$tag"
  rm -r "$dir/upgrade-patches" "$config"
  # Each upgrade leaves a copy of etcd's data.
  find /etc/kubernetes/tmp -maxdepth 1 -name 'kubeadm-backup-*' -mtime +7 -exec rm -r {} + || :
}

# The kubelet comes last, because its version tells a repeat whether the upgrade is complete.
move_programs() {
  [ -e "$state/adopted" ] || sed "s|^ExecStart=[^ ]*/kubelet |ExecStart=/usr/local/bin/kubelet |" "$kubelet_unit" |
    write_file "$kubelet_unit" "$(stat -c %a "$kubelet_unit")"
  for program in kubeadm kubectl kubelet; do
    [ -e "$bin/$program" ] || continue
    destination=$(destination_of $program)
    # An update of the package would bring the old minor version back.
    ! dpkg-query -S "$destination" >/dev/null 2>&1 || apt-mark hold $program >/dev/null
    mv "$bin/$program" "$destination"
    sync "${destination%/*}"
  done
  hash -r
}

update_pause_image() {
  runtime_config=/etc/containerd/config.toml
  grep -qsxF '# Written by InfraKit.' $runtime_config || return 0
  tag=$(kubeadm config images list --kubernetes-version "$version" | sed -n 's|.*/pause:||p')
  [ -n "$tag" ] && ! grep -qF "/pause:$tag\"" $runtime_config || return 0
  sed "/^sandbox_image/s|/pause:.*|/pause:$tag\"|" $runtime_config | write_file $runtime_config
  systemctl restart containerd.service
}

# A kubelet answers health checks before it has accepted all settings, which it has when it registers its Node.
# That line of its log may be missing, so 30 seconds of health count too.
wait_for_kubelet() {
  pid=$(systemctl show -p MainPID --value kubelet)
  port=$(sed -n 's/^healthzPort: *//p' $kubelet_config)
  passed=0
  for _ in $(seq 240); do
    if [ "$pid" = 0 ] || [ "$(systemctl show -p MainPID --value kubelet)" != "$pid" ]; then break; fi
    [ $passed -lt 60 ] || return 0
    if [ $passed -ge 2 ] && journalctl "_PID=$pid" -b -o cat | grep -q 'Successfully registered node'; then return 0; fi
    if [ "$port" = 0 ] || curl -fs -m 2 -o /dev/null --noproxy '*' "http://localhost:${port:-10248}/healthz"; then
      passed=$((passed + 1))
    fi
    sleep 0.5
  done
  journalctl -u kubelet -n 200 -o cat | grep -E '^([EF][0-9]|panic:)' | tail -n 1 | sed 's/^[EF][^]]*] //' >&2
  refuse "the kubelet $version has not become healthy; check Kubeadm.KubeletConfiguration"
}

# A kubelet of another version may restart the static pods, up to five seconds after it has registered. Until then, the machine
# looks healthy, and the rollout could take down a second etcd member.
wait_for_api_server() {
  endpoint=$(sed -n 's/.*advertise-address.endpoint: *//p' /etc/kubernetes/manifests/kube-apiserver.yaml | tr -d "\"'")
  end=$(($(date +%s) + 300)) ready_since=$(date +%s)
  until [ $(($(date +%s) - ready_since)) -gt 8 ]; do
    [ "$(date +%s)" -lt $end ] || refuse "the API server has not become ready with the kubelet $version"
    sleep 0.5
    kube --server "https://$endpoint" get --raw /readyz >/dev/null 2>&1 || ready_since=$(date +%s)
  done
}

# instance-config.yaml stays after a failure. kubeadm 1.34 moves an annotation of the Node into it, and needs one of the two.
save $kubelet_config /var/lib/kubelet/kubeadm-flags.env "$kubelet_unit"
! changes_version || save "$(destination_of kubeadm)" "$(destination_of kubectl)" "$(destination_of kubelet)"
restore_on_failure kubelet.service
# kubeadm would give an adopted machine the cluster's settings in place of its own. The name sorts before that of the declared ones.
own_settings=$dir/patches/kubeletconfiguration!own+merge.yaml
if [ -e "$state/adopted" ] && { [ ! -e "$own_settings" ] || ! grep -qs '"' "$dir"/patches/kubeletconfiguration-infrakit*; }; then
  write_file "$own_settings" 600 <$kubelet_config
fi
if upgrades_control_plane; then
  upgrade_control_plane
elif changes_version && ! $is_control_plane; then
  retry kubeadm upgrade node --patches "$dir/patches" --skip-phases preflight,addon
else
  retry kubeadm upgrade node phase kubelet-config --patches "$dir/patches"
fi
chmod --reference "$saved/config.yaml" $kubelet_config
! changes_version || move_programs
update_pause_image
systemctl daemon-reload
systemctl restart kubelet.service
wait_for_kubelet
if $is_control_plane && changes_version; then wait_for_api_server; fi
forget_saved
rm -rf "$staging"
