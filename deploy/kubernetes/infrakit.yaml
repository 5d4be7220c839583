# Three managers on Kubernetes, each with a disk of its own: `kubectl apply -f deploy/kubernetes/infrakit.yaml`.
#
# The first one makes the cluster. The others wait for a token to join with:
#
#   kubectl wait --for=condition=Ready pod/infrakit-0
#   kubectl exec infrakit-0 -c manager -- infrakit token create --role manager --expires never -o name >token
#   kubectl create secret generic infrakit-token --from-file=manager=token && rm token
#
# The plugins run beside each manager, since any of them may lead: add the one that makes your instances, and it has to
# show the same ones everywhere. A manager whose disk is lost joins again after `infrakit manager rm infrakit-1 --yes`.
apiVersion: v1
kind: Service
metadata:
  name: infrakit
  labels: {app.kubernetes.io/name: infrakit}
spec:
  clusterIP: None
  # Managers have to find each other before they are ready.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: infrakit}
  ports:
    - {name: managers, port: 7701}
    - {name: monitor, port: 7790}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: infrakit
spec:
  # Two of three are a majority.
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: infrakit}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: infrakit
  labels: {app.kubernetes.io/name: infrakit}
spec:
  serviceName: infrakit
  replicas: 3
  # After an outage of all, the first is ready only when the second is there. Updates still go one by one.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app.kubernetes.io/name: infrakit}
  template:
    metadata:
      labels: {app.kubernetes.io/name: infrakit}
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: infrakit}
      # A leader transfers leadership before it ends.
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 700
        runAsGroup: 700
        fsGroup: 700
        # The keys below the directory of the disk stay readable by the manager alone.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: manager
          image: infrakit:latest
          imagePullPolicy: IfNotPresent
          command: [/bin/sh, -ec]
          args:
            - |
              managers=infrakit-0.infrakit:7701,infrakit-1.infrakit:7701,infrakit-2.infrakit:7701
              set -- --name="$POD" --data-dir=/var/lib/infrakit/manager --listen=0.0.0.0:7701 \
                --advertise="$POD.infrakit:7701" --peers="$managers" --monitor=0.0.0.0:7790 --no-tools-socket
              # What a manager has on its disk counts first. One that has lost it joins again, the first one, too.
              until [ -s /run/token/manager ] || [ "$POD" = infrakit-0 ]; do sleep 1; done
              if [ -s /run/token/manager ]; then
                set -- "$@" --join="$managers" --token-file=/run/token/manager
              else
                set -- "$@" --bootstrap
              fi
              exec infrakit manager start "$@"
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: INFRAKIT_HOST, value: /var/lib/infrakit/manager/manager.sock}
          ports:
            - {name: managers, containerPort: 7701}
            - {name: monitor, containerPort: 7790}
          # The port is closed while a manager waits for its token or joins. The liveness probe begins after that.
          startupProbe:
            httpGet: {path: /healthz, port: monitor}
            periodSeconds: 5
            failureThreshold: 720
          readinessProbe:
            httpGet: {path: /readyz, port: monitor}
            periodSeconds: 2
          livenessProbe:
            httpGet: {path: /healthz, port: monitor}
            periodSeconds: 10
            failureThreshold: 6
          securityContext: &least
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/infrakit}
            - {name: plugins, mountPath: /run/infrakit/plugins}
            - {name: token, mountPath: /run/token, readOnly: true}
        - name: plugins
          image: infrakit:latest
          imagePullPolicy: IfNotPresent
          args: [plugin, start, vanilla, combo]
          securityContext: *least
          volumeMounts:
            - {name: plugins, mountPath: /run/infrakit/plugins}
      volumes:
        - name: plugins
          emptyDir: {}
        - name: token
          secret: {secretName: infrakit-token, optional: true}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 1Gi}}
