  # Each member is a container. Config and HostConfig have the fields of the Docker Engine API.
  Instance:
    Plugin: docker
    Properties:
      Config:
        Image: IMAGE
      HostConfig:
        PortBindings:
          # Each member gets a free host port from this range.
          80/tcp: [{HostIp: 127.0.0.1, HostPort: "8080-8089"}]
