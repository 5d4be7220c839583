# A pool of GPU workers for a Docker Swarm on AWS, which grows from zero when tasks wait for a GPU. docs/gpus.md explains it.
# This file has not been run against a real AWS account or a real GPU.
#
# It adds to the Swarm of `infrakit init --provider aws --flavor swarm`. Replace every value that contains REPLACE, and set
# SwarmJoinIP to the address of a Swarm manager.
kind: autoscaler
metadata:
  name: gpu
properties:
  Groups: [gpu-l4, gpu-a10g] # the second grows while AWS has no capacity for the first
  Min: 0
  Max: 8
  Workloads: true
  ScaleDownDelay: 20m
---
kind: group
metadata:
  name: gpu-l4
properties:
  Allocation:
    Size: 0 # the autoscaler sets the size
  Instance:
    Plugin: aws/ec2-instance
    Properties:
      RunInstancesInput:
        # AWS's Deep Learning base image, which has the NVIDIA driver, Docker and the NVIDIA Container Toolkit.
        ImageId: resolve:ssm:/aws/service/deeplearning/ami/x86_64/base-oss-nvidia-driver-gpu-ubuntu-24.04/latest/ami-id
        BlockDeviceMappings: [{DeviceName: /dev/sda1, Ebs: {VolumeSize: 200, Encrypted: true}}]
        SecurityGroupIds: [sg-REPLACE]
        MetadataOptions: {HttpPutResponseHopLimit: 1}
      InstanceTypes: [g6.xlarge, g6.2xlarge] # each has one L4
      Subnets: [subnet-REPLACE1, subnet-REPLACE2, subnet-REPLACE3]
      CompressUserData: true
  Flavor:
    Plugin: combo
    Properties:
      - Plugin: vanilla
        Properties:
          Init:
            # A service cannot choose a runtime. `swarm-resource` limits a task to the GPUs that the Swarm has assigned to it.
            - nvidia-ctk runtime configure --runtime=docker --set-as-default || exit 1
            - nvidia-ctk config --in-place --set swarm-resource=DOCKER_RESOURCE_GPU || exit 1
            - systemctl restart docker || exit 1
      - Plugin: swarm/worker
        Properties:
          SwarmJoinIP: 10.0.1.11
          GPUs: {Count: 1, Model: l4}
          Capacity: {CPU: 4, Memory: 15Gi} # of the smaller instance type
  Updating:
    HealthyDeadline: 15m
    MaxSurge: 1
    MaxUnavailable: 0 # a rollout never gives a machine back before it has the next one
  Healing:
    Start: true
---
kind: group
metadata:
  name: gpu-a10g
properties:
  Allocation:
    Size: 0 # the autoscaler sets the size
  Instance:
    Plugin: aws/ec2-instance
    Properties:
      RunInstancesInput:
        # AWS's Deep Learning base image, which has the NVIDIA driver, Docker and the NVIDIA Container Toolkit.
        ImageId: resolve:ssm:/aws/service/deeplearning/ami/x86_64/base-oss-nvidia-driver-gpu-ubuntu-24.04/latest/ami-id
        BlockDeviceMappings: [{DeviceName: /dev/sda1, Ebs: {VolumeSize: 200, Encrypted: true}}]
        SecurityGroupIds: [sg-REPLACE]
        MetadataOptions: {HttpPutResponseHopLimit: 1}
      InstanceTypes: [g5.xlarge, g5.2xlarge] # each has one A10G
      Subnets: [subnet-REPLACE1, subnet-REPLACE2, subnet-REPLACE3]
      CompressUserData: true
  Flavor:
    Plugin: combo
    Properties:
      - Plugin: vanilla
        Properties:
          Init:
            # A service cannot choose a runtime. `swarm-resource` limits a task to the GPUs that the Swarm has assigned to it.
            - nvidia-ctk runtime configure --runtime=docker --set-as-default || exit 1
            - nvidia-ctk config --in-place --set swarm-resource=DOCKER_RESOURCE_GPU || exit 1
            - systemctl restart docker || exit 1
      - Plugin: swarm/worker
        Properties:
          SwarmJoinIP: 10.0.1.11
          GPUs: {Count: 1, Model: a10g}
          Capacity: {CPU: 4, Memory: 15Gi} # of the smaller instance type
  Updating:
    HealthyDeadline: 15m
    MaxSurge: 1
    MaxUnavailable: 0 # a rollout never gives a machine back before it has the next one
  Healing:
    Start: true
