# shellcheck shell=sh disable=SC2154 # install.rs sets package, version, sources and config, and adds install_common.sh.
configure() {
  mkdir -p /etc/docker
  proxy=${https_proxy:-${HTTPS_PROXY:-}} plain_proxy=${http_proxy:-${HTTP_PROXY:-}}
  [ -z "$config" ] || { check_data_keys; validate_config; }
  [ -z "$config$proxy$plain_proxy" ] || : >"$configured"
  # By default, Docker never rotates logs. A prepared image may set these options as flags, and Docker refuses to have both.
  if [ -z "$config" ] && [ -e installing ] && [ ! -s /etc/docker/daemon.json ]; then config=$default_config; fi
  [ -z "$config" ] || printf '%s\n' "$config" >/etc/docker/daemon.json
  if [ "$proxy$plain_proxy" ] && [ -d /run/systemd/system ]; then
    # Docker would send the traffic between the Swarm's nodes to the proxy too.
    printf '%s\n' "HTTPS_PROXY=$proxy" "HTTP_PROXY=$plain_proxy" "NO_PROXY=10.0.0.0/8,172.16.0.0/12,192.168.0.0/16,fc00::/7,${no_proxy:-${NO_PROXY:-}}" |
      sed 's/[\\"]/\\&/g' | write_file /etc/docker/proxy.env 600
    printf '[Service]\nEnvironmentFile=/etc/docker/proxy.env\n' | write_file /etc/systemd/system/docker.service.d/infrakit-proxy.conf
    systemctl daemon-reload
  fi
  if [ "$config$proxy$plain_proxy" ] && pidof dockerd >/dev/null; then systemctl restart docker || service docker restart; fi
}

check_present_version() {
  present=$(present_version)
  echo "$present" | wanted >/dev/null || give_up "the image has Docker $present, but Engine.Version is $version; change one of them"
}

require_apt() { has apt-get || give_up "BootService installs Docker only with apt; use Debian, Ubuntu, or an image that has Docker"; }

# Fails if this step would fail after a reset of the machine. It writes only to the current directory.
probe() {
  [ -z "$config" ] || { check_data_keys; validate_config; }
  case $INFRAKIT_REMOVED_PROGRAMS in *' dockerd '*) ;; *) if has dockerd; then check_present_version; return; fi ;; esac
  require_apt
  use_sources
  mkdir lists
  echo "Dir::State::Lists \"$PWD/lists\"; Dir::Cache \"$PWD\";" >>apt.conf
  printf '#clear APT::Update;\n#clear Acquire::IndexTargets::deb-src;\n' >no-hooks.conf
  apt-get -qq -c no-hooks.conf update -o APT::Update::Error-Mode=any 2>errors || offered "$package" | wanted >/dev/null ||
    give_up "apt cannot update its lists ($(grep -m 1 '^E: ' errors)); repair its sources"
  find_exact_version
}

install_packages() {
  use_sources
  end=$(($(date +%s) + 600))
  # Only a complete update proves that a version does not exist. Without the option, apt ignores network errors.
  until apt-get -qq update -o APT::Update::Error-Mode=any || offered "$package" | wanted >/dev/null; do
    [ "$(date +%s)" -lt $end ] || exit 1
    sleep 5
  done
  choose_packages
  # shellcheck disable=SC2086 # A list of words.
  set -- $chosen
  # apt would resolve a conflict, or repair another package's dependencies, by removing the machine's own software.
  removed=$(apt-get -s install "$@" 2>/dev/null | awk '/^Remv/ {print $2}' | xargs)
  [ -z "$removed" ] || give_up "installing $package would remove $removed; remove that yourself, or install Docker in the image"
  echo 'APT::Get::Remove "false";' >>apt.conf
  # shellcheck disable=SC2034 # apt_install reads it.
  has_lists=1
  apt_install "$@"
  # An unattended upgrade would restart Docker on all managers on the same day.
  for it in "$@" "$runtime"; do echo "${it%%=*}"; done | xargs apt-mark hold
}

# Unless ip_vs is loaded when Docker sets up a network, the kernel silently drops the packets of connections to a removed task.
prepare_kernel() {
  [ -d /run/systemd/system ] && ! systemd-detect-virt -cq || return 0
  for module in ip_vs ip_vs_rr br_netfilter; do if modprobe -q $module; then echo $module; fi; done | write_file /etc/modules-load.d/swarm.conf
  raise_kernel_limits /etc/sysctl.d/60-swarm-limits.conf
}

if [ "${is_probe:-}" ]; then probe; exit; fi
# A power cut may leave the programs unpacked, but not set up.
if ! has dockerd || ! has docker; then : >installing; sync .; fi
# `infrakit bootstrap` repeats all steps, and a node must keep its labels.
[ "$(docker info --format '{{.Swarm.LocalNodeState}}' 2>/dev/null)" = active ] || { prepare_kernel; configure; }
if [ -e installing ]; then
  require_apt
  install_packages
  sync
  rm installing
fi
check_present_version
echo "Docker $present is installed"
