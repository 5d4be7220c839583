  # Each member is a server in Sakura Cloud. The plugin reads SAKURACLOUD_ACCESS_TOKEN and SAKURACLOUD_ACCESS_TOKEN_SECRET.
  Instance:
    Plugin: sakuracloud
    Properties:
      OSType: IMAGE # or SourceArchiveID; boot data needs an archive with the tag cloud-init
      Core: 1
      Memory: 1
