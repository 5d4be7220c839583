# shellcheck shell=bash disable=SC2154,SC2016 # `build` sources this file, and sets the variables.
# Flannel's images are unavailable to the lab. These have the same names and paths, so the manifest of `cluster create` applies unchanged.
rm -rf added
put added/opt/bin/flanneld 755 <"$here/flannel-stand-in/flanneld"
chroot tools sh -c 'tar -hc $(for it in /usr/sbin/ip /usr/sbin/bridge; do echo $it; ldd $it | grep -o "/[^ ]*"; done | sort -u) 2>/dev/null' |
    tar -xC added
files=added image flannel 'exec /opt/bin/flanneld "$@"' "conda-$version/bin/kubectl" tools/usr/sbin/xtables-nft-multi

rm -rf added
put added/flannel 755 <"$here/flannel-stand-in/flannel"
files=added image flannel-cni-plugin ''
rm -rf added

# The image of the test workload.
image busybox ''
