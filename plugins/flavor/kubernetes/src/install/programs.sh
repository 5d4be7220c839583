# shellcheck shell=sh disable=SC2154 # common.sh and install.rs set the variables.
# Kubernetes' apt repositories have keys that expire, but a replacement must still install years later.
case $(uname -m) in
  x86_64) architecture=amd64 ;;
  aarch64) architecture=arm64 ;;
  *) refuse "cannot install Kubernetes on $(uname -m); use an amd64 or arm64 machine" ;;
esac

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
sum_of() { sha256sum <"$1" | cut -c-64; }
version_of() {
  case $1 in
    kubeadm) kubeadm version -o short ;;
    kubelet) kubelet --version ;;
    kubectl) kubectl version --client ;;
  esac | sed -n '1s/.*\(v1\.[0-9.]*\).*/\1/p'
}

mkdir -p /usr/local/bin
for program in kubeadm kubelet kubectl; do
  key=${version#v}/$architecture/$program path=$version/bin/linux/$architecture/$program new=/usr/local/bin/.$program.new
  if [ -n "$checksums" ]; then
    origin=Install.Checksums expected=$(echo "$checksums" | sed -n "s|^$key ||p")
    [ -n "$expected" ] || refuse "Install.Checksums has no entry $key; add it"
    if has $program && [ "$(sum_of "$(command -v $program)")" = "$expected" ]; then continue; fi
  else
    if has $program && [ "$(version_of $program)" = "$version" ]; then continue; fi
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
