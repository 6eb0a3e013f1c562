# Prometheus alert rules for Skep: rule_files: [alerts.yaml]. See docs/reference/metrics.md for the metrics, and
# docs/operations/troubleshooting.md for what to do. The rules expect one scrape job, called skep, for all daemons of a cluster.
groups:
  - name: skep
    rules:
      - alert: SkepFinding
        # Each problem and warning of `skep doctor`. Every manager reports them, so this also works without a quorum.
        expr: max by (job, id, severity, title, subject, host, service) (skep_finding{alert="true"})
        for: 2m
        labels:
          severity: '{{ if eq $labels.severity "problem" }}critical{{ else }}warning{{ end }}'
        annotations:
          summary: "{{ with $labels.subject }}{{ . }}: {{ end }}{{ $labels.title }}"
          description: "`skep doctor` has the details of the finding {{ $labels.id }}, and what to do."
      - alert: SkepNoDiagnosis
        expr: |
          swarm_node_manager == 1
          unless on (job, instance) time() - skep_findings_checked_seconds < 600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the manager {{ $labels.instance }} reports no current findings"
          description: "Run `skep doctor` there."
      # The other rules cover what `skep doctor` on a manager does not see.
      - alert: SkepDown
        expr: up{job="skep"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "skepd on {{ $labels.instance }} does not answer"
          description: "The machine, the daemon or the network is down. Run `systemctl status skepd` on the machine."
      - alert: SkepNoManagers
        # Without any manager, the other rules have no data and do not fire.
        expr: absent(swarm_manager_leader{job="skep"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "no manager of the cluster answers"
          description: "No writes and no reads. Start the managers: docs/operations/recovery.md, \"Quorum lost\"."
      - alert: SkepStopped
        expr: skep_daemon_state{state="error"} == 1
        labels: {severity: critical}
        annotations:
          summary: "skepd on {{ $labels.instance }} has stopped with an error"
          description: "Run `skep status` on the machine: a full or failed disk, a damaged or a missing file."
      - alert: SkepLocked
        expr: skep_daemon_state{state="locked"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the manager on {{ $labels.instance }} is locked"
          description: "Run `skep swarm unlock` there. `skep swarm unlock-key` on another manager prints the key."
      - alert: SkepOnItsWay
        expr: skep_daemon_state{state="pending"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has been joining its swarm for 5 minutes"
      - alert: SkepNoManagerToSpare
        # The finding is only a warning, because it also covers a swarm that is still being set up.
        expr: |
          skep_raft_tolerated_failures == 0
          and on (job, instance) skep_raft_members >= 3
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "the loss of one more manager stops the cluster"
          description: "`skep raft status` shows which managers cannot be reached. Start them, or replace them: docs/operations/maintenance.md, \"Add, remove, replace a manager\"."
      - alert: SkepManagerLags
        expr: skep_raft_peer_lag_entries > 5000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the manager {{ $labels.node_id }} is {{ $value }} entries behind the leader"
      - alert: SkepApplyLags
        expr: skep_raft_commit_index - skep_raft_applied_index > 1000
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} committed entries that it has not applied"
      - alert: SkepManyElections
        expr: changes(skep_raft_term[15m]) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} elections in 15 minutes: network or disk stalls"
      - alert: SkepNoSnapshots
        # Five times the default interval: raise it with `--snapshot-interval`. A large cluster with small changes takes a
        # snapshot only when the log has grown by half the size of the last one, or by 64 MiB.
        expr: |
          skep_raft_last_index - skep_raft_snapshot_index > 50000
          and skep_raft_log_bytes > clamp_max(skep_raft_snapshot_bytes, 100e6) + 16e6
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} takes no snapshots, and its log grows"
      - alert: SkepSnapshotLarge
        expr: skep_raft_snapshot_bytes > 800e6
        labels: {severity: warning}
        annotations:
          summary: "the snapshot on {{ $labels.instance }} is near 1 GiB, the most that a follower accepts"
      - alert: SkepActivityFails
        expr: skep_daemon_failing == 1 unless on (job, instance) swarm_node_manager == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.activity }} keeps failing on {{ $labels.instance }}"
          description: "`skep status` and the log on that machine have the error."
      - alert: SkepBackupOld
        # Managers may write to folders of their own, so the newest of all counts.
        expr: |
          time() - max by (job) (skep_backup_newest_seconds) > 2 * max by (job) (skep_backup_interval_seconds) + 300
          and max by (job) (skep_backup_interval_seconds) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the newest backup of the swarm is older than two intervals"
          description: "The log of the leader has the reason: often a full disk. See docs/guides/backups.md, \"Files on a schedule\"."
