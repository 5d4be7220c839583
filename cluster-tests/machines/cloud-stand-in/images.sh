# shellcheck shell=bash disable=SC2154 # `build` sources this file, and sets the variables.
# The vendors' images are unavailable to the lab. These have the same names, so the manifests of `cluster create` apply unchanged.
for name in {hcloud-,}cloud-controller-manager {hcloud,aws-ebs}-csi-driver csi-{attacher,provisioner,resizer,node-driver-registrar}; do
    image "$name" "$(cat "$here/cloud-stand-in/program")"
done
