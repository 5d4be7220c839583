# A Docker Swarm on AWS with three managers and two workers, which creates, heals and updates its own machines.
# docs/plugins/aws.md describes the IAM role, the security group and the first machine.
#
# 1. Replace every value that contains REPLACE. If your subnets have other ranges, change the managers' addresses too.
# 2. Launch the first manager yourself: with the address 10.0.1.11, the settings below, and the tag infrakit.cluster=NAME.
# 3. Copy this file and the `infrakit` program to that machine, and run: sudo infrakit bootstrap FILE
kind: group
metadata:
  name: managers
properties:
  Allocation:
    # The private addresses of the managers, one in each subnet. A replacement gets the address of its predecessor.
    # Reserve them with subnet CIDR reservations, or AWS may give one to a worker.
    LogicalIDs: [10.0.1.11, 10.0.2.11, 10.0.3.11]
  Instance:
    Plugin: aws/ec2-instance
    Properties:
      RunInstancesInput:
        ImageId: IMAGE
        InstanceType: t3.small
        SecurityGroupIds: [sg-REPLACE]
        # Its role needs the policy in deploy/aws/instances-policy.json.
        IamInstanceProfile: {Name: profile-REPLACE}
        # Keeps containers without host networking from reading the role's credentials and the join tokens.
        MetadataOptions: {HttpPutResponseHopLimit: 1}
      Subnets: [subnet-REPLACE1, subnet-REPLACE2, subnet-REPLACE3]
  Flavor:
    Plugin: combo
    Properties:
      - Plugin: swarm/manager
        Properties: {SwarmJoinIP: 10.0.1.11}
      - Plugin: vanilla
        Properties:
          Init:
START_MANAGER
  Healing:
    Start: true # start a machine that has stopped
    Replace: true # the other managers have a copy of the data
    AbsentFor: 30s # replace a machine that EC2 has not listed for this long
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
        ImageId: IMAGE
        SecurityGroupIds: [sg-REPLACE]
        MetadataOptions: {HttpPutResponseHopLimit: 1}
      InstanceTypes: [t3.small, t3a.small] # the second is used while AWS has no capacity for the first
      Subnets: [subnet-REPLACE1, subnet-REPLACE2, subnet-REPLACE3]
      # Spot: {FallbackToOnDemand: true}
  Flavor:
    Plugin: swarm/worker
    Properties: {SwarmJoinIP: 10.0.1.11}
  Healing:
    Start: true
