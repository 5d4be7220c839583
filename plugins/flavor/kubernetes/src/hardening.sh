# shellcheck shell=sh
# Edits the API server's manifest with the sed program in the first argument. The kubelet then restarts the API server.
set -eu
umask 077
# The copy is outside the directory that the kubelet watches.
manifest=/etc/kubernetes/manifests/kube-apiserver.yaml copy=/etc/kubernetes/infrakit/kube-apiserver.yaml
sed "$1" $manifest >$copy
sync $copy
mv $copy $manifest
sync ${manifest%/*}
