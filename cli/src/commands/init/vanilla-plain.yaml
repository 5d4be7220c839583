  # This provider cannot pass a boot script to a machine, so the flavor has no Init.
  Flavor:
    Plugin: vanilla
    Properties: {}
