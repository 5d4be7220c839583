# A Docker Swarm on AWS that manages itself, from a stock image and with the addresses that EC2 assigns.
# docs/plugins/aws.md describes the IAM role and the security group.
#
# 1. Replace every value that contains REPLACE.
# 2. Launch the first machine yourself: in the first subnet, with the managers' settings below and the tag infrakit.cluster=prod.
# 3. Copy this file and the `infrakit` program to that machine, and run: sudo ./infrakit bootstrap FILE
kind: group
metadata:
  name: managers
properties:
  Allocation:
    Size: 3
  Instance:
    Plugin: aws/ec2-instance
    Properties:
      RunInstancesInput:
        ImageId: ami-REPLACE # Debian 13
        InstanceType: t3.small
        SecurityGroupIds: [sg-REPLACE]
        IamInstanceProfile: {Name: profile-REPLACE}
        # Keeps containers without host networking from reading the role's credentials.
        MetadataOptions: {HttpPutResponseHopLimit: 1}
      Subnets: [subnet-REPLACE1, subnet-REPLACE2, subnet-REPLACE3]
  Flavor:
    Plugin: swarm/manager
    Properties:
      Engine: {Version: "26.1"}
      BootService:
        Manager:
          Options: {aws.types: ec2-instance, aws.namespace: infrakit.cluster=prod}
  Healing:
    Start: true # start a machine that has stopped
    Replace: true # the other managers have a copy of the data
---
kind: group
metadata:
  name: workers
properties:
  Allocation:
    Size: 2
  Instance:
    Plugin: aws/ec2-instance
    Properties:
      RunInstancesInput:
        ImageId: ami-REPLACE
        InstanceType: t3.small
        SecurityGroupIds: [sg-REPLACE]
        MetadataOptions: {HttpPutResponseHopLimit: 1}
      Subnets: [subnet-REPLACE1, subnet-REPLACE2, subnet-REPLACE3]
  Flavor:
    Plugin: swarm/worker
    Properties:
      Engine: {Version: "26.1"}
      BootService: {}
  Healing:
    Start: true
