# The cluster of deploy/swarm-demo. With access to a registry, remove Image and TestImage.
kind: cluster
metadata: {name: swarm-demo}
properties:
  Swarm: {}
  Provider: {Plugin: docker, Image: "infrakit-demo:swarm"}
  ControlPlane: {Size: 3}
  Workers:
    workers: {Size: 5}
  Access: {SSHKey: ~/.ssh/id_ed25519.pub}
  TestImage: localhost/busybox:1
