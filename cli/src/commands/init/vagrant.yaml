  # Each member is a Vagrant machine.
  Instance:
    Plugin: vagrant
    Properties:
      Box: IMAGE
      CPUs: 1
      Memory: 1024 # MiB
