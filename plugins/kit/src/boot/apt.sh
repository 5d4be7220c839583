# shellcheck shell=sh
# apt's own lock timeout does not cover its lists, and its own retries end within seconds.
apt_install() (
  # needrestart could restart the unit that runs this script. Without confold, dpkg fails at a configuration file that the image has
  # changed. DPKG_FORCE replaces dpkg's defaults, which are the first two.
  export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 DPKG_FORCE=security-mac,downgrade,confold
  end=$(($(date +%s) + 600))
  until
    # A reboot may have interrupted dpkg.
    dpkg --configure -a || :
    apt-get -qq update || :
    apt-get -qq install -yf && apt-get -qq install -y "$@"
  do
    [ "$(date +%s)" -lt $end ] || exit 1
    sleep 5
  done
)
