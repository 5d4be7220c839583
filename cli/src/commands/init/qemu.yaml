  # Each member is a virtual machine on the plugin's host.
  Instance:
    Plugin: qemu
    Properties:
      image: IMAGE # the absolute path of a disk image with cloud-init
      cpus: 1
      memory: 1024 # MiB
      ports: [22] # forwarded from free ports of the host; use `bridge` for addresses of their own
