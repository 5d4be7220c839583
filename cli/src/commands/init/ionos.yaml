  # Each member is a server in IONOS Cloud. The plugin reads its token from IONOS_TOKEN.
  Instance:
    Plugin: ionos
    Properties:
      Image: IMAGE # an alias from `ionosctl image list`
      Cores: 1
      Memory: 2048
      SSHKey: "ssh-ed25519 AAAA... replace this"
