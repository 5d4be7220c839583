# Tests of alerts.yaml: `promtool test rules deploy/monitoring/alerts_test.yaml`.
rule_files: [alerts.yaml]
evaluation_interval: 30s

tests:
  - name: a healthy cluster raises no alert, even while it replaces a member
    interval: 1m
    input_series:
      - {series: 'up{job="infrakit", instance="a"}', values: 1x90}
      - {series: 'infrakit_raft_is_leader{instance="a"}', values: 1x90}
      - {series: 'infrakit_raft_is_leader{instance="b"}', values: 0x90}
      - {series: 'infrakit_ready{instance="a"}', values: 1x90}
      - {series: 'infrakit_raft_voters{instance="a"}', values: 3x90}
      - {series: 'infrakit_raft_voters_reached{instance="a"}', values: 3x90}
      - {series: 'infrakit_raft_leader_changes_total{instance="a"}', values: 1x90}
      - {series: 'infrakit_manager_clock_ahead_seconds{manager="b"}', values: 0.1x90}
      - {series: 'infrakit_group_converged{group="web"}', values: 0x8 1x82}
      - {series: 'infrakit_group_conditions{group="web"}', values: 1x8 0x82}
      - {series: 'infrakit_object_stalled{kind="ingress", name="web"}', values: 1x8 0x82}
      - {series: infrakit_prunes_pending, values: 1x8 0x82}
      - {series: 'infrakit_group_desired{group="web"}', values: 3x90}
      - {series: 'infrakit_group_instances{group="web", state="Ready"}', values: 2x8 3x82}
      - {series: 'infrakit_breaker_open{group="web"}', values: 0x90}
      - {series: 'infrakit_plugin_up{plugin="aws"}', values: 1x90}
      - {series: 'infrakit_provider_calls_total{plugin="aws", method="Provision", result="done"}', values: 0+60x90}
      - {series: 'infrakit_cert_expiry_seconds{instance="a"}', values: 900000x90}
      - {series: 'infrakit_backup_age_seconds{instance="a"}', values: 60x90}
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[90m])
        eval_time: 90m
        exp_samples: []

  - name: every rule fires for its fault
    interval: 1m
    input_series:
      - {series: 'up{job="infrakit", instance="b"}', values: 0x90}
      - {series: 'infrakit_raft_is_leader{instance="a"}', values: 0x90}
      - {series: 'infrakit_ready{instance="a"}', values: 0x90}
      - {series: 'infrakit_raft_voters{instance="a"}', values: 4x90}
      - {series: 'infrakit_raft_voters_reached{instance="a"}', values: 3x90}
      - {series: 'infrakit_raft_leader_changes_total{instance="a"}', values: 0+1x90}
      - {series: 'infrakit_manager_clock_ahead_seconds{manager="b"}', values: 5x90}
      - {series: 'infrakit_raft_fsync_seconds_bucket{instance="a", le="0.1"}', values: 0x90}
      - {series: 'infrakit_raft_fsync_seconds_bucket{instance="a", le="1"}', values: 0+9x90}
      - {series: 'infrakit_raft_fsync_seconds_bucket{instance="a", le="+Inf"}', values: 0+9x90}
      - {series: 'infrakit_group_converged{group="web"}', values: 0x90}
      - {series: 'infrakit_group_conditions{group="web"}', values: 1x90}
      - {series: 'infrakit_object_stalled{kind="ingress", name="web"}', values: 1x90}
      - {series: infrakit_prunes_pending, values: 1x90}
      - {series: 'infrakit_group_desired{group="web"}', values: 3x90}
      - {series: 'infrakit_group_instances{group="web", state="Ready"}', values: 2x90}
      - {series: 'infrakit_breaker_open{group="web"}', values: 1x90}
      - {series: 'infrakit_plugin_up{plugin="aws"}', values: 0x90}
      - {series: 'infrakit_provider_calls_total{plugin="aws", method="Provision", result="failed"}', values: 0+60x90}
      - {series: 'infrakit_cert_expiry_seconds{instance="a"}', values: 600x90}
      - {series: 'infrakit_backup_age_seconds{instance="a"}', values: 900000x90}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 90m
        exp_samples:
          - {labels: '{alertname="InfraKitNoLeader"}', value: 1}
          - {labels: '{alertname="InfraKitManagerNotReady"}', value: 1}
          - {labels: '{alertname="InfraKitManagerDown"}', value: 1}
          - {labels: '{alertname="InfraKitVotersUnreachable"}', value: 1}
          - {labels: '{alertname="InfraKitEvenNumberOfVoters"}', value: 1}
          - {labels: '{alertname="InfraKitLeaderChanges"}', value: 1}
          - {labels: '{alertname="InfraKitClockSkewed"}', value: 1}
          - {labels: '{alertname="InfraKitSlowDisk"}', value: 1}
          - {labels: '{alertname="InfraKitGroupNotConverged"}', value: 1}
          - {labels: '{alertname="InfraKitGroupShort"}', value: 1}
          - {labels: '{alertname="InfraKitCondition"}', value: 1}
          - {labels: '{alertname="InfraKitBreakerOpen"}', value: 1}
          - {labels: '{alertname="InfraKitObjectStalled"}', value: 1}
          - {labels: '{alertname="InfraKitPrunePending"}', value: 1}
          - {labels: '{alertname="InfraKitPluginDown"}', value: 1}
          - {labels: '{alertname="InfraKitCallsFail"}', value: 1}
          - {labels: '{alertname="InfraKitCertificateExpires"}', value: 1}
          - {labels: '{alertname="InfraKitBackupOld"}', value: 1}

  - name: a condition is reported after ten minutes, across a change of leader
    interval: 1m
    input_series:
      - {series: 'infrakit_group_conditions{group="web", instance="a"}', values: 1x5 stale}
      - {series: 'infrakit_group_conditions{group="web", instance="b"}', values: _x6 1x10}
    alert_rule_test:
      - {eval_time: 9m, alertname: InfraKitCondition}
      - eval_time: 11m
        alertname: InfraKitCondition
        exp_alerts:
          - exp_labels: {group: web, severity: warning}
            exp_annotations:
              summary: Group web needs attention.
              description: It is stalled or degraded, has unhealthy members, or has unexpected instances. `infrakit why web` shows which.

  - name: a short service, a full disk and a late backup each raise one alert
    interval: 1m
    input_series:
      - {series: 'infrakit_raft_is_leader{instance="a"}', values: 1x10}
      - {series: 'infrakit_service_desired{service="web"}', values: 2x10}
      - {series: 'infrakit_service_running{service="web"}', values: 1x10}
      - {series: 'infrakit_service_desired{service="db"}', values: 1x10}
      - {series: 'infrakit_service_running{service="db"}', values: 0x2 1x8}
      - {series: 'infrakit_node_disk_used_ratio{node="a"}', values: 0.9x10}
      - {series: 'infrakit_node_disk_used_ratio{node="b"}', values: 0.5x10}
      - {series: 'infrakit_cluster_condition{type="BackupLate"}', values: 1x10}
      - {series: 'infrakit_cluster_condition{type="ServicesShort"}', values: 1x10}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="InfraKitServiceShort"}', value: 1}
          - {labels: '{alertname="InfraKitDiskFilling"}', value: 1}
          - {labels: '{alertname="InfraKitClusterCondition"}', value: 1}
