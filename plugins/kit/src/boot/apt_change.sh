# shellcheck shell=sh
# Fails if any source cannot be read. apt's own lock timeout does not cover its lists.
apt_refresh() (
  tries=0
  until said=$(LC_ALL=C apt-get -qq update -o APT::Update::Error-Mode=any 2>&1); do
    case $said in *'Could not get lock'*) [ $((tries += 1)) -lt 60 ] && sleep 2 && continue ;; esac
    echo "$said" | grep -m 1 '^E: ' >&2
    exit 1
  done
)
# Installs packages, and fails where apt would remove one. The variables have the same reasons as in apt.sh.
apt_change() (
  export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 DPKG_FORCE=security-mac,downgrade,confold
  dpkg --configure -a || :
  apt-get -qq -y -o DPkg::Lock::Timeout=600 --no-remove install "$@"
)
