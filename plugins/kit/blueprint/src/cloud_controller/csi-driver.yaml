# The driver's controller runs on the control plane, which has the credentials. Only the host's network reaches EC2's metadata.
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata: {name: DRIVER_NAME}
spec: {attachRequired: true, fsGroupPolicy: File}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: CLASS_NAME, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: DRIVER_NAME
parameters: CLASS_PARAMETERS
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
stringData: CONTROLLER_ENVIRONMENT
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
          image: CONTROLLER_IMAGE
          args: CONTROLLER_ARGUMENTS
          env: [{name: CSI_ENDPOINT, value: "unix:///run/csi/socket"}]
          envFrom: [{secretRef: {name: csi-controller}}]
          resources: {requests: {cpu: 20m, memory: 100Mi}}
          volumeMounts: [{name: socket, mountPath: /run/csi}]
        - name: provisioner
          image: registry.k8s.io/sig-storage/csi-provisioner:v6.2.0
          args: [--leader-election, --timeout=60s, --default-fstype=ext4, --extra-create-metadata]
          volumeMounts: [{name: socket, mountPath: /run/csi}]
        - name: attacher
          image: registry.k8s.io/sig-storage/csi-attacher:v4.11.0
          args: [--leader-election, --timeout=60s, --default-fstype=ext4]
          volumeMounts: [{name: socket, mountPath: /run/csi}]
        - name: resizer
          image: registry.k8s.io/sig-storage/csi-resizer:v2.1.0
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
stringData: NODE_ENVIRONMENT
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
        - {name: socket, hostPath: {path: /var/lib/kubelet/plugins/DRIVER_NAME, type: DirectoryOrCreate}}
        - {name: registration, hostPath: {path: /var/lib/kubelet/plugins_registry, type: Directory}}
        - {name: kubelet, hostPath: {path: /var/lib/kubelet, type: Directory}}
        - {name: devices, hostPath: {path: /dev, type: Directory}}
      containers:
        - name: driver
          image: NODE_IMAGE
          args: NODE_ARGUMENTS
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
          args: [--kubelet-registration-path=/var/lib/kubelet/plugins/DRIVER_NAME/socket]
          volumeMounts: [{name: socket, mountPath: /run/csi}, {name: registration, mountPath: /registration}]
