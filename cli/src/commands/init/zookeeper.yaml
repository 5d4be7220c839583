  # The members form a ZooKeeper ensemble. The boot script uses Debian's ZooKeeper package.
  Flavor:
    Plugin: zookeeper
    Properties: {}
