# shellcheck shell=sh disable=SC2154,SC2086 # common.sh and install.rs set the variables.
# Kubernetes' apt repositories have keys that expire, but a replacement must still install years later.

mkdir -p "$bin"
for program in kubeadm kubelet kubectl; do
  locate $program
  if is_installed $program; then continue; fi
  origin=Install.Checksums new=$bin/.$program.new
  if [ -z "$checksums" ]; then
    origin=InfraKit expected=$(echo "$built_in" | sed -n "s|^$key ||p")
    if [ -z "$expected" ]; then
      download "$path.sha256" $new "Version or Install.Mirror"
      origin="the mirror" expected=$(head -c 64 $new | tr -cd 0-9a-f)
    fi
  fi
  download "$path" $new "Version or Install.Mirror"
  verify $new "$key" "$expected" "$origin" "Install.Mirror and Install.Checksums"
  chmod 755 $new
  sync $new
  mv $new $bin/$program
done
hash -r
