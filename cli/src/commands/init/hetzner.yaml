  # Each member is a server in Hetzner Cloud. The plugin reads its token from HCLOUD_TOKEN.
  Instance:
    Plugin: hetzner
    Properties:
      image: IMAGE # from `hcloud image list`
      server_type: cpx22 # from `hcloud server-type list`
      # location: nbg1 # by default, Hetzner chooses one
      # ssh_keys: [my-key]
