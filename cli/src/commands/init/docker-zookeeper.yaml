  # Each member is a container with a fixed address.
  Instance:
    Plugin: docker
    Properties:
      Config:
        Image: IMAGE
        Cmd: [sleep, infinity]
      HostConfig: {Init: true, NetworkMode: zookeeper}
      NetworkAttachments: [{Name: zookeeper, Subnet: 172.29.0.0/24}]
