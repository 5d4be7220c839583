# A Kubernetes cluster with three control-plane nodes and two workers, which creates, heals and upgrades its own machines.
# Containers act as the machines. Each control-plane machine also runs an InfraKit manager.
#
# deploy/kubernetes/bootstrap-demo, in InfraKit's source tree, builds the image, starts the first machine, and runs
# `infrakit bootstrap` with this file on that machine. docs/kubernetes.md describes the properties.
kind: group
metadata:
  name: control-plane
properties:
  Allocation:
    LogicalIDs: [10.214.0.11, 10.214.0.12, 10.214.0.13]
  Instance:
    Plugin: docker
    Properties:
      Config:
        Image: IMAGE
        Volumes: {/var/lib/containerd: {}, /var/lib/kubelet: {}, /var/lib/etcd: {}, /var/lib/infrakit: {}, /var/log: {}}
      HostConfig:
        NetworkMode: infrakit-kubernetes-demo
        # What containerd needs inside a container. This is less than `--privileged`.
        Init: true
        CapAdd: [ALL]
        CapDrop: [SYS_RESOURCE]
        SecurityOpt: [seccomp=unconfined, apparmor=unconfined, systempaths=unconfined]
        CgroupnsMode: private
        Tmpfs: {/run: exec}
        # etcd needs more CPU time than Docker's default share on a busy host.
        CgroupParent: /
        CpuShares: 4096
        Binds: ["/var/run/docker.sock:/run/provider.sock"] # lets the managers create machines
      NetworkAttachments: [{Name: infrakit-kubernetes-demo}]
  Flavor:
    Plugin: combo
    Properties:
      - Plugin: vanilla
        Properties:
          Init:
            # Starts a manager. InfraKit fills in the managers' addresses and a single-use join token for this machine.
            - |
              mkdir -p /etc/infrakit
              (umask 077; echo infrakit://join-token >/etc/infrakit/token)
              cat >/etc/infrakit/infrakit.yaml <<CONFIG
              name: "m-$(hostname)"
              instance: "$(hostname)"
              instance-plugin: docker
              data-dir: /var/lib/infrakit
              listen: 0.0.0.0:7701
              advertise: $(hostname -i):7701
              join: [infrakit://managers]
              token-file: /etc/infrakit/token
              plugin: [docker, kubernetes, vanilla, combo]
              set: ["docker.host=unix:///run/provider.sock", docker.namespace=infrakit.demo=NAME]
              CONFIG
              machine manager
            - machine load-images pause node control-plane || exit 1
      - Plugin: kubernetes/manager
        Properties:
          KubeClusterID: "CLUSTER"
          Version: 1.34.3 # to upgrade, change Version and Image in both groups
          PodSubnet: 10.214.128.0/17 # the image sets up the pod network, so no CNI add-on is needed
          ServiceSubnet: 10.214.64.0/24
          Kubeadm:
            # The machines have no registry, and their image has no CoreDNS.
            ClusterConfiguration:
              imageRepository: localhost
              etcd: {local: {imageTag: "3.5"}}
              dns: {disabled: true}
            InitConfiguration: {nodeRegistration: {imagePullPolicy: Never}}
            JoinConfiguration: {nodeRegistration: {imagePullPolicy: Never}}
            KubeletConfiguration:
              cgroupDriver: cgroupfs
              oomScoreAdj: 0
              # The disk is the host's, and the images cannot be pulled again.
              imageGCHighThresholdPercent: 100
              evictionHard: {nodefs.available: 0%, nodefs.inodesFree: 0%, imagefs.available: 0%}
            # Keeps kube-proxy from changing the host's kernel settings.
            KubeProxyConfiguration:
              conntrack: {maxPerCore: 0, tcpEstablishedTimeout: 0s, tcpCloseWaitTimeout: 0s}
              iptables: {localhostNodePorts: false}
          KubeAddOns:
            # A privileged pod needs all devices, which these machines do not have.
            - Name: unprivileged-kube-proxy
              Manifest: |
                apiVersion: apps/v1
                kind: DaemonSet
                metadata: {name: kube-proxy, namespace: kube-system}
                spec:
                  template:
                    spec:
                      containers:
                        - name: kube-proxy
                          securityContext: {privileged: false, capabilities: {add: [NET_ADMIN]}}
  Healing:
    Start: true # start a machine that has stopped
    Replace: true # etcd has a copy of the data on the other machines
    AbsentFor: 5s # replace a machine that Docker has not listed for this long
---
kind: group
metadata:
  name: workers
properties:
  Allocation:
    Size: 2
  Instance:
    Plugin: docker
    Properties:
      Config:
        Image: IMAGE
        Volumes: {/var/lib/containerd: {}, /var/lib/kubelet: {}, /var/lib/etcd: {}, /var/lib/infrakit: {}, /var/log: {}}
      HostConfig:
        NetworkMode: infrakit-kubernetes-demo
        # What containerd needs inside a container. This is less than `--privileged`.
        Init: true
        CapAdd: [ALL]
        CapDrop: [SYS_RESOURCE]
        SecurityOpt: [seccomp=unconfined, apparmor=unconfined, systempaths=unconfined]
        CgroupnsMode: private
        Tmpfs: {/run: exec}
        # etcd needs more CPU time than Docker's default share on a busy host.
        CgroupParent: /
        CpuShares: 4096
      NetworkAttachments: [{Name: infrakit-kubernetes-demo}]
  Flavor:
    Plugin: combo
    Properties:
      - Plugin: vanilla
        Properties:
          Init: [machine load-images pause node || exit 1]
      - Plugin: kubernetes/worker
        Properties:
          KubeClusterID: "CLUSTER"
          Version: 1.34.3
          Kubeadm:
            JoinConfiguration: {nodeRegistration: {imagePullPolicy: Never}}
            KubeletConfiguration:
              cgroupDriver: cgroupfs
              oomScoreAdj: 0
              # The disk is the host's, and the images cannot be pulled again.
              imageGCHighThresholdPercent: 100
              evictionHard: {nodefs.available: 0%, nodefs.inodesFree: 0%, imagefs.available: 0%}
  Healing:
    Start: true
