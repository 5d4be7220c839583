# shellcheck shell=sh disable=SC2154 # manager.rs sets the variables, and defines write_files.
set -eu
cd "$INFRAKIT_BOOT_DIR"
unset INFRAKIT_HOST
give_up() { echo "$*" >&2; exit 78; }
[ -d /run/systemd/system ] || give_up "BootService.Manager needs systemd; use an image that has it"
: "${INFRAKIT_ADDRESS:?this machine has no route to a manager}"
# The files contain credentials, so only root and the services can read them.
put() { printf %s "$2" | write_file "$1" "${3:-640}" root:infrakit; }

# get MANAGER NAME FILE prints the HTTP status.
get() {
  curl -sS --http1.1 --noproxy '*' --connect-timeout 5 -Y 1000 -y 60 --cacert ca.pem --connect-to "::$1" -H @header -w '%{http_code}' \
    -o "$3" "https://manager.infrakit/v1/boot/program/$2"
}
# The cluster would otherwise lose a program when its managers are replaced. The manager that this one replaces may be down.
copy_program() {
  file=/usr/lib/infrakit/programs/infrakit-$1 is_absent='' is_offered=''
  for manager in $managers; do
    case $(get "$manager" "$1.sha256" digest) in
      404) is_absent=1 ;;
      200)
        is_offered=1
        mkdir -p "${file%/*}"
        get "$manager" "$1" "$file.new" >/dev/null && echo "$(cat digest)  $file.new" | sha256sum -c --quiet && mv "$file.new" "$file" && return ;;
    esac
  done
  [ "$is_absent" ] && [ -z "$is_offered" ]
}

# start UNIT COMMAND... waits until the command succeeds. systemd would hide a failure by restarting the unit.
start() {
  unit=$1 began=$(date +%s) problem="did not become ready in five minutes"
  shift
  systemctl reset-failed "$unit" 2>/dev/null || :
  # `cluster create` holds this lock while it gives the machine up.
  # shellcheck disable=SC2016
  flock step-lock sh -c '[ -e step-given-up ] || systemctl start "$0"' "$unit" || :
  while [ $(($(date +%s) - began)) -lt 300 ]; do
    if [ "$(systemctl show -p NRestarts --value "$unit")" != 0 ] || ! systemctl -q is-active "$unit"; then problem=exited; break; fi
    if "$@" >/dev/null 2>&1; then systemctl -q enable "$unit"; return; fi
    sleep 0.2
  done
  journalctl -q -t infrakit --since "@$began" -n 12 -o cat
  echo "$unit.service $problem" >&2
  exit 1
}
# Takes over from the temporary manager of `cluster create`. The claimed file is emptied before the manager first starts.
restore_state() {
    until [ -e step-state ] || [ -e step-claimed-state ] || [ -e step-revoked ]; do sleep 0.2; done
    [ -e step-claimed-state ] || mv step-state step-claimed-state || give_up "the hand-over was cancelled; delete the cluster"
    [ -s step-claimed-state ] || return 0
    data=/var/lib/infrakit
    install -d -o infrakit -g infrakit -m 700 $data
    install -o infrakit -m 600 step-claimed-state step-state-key $data
    (cd $data && runuser -u infrakit -- /usr/bin/infrakit restore step-claimed-state --key-file step-state-key \
        --data-dir $data --name "$name" --advertise "$host:7701" --replace --force --yes >/dev/null)
    rm $data/step-claimed-state $data/step-state-key
    sync
    : >step-claimed-state
}

plugins_listen() { for it in $plugins; do [ -S "/run/infrakit/plugins/$it" ] || return; done; }

set -f
managers=$(cat managers)
case $token in bootstrap | restore) is_first=1 ;; *) is_first= ;; esac
# `cluster adopt` uploads the programs, and writes no header.
[ "$is_first" ] || [ -e step-own-manager ] || [ ! -e header ] || for architecture in $other_architectures; do
  copy_program "$architecture" || { echo "cannot copy the program for $architecture from the managers" >&2; exit 1; }
done

getent group infrakit >/dev/null || groupadd --system infrakit
getent passwd infrakit >/dev/null || useradd --system --gid infrakit --home-dir /var/lib/infrakit --shell /usr/sbin/nologin infrakit
if ! cmp -s infrakit /usr/bin/infrakit; then
  install -m 755 infrakit /usr/bin/infrakit.new
  sync /usr/bin/infrakit.new
  mv /usr/bin/infrakit.new /usr/bin/infrakit
fi
install -d -m 755 /etc/infrakit
write_files
# A founder's Docker may still be installing, and then takes this group.
[ -z "$is_founder" ] || [ -z "$needs_docker" ] || groupadd --system --force docker
if [ "$needs_docker" ] && getent group docker >/dev/null; then
  printf '[Service]\nSupplementaryGroups=docker\n' >/etc/systemd/system/infrakit-plugins.service.d/docker.conf
fi

# A replacement may have the host name of its predecessor.
name=$(uname -n | cut -d. -f1 | tr -cd 'A-Za-z0-9-' | cut -c-40)-$(sha256sum <caller | cut -c-6)
case $INFRAKIT_ADDRESS in
  *:*) listen='[::]' host="[$INFRAKIT_ADDRESS]" ;;
  *) listen=0.0.0.0 host=$INFRAKIT_ADDRESS ;;
esac
put /etc/infrakit/token "$token"
put /etc/infrakit/infrakit.yaml "name: '$name'
data-dir: /var/lib/infrakit
plugins-dir: /run/infrakit/plugins
listen: '$listen:7701'
advertise: '$host:7701'
join: ['$(echo "$managers" | sed "s/ /', '/g")']
token-file: /etc/infrakit/token
$([ ! -e seed.yaml ] || cat seed.yaml)
"
[ "$token" != restore ] || restore_state
sync
echo "$host:7701" >step-own-manager
systemctl daemon-reload
systemctl stop infrakit infrakit-plugins
for it in $plugins; do rm -f "/run/infrakit/plugins/$it"; done
# A manager must not join without its plugins, because it may become the leader.
start infrakit-plugins plugins_listen
start infrakit /usr/bin/infrakit --host /var/lib/infrakit/manager.sock node inspect "$name"
# With its token, a first manager that loses its data would create a second cluster.
rm /etc/infrakit/token
echo "the manager $name has joined at $host:7701"
