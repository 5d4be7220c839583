# shellcheck shell=sh disable=SC2154 # common.sh and install.rs set the variables.
# Fails if the machine could not install these versions after a reset. It writes only to the current directory.
stays() { case $INFRAKIT_REMOVED_PROGRAMS in *" $1 "*) false ;; *) has "$1" ;; esac; }
check_download() { # mirror, path, the fields that lead to it
  # Without curl, which the boot would install, the host has never been a node. Another host answers for the mirror.
  has curl || return 0
  status=$(status_of "$1/$2" -m 120 --retry 2)
  case ${status:=000} in 000 | 4?? | 5??) refuse "cannot download $2 (HTTP status $status); correct $3" ;; esac
}

for program in kubeadm kubelet kubectl; do
  locate $program
  if stays $program && is_installed $program; then continue; fi
  check_download "$mirror" "$path" "Version or Install.Mirror"
done

if [ -n "$containerd" ] && { ! stays containerd || needs_runtime; }; then
  locate_runtime
  for path in "$containerd_path" "$runc_path"; do check_download "$runtime_mirror" "$path" Install.Runtime; done
elif stays containerd; then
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
