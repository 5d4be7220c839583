# The starter of InfraKit 0.5.0: fixed addresses, and the whole boot script in the user data. Such clusters must keep working.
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
        ImageId: ami-REPLACE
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
            - |
              url='https://REPLACE.example/infrakit'
              sha256=SHA256
              program=/usr/local/bin/infrakit
              is_genuine() { echo "$sha256  $1" | sha256sum --check --status 2>/dev/null; }
              if ! is_genuine "$program"; then
                curl --fail --silent --show-error --location --retry 10 --retry-all-errors --output "$program.new" "$url" || exit 1
                is_genuine "$program.new" || { echo "the program at $url does not have the checksum $sha256" >&2; exit 1; }
                chmod 755 "$program.new" && mv "$program.new" "$program" || exit 1
              fi
            # Starts a manager. InfraKit fills in the managers' addresses and a single-use join token for this machine.
            - |
              instance=$(cat /var/lib/cloud/data/instance-id) || exit 1
              address=$(ip -4 route get 10.0.1.11 | sed -n 's/.* src \([0-9.]*\).*/\1/p')
              mkdir -p /etc/infrakit
              (umask 077; echo infrakit://join-token >/etc/infrakit/token)
              cat >/etc/infrakit/infrakit.yaml <<CONFIG
              name: $instance
              instance: $instance
              instance-plugin: aws/ec2-instance
              data-dir: /var/lib/infrakit
              listen: 0.0.0.0:7701
              advertise: $address:7701
              join: [infrakit://managers]
              token-file: /etc/infrakit/token
              plugin: [aws, kubernetes, vanilla, combo]
              set: [aws.types=ec2-instance, aws.namespace=infrakit.cluster=prod]
              CONFIG
              start="$program manager start --config /etc/infrakit/infrakit.yaml"
              if [ -d /run/systemd/system ]; then
                cat >/etc/systemd/system/infrakit.service <<UNIT
              [Unit]
              Wants=network-online.target
              After=network-online.target docker.service
              [Service]
              User=root
              Type=notify
              WatchdogSec=30s
              OOMScoreAdjust=-500
              ExecStart=$start
              Restart=always
              RestartSec=2s
              [Install]
              WantedBy=multi-user.target
              UNIT
                systemctl enable --now --no-block infrakit.service
              else
                (while :; do $start; sleep 2; done) >>/var/log/infrakit.log 2>&1 </dev/null &
              fi
            # Installs containerd, HAProxy and Kubernetes on Ubuntu or Debian. Remove these commands if your image has them.
            - |
              version=1.34.3
              repository=https://pkgs.k8s.io/core:/stable:/v${version%.*}/deb/
              curl -fsSL --retry 10 --retry-all-errors --output /etc/apt/keyrings/kubernetes.asc "${repository}Release.key" || exit 1
              echo "deb [signed-by=/etc/apt/keyrings/kubernetes.asc] $repository /" >/etc/apt/sources.list.d/kubernetes.list
              export DEBIAN_FRONTEND=noninteractive
              end=$(($(date +%s) + 600))
              until
                dpkg --configure -a; apt-get -qq update; apt-get -qq install -yf
                apt-get -qq install -y containerd haproxy "kubeadm=$version-*" "kubelet=$version-*" "kubectl=$version-*" &&
                  apt-mark hold kubeadm kubelet kubectl
              do [ "$(date +%s)" -lt $end ] || exit 1; sleep 5; done
              mkdir -p /etc/containerd
              containerd config default | sed 's/SystemdCgroup = false/SystemdCgroup = true/; s|/usr/lib/cni|/opt/cni/bin|' >/etc/containerd/config.toml
              echo br_netfilter >/etc/modules-load.d/kubernetes.conf
              echo net.ipv4.ip_forward=1 >/etc/sysctl.d/90-kubernetes.conf
              systemctl restart containerd systemd-modules-load systemd-sysctl || exit 1
      - Plugin: kubernetes/manager
        Properties:
          KubeClusterID: "prod"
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
        ImageId: ami-REPLACE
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
            # Installs containerd, HAProxy and Kubernetes on Ubuntu or Debian. Remove these commands if your image has them.
            - |
              version=1.34.3
              repository=https://pkgs.k8s.io/core:/stable:/v${version%.*}/deb/
              curl -fsSL --retry 10 --retry-all-errors --output /etc/apt/keyrings/kubernetes.asc "${repository}Release.key" || exit 1
              echo "deb [signed-by=/etc/apt/keyrings/kubernetes.asc] $repository /" >/etc/apt/sources.list.d/kubernetes.list
              export DEBIAN_FRONTEND=noninteractive
              end=$(($(date +%s) + 600))
              until
                dpkg --configure -a; apt-get -qq update; apt-get -qq install -yf
                apt-get -qq install -y containerd haproxy "kubeadm=$version-*" "kubelet=$version-*" "kubectl=$version-*" &&
                  apt-mark hold kubeadm kubelet kubectl
              do [ "$(date +%s)" -lt $end ] || exit 1; sleep 5; done
              mkdir -p /etc/containerd
              containerd config default | sed 's/SystemdCgroup = false/SystemdCgroup = true/; s|/usr/lib/cni|/opt/cni/bin|' >/etc/containerd/config.toml
              echo br_netfilter >/etc/modules-load.d/kubernetes.conf
              echo net.ipv4.ip_forward=1 >/etc/sysctl.d/90-kubernetes.conf
              systemctl restart containerd systemd-modules-load systemd-sysctl || exit 1
      - Plugin: kubernetes/worker
        Properties:
          KubeClusterID: "prod"
          Version: 1.34.3
  Updating:
    HealthyDeadline: 10m
  Healing:
    Start: true
