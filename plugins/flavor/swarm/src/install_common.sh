# shellcheck shell=sh disable=SC2154,SC2034 # The first part of install.sh and of update.sh, whose variables install.rs sets.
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
check_data_keys() {
  for key in data-root storage-driver userns-remap containerd-snapshotter; do
    if [ ! -e $configured ] && grep -qsF "\"$key\"" /etc/docker/daemon.json && ! printf %s "$config" | grep -qF "\"$key\""; then
      give_up "the machine's /etc/docker/daemon.json sets $key, without which Docker may not find its data; add it to Engine.Config"
    fi
  done
}

validate_config() {
  printf '%s\n' "$config" >daemon.json
  if dockerd --help 2>/dev/null | grep -q -e --validate; then
    dockerd --validate --config-file daemon.json || give_up "Docker rejects Engine.Config; correct it"
  fi
  rm daemon.json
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

# Debian 13 only recommends the client's package, and docker-ce accepts a client of any version.
if [ "$package" = docker-ce ]; then client=docker-ce-cli runtime=containerd.io; else client=docker-cli runtime=containerd; fi

# Sets `chosen` to the engine and its client, as arguments for apt.
choose_packages() {
  find_exact_version
  chosen=$package${version:+=$exact}
  if offered $client | grep -qxF "$exact"; then chosen="$chosen $client${version:+=$exact}"; fi
}

present_version() { dockerd --version | sed 's/^Docker version //; s/,.*//'; }
