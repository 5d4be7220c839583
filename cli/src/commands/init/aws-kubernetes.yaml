# A Kubernetes cluster on AWS with three control-plane nodes and two workers, which creates, heals and upgrades its own machines.
# docs/plugins/aws.md describes the IAM role and the first machine, and docs/kubernetes.md the ports and the properties.
#
# 1. Replace every value that contains REPLACE. If your subnets have other ranges, change the control plane's addresses too.
# 2. Launch the first machine yourself: with the address 10.0.1.11, the settings below, and the tag infrakit.cluster=NAME.
# 3. Copy this file and the `infrakit` program to that machine, and run: sudo infrakit bootstrap FILE
#
# The machines need internet access, through public addresses or a NAT gateway.
# To upgrade, change `version` in the boot commands and `Version`, in both groups, and apply this file.
kind: group
metadata:
  name: control-plane
properties:
  Allocation:
    # The private addresses of the machines, one in each subnet. A replacement gets the address of its predecessor.
    # Reserve them with subnet CIDR reservations, or AWS may give one to a worker.
    LogicalIDs: [10.0.1.11, 10.0.2.11, 10.0.3.11]
  Instance:
    Plugin: aws/ec2-instance
    Properties:
      RunInstancesInput:
        ImageId: IMAGE
        InstanceType: t3.medium
        # KeyName: my-key # you need a shell on a machine to recover etcd
        BlockDeviceMappings: [{DeviceName: /dev/sda1, Ebs: {VolumeSize: 40, Encrypted: true}}]
        SecurityGroupIds: [sg-REPLACE]
        # Its role needs the policy in deploy/aws/instances-policy.json.
        IamInstanceProfile: {Name: profile-REPLACE}
        # Keeps pods without host networking from reading the role's credentials, and the cluster's keys in the user data.
        MetadataOptions: {HttpPutResponseHopLimit: 1}
      Subnets: [subnet-REPLACE1, subnet-REPLACE2, subnet-REPLACE3]
  Flavor:
    Plugin: combo
    Properties:
      - Plugin: vanilla
        Properties:
          Init:
START_MANAGER
INSTALL_KUBERNETES
      - Plugin: kubernetes/manager
        Properties:
          KubeClusterID: "CLUSTER"
          Version: 1.34.3
          # Endpoint: api.example.com:6443 # a load balancer or a DNS name; without one, each machine runs a local proxy
          KubeAddOns:
            # The manifest of a CNI plugin, such as Flannel, for the pod range 10.244.0.0/16. No Node is Ready without one.
            - {Name: network, Path: "https://REPLACE.example/cni.yaml"}
  Updating:
    HealthyDeadline: 10m
  Healing:
    Start: true # start a machine that has stopped
    Replace: true # etcd has a copy of the data on the other machines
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
        BlockDeviceMappings: [{DeviceName: /dev/sda1, Ebs: {VolumeSize: 40, Encrypted: true}}]
        SecurityGroupIds: [sg-REPLACE]
        MetadataOptions: {HttpPutResponseHopLimit: 1}
      InstanceTypes: [t3.medium, t3a.medium] # the second is used while AWS has no capacity for the first
      Subnets: [subnet-REPLACE1, subnet-REPLACE2, subnet-REPLACE3]
  Flavor:
    Plugin: combo
    Properties:
      - Plugin: vanilla
        Properties:
          Init:
INSTALL_KUBERNETES
      - Plugin: kubernetes/worker
        Properties:
          KubeClusterID: "CLUSTER"
          Version: 1.34.3
  Updating:
    HealthyDeadline: 10m
  Healing:
    Start: true
