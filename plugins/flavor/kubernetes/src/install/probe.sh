# shellcheck shell=sh disable=SC2154 # common.sh and install.rs set the variables.
# Fails if the machine could not install these versions after a reset. It writes only to the current directory.
stays() { case $INFRAKIT_REMOVED_PROGRAMS in *" $1 "*) false ;; *) has "$1" ;; esac; }

for program in kubeadm kubelet kubectl; do
  locate $program
  if stays $program && is_installed $program; then continue; fi
  # Without curl, which the boot would install, the host has never been a node. Another host answers for the mirror.
  has curl || continue
  # Some mirrors reject HEAD.
  status=$(curl -sLg --connect-timeout 10 -m 120 --retry 2 -r 0-0 -w '%{http_code}' -o /dev/null "$mirror/$path") || status=${status:-000}
  case $status in
    000 | 4?? | 5??) refuse "cannot download $path (HTTP status $status); correct Version or Install.Mirror" ;;
  esac
done

if stays containerd; then
  [ -z "$pinned" ] || check_present_containerd
elif has apt-get; then
  mkdir lists
  export APT_CONFIG="$PWD/apt.conf"
  echo "Dir::State::Lists \"$PWD/lists\"; Dir::Cache \"$PWD\";" >apt.conf
  printf '#clear APT::Update;\n#clear Acquire::IndexTargets::deb-src;\n' >no-hooks.conf
  apt-get -qq -c no-hooks.conf update 2>errors || :
  [ -n "$(offered)" ] || refuse "apt has no containerd ($(grep -m 1 '^[EW]: ' errors)); repair its sources"
  [ -z "$pinned" ] || find_pinned_containerd
fi
