# Alert rules for Prometheus. Every metric is described at /metrics of a manager.
groups:
  - name: infrakit
    rules:
      - alert: InfraKitNoLeader
        expr: sum(infrakit_raft_is_leader) == 0 or absent(infrakit_raft_is_leader)
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: There is no leader.
          description: Groups are not reconciled. A majority of the managers must run and reach each other; if it is permanently lost, see `infrakit recover --help`.
      - alert: InfraKitManagerNotReady
        expr: infrakit_ready == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Manager {{ $labels.instance }} is not ready.
          description: The reason is in the response of its /readyz.
      - alert: InfraKitManagerDown
        expr: up{job="infrakit"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Manager {{ $labels.instance }} is down.
          description: Start it with its old command, or join another manager and remove this one with `infrakit manager rm`.
      - alert: InfraKitVotersUnreachable
        expr: infrakit_raft_voters - infrakit_raft_voters_reached > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} voters do not answer the leader."
          description: "`infrakit manager ls` lists them."
      - alert: InfraKitEvenNumberOfVoters
        expr: infrakit_raft_voters % 2 == 0
        for: 1h
        labels: {severity: info}
        annotations:
          summary: "{{ $value }} voters: one more would increase fault tolerance."
      - alert: InfraKitLeaderChanges
        expr: max(increase(infrakit_raft_leader_changes_total[15m])) > 5
        labels: {severity: warning}
        annotations:
          summary: Leadership changes often.
          description: Possible causes are slow disks (infrakit_raft_fsync_seconds) and a bad network; see --profile.
      - alert: InfraKitClockSkewed
        expr: abs(infrakit_manager_clock_ahead_seconds) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The clock of manager {{ $labels.manager }} differs from the leader's by {{ $value | humanizeDuration }}."
          description: Set the clocks right (NTP); certificates are refused when they differ by a day.
      - alert: InfraKitSlowDisk
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(infrakit_raft_fsync_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Syncs on {{ $labels.instance }} take {{ $value | humanizeDuration }}.
      - alert: InfraKitGroupNotConverged
        expr: infrakit_group_converged == 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: Group {{ $labels.group }} has not converged.
          description: "`infrakit describe {{ $labels.group }}` shows what it waits for."
      - alert: InfraKitGroupShort
        expr: sum by (group) (infrakit_group_instances{state="Ready"}) < on (group) infrakit_group_desired
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Group {{ $labels.group }} has fewer ready members than desired.
      - alert: InfraKitCondition
        expr: max by (group) (infrakit_group_conditions) > 0
        # Longer than the usual replacement of an unhealthy member.
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Group {{ $labels.group }} needs attention.
          description: It is stalled or degraded, has unhealthy members, or has unexpected instances. `infrakit why {{ $labels.group }}` shows which.
      - alert: InfraKitBreakerOpen
        expr: max by (group) (infrakit_breaker_open) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Healing of group {{ $labels.group }} has stopped, because many members are unhealthy.
          description: Look for a common cause with `infrakit why {{ $labels.group }}`.
      - alert: InfraKitObjectStalled
        expr: max by (kind, name) (infrakit_object_stalled) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.kind }}/{{ $labels.name }} needs attention."
          description: "`infrakit why {{ $labels.kind }}/{{ $labels.name }}` shows the cause."
      - alert: InfraKitPrunePending
        expr: max(infrakit_prunes_pending) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: A prune has been waiting for an hour.
          description: "`infrakit status` shows what it waits for."
      - alert: InfraKitPluginDown
        expr: infrakit_plugin_up == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Plugin {{ $labels.plugin }} does not answer.
          description: Its groups are not reconciled meanwhile; see `infrakit plugin ls`.
      - alert: InfraKitCallsFail
        expr: sum by (plugin, method) (rate(infrakit_provider_calls_total{result!="done"}[10m])) > 0.1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.method }} of plugin {{ $labels.plugin }} fails."
          description: "`infrakit events` shows the reasons."
      - alert: InfraKitCertificateExpires
        expr: infrakit_cert_expiry_seconds < 86400
        for: 1h
        labels: {severity: critical}
        annotations:
          summary: The certificate of manager {{ $labels.instance }} expires within a day.
          description: Managers renew their certificates automatically; the log of this one has the reason why it does not.
      - alert: InfraKitBackupOld
        expr: infrakit_backup_age_seconds > 172800
        labels: {severity: warning}
        annotations:
          summary: The last backup of manager {{ $labels.instance }} is two days old.
          description: Its log has the reason.
  - name: infrakit-cluster
    rules:
      - alert: InfraKitServiceShort
        expr: infrakit_service_running < infrakit_service_desired
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Service {{ $labels.service }} runs fewer replicas than desired.
          description: "`infrakit get services` shows why."
      - alert: InfraKitDiskFilling
        expr: infrakit_node_disk_used_ratio >= 0.85
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A disk of node {{ $labels.node }} is {{ $value | humanizePercentage }} full.
          description: Remove unused images and old logs, or enlarge the disk. `infrakit get nodes` lists all nodes.
      - alert: InfraKitClusterCondition
        expr: max by (type) (infrakit_cluster_condition{type=~"BackupLate|CertificatesExpiring|WorkloadsUnknown|NotificationsFailing"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The cluster has the condition {{ $labels.type }}.
          description: "`infrakit doctor` shows the cause and the remedy."
