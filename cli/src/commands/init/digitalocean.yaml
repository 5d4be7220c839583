  # Each member is a Droplet. The plugin reads its token from DIGITALOCEAN_TOKEN.
  Instance:
    Plugin: digitalocean
    Properties:
      image: IMAGE # from `doctl compute image list-distribution`
      size: s-1vcpu-1gb # from `doctl compute size list`
      region: fra1
      # SSHKeyNames: [my-key]
