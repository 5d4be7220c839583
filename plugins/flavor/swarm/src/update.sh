# shellcheck shell=sh disable=SC2154,SC2086,SC2046 # install.rs adds install_common.sh, and calls prepare or update. Lists of packages are split.
# Has the versions from before an update of the packages, until the update has succeeded or was rolled back.
earlier=docker-earlier-packages
options='--allow-change-held-packages --allow-downgrades'

# Prints NAME=VERSION for each of the packages that is installed.
installed() { dpkg-query -W -f '${db:Status-Status} ${Package}=${Version}\n' "$@" 2>/dev/null | awk '$1 !~ /^(not-installed|config-files)$/ {print $2}'; }
has_version() { [ ! -e $earlier ] && present_version | wanted >/dev/null; }

# A new machine would get the current containerd and runc.
choose_update() {
  choose_packages
  chosen="$chosen $(installed $runtime runc | sed 's/=.*//' | xargs)"
}

prepare() {
  [ "$(docker info --format '{{.Swarm.Cluster.Spec.EncryptionConfig.AutoLockManagers}}' 2>/dev/null)" != true ] ||
    give_up "a restart of Docker would lock this manager; run \`docker swarm update --autolock=false\` for the time of the update"
  # An adopted machine has keys of its own, which the agent leaves in the file.
  [ -z "$config" ] || [ -e step-adopted ] || check_data_keys
  # An earlier version would reject the settings that only the new version knows.
  if has_version; then [ -z "$config" ] || validate_config; return; fi
  current=$(installed "$package" | sed 's/.*=//')
  [ "$current" ] || give_up "this machine's Docker is not from the package $package; correct Engine.Package, or change the image"
  use_sources
  apt_refresh || offered "$package" | wanted >/dev/null || exit 1
  choose_update
  [ -e $earlier ] || dpkg --compare-versions "$exact" ge "$current" ||
    give_up "Engine.Version is $version, but this machine has Docker $current, and is not downgraded; raise the version, or replace the machine"
  apt_change $options --download-only $chosen
}

# apt releases the hold of a package that it changes.
change_packages() {
  status=0
  apt_change $options "$@" || status=$?
  installed "$package" $client $runtime | sed 's/=.*//' | xargs -r apt-mark hold >/dev/null
  [ ! -d /run/systemd/system ] || systemctl try-restart containerd || :
  sync
  return $status
}

restart_engine() {
  if dockerd --help | grep -q -e --validate; then dockerd --validate >/dev/null || return; fi
  if [ -d /run/systemd/system ]; then
    # After three failed starts, systemd refuses another for a minute.
    systemctl reset-failed docker.service docker.socket 2>/dev/null || :
    systemctl restart docker || { journalctl -u docker -n 30 -o cat | grep -iE '^(failed|unable|error)' | grep -v '^Failed to start' | tail -n 1 >&2; return 1; }
  else
    service docker restart || return
  fi
  end=$(($(date +%s) + 180))
  until state=$(timeout 20 docker info --format '{{.Swarm.LocalNodeState}}' 2>/dev/null) && [ "$state" = active ]; do
    [ "$(date +%s)" -lt $end ] || { echo "Docker has not rejoined the Swarm (its state: ${state:-unknown}); see \`journalctl -u docker\`" >&2; return 1; }
    sleep 0.2
  done
}

# The output is dropped, so that the user sees why the update failed.
roll_back() {
  if change_packages $(xargs <$earlier) >/dev/null 2>&1; then rm $earlier; else echo "apt cannot install the earlier packages again" >&2; fi
  exit 1
}

update() {
  [ -z "$config" ] || : >$configured
  if has_version; then restart_engine; return; fi
  use_sources
  if sed -n "s/^$package=//p" $earlier 2>/dev/null | wanted >/dev/null; then
    # An unfinished update is rolled back. Without the earlier packages, the node still has to serve.
    change_packages $(xargs <$earlier) || dpkg --configure -a
    restart_engine
  else
    offered "$package" | wanted >/dev/null || apt_refresh
    choose_update
    [ -e $earlier ] || { installed "$package" $client $runtime runc | write_file "$PWD/$earlier"; sync; }
    { change_packages $chosen && restart_engine; } || roll_back
  fi
  rm $earlier
}
