  # Each member is an EC2 instance. The plugin finds its credentials as the AWS CLI does.
  Instance:
    Plugin: aws/ec2-instance
    Properties:
      RunInstancesInput:
        ImageId: IMAGE # an AMI, or an SSM parameter that is resolved when you apply this file
        InstanceType: t3.small
        # SecurityGroupIds: [sg-0123456789abcdef0]
      # Subnets: [subnet-0123456789abcdef0, subnet-0123456789abcdef1] # default: the default VPC
      # Spot: {FallbackToOnDemand: true}
