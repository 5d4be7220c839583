# A Kubernetes cluster on AWS that manages itself, from a stock image. Its machines install what they need, and get the `infrakit`
# program and the cluster's keys from the managers. docs/kubernetes.md describes the ports, and docs/plugins/aws.md the IAM role.
#
# 1. Replace every value that contains REPLACE.
# 2. Launch the first machine yourself: in the first subnet, with the settings below and the tag infrakit.cluster=prod.
# 3. Copy this file and the `infrakit` program to that machine, and run: sudo infrakit bootstrap FILE
#
# To upgrade Kubernetes, change `Version` in both groups, and apply this file.
kind: group
metadata:
  name: control-plane
properties:
  Allocation:
    Size: 3
  Instance:
    Plugin: aws/ec2-instance
    Properties:
      RunInstancesInput:
        ImageId: ami-REPLACE # Debian 13
        InstanceType: t3.medium
        # DeviceName must be the image's root device.
        BlockDeviceMappings: [{DeviceName: /dev/xvda, Ebs: {VolumeSize: 40, Encrypted: true}}]
        SecurityGroupIds: [sg-REPLACE]
        IamInstanceProfile: {Name: profile-REPLACE}
        # Keeps pods without host networking from reading the role's credentials.
        MetadataOptions: {HttpPutResponseHopLimit: 1}
      Subnets: [subnet-REPLACE1, subnet-REPLACE2, subnet-REPLACE3]
  Flavor:
    Plugin: kubernetes/manager
    Properties:
      KubeClusterID: prod
      Version: 1.34.3
      Hardened: true
      BootService:
        Manager:
          Options: {aws.types: ec2-instance, aws.namespace: infrakit.cluster=prod}
      KubeAddOns:
        # The manifest of a CNI plugin, for the pod range 10.244.0.0/16.
        - {Name: network, Path: "https://REPLACE.example/cni.yaml"}
  Updating:
    HealthyDeadline: 10m
  Healing:
    Start: true
    Replace: true
    AbsentFor: 30s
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
        InstanceType: t3.medium
        BlockDeviceMappings: [{DeviceName: /dev/xvda, Ebs: {VolumeSize: 40, Encrypted: true}}]
        SecurityGroupIds: [sg-REPLACE] # must allow port 7701 of the control plane
        MetadataOptions: {HttpPutResponseHopLimit: 1}
      Subnets: [subnet-REPLACE1, subnet-REPLACE2, subnet-REPLACE3]
  Flavor:
    Plugin: kubernetes/worker
    Properties:
      KubeClusterID: prod
      Version: 1.34.3
      Hardened: true
      BootService: {}
  Updating:
    HealthyDeadline: 10m
  Healing:
    Start: true
