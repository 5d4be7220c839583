# shellcheck shell=sh
# apt's own lock timeout does not cover its lists, and its own retries end within seconds.
apt_install() (
  export DEBIAN_FRONTEND=noninteractive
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
