# shellcheck shell=sh
set -eu
[ -d /run/systemd/system ] && [ -e /etc/systemd/system/infrakit-reconnect.service ] || exit 0
# 0.5.0 has started the script from a drop-in of Docker's unit, as a transient unit of the same name.
rm -f /etc/systemd/system/docker.service.d/infrakit-reconnect.conf
[ ! -e /run/systemd/transient/infrakit-reconnect.service ] || systemctl stop infrakit-reconnect
systemctl -q enable infrakit-reconnect
systemctl --no-block restart infrakit-reconnect
