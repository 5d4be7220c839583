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
            # Installs containerd, HAProxy and Kubernetes on Ubuntu. Remove these commands if your image has them.
            - |
              version=1.34.3
              repository=https://pkgs.k8s.io/core:/stable:/v${version%.*}/deb/
              curl --fail --silent --show-error --location --retry 10 --output /etc/apt/keyrings/kubernetes.asc "${repository}Release.key" || exit 1
              echo "deb [signed-by=/etc/apt/keyrings/kubernetes.asc] $repository /" >/etc/apt/sources.list.d/kubernetes.list
              for attempt in 1 2 3 4 5 6; do apt-get update && break; sleep 10; done
              DEBIAN_FRONTEND=noninteractive apt-get -o DPkg::Lock::Timeout=300 install --yes \
                containerd haproxy "kubeadm=$version-*" "kubelet=$version-*" "kubectl=$version-*" || exit 1
              apt-mark hold kubeadm kubelet kubectl
              mkdir -p /etc/containerd
              containerd config default | sed 's/SystemdCgroup = false/SystemdCgroup = true/' >/etc/containerd/config.toml
              echo br_netfilter >/etc/modules-load.d/kubernetes.conf
              echo net.ipv4.ip_forward=1 >/etc/sysctl.d/90-kubernetes.conf
              systemctl restart containerd systemd-modules-load systemd-sysctl || exit 1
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
            # Installs containerd, HAProxy and Kubernetes on Ubuntu. Remove these commands if your image has them.
            - |
              version=1.34.3
              repository=https://pkgs.k8s.io/core:/stable:/v${version%.*}/deb/
              curl --fail --silent --show-error --location --retry 10 --output /etc/apt/keyrings/kubernetes.asc "${repository}Release.key" || exit 1
              echo "deb [signed-by=/etc/apt/keyrings/kubernetes.asc] $repository /" >/etc/apt/sources.list.d/kubernetes.list
              for attempt in 1 2 3 4 5 6; do apt-get update && break; sleep 10; done
              DEBIAN_FRONTEND=noninteractive apt-get -o DPkg::Lock::Timeout=300 install --yes \
                containerd haproxy "kubeadm=$version-*" "kubelet=$version-*" "kubectl=$version-*" || exit 1
              apt-mark hold kubeadm kubelet kubectl
              mkdir -p /etc/containerd
              containerd config default | sed 's/SystemdCgroup = false/SystemdCgroup = true/' >/etc/containerd/config.toml
              echo br_netfilter >/etc/modules-load.d/kubernetes.conf
              echo net.ipv4.ip_forward=1 >/etc/sysctl.d/90-kubernetes.conf
              systemctl restart containerd systemd-modules-load systemd-sysctl || exit 1
      - Plugin: kubernetes/worker
        Properties:
          KubeClusterID: "CLUSTER"
          Version: 1.34.3
  Updating:
    HealthyDeadline: 10m
  Healing:
    Start: true
