  # Each member is a compute node in RackHD that has no tags yet.
  Instance:
    Plugin: rackhd
    Properties:
      SKUName: my-sku
      Workflow:
        name: IMAGE
        options:
          defaults: {version: xenial, repo: "http://mirror.example/ubuntu"}
