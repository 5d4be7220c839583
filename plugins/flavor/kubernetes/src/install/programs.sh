# shellcheck shell=sh disable=SC2154 # common.sh and install.rs set the variables.
# Kubernetes' apt repositories have keys that expire, but a replacement must still install years later.

# The mirror's URL may contain a password, so no message has it.
download() { # path, file
  echo "downloading $1"
  end=$(($(date +%s) + 600))
  until status=$(curl -fsSLg --connect-timeout 10 -Y 1000 -y 60 -w '%{http_code}' -o "$2" "$mirror/$1"); do
    [ "$status" != 404 ] || refuse "the mirror has no $1; correct Version or Install.Mirror"
    [ "$(date +%s)" -lt $end ] || exit 1
    sleep 5
  done
}

mkdir -p /usr/local/bin
for program in kubeadm kubelet kubectl; do
  locate $program
  if is_installed $program; then continue; fi
  origin=Install.Checksums new=/usr/local/bin/.$program.new
  if [ -z "$checksums" ]; then
    origin=InfraKit expected=$(echo "$built_in" | sed -n "s|^$key ||p")
    if [ -z "$expected" ]; then
      download "$path.sha256" $new
      origin="the mirror" expected=$(head -c 64 $new | tr -cd 0-9a-f)
    fi
  fi
  download "$path" $new
  found=$(sum_of $new)
  if [ "$found" != "$expected" ]; then
    rm $new
    echo "kubernetes: $key has the SHA-256 $found, but $origin lists $expected; check Install.Mirror and Install.Checksums" >&2
    exit 1
  fi
  chmod 755 $new
  sync $new
  mv $new /usr/local/bin/$program
done
hash -r
