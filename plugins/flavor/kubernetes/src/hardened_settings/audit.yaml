# Who did what, without the objects' contents. The system's polling would push everything else out of the log.
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules:
  - {level: Metadata, resources: [{resources: [secrets, nodes/proxy, pods/attach, pods/exec, pods/portforward]}]}
  - {level: None, nonResourceURLs: ["/healthz*", "/livez*", "/readyz*"]}
  - level: None
    verbs: [get, list, watch]
    users: [infrakit, "system:apiserver", "system:kube-controller-manager", "system:kube-scheduler"]
  - level: None
    verbs: [get, list, watch]
    userGroups: ["system:nodes", "system:serviceaccounts:kube-system"]
  - {level: None, verbs: [get, update], resources: [{group: coordination.k8s.io, resources: [leases]}]}
  - {level: Metadata}
