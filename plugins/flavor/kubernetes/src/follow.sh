# shellcheck shell=sh disable=SC2154 # The unit in start_following.sh sets the variables.
# Gives the local proxy the addresses that proxies.rs publishes.
set -fu
config=/etc/kubernetes/infrakit/haproxy.cfg
kube() { "$kubectl" --kubeconfig /etc/kubernetes/kubelet.conf --cache-dir /var/lib/infrakit-kubernetes --request-timeout 5s "$@"; }
field() { printf %s "$map" | sed -n "s/.*\"$1\": *\"\([][0-9a-f.: ]*\)\".*/\1/p"; }
fetch() {
  map=$(kube get --raw /api/v1/namespaces/kube-system/configmaps/infrakit-api-servers "$@") || return
  servers=$(field servers) version=$(field version)
  [ "${servers%% *}" ] && [ "$version" ]
}

# After a long absence, no known address may work. The plugin then makes an API server connect to the kubelet. Other clients connect
# too, but only an API server has a certificate of the cluster's CA with this name.
search() {
  port=$(sed -n 's/^port: *//p' /var/lib/kubelet/config.yaml)
  for peer in $(ss -Htn state connected "sport = :${port:-10250}" | awk '{ print $5 }' |
    sed 's/:[0-9]*$//; s/^\[::ffff:\(.*\)]/\1/' | sort -uR | head -n 8); do
    if fetch --server "https://$peer:$(sed -n '$s/.*://p' $config)" --tls-server-name kubernetes.default.svc; then return; fi
  done
  return 1
}

# After a reload, the old process would keep its connections without checking their servers. So the proxy restarts, and clients reconnect.
configure() {
  number=0
  wanted=$(grep -v '^ server ' $config && for it in $servers; do echo " server api-$number $it"; number=$((number + 1)); done) || return
  if [ "$wanted" != "$(cat $config)" ]; then
    echo "$wanted" >$config.new && "$haproxy" -q -c -f $config.new && sync $config.new && touch $config.stale && mv $config.new $config || return
    echo "the API servers are now $servers"
  fi
  [ ! -e $config.stale ] || { systemctl restart kubernetes-proxy.service && rm $config.stale && sleep 1; }
}

confirmed='' round=0
while :; do
  # A Node that was deleted registers again with its first label.
  [ $((round += 1)) -lt 12 ] || confirmed='' round=0
  if { fetch || search; } && configure && [ "$confirmed" != "$version" ]; then
    kube label --overwrite node "$node" "infrakit.io/proxy=$version" >/dev/null && confirmed=$version
  fi
  sleep 10
done
