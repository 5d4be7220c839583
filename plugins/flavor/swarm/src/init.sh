# Makes this machine a node of a Docker Swarm. It may run again, as after a reboot: what is done stays as it is.
infrakit_swarm() (
set -eu
set +x # What follows holds a secret.
@VALUES@
PATH=$PATH:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
unset DOCKER_HOST DOCKER_CONTEXT DOCKER_TLS_VERIFY # The engine of this machine is meant, whoever runs this.
say() { echo "infrakit: $*" >&2; }
fail() { say "$*"; exit 1; }
hidden() { sed 's/SWMTKN-[^ "]*/SWMTKN-(hidden)/g'; }
has() { command -v "$1" >/dev/null 2>&1; }
answers() { docker info >/dev/null 2>&1; }
engine() { docker info --format "$1" 2>/dev/null || true; }
labels() { engine '{{range .Labels}}{{println .}}{{end}}'; }
labelled() { labels | grep -qxF "infrakit_link=$LINK"; }
until_true() { # SECONDS COMMAND...
  left=$1; shift
  until "$@"; do
    [ "$left" -gt 0 ] || return 1
    left=$((left - 1)); sleep 1
  done
}
service_do() {
  if [ -d /run/systemd/system ]; then systemctl "$1" docker
  elif has rc-service; then rc-service docker "$1"
  elif [ -x /etc/init.d/docker ]; then /etc/init.d/docker "$1"
  else return 1; fi >/dev/null 2>&1
}
@APT@
install_engine() {
  say "installing Docker Engine from the distribution's packages"
  if has apt-get; then
    apt_install docker.io
    has docker || apt_install docker-cli
  elif has dnf; then dnf -q install -y moby-engine || dnf -q install -y docker
  elif has yum; then yum -q install -y docker
  elif has zypper; then zypper -q --non-interactive install docker
  elif has apk; then apk add -q docker
  fi >&2
  has dockerd && has docker || fail "cannot install Docker Engine: include it in the machine image"
}

[ "$(id -u)" = 0 ] || fail "the Swarm boot script must run as root"
has awk || fail "awk is required to add labels to the Docker Engine configuration: install it in the machine image"

to_move="to move it, run docker swarm leave --force on it; on a Swarm's last manager, that deletes all services and secrets"
member() { [ "$(engine '{{.Swarm.LocalNodeState}}')" = active ]; }
if docker --version 2>/dev/null | grep -qE '^Docker version (0|1\.([0-9]|1[01]))\.'; then
  fail "Docker Engine is too old: upgrade it to 1.12 or later, which Swarm requires"
fi
# Its labels say for which Swarm it was made; the first node of a Swarm could not know that.
if member && ! labels | grep -qF -e "infrakit_link_context=swarm::${CLUSTER:-?}::" -e 'infrakit_link_context=swarm::?::'; then
  fail "this machine is already a node of another Swarm: $to_move"
fi

# The labels say which machine the node is. They are in place before the engine starts or joins.
mkdir -p /etc/docker
file=$(readlink -f /etc/docker/daemon.json)
[ -e "$file" ] || : >"$file"
# An engine reports a changed label only every 20 s, so the label is left out if joining is the last thing to do.
boot=${INFRAKIT_BOOT_DIR:-/var/lib/infrakit-boot}
joins_last() { [ "$JOIN" ] && cat $boot/step-* | grep . | tail -n 1 | grep -q '# end of swarm$'; }
if [ ! -e $boot/finished ] && ! joins_last; then
  LABELS=$(printf '"infrakit_link_boot=running"\n%s' "$LABELS")
  cat >$boot/report-swarm <<END
PATH='$PATH'
unset DOCKER_HOST DOCKER_CONTEXT DOCKER_TLS_VERIFY
sed -i "s/infrakit_link_boot=[a-z]*/infrakit_link_boot=\$1/" '$file'
docker info >/dev/null 2>&1
kill -HUP \$(cat /var/run/docker.pid 2>/dev/null || pidof dockerd)
# Only a manager can label its node, which takes effect immediately.
docker node update --label-add infrakit_link_boot=\$1 "\$(docker info --format '{{.Swarm.NodeID}}')" >/dev/null 2>&1 || :
END
fi
new=$file.infrakit-new old=$file.infrakit-old
cp -p "$file" "$new" # with its owner and mode
LABELS=$LABELS awk -v FILE="$file" '
@MERGE@
' >"$new" </dev/null || { rm -f "$new"; fail "cannot add labels to the Docker Engine configuration, which was left unchanged: fix the file first"; }
changed=
if cmp -s "$file" "$new"; then rm -f "$new"; else
  cp -p "$file" "$old"
  mv "$new" "$file"
  changed=1
fi
undo() {
  if [ "$changed" ]; then mv "$old" "$file"; fi
  fail "$1; see its log. $file is unchanged. Labels cannot be set both in that file and with dockerd --label"
}

# One that was ended while it started is started again.
started() {
  answers && return
  pidof dockerd >/dev/null 2>&1 || service_do start || {
    grep -s . /var/log/dockerd.log | tail -n 1 >&2 # why the previous attempt failed
    nohup dockerd >>/var/log/dockerd.log 2>&1 </dev/null &
  }
  false
}
# A reboot may have left the programs unpacked, but not set up.
if [ -e $boot/installing ] || ! has dockerd || ! has docker; then
  : >$boot/installing
  install_engine
  rm $boot/installing
fi
if ! answers; then
  if [ -d /run/systemd/system ]; then systemctl enable docker >/dev/null 2>&1 || true; fi
  until_true 60 started || undo "Docker Engine did not start"
fi
if [ "$changed" ] || ! labelled; then
  # It reads its labels again on this signal, and its containers run on.
  kill -HUP "$(cat /var/run/docker.pid 2>/dev/null || pidof dockerd)" 2>/dev/null || service_do reload || true
  until_true 15 labelled || undo "Docker Engine did not apply its labels"
fi
rm -f "$old"

# Overlay networks assume an MTU of 1500. On a smaller one, large packets are dropped silently.
peer=$(echo "${JOIN%% *}" | sed 's/:[0-9]*$//; s/[][]//g')
if [ "$ADDRESS" ]; then device=$(ip -o address show to "$ADDRESS" 2>/dev/null | awk '{print $2; exit}')
else device=$(ip route get "$peer" 2>/dev/null | sed -n 's/.* dev \([^ ]*\).*/\1/p'); fi
[ ! -e /sys/class/net/ikmesh ] || device=ikmesh # The WireGuard mesh carries the traffic between nodes.
mtu=$(cat "/sys/class/net/$device/mtu" 2>/dev/null || echo 1500) option=com.docker.network.driver.mtu
if [ "$mtu" -lt 1500 ] && [ -d /run/systemd/system ] && ! member && dockerd --help | grep -q default-network-opt &&
  ! grep -q '"default-network-opts"[[:space:]]*:' "$file" && ! grep -qsz '^--default-network-opt' "/proc/$(pidof -s dockerd)/cmdline"; then
  sed -i "0,/{/s//{\"default-network-opts\": {\"overlay\": {\"$option\": \"$mtu\"}},/" "$file"
  service_do restart || fail "Docker Engine did not restart with the MTU $mtu"
fi

# What it says is shown without the tokens.
try() { said=$("$@" 2>&1 </dev/null) || { say "$(printf '%s' "$said" | tail -n 1 | hidden)"; return 1; }; }
listens() { has bash && has timeout && timeout 1 bash -c ": </dev/tcp/$1/2377" 2>/dev/null; }
# Leaving deletes a manager's Raft log, and the other managers would still count its vote.
leave() { ! ls -d "$(engine '{{.DockerRootDir}}')"/swarm/raft/wal* >/dev/null 2>&1 && docker swarm leave --force >/dev/null 2>&1; }
enter() {
  if [ -z "$JOIN" ]; then
    for other in $OTHERS; do
      if listens "$other"; then fail "a Swarm manager is already listening at $other: refusing to initialize a second Swarm"; fi
    done
    docker swarm init --help | grep -q addr-pool || POOL=
    try docker swarm init --advertise-addr "$ADDRESS" ${POOL:+--default-addr-pool $POOL}
    return
  fi
  for at in $JOIN; do
    try docker swarm join ${ADDRESS:+--advertise-addr "$ADDRESS"} --token "$TOKEN" "$at" && return
    case $said in *prospective*) say "the managers cannot reach port 2377 on this machine" ;; esac
    # Where nobody answers, the engine goes on trying by itself, and would take no other address.
    if [ "$(engine '{{.Swarm.LocalNodeState}}')" = pending ]; then
      until_true 10 member && return
      leave || return 1
    fi
  done
  return 1
}
# `cluster restore` has put this script on the first machine.
[ ! -e $boot/step-restore ] || sh $boot/step-restore "$ADDRESS"
tries=0 entered=
until member; do
  case $(engine '{{.Swarm.LocalNodeState}}') in
    inactive) entered=1; enter && continue ;;
    locked) fail "the Swarm is locked: run docker swarm unlock on this machine" ;;
    error)
      said="Docker Engine reports a Swarm error: $(engine '{{.Swarm.Error}}' | hidden)"
      # One that was a node before this script ran may hold what the others have lost.
      [ "$entered" ] || fail "$said"
      say "$said"
      leave || true ;;
  esac
  tries=$((tries + 1))
  # Managers that elect a leader take nobody in for up to a minute.
  [ "$tries" -lt 14 ] || fail "cannot join the Swarm: the managers reject this machine or are unreachable"
  # Each attempt may leave a node behind that never was one.
  sleep "$((tries < 6 ? 2 * tries : 30))"
done
id=$(engine '{{with .Swarm.Cluster}}{{.ID}}{{end}}')
if [ "$CLUSTER" ] && [ "$id" ] && [ "$id" != "$CLUSTER" ]; then
  fail "this machine belongs to the Swarm $id, not $CLUSTER: $to_move"
fi
if [ -z "$JOIN" ] && [ "$mtu" -lt 1500 ] && [ ! -e $boot/ingress ]; then
  ingress() { echo y | docker network rm ingress >/dev/null 2>&1; sleep 2; try docker network create -d overlay --ingress -o "$option=$mtu" ingress; }
  until_true 20 ingress || fail "cannot create the ingress network with the MTU $mtu"
  : >$boot/ingress
fi
say "this machine is a node of the Swarm"
)
infrakit_swarm
[ $? = 0 ] || exit 1 # end of swarm
