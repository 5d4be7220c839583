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
