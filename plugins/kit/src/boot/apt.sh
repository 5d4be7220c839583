# shellcheck shell=sh
# apt's own lock timeout does not cover its lists, and its own retries end within seconds. A caller that has just updated the lists sets
# `has_lists`, because each call of apt takes about a second.
apt_install() (
  # needrestart could restart the unit that runs this script. Without confold, dpkg fails at a configuration file that the image has
  # changed. DPKG_FORCE replaces dpkg's defaults, which are the first two.
  export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 DPKG_FORCE=security-mac,downgrade,confold
  end=$(($(date +%s) + 600))
  [ "${has_lists:-}" ] || apt-get -qq update || :
  pause=0
  until apt-get -qq install -y "$@"; do
    [ "$(date +%s)" -lt $end ] || exit 1
    sleep $pause
    pause=5
    # A reboot may have interrupted dpkg.
    dpkg --configure -a || :
    apt-get -qq update || :
    apt-get -qq install -yf || :
  done
)
