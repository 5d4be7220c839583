  # Each member is a physical machine that MAAS deploys. The plugin reads MAAS_API_URL and MAAS_API_KEY.
  Instance:
    Plugin: maas
    Properties:
      DistroSeries: IMAGE
      # Without constraints, any machine that is Ready can be taken.
      # Pool: infrakit
      # Tags: [ssd]
