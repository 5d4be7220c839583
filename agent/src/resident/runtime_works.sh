# shellcheck shell=sh
# Fails unless the machine's container runtime has started, and has rejoined its Swarm or started its kubelet.
is_enabled() { systemctl -q is-enabled "$1" 2>/dev/null; }
if is_enabled docker; then
  systemctl -q is-active docker || exit
  case $(docker info --format '{{.Swarm.LocalNodeState}}') in active | inactive) ;; *) exit 1 ;; esac
fi
if is_enabled kubelet; then
  # systemd calls a kubelet active before it has read its settings.
  pid=$(systemctl show -p MainPID --value kubelet)
  [ "$pid" != 0 ] && sleep 2 && kill -0 "$pid" && systemctl -q is-active containerd
fi
