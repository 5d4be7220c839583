# shellcheck shell=sh disable=SC2154,SC2086 # common.sh and install.rs set the variables.
if ! $allows_swap; then
  [ ! -e /etc/fstab ] || sed -i -E 's/^\s*[^#[:space:]]\S*\s+\S+\s+swap(\s|$)/#&/' /etc/fstab
  ! grep -qs '^/' /proc/swaps || swapoff -a
  # systemd also turns on swap partitions and zram devices that fstab does not list.
  printf '[Service]\nExecStartPre=-/sbin/swapoff -a\n' | write_file $units/kubelet.service.d/20-swap.conf
fi

printf 'overlay\nbr_netfilter\n' | write_file /etc/modules-load.d/kubernetes.conf
grep -qw overlay /proc/filesystems || modprobe overlay
[ -d /proc/sys/net/bridge ] || modprobe br_netfilter
# The last file wins, and hardened images turn forwarding off in 99-sysctl.conf.
settings=/etc/sysctl.d/zz-kubernetes.conf
{
  printf 'net.%s = 1\n' ipv4.ip_forward bridge.bridge-nf-call-iptables bridge.bridge-nf-call-ip6tables
  case $subnets in *:*)
    # With forwarding, the kernel drops the default route of a router advertisement, unless accept_ra is 2. It is 0 where a network
    # manager handles the advertisements.
    for device in $(ip -6 route show default | sed -n 's/.* dev \([^ ]*\) proto ra .*/\1/p'); do
      grep -qx 0 /proc/sys/net/ipv6/conf/$device/accept_ra || echo "net/ipv6/conf/$device/accept_ra = 2"
    done
    printf 'net.ipv6.conf.%s.forwarding = 1\n' all default ;;
  esac
} | write_file $settings
/lib/systemd/systemd-sysctl $settings

# When an upgrade restarts systemd-networkd, it would delete the routes and rules of the CNI plugin.
printf '[Network]\nManageForeignRoutes=no\nManageForeignRoutingPolicyRules=no\n' | write_file /etc/systemd/networkd.conf.d/kubernetes.conf

raise_kernel_limits /etc/sysctl.d/60-kubernetes-limits.conf
