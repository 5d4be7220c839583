  # Each member is a virtual server instance in IBM Cloud VPC. The plugin reads its key from IBMCLOUD_API_KEY.
  Instance:
    Plugin: ibmcloud
    Properties:
      Image: IMAGE # from `ibmcloud is images`
      Profile: bx2-2x8
      Zone: eu-de-1
      Subnet: 02b7-replace-this # from `ibmcloud is subnets`
      # Keys: [r010-my-key-id]
