# shellcheck shell=sh disable=SC2154 # install.rs sets package, version, sources and config.
set -eu
cd "$INFRAKIT_BOOT_DIR"
unset DOCKER_HOST DOCKER_CONTEXT DOCKER_TLS_VERIFY
has() { command -v "$1" >/dev/null; }
give_up() { echo "$*" >&2; exit 78; }
# Prints the first of the versions on the input that is wanted. 26.1 matches 26.1.5+dfsg1-9, and not 26.10.
wanted() {
  while read -r it; do
    case ${it#*:} in "${version:-${it#*:}}" | "$version"[!0-9]*) echo "$it"; return ;; esac
  done
  return 1
}
offered() { apt-cache madison "$1" | awk '/Packages$/ {print $3}'; }

# Marks an engine that has settings from this step. The ssh plugin restarts such an engine when it resets the host.
configured=/etc/docker/infrakit-configured

# The machine's engine may already run containers, so a harmful Engine.Config must not reach it.
check_config() {
  printf '%s\n' "$config" >daemon.json
  for key in data-root storage-driver userns-remap containerd-snapshotter; do
    if [ ! -e $configured ] && grep -qsF "\"$key\"" /etc/docker/daemon.json && ! grep -qF "\"$key\"" daemon.json; then
      give_up "the machine's /etc/docker/daemon.json sets $key, without which Docker may not find its data; add it to Engine.Config"
    fi
  done
  if dockerd --help 2>/dev/null | grep -q -e --validate; then
    dockerd --validate --config-file daemon.json || give_up "Docker rejects Engine.Config; correct it"
  fi
  rm daemon.json
}

configure() {
  mkdir -p /etc/docker
  proxy=${https_proxy:-${HTTPS_PROXY:-}} plain_proxy=${http_proxy:-${HTTP_PROXY:-}}
  [ -z "$config" ] || check_config
  [ -z "$config$proxy$plain_proxy" ] || : >$configured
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

use_sources() {
  export APT_CONFIG="$PWD/apt.conf"
  : >apt.conf
  if [ "$sources" ]; then
    printf '%s\n' "$sources" | write_file "$PWD/sources/docker.sources" 600
    echo "Dir::Etc::SourceList \"/dev/null\"; Dir::Etc::SourceParts \"$PWD/sources\";" >>apt.conf
    apt-get indextargets >/dev/null || give_up "Engine.AptSources: apt cannot read the text; write it like a .sources file"
  elif [ "$package" = docker-ce ] && [ -z "$(offered docker-ce)" ]; then
    add_dockers_repository
  fi
}

# The image's own sources stay as they are, and have the dependencies.
add_dockers_repository() {
  # shellcheck source=/dev/null
  system=$(. /etc/os-release && echo "$ID $VERSION_CODENAME")
  url=https://download.docker.com/linux/${system% *}
  # apt verifies as an unprivileged user, who cannot read this directory, so the key goes into the entry.
  key=$(curl -fsSL --connect-timeout 10 -m 60 --retry 5 "$url/gpg") || { echo "cannot download $url/gpg; if the site blocks this machine, set Engine.AptSources to a mirror" >&2; exit 1; }
  mkdir -p sources
  # apt refuses two entries for one repository with different keys.
  for it in /etc/apt/sources.list.d/*; do [ ! -e "$it" ] || grep -qF download.docker.com "$it" || ln -sf "$it" sources/; done
  printf 'Types: deb\nURIs: %s\nSuites: %s\nComponents: stable\nSigned-By:\n%s\n' "$url" "${system#* }" \
    "$(echo "$key" | sed 's/^$/./; s/^/ /')" >sources/infrakit-docker.sources
  echo "Dir::Etc::SourceParts \"$PWD/sources\";" >>apt.conf
}

find_exact_version() {
  exact=$(offered "$package" | wanted) ||
    give_up "apt has no $package $version (it has: $(offered "$package" | xargs)); change Engine.Version or Engine.AptSources"
}

check_present_version() {
  present=$(dockerd --version | sed 's/^Docker version //; s/,.*//')
  echo "$present" | wanted >/dev/null || give_up "the image has Docker $present, but Engine.Version is $version; change one of them"
}

require_apt() { has apt-get || give_up "BootService installs Docker only with apt; use Debian, Ubuntu, or an image that has Docker"; }

# Fails if this step would fail after a reset of the machine. It writes only to the current directory.
probe() {
  [ -z "$config" ] || check_config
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
  find_exact_version
  set -- "$package${version:+=$exact}"
  # Debian 13 only recommends the client's package, and docker-ce accepts a client of any version.
  if [ "$package" = docker-ce ]; then client=docker-ce-cli runtime=containerd.io; else client=docker-cli runtime=containerd; fi
  if offered $client | grep -qxF "$exact"; then set -- "$@" "$client${version:+=$exact}"; fi
  # apt would resolve a conflict, or repair another package's dependencies, by removing the machine's own software.
  removed=$(apt-get -s install "$@" 2>/dev/null | awk '/^Remv/ {print $2}' | xargs)
  [ -z "$removed" ] || give_up "installing $package would remove $removed; remove that yourself, or install Docker in the image"
  echo 'APT::Get::Remove "false";' >>apt.conf
  apt_install "$@"
  # An unattended upgrade would restart Docker on all managers on the same day.
  for it in "$@" $runtime; do apt-mark hold "${it%%=*}"; done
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
