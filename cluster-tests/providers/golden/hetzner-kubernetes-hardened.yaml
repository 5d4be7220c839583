kind: cluster
metadata:
  name: prod
options:
  Groups:
  - prod-control-plane
  - prod-arm
  - prod-general
  Resolved:
    CloudController: "true"
    ControlPlaneRunsPods: "false"
    Kubernetes.Containerd.1.34.3: "2.3.4"
    Kubernetes.Release.1.34.3: "1.34.3"
    Kubernetes.Runc.1.34.3: "1.4.3"
    Layout: "3"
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
    - "0.0.0.0/0"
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
        - "0.0.0.0/0"
      - direction: in
        port: 6443
        protocol: tcp
        source_ips:
        - "0.0.0.0/0"
      - direction: in
        port: 7701
        protocol: tcp
        source_ips:
        - "0.0.0.0/0"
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
        AddOns:
          cloud-controller:
            Manifest: |
              # The cloud controller runs before any Node is initialized, so it depends on neither the CNI nor cluster DNS. Its pods elect a leader.
              apiVersion: v1
              kind: ServiceAccount
              metadata: {name: cloud-controller, namespace: kube-system}
              ---
              apiVersion: rbac.authorization.k8s.io/v1
              kind: ClusterRole
              metadata: {name: "infrakit:cloud-controller"}
              rules:
                - {apiGroups: [""], resources: [nodes], verbs: [get, list, watch, update, patch, delete]}
                - {apiGroups: [""], resources: [services], verbs: [get, list, watch, update, patch]}
                - {apiGroups: [""], resources: [nodes/status, services/status], verbs: [update, patch]}
                - {apiGroups: [""], resources: [events], verbs: [create, update, patch]}
              ---
              apiVersion: rbac.authorization.k8s.io/v1
              kind: ClusterRoleBinding
              metadata: {name: "infrakit:cloud-controller"}
              roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "infrakit:cloud-controller"}
              subjects: [{kind: ServiceAccount, name: cloud-controller, namespace: kube-system}]
              ---
              apiVersion: rbac.authorization.k8s.io/v1
              kind: Role
              metadata: {name: "infrakit:cloud-controller", namespace: kube-system}
              rules:
                - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [get, list, watch, create, update]}
                - {apiGroups: [""], resources: [configmaps], verbs: [get, list, watch]}
              ---
              apiVersion: rbac.authorization.k8s.io/v1
              kind: RoleBinding
              metadata: {name: "infrakit:cloud-controller", namespace: kube-system}
              roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: "infrakit:cloud-controller"}
              subjects: [{kind: ServiceAccount, name: cloud-controller, namespace: kube-system}]
              ---
              apiVersion: v1
              kind: Secret
              metadata: {name: cloud-controller, namespace: kube-system}
              stringData: {"HCLOUD_LOAD_BALANCERS_DISABLE_PRIVATE_INGRESS":"true","HCLOUD_LOAD_BALANCERS_LOCATION":"nbg1","HCLOUD_LOAD_BALANCERS_USE_PRIVATE_IP":"true","HCLOUD_METRICS_ENABLED":"false","HCLOUD_NETWORK":"@depend('prod/network/ID')@","HCLOUD_NETWORK_ROUTES_ENABLED":"false","HCLOUD_TOKEN":"secret://cluster.variable.HCLOUD_TOKEN"}
              ---
              apiVersion: apps/v1
              kind: DaemonSet
              metadata: {name: cloud-controller, namespace: kube-system}
              spec:
                selector: {matchLabels: {app: cloud-controller}}
                template:
                  metadata: {labels: {app: cloud-controller}}
                  spec:
                    hostNetwork: true
                    nodeSelector: {node-role.kubernetes.io/control-plane: ""}
                    priorityClassName: system-cluster-critical
                    serviceAccountName: cloud-controller
                    tolerations: [{operator: Exists}]
                    containers:
                      - name: controller
                        image: docker.io/hetznercloud/hcloud-cloud-controller-manager:v1.31.1
                        args: ["--cloud-provider=hcloud","--allow-untagged-cloud","--bind-address=127.0.0.1","--webhook-secure-port=0"]
                        envFrom: [{secretRef: {name: cloud-controller}}]
                        resources: {requests: {cpu: 50m, memory: 50Mi}}
          csi-driver:
            Manifest: |
              # The driver's controller runs on the control plane, which has the credentials. Only the host's network reaches EC2's metadata.
              apiVersion: storage.k8s.io/v1
              kind: CSIDriver
              metadata: {name: csi.hetzner.cloud}
              spec: {attachRequired: true, fsGroupPolicy: File}
              ---
              apiVersion: storage.k8s.io/v1
              kind: StorageClass
              metadata: {name: hcloud-volumes, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
              provisioner: csi.hetzner.cloud
              parameters: {"csi.storage.k8s.io/fstype":"ext4"}
              allowVolumeExpansion: true
              volumeBindingMode: WaitForFirstConsumer
              ---
              apiVersion: v1
              kind: ServiceAccount
              metadata: {name: csi-controller, namespace: kube-system}
              ---
              apiVersion: rbac.authorization.k8s.io/v1
              kind: ClusterRole
              metadata: {name: "infrakit:csi-controller"}
              rules:
                - {apiGroups: [""], resources: [nodes, pods], verbs: [get, list, watch]}
                - {apiGroups: [""], resources: [persistentvolumes], verbs: [get, list, watch, create, update, patch, delete]}
                - {apiGroups: [""], resources: [persistentvolumeclaims, persistentvolumeclaims/status], verbs: [get, list, watch, update, patch]}
                - {apiGroups: [""], resources: [events], verbs: [list, watch, create, update, patch]}
                - {apiGroups: [storage.k8s.io], resources: [csinodes, storageclasses, volumeattributesclasses], verbs: [get, list, watch]}
                - {apiGroups: [storage.k8s.io], resources: [volumeattachments, volumeattachments/status], verbs: [get, list, watch, update, patch]}
                - {apiGroups: [snapshot.storage.k8s.io], resources: [volumesnapshots, volumesnapshotcontents], verbs: [get, list, watch]}
              ---
              apiVersion: rbac.authorization.k8s.io/v1
              kind: ClusterRoleBinding
              metadata: {name: "infrakit:csi-controller"}
              roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "infrakit:csi-controller"}
              subjects: [{kind: ServiceAccount, name: csi-controller, namespace: kube-system}]
              ---
              apiVersion: rbac.authorization.k8s.io/v1
              kind: Role
              metadata: {name: "infrakit:csi-controller", namespace: kube-system}
              rules:
                - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [get, list, watch, create, update]}
              ---
              apiVersion: rbac.authorization.k8s.io/v1
              kind: RoleBinding
              metadata: {name: "infrakit:csi-controller", namespace: kube-system}
              roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: "infrakit:csi-controller"}
              subjects: [{kind: ServiceAccount, name: csi-controller, namespace: kube-system}]
              ---
              apiVersion: v1
              kind: Secret
              metadata: {name: csi-controller, namespace: kube-system}
              stringData: {"ENABLE_METRICS":"false","HCLOUD_TOKEN":"secret://cluster.variable.HCLOUD_TOKEN","HCLOUD_VOLUME_DEFAULT_LOCATION":"nbg1","HCLOUD_VOLUME_EXTRA_LABELS":"infrakit.part-of=prod,infrakit.created-for=@depend('prod/network/Tags/infrakit.owner')@"}
              ---
              apiVersion: apps/v1
              kind: DaemonSet
              metadata: {name: csi-controller, namespace: kube-system}
              spec:
                selector: {matchLabels: {app: csi-controller}}
                template:
                  metadata: {labels: {app: csi-controller}}
                  spec:
                    hostNetwork: true
                    nodeSelector: {node-role.kubernetes.io/control-plane: ""}
                    priorityClassName: system-cluster-critical
                    serviceAccountName: csi-controller
                    tolerations: [{operator: Exists}]
                    volumes: [{name: socket, emptyDir: {}}]
                    containers:
                      - name: driver
                        image: docker.io/hetznercloud/hcloud-csi-driver:v2.21.2
                        args: ["-controller"]
                        env: [{name: CSI_ENDPOINT, value: "unix:///run/csi/socket"}]
                        envFrom: [{secretRef: {name: csi-controller}}]
                        resources: {requests: {cpu: 20m, memory: 100Mi}}
                        volumeMounts: [{name: socket, mountPath: /run/csi}]
                      - name: provisioner
                        image: registry.k8s.io/sig-storage/csi-provisioner:v6.2.0@sha256:6be9f63ca4caa6c46aae55aa372500949d8a21473d72f819da1f746076b32d4e
                        args: [--leader-election, --timeout=60s, --default-fstype=ext4, --extra-create-metadata]
                        volumeMounts: [{name: socket, mountPath: /run/csi}]
                      - name: attacher
                        image: registry.k8s.io/sig-storage/csi-attacher:v4.11.0@sha256:b74b05b39501565022883fc128002b4cb857a7bb6c858606bcb3fdedba0b0b80
                        args: [--leader-election, --timeout=60s, --default-fstype=ext4]
                        volumeMounts: [{name: socket, mountPath: /run/csi}]
                      - name: resizer
                        image: registry.k8s.io/sig-storage/csi-resizer:v2.1.0@sha256:589e525cddef6d768e68da1f0bc9ffd0a24bf3add3dd010648eb7189976fde79
                        args: [--leader-election, --timeout=60s, --handle-volume-inuse-error=false]
                        volumeMounts: [{name: socket, mountPath: /run/csi}]
              ---
              apiVersion: v1
              kind: ServiceAccount
              metadata: {name: csi-node, namespace: kube-system}
              ---
              apiVersion: rbac.authorization.k8s.io/v1
              kind: ClusterRole
              metadata: {name: "infrakit:csi-node"}
              rules:
                - {apiGroups: [""], resources: [nodes], verbs: [get, list, watch]}
                - {apiGroups: [storage.k8s.io], resources: [csinodes], verbs: [get]}
              ---
              apiVersion: rbac.authorization.k8s.io/v1
              kind: ClusterRoleBinding
              metadata: {name: "infrakit:csi-node"}
              roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "infrakit:csi-node"}
              subjects: [{kind: ServiceAccount, name: csi-node, namespace: kube-system}]
              ---
              apiVersion: v1
              kind: Secret
              metadata: {name: csi-node, namespace: kube-system}
              stringData: {"ENABLE_METRICS":"false"}
              ---
              apiVersion: apps/v1
              kind: DaemonSet
              metadata: {name: csi-node, namespace: kube-system}
              spec:
                selector: {matchLabels: {app: csi-node}}
                updateStrategy: {rollingUpdate: {maxUnavailable: 10%}}
                template:
                  metadata: {labels: {app: csi-node}}
                  spec:
                    hostNetwork: true
                    nodeSelector: {kubernetes.io/os: linux}
                    priorityClassName: system-node-critical
                    serviceAccountName: csi-node
                    tolerations: [{operator: Exists}]
                    volumes:
                      - {name: socket, hostPath: {path: /var/lib/kubelet/plugins/csi.hetzner.cloud, type: DirectoryOrCreate}}
                      - {name: registration, hostPath: {path: /var/lib/kubelet/plugins_registry, type: Directory}}
                      - {name: kubelet, hostPath: {path: /var/lib/kubelet, type: Directory}}
                      - {name: devices, hostPath: {path: /dev, type: Directory}}
                    containers:
                      - name: driver
                        image: docker.io/hetznercloud/hcloud-csi-driver:v2.21.2
                        args: ["-node"]
                        env:
                          - {name: CSI_ENDPOINT, value: "unix:///run/csi/socket"}
                          - {name: CSI_NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
                        envFrom: [{secretRef: {name: csi-node}}]
                        resources: {requests: {cpu: 10m, memory: 40Mi}}
                        securityContext: {privileged: true}
                        volumeMounts:
                          - {name: socket, mountPath: /run/csi}
                          - {name: kubelet, mountPath: /var/lib/kubelet, mountPropagation: Bidirectional}
                          - {name: devices, mountPath: /dev}
                      - name: registrar
                        image: registry.k8s.io/sig-storage/csi-node-driver-registrar:v2.16.0
                        args: [--kubelet-registration-path=/var/lib/kubelet/plugins/csi.hetzner.cloud/socket]
                        volumeMounts: [{name: socket, mountPath: /run/csi}, {name: registration, mountPath: /registration}]
          flannel:
            Manifest: |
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
          network-policies:
            Manifest: |
              # kube-network-policies, which enforces NetworkPolicies beside Flannel.
              apiVersion: v1
              kind: ServiceAccount
              metadata: {name: network-policies, namespace: kube-system}
              ---
              apiVersion: rbac.authorization.k8s.io/v1
              kind: ClusterRole
              metadata: {name: "infrakit:network-policies"}
              rules:
                - {apiGroups: [""], resources: [namespaces, pods], verbs: [list, watch]}
                - {apiGroups: [networking.k8s.io], resources: [networkpolicies], verbs: [list, watch]}
              ---
              apiVersion: rbac.authorization.k8s.io/v1
              kind: ClusterRoleBinding
              metadata: {name: "infrakit:network-policies"}
              roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "infrakit:network-policies"}
              subjects: [{kind: ServiceAccount, name: network-policies, namespace: kube-system}]
              ---
              apiVersion: apps/v1
              kind: DaemonSet
              metadata: {name: network-policies, namespace: kube-system}
              spec:
                selector: {matchLabels: {app: network-policies}}
                updateStrategy: {rollingUpdate: {maxUnavailable: 10%}}
                template:
                  metadata: {labels: {app: network-policies}}
                  spec:
                    hostNetwork: true
                    nodeSelector: {kubernetes.io/os: linux}
                    priorityClassName: system-node-critical
                    serviceAccountName: network-policies
                    tolerations: [{operator: Exists}]
                    # Through NRI, the controller learns a pod's address before its containers start.
                    volumes:
                      - {name: nri, hostPath: {path: /var/run/nri, type: DirectoryOrCreate}}
                      - {name: netns, hostPath: {path: /var/run/netns, type: DirectoryOrCreate}}
                    containers:
                      - name: controller
                        image: registry.k8s.io/networking/kube-network-policies:v1.2.0
                        # By default, the metrics would be on port 9080 of every interface, without authentication.
                        args: [/bin/netpol, "--hostname-override=$(NODE_NAME)", --nfqueue-id=98, "--metrics-bind-address=127.0.0.1:0"]
                        env: [{name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}]
                        resources: {requests: {cpu: 50m, memory: 50Mi}}
                        securityContext: {privileged: true}
                        volumeMounts:
                          - {name: nri, mountPath: /var/run/nri}
                          - {name: netns, mountPath: /var/run/netns, mountPropagation: HostToContainer}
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
        CloudProvider: hetzner
        Hardened: true
        Install:
          Runtime:
            Containerd: "2.3.4"
            Runc: "1.4.3"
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
      name_tag: infrakit.kubernetes.node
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
        CloudProvider: hetzner
        Hardened: true
        Install:
          Runtime:
            Containerd: "2.3.4"
            Runc: "1.4.3"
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
      name_tag: infrakit.kubernetes.node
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
        CloudProvider: hetzner
        Hardened: true
        Install:
          Runtime:
            Containerd: "2.3.4"
            Runc: "1.4.3"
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
      name_tag: infrakit.kubernetes.node
      networks:
      - "@depend('prod/network/ID')@"
      require_private_address: true
      server_type: cx23
      ssh_keys:
      - "@depend('prod/root-key/Properties/name')@"
  Updating:
    HealthyDeadline: "15m"
