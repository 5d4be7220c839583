# The cluster of deploy/kubernetes-demo. With access to a registry, remove Image, Flavor and TestImage.
kind: cluster
metadata: {name: kubernetes-demo}
properties:
  Kubernetes: {Version: 1.34.3}
  Provider: {Plugin: docker, Image: "infrakit-demo:kubernetes-1.34.3"}
  ControlPlane:
    Size: 3
    Flavor:
      Kubeadm:
        ClusterConfiguration: {imageRepository: localhost, etcd: {local: {imageTag: "3.5"}}}
  Workers:
    workers: {Size: 2}
  Access: {SSHKey: ~/.ssh/id_ed25519.pub}
  TestImage: localhost/busybox:1
