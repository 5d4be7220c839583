# shellcheck shell=sh disable=SC2154 # stub.rs sets token, managers and ca.
set -eu
umask 077
d=${INFRAKIT_BOOT_DIR:-/var/lib/infrakit-boot}
mkdir -p "$d"
cd "$d"
has_systemd() { [ -d /run/systemd/system ] && [ -z "${INFRAKIT_BOOT_DIR:-}" ]; }
# Google runs user data at every boot, and an image may have the files of the machine that it was taken from.
if [ "$(cat token 2>/dev/null)" != "$token" ]; then
  ! has_systemd || systemctl -q stop infrakit-boot infrakit-agent 2>/dev/null || :
  rm -f finished failed data log infrakit firewall.nft step-* report-*
  od -An -N16 -tx1 /dev/urandom | tr -d ' \n' >caller
  echo "$ca" >ca.pem
  echo "$managers" >managers
  echo "Authorization: Bearer $token" >header
  # With this server name, a manager presents the cluster's certificate even if it has another for browsers. One manager that lacks the
  # program does not fail the boot: another may have it, or an operator may add it.
  cat >run <<'END'
set -f
call() { p=$1; shift; curl -sS --fail-with-body --http1.1 --noproxy '*' --connect-timeout 5 -Y 1000 -y 60 --cacert ca.pem --connect-to "::$m" "https://manager.infrakit/v1/$p" "$@"; }
report() {
  printf '{"credential":{"token":"%s","caller":"%s"},"step":"download infrakit","output":"%s\\n","failed":%s}' "$(cat token)" "$(cat caller)" "$(echo "$1" | tr '\n' ' ' | tr -cd ' !#-[]-~')" $2 |
    call rpc/Boots.Report -H 'Content-Type: application/json' -d @- >/dev/null
}
valid() { echo "$sum  $1" | sha256sum -c >/dev/null; }
download() {
  report "$error" false
  from=boot/program/$(uname -m)
  sum=$(call $from.sha256 -H @header) || { echo "$sum"; return 1; }
  rm -f new
  if old=$(command -v infrakit) && valid "$old" 2>/dev/null; then ln -s "$old" new
  else call $from -H @header -o new && valid new && chmod 755 new && sync new || return; fi
  error=$(./new version 2>&1) || { echo "$error"; [ $n -lt 2 ] || report "$error" true; return 1; }
  mv new infrakit
}
n=0
until [ -e infrakit ]; do
  command -v curl >/dev/null || (export NEEDRESTART_SUSPEND=1; dpkg --configure -a; apt-get -qq update; apt-get -qq install -y curl)
  for m in $(cat managers); do
    error=$(download 2>&1) && break 2
    echo "infrakit: cannot download the program from $m: $error"
  done
  [ $((n += 1)) -lt 720 ] || exit 1
  sleep 5
done
umask 022
exec ./infrakit boot --state-dir "$PWD"
END
  sync ./*
  echo "$token" >token
fi
[ ! -e finished ] || exit 0
has_systemd || exec sh run
umask 022
unit=/etc/systemd/system/infrakit-boot.service
# KillMode spares the daemons that a step starts.
cat >$unit <<END
[Unit]
Wants=network-online.target
After=network-online.target cloud-config.service containerd.service docker.service
ConditionPathExists=!$d/finished
[Service]
User=root
WorkingDirectory=$d
ExecStart=/bin/sh run
OOMPolicy=continue
KillMode=process
StandardOutput=journal+console
[Install]
WantedBy=multi-user.target
END
systemctl -q enable infrakit-boot
sync token . .. $unit /etc/systemd/system /etc/systemd/system/multi-user.target.wants
systemctl --no-block start infrakit-boot
