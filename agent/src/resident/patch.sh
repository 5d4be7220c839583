# shellcheck shell=sh disable=SC2154,SC2086 # system.rs sets `runtime` and `deferred`. Package names have no spaces.
set -euf
export LC_ALL=C
command -v apt-get >/dev/null || { echo "security updates need apt; remove Maintenance, and update the machines in another way"; exit 1; }

# Prints the name, the installed version and a newer version for each package that a security source updates.
security_updates() {
  installed=$(dpkg-query -W -f '${db:Status-Status} ${Package} ${Version}\n' | sed -n 's/^installed //p')
  # shellcheck disable=SC2046
  offered=$(apt-cache madison $(echo "$installed" | cut -d' ' -f1))
  printf '%s\n%s\n' "$installed" "$offered" |
    awk 'NF == 2 { has[$1] = $2 } NF > 2 && $NF == "Packages" && ($5 $6) ~ /security/ && has[$1] != $3 { print $1, has[$1], $3 }' |
    while read -r name old new; do
      if dpkg --compare-versions "$new" gt "$old"; then echo "$name $old $new"; fi
    done
}

found=$deferred-found
find_updates() {
  apt_refresh
  security_updates >"$found"
}

system_updates() {
  held=$(apt-mark showhold | xargs)
  cut -d' ' -f1 "$found" | sort -u | while read -r name; do
    case " $runtime $held " in *" $name "*) ;; *) echo "$name" ;; esac
  done
}

download_updates() {
  names=$(system_updates)
  [ -z "$names" ] || apt_change --only-upgrade --download-only $names
}

# Filters the output of `security_updates`. The cluster's file sets the runtime's release, so only a revision of that release is a patch.
runtime_updates() {
  sort -k1,1 -k3,3Vr | while read -r name old new; do
    case " $runtime " in *" $name "*) [ "${old%-*}" != "${new%-*}" ] || echo "$name=$new" ;; esac
  done | awk -F= '!seen[$1]++'
}

patch_system() {
  names=$(system_updates)
  for name in $names; do
    # Debian itself asks for a reboot only if unattended-upgrades is installed.
    case $name in linux-image-* | *-microcode | libc6 | libssl[0-9]* | systemd | dbus) needs_reboot=yes ;; esac
  done
  if [ -n "$names" ]; then
    [ -z "${needs_reboot:-}" ] || : >/run/reboot-required
    apt_change --only-upgrade $names
  fi
  # Installing these restarts containers, so that waits for the drain before a reboot.
  updates=$(runtime_updates <"$found")
  rm -f "$deferred"
  if [ -n "$updates" ]; then
    [ "$updates" != "$(cat "$deferred-failed" 2>/dev/null)" ] || {
      echo "the installation of $(echo "$updates" | xargs) has failed; drain the machine, and install them by hand"
      exit 1
    }
    apt_change --only-upgrade --allow-change-held-packages --download-only $updates
    : >"$deferred"
  fi
  [ -e "$deferred" ] || [ -e /run/reboot-required ] || return 0
  [ "$(docker info --format '{{.Swarm.Cluster.Spec.EncryptionConfig.AutoLockManagers}}' 2>/dev/null)" != true ] || {
    echo "they need a reboot, which locks a manager of a Swarm with autolock; restart the machine, and unlock it"
    exit 1
  }
}

patch_runtime() {
  updates=$(security_updates | runtime_updates)
  held=$(apt-mark showhold)
  status=0
  [ -z "$updates" ] || apt_change --only-upgrade --allow-change-held-packages $updates || status=$?
  # Another attempt with the same versions would only reboot the machine again.
  [ $status = 0 ] || echo "$updates" >"$deferred-failed"
  rm "$deferred"
  [ -z "$held" ] || apt-mark hold $held >/dev/null
  exit $status
}
