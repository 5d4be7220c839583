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
stringData: CONTROLLER_ENVIRONMENT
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
          image: CONTROLLER_IMAGE
          args: CONTROLLER_ARGUMENTS
          envFrom: [{secretRef: {name: cloud-controller}}]
          resources: {requests: {cpu: 50m, memory: 50Mi}}
