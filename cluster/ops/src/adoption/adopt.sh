# shellcheck shell=sh disable=SC2154 # common.sh and managers.rs set the variables.

authorize() {
  ! grep -qsF "$key" "$authorized_keys" || return 0
  if [ ! -e "$authorized_keys" ]; then
    install -d -o "$user" -m 700 "${authorized_keys%/*}"
    install -o "$user" -m 600 /dev/null "$authorized_keys"
  fi
  [ -z "$(tail -c 1 "$authorized_keys")" ] || echo >>"$authorized_keys"
  echo "$key $key_mark" >>"$authorized_keys"
  sync "$authorized_keys"
}

# Leaves what a boot would have left for the agent and for the flavor's updates.
prepare() {
  [ ! -e "$boot/finished" ] || [ ! -e "$boot/step-adopted" ] || return 0
  install -d -m 700 "$boot"
  cd "$boot" || exit
  list_holds >step-earlier-holds
  echo "$cluster" >step-adopted
  echo "$instance" >caller
  if [ "$kubernetes_node" ]; then
    mkdir -p /var/lib/infrakit-kubernetes /etc/kubernetes/infrakit/patches
    echo "$kubernetes_node" >/var/lib/infrakit-kubernetes/done
    : >/var/lib/infrakit-kubernetes/adopted
  fi
  sync -f .
  : >finished
}

reaches_manager() { timeout 5 bash -c ": </dev/tcp/${manager%:*}/${manager##*:}" 2>/dev/null; }

start_manager() {
  cd "$boot" || exit
  [ ! -e step-manager-runs ] || return 0
  echo "$manager" >managers
  printf '%s\n' "$seed" >seed.yaml
  # The step must not end with the connection of an interrupted command.
  if ! printf '{\n%s\n} </dev/null\n' "$step" | INFRAKIT_BOOT_DIR=$boot INFRAKIT_ADDRESS=$address sh >log 2>&1; then
    cat log >&2
    exit 1
  fi
  : >step-manager-runs
}

print_kubernetes_keys() {
  cd /etc/kubernetes/pki || exit
  for file in ca.crt ca.key front-proxy-ca.crt front-proxy-ca.key etcd/ca.crt etcd/ca.key sa.key; do
    echo "$file $(base64 -w 0 $file)"
  done
}
