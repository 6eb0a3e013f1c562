# Prometheus alert rules for Skep: rule_files: [alerts.yaml]. See docs/reference/metrics.md for the metrics, and
# docs/operations/troubleshooting.md for what to do. The rules expect one scrape job, called skep, for all daemons of a cluster.
groups:
  - name: skep
    rules:
      - alert: SkepDown
        expr: up{job="skep"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "skepd on {{ $labels.instance }} does not answer"
          description: "The machine, the daemon or the network is down. Run `systemctl status skepd` on the machine."
      - alert: SkepNoManagers
        # Without any manager, the rules below have no data and do not fire.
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
      - alert: SkepNoLeader
        expr: skep_raft_has_leader == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} knows no leader"
          description: "No writes and no reads. Run `skep raft status` on each manager: more than half must reach each other."
      - alert: SkepNotOneLeader
        expr: sum by (job) (swarm_manager_leader) != 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has {{ $value }} leaders instead of one"
      - alert: SkepManagerUnreachable
        expr: skep_raft_peer_reachable == 0 and on (job, instance) swarm_manager_leader == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "the leader {{ $labels.instance }} cannot reach the manager {{ $labels.node_id }}"
      - alert: SkepNoManagerToSpare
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
      - alert: SkepCertificateEnds
        # For certificates of 90 days. With a shorter `--cert-expiry`, use less than a fifth of it.
        expr: skep_node_certificate_not_after_seconds - time() < 14 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "the certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }} and was not renewed"
      - alert: SkepCertificateEnded
        expr: skep_node_certificate_not_after_seconds - time() <= 0
        labels: {severity: critical}
        annotations:
          summary: "the certificate of {{ $labels.instance }} has expired: the node cannot connect to the others"
      - alert: SkepRootCertificateExpires
        expr: min by (job) (skep_root_certificate_not_after_seconds) - time() < 180 * 86400
        labels: {severity: warning}
        annotations:
          summary: "the root certificate of the swarm expires within 180 days"
          description: "No node can connect after that. Run `skep swarm ca --rotate`, and take a new backup."
      - alert: SkepActivityFails
        expr: skep_daemon_failing == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.activity }} keeps failing on {{ $labels.instance }}"
          description: "`skep doctor` shows the error, and what to do."
      - alert: SkepNodesHeld
        expr: skep_dispatcher_held_nodes > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} nodes fell silent together"
          description: "Their tasks stay, or move slowly. `skep node ls` says why. Check the network of the leader and of the nodes. If the nodes are lost, run `skep swarm update --lost-nodes-at-once 100%`."
      - alert: SkepNodesDown
        expr: swarm_manager_nodes{state=~"down|unknown"} > 0 and on (job, instance) swarm_manager_leader == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} nodes are {{ $labels.state }}"
      - alert: SkepNetworkNearlyFull
        expr: skep_network_addresses_free <= 0.2 * skep_network_addresses
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "network {{ $labels.network }} has {{ $value }} free addresses"
          description: "Replace it with a larger one before nodes and tasks wait: docs/guides/networks.md, \"Replace a network\"."
      - alert: SkepNodesWaitForAddresses
        expr: skep_network_waiting_nodes > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} nodes wait for an address in a network, and start none of its tasks"
          description: "`skep node ls` shows the nodes: docs/guides/networks.md, \"Replace a network\"."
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
      - alert: SkepRepositoryFailing
        # One alert for each kind of run: a repository that is down fails the backups of all volumes.
        expr: max by (job, kind) (skep_repository_failing) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "runs of the kind {{ $labels.kind }} fail in the repository for backups"
          description: "`skep doctor` has the volumes and the cause."
      - alert: SkepRepositoryOverdue
        expr: |
          time() - min by (job, kind) (skep_repository_overdue_seconds) > 300
          unless max by (job, kind) (skep_repository_failing) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "a run of the kind {{ $labels.kind }} has missed two due times in the repository for backups"
          description: "`skep doctor` has the volumes, and `skep backup status` their schedules."
      - alert: SkepRepositoryDamaged
        expr: max by (job) (skep_repository_damaged) > 0
        labels: {severity: critical}
        annotations:
          summary: "the repository for backups has damaged data, so a restore may fail"
          description: "`skep doctor` has the cause."
      - alert: SkepBackupsUnreliable
        # Much smaller backups, failed drills and foreign backups. The other verdicts have their own alerts.
        expr: |
          min by (job, kind) (skep_repository_ok) == 0
          unless max by (job, kind) (skep_repository_failing) > 0
          unless time() - min by (job, kind) (skep_repository_overdue_seconds) > 300
          unless on (job) max by (job) (skep_repository_damaged) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "backups of the kind {{ $labels.kind }} are made, but cannot be relied on"
          description: "`skep backup status` has the verdict, and `skep doctor` the advice."
      - alert: SkepHttpsCertificateFailing
        expr: max by (job, name) (skep_https_certificate_failing) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.name }} gets no new certificate"
          description: "`skep certificate ls` has the reason and the expiry: docs/guides/https.md, \"When it does not work\"."
      - alert: SkepHttpsRouteFailing
        expr: max by (job, name) (skep_https_route_failing) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "requests for {{ $labels.name }} do not reach its service"
          description: "`skep certificate ls` has the reason: docs/guides/https.md, \"When it does not work\"."
