  # Each member is a privileged container that runs its own Docker engine.
  Instance:
    Plugin: docker
    Properties:
      Config:
        Image: IMAGE
      HostConfig:
        Privileged: true
