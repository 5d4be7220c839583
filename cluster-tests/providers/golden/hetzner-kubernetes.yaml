kind: cluster
metadata:
  name: prod
options:
  Groups:
  - prod-control-plane
  - prod-arm
  - prod-general
  Resolved:
    ControlPlaneRunsPods: "false"
    Layout: "1"
    SSHKey: ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEB
    Variables: HCLOUD_TOKEN HCLOUD_ENDPOINT
    hetzner.architecture.cax11: arm64
    hetzner.architecture.cx23: amd64
    hetzner.architecture.cx33: amd64
    hetzner.cores.cax11: "2"
    hetzner.cores.cx23: "2"
    hetzner.cores.cx33: "4"
    hetzner.default-image: debian-13
    hetzner.image.debian-13.amd64: "3"
    hetzner.image.debian-13.arm64: "4"
    hetzner.network-zone.nbg1: eu-central
properties:
  Access:
    From:
    - "203.0.113.7/32"
    PublicPorts:
    - 443
    SSHKey: ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEB
  ControlPlane:
    LoadBalancer: true
    Type: cx33
  Kubernetes:
    Version: "1.34.3"
  Provider:
    Location: nbg1
    Options: {}
    Plugin: hetzner
  Workers:
    arm:
      Max: 5
      Type: cax11
    general:
      Size: 2
      Type: cx23
---
kind: resource
metadata:
  name: prod
properties:
  api:
    plugin: hetzner/load-balancer
    properties:
      label_selector: infrakit.group=prod-control-plane,infrakit.part-of=prod
      load_balancer_type: lb11
      location: nbg1
      network: "@depend('network/ID')@"
      services:
      - health_path: /readyz
        health_tls: true
        listen_port: 6443
      - listen_port: 7701
    tags:
      infrakit.part-of: prod
  firewall:
    plugin: hetzner/firewall
    properties:
      rules:
      - direction: in
        port: 443
        protocol: tcp
        source_ips:
        - "0.0.0.0/0"
        - "::/0"
    tags:
      infrakit.part-of: prod
  firewall-api:
    plugin: hetzner/firewall
    properties:
      rules:
      - direction: in
        port: 22
        protocol: tcp
        source_ips:
        - "203.0.113.7/32"
      - direction: in
        port: 6443
        protocol: tcp
        source_ips:
        - "203.0.113.7/32"
      - direction: in
        port: 7701
        protocol: tcp
        source_ips:
        - "203.0.113.7/32"
    tags:
      infrakit.part-of: prod
  network:
    plugin: hetzner/network
    properties:
      ip_range: "10.0.0.0/16"
      subnets:
      - ip_range: "10.0.0.0/16"
        network_zone: eu-central
    tags:
      infrakit.part-of: prod
  placement:
    plugin: hetzner/placement-group
    properties:
      type: spread
    tags:
      infrakit.part-of: prod
  root-key:
    plugin: hetzner/ssh-key
    properties: {}
    tags:
      infrakit.part-of: prod
---
kind: group
metadata:
  name: prod-control-plane
