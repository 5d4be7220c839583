  # Each member is an Incus instance.
  Instance:
    Plugin: incus
    Properties:
      type: container # or virtual-machine
      source:
        type: image
        alias: IMAGE # an image with cloud-init, from `incus image list`
