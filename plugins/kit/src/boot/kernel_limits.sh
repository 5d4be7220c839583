# shellcheck shell=sh
# With cgroup v2, each container takes an inotify instance, and the kernel allows 128. A limit is never lowered, and a container
# leaves the limits to its host.
raise_kernel_limits() { # the file in sysctl.d
  ! systemd-detect-virt -cq || return 0
  for limit in max_user_instances=8192 max_user_watches=524288; do
    present=$(cat "/proc/sys/fs/inotify/${limit%=*}")
    if [ "$present" -lt "${limit#*=}" ] || grep -qs "^fs.inotify.$limit" "$1"; then echo "fs.inotify.$limit"; fi
  done | write_file "$1"
  /lib/systemd/systemd-sysctl "$1"
}