properties:
  Allocation:
    Size: 3
  Flavor:
    Plugin: combo
    Properties:
    - Plugin: vanilla
      Properties:
        Tags:
          infrakit.part-of: prod
    - Plugin: kubernetes/manager
      Properties:
        BootService:
          Architecture: amd64
          AuthorizedKeys:
          - ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEB
          Manager:
            Environment:
              HCLOUD_ENDPOINT: secret://cluster.variable.HCLOUD_ENDPOINT
              HCLOUD_TOKEN: secret://cluster.variable.HCLOUD_TOKEN
            Files: {}
            Options:
              hetzner.namespace: infrakit.part-of=prod
        KubeAddOns:
        - Manifest: |
            # Flannel with VXLAN. The names are those of Flannel's own manifest, so that its documentation applies.
            apiVersion: v1
            kind: Namespace
            metadata: {name: kube-flannel, labels: {pod-security.kubernetes.io/enforce: privileged}}
            ---
            apiVersion: v1
            kind: ServiceAccount
            metadata: {name: flannel, namespace: kube-flannel}
            ---
            apiVersion: rbac.authorization.k8s.io/v1
            kind: ClusterRole
            metadata: {name: flannel}
            rules:
              - {apiGroups: [""], resources: [nodes], verbs: [get, list, watch]}
              - {apiGroups: [""], resources: [nodes/status], verbs: [patch]}
              - {apiGroups: [""], resources: [pods], verbs: [get]}
            ---
            apiVersion: rbac.authorization.k8s.io/v1
            kind: ClusterRoleBinding
            metadata: {name: flannel}
            roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: flannel}
            subjects: [{kind: ServiceAccount, name: flannel, namespace: kube-flannel}]
            ---
            apiVersion: v1
            kind: ConfigMap
            metadata: {name: kube-flannel-cfg, namespace: kube-flannel}
            data:
              net-conf.json: |
                {"Network": "10.244.0.0/14", "Backend": {"Type": "vxlan"}}
              cni-conf.json: |
                {"cniVersion": "0.3.1", "name": "cbr0", "plugins": [
                  {"type": "flannel", "delegate": {"hairpinMode": true, "isDefaultGateway": true}},
                  {"type": "portmap", "capabilities": {"portMappings": true}}]}
            ---
            apiVersion: apps/v1
            kind: DaemonSet
            metadata: {name: kube-flannel-ds, namespace: kube-flannel}
            spec:
              selector: {matchLabels: {app: flannel, k8s-app: flannel}}
              template:
                metadata: {labels: {app: flannel, k8s-app: flannel}}
                spec:
                  hostNetwork: true
                  nodeSelector: {kubernetes.io/os: linux}
                  priorityClassName: system-node-critical
                  serviceAccountName: flannel
                  tolerations: [{operator: Exists}]
                  volumes:
                    - {name: flannel-cfg, configMap: {name: kube-flannel-cfg}}
                    - {name: cni-plugin, hostPath: {path: /opt/cni/bin, type: DirectoryOrCreate}}
                    - {name: cni, hostPath: {path: /etc/cni/net.d, type: DirectoryOrCreate}}
                    - {name: run, hostPath: {path: /run/flannel, type: DirectoryOrCreate}}
                    - {name: xtables-lock, hostPath: {path: /run/xtables.lock, type: FileOrCreate}}
                  initContainers:
                    - name: install-cni-plugin
                      image: ghcr.io/flannel-io/flannel-cni-plugin:v1.8.0-flannel1
                      command: [cp, -f, /flannel, /opt/cni/bin/flannel]
                      volumeMounts: [{name: cni-plugin, mountPath: /opt/cni/bin}]
                    - name: install-cni
                      image: ghcr.io/flannel-io/flannel:v0.27.4
                      command: [cp, -f, /etc/kube-flannel/cni-conf.json, /etc/cni/net.d/10-flannel.conflist]
                      volumeMounts: [{name: cni, mountPath: /etc/cni/net.d}, {name: flannel-cfg, mountPath: /etc/kube-flannel}]
                  containers:
                    - name: kube-flannel
                      image: ghcr.io/flannel-io/flannel:v0.27.4
                      # Without --iface, Flannel uses the interface of the default route, which is public on Hetzner and DigitalOcean.
                      command: [/opt/bin/flanneld, --kube-subnet-mgr, --ip-masq, "--iface=$(NODE_IP)"]
                      env:
                        - {name: NODE_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
                        - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
                        - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
                        - {name: EVENT_QUEUE_DEPTH, value: "5000"}
                        - {name: CONT_WHEN_CACHE_NOT_READY, value: "false"}
                      resources: {requests: {cpu: 100m, memory: 50Mi}}
                      securityContext: {capabilities: {add: [NET_ADMIN, NET_RAW]}}
                      volumeMounts:
                        - {name: flannel-cfg, mountPath: /etc/kube-flannel}
                        - {name: run, mountPath: /run/flannel}
                        - {name: xtables-lock, mountPath: /run/xtables.lock}
          Name: flannel
        KubeClusterID: prod
        PodSubnet: "10.244.0.0/14"
        ServiceSubnet: "10.96.0.0/16"
        Version: "1.34.3"
  Healing:
    AbsentFor: "30s"
    Replace: true
    Start: true
  Instance:
    Plugin: hetzner
    Properties:
      firewalls:
      - "@depend('prod/firewall/ID')@"
      - "@depend('prod/firewall-api/ID')@"
      image: "3"
      location: nbg1
      networks:
      - "@depend('prod/network/ID')@"
      placement_group: "@depend('prod/placement/ID')@"
      require_private_address: true
      server_type: cx33
      ssh_keys:
      - "@depend('prod/root-key/Properties/name')@"
  Updating:
    HealthyDeadline: "15m"
---
kind: group
metadata:
  name: prod-arm
properties:
  Allocation:
    Max: 5
    Min: 0
  Flavor:
    Plugin: combo
    Properties:
    - Plugin: vanilla
      Properties:
        Tags:
          infrakit.part-of: prod
    - Plugin: kubernetes/worker
      Properties:
        BootService:
          Architecture: arm64
          AuthorizedKeys:
          - ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEB
        KubeClusterID: prod
        Version: "1.34.3"
  Healing:
    AbsentFor: "30s"
    Replace: true
    Start: true
  Instance:
    Plugin: hetzner
    Properties:
      firewalls:
      - "@depend('prod/firewall/ID')@"
      image: "4"
      location: nbg1
      networks:
      - "@depend('prod/network/ID')@"
      require_private_address: true
      server_type: cax11
      ssh_keys:
      - "@depend('prod/root-key/Properties/name')@"
  Updating:
    HealthyDeadline: "15m"
---
kind: autoscaler
metadata:
  name: prod-arm
properties:
  Groups:
  - prod-arm
  Max: 5
  Min: 0
  Workloads: true
---
kind: group
metadata:
  name: prod-general
properties:
  Allocation:
    Size: 2
  Flavor:
    Plugin: combo
    Properties:
    - Plugin: vanilla
      Properties:
        Tags:
          infrakit.part-of: prod
    - Plugin: kubernetes/worker
      Properties:
        BootService:
          Architecture: amd64
          AuthorizedKeys:
          - ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEB
        KubeClusterID: prod
        Version: "1.34.3"
  Healing:
    AbsentFor: "30s"
    Replace: true
    Start: true
  Instance:
    Plugin: hetzner
    Properties:
      firewalls:
      - "@depend('prod/firewall/ID')@"
      image: "3"
      location: nbg1
      networks:
      - "@depend('prod/network/ID')@"
      require_private_address: true
      server_type: cx23
      ssh_keys:
      - "@depend('prod/root-key/Properties/name')@"
  Updating:
    HealthyDeadline: "15m"
