# No rule depends on the name of a job.
#
# Several deployments can share a Prometheus: give all targets of each the same label `deployment`, `namespace`, or both.
# Every aggregation and every `on` must keep these two labels, or a healthy deployment hides a broken one.
#
# One scrape without the symptom resets `for`, as when a process restarts or freezes, or another master takes the lead. So
# rules bridge such gaps with max_over_time. Those that must end with their fault count its time in a subquery instead,
# in steps of 15 s.
groups:
  - name: drumline
    rules:
      # While no leading master is connected to NATS, the hosts' metric is used. The last part is for shards that keep losing
      # their leader: it holds after 3 of 15 minutes.
      - alert: DrumlineShardsUnavailable
        expr: >-
          sum by (namespace, deployment) (drumline_master_shards_unavailable) > 0
          or (
            max by (namespace, deployment) (drumline_replicas_leaderless) > 0
            unless on (namespace, deployment) (drumline_master_leading == 1 unless drumline_master_bus_connected == 0)
          )
          or (
            max by (namespace, deployment) (max_over_time(drumline_master_shards_unavailable[1m])) > 0
            and count_over_time((sum by (namespace, deployment) (drumline_master_shards_unavailable) > 0)[15m:15s]) >= 3 * 4
          )
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "At least {{ $value }} shards have no leader or no quorum"
          runbook: "RUNBOOK.md#shards-are-unavailable"
      - alert: DrumlineShardsRefuseWrites
        expr: sum by (namespace, deployment) (max_over_time(drumline_master_shards_refusing_writes[1m])) > 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "{{ $value }} shards refuse writes, because a log, a disk, a heap or memory is full"
          runbook: "RUNBOOK.md#writes-are-refused"
      - alert: DrumlineRoomShort
        expr: max by (namespace, deployment) (max_over_time(drumline_master_room_short[5m])) > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "Disks or heaps lack the free space to repair the loss of one machine"
          runbook: "RUNBOOK.md#capacity-is-low"
      - alert: DrumlineDisksNearlyFull
        expr: max by (namespace, deployment) (max_over_time(drumline_master_disks_nearly_full[5m])) > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "The disks of {{ $value }} hosts are nearly full"
          runbook: "RUNBOOK.md#capacity-is-low"
      - alert: DrumlineShardsNotSpread
        expr: max by (namespace, deployment) (max_over_time(drumline_master_shards_not_spread[5m])) > 0
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} shards have more voters in one zone or on one machine than necessary"
          runbook: "RUNBOOK.md#shards-are-not-spread"
      # absent() cannot group, so a labelled deployment that has vanished counts as having no leader for one day.
      - alert: DrumlineNoMasterLeads
        expr: >-
          (
            sum by (namespace, deployment) (drumline_master_leading)
            or 0 * count by (namespace, deployment) (last_over_time(drumline_master_leading{namespace!=""}[1d]))
            or 0 * count by (namespace, deployment) (last_over_time(drumline_master_leading{deployment!=""}[1d]))
          ) < 1
          or on () absent(drumline_master_leading)
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "The masters have no leader, so nothing is repaired. Check that the shards still have their quorums"
          runbook: "RUNBOOK.md#no-master-leads"
      # A target is a master if it has had a master's metrics. The leader also misses one that is no longer a target.
      # It fires after 5 of 60 minutes.
      - alert: DrumlineMasterDown
        expr: >-
          (
            count_over_time((up == 0)[1h:15s]) >= 5 * 4
            and min_over_time(up[1m]) == 0
            and on (namespace, deployment, job, instance) last_over_time(drumline_master_term[1d])
          )
          or on (namespace, deployment) (
            max by (namespace, deployment) (max_over_time(drumline_master_masters_away[1m])) > 0
            and count_over_time((sum by (namespace, deployment) (drumline_master_masters_away) > 0)[1h:15s]) >= 5 * 4
          )
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.instance }}Master {{ . }}{{ else }}A master{{ end }} does not answer"
          runbook: "RUNBOOK.md#a-master-is-gone"
      - alert: DrumlineNothingIsRepaired
        expr: >-
          max_over_time((
            sum by (namespace, deployment) (drumline_master_leading) - sum by (namespace, deployment) (drumline_master_planning)
          )[5m:15s]) > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "The masters only observe, or are paused"
          runbook: "RUNBOOK.md#nothing-is-repaired"
      - alert: DrumlineShardsBelowStrength
        expr: max by (namespace, deployment) (max_over_time(drumline_master_shards_unhealthy[5m])) > 0
        for: 30m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} shards have been under-replicated for half an hour"
          runbook: "RUNBOOK.md#shards-stay-under-replicated"
      # Only masters end a split, and hosts tell of it while no master leads. Masters do while the shard has no leader.
      - alert: DrumlineShardFrozen
        expr: >-
          max by (namespace, deployment) (drumline_object_frozen_seconds) > 60
          or max by (namespace, deployment) (drumline_master_split_open_seconds) > 60
        labels: { severity: page }
        annotations:
          summary: "A split has lasted {{ $value | humanizeDuration }}, and the objects of its shard may not answer"
          runbook: "RUNBOOK.md#a-shard-stays-frozen"
      - alert: DrumlineSplitsFailing
        expr: max by (namespace, deployment) (max_over_time(drumline_master_split_failures[2m])) >= 3
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} splits of one keyspace were aborted in a row"
          runbook: "RUNBOOK.md#splits-keep-failing"
      - alert: DrumlineShardsLarge
        expr: max by (namespace, deployment) (max_over_time(drumline_master_shards_large[5m])) > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} shards should be split before their pause grows further"
          runbook: "RUNBOOK.md#a-shard-is-large"
      - alert: DrumlineShardsOversized
        expr: max by (namespace, deployment) (max_over_time(drumline_master_shards_oversized[5m])) > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} shards are too large to be split automatically"
          runbook: "RUNBOOK.md#a-shard-is-too-large-for-auto"
      - alert: DrumlineReplicaStalled
        expr: max_over_time(drumline_replicas_stalled[1m]) > 0
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} run, but do not keep up with their shards"
          runbook: "RUNBOOK.md#a-replica-is-stalled"
      # It fires after 10 of 60 minutes.
      - alert: DrumlineHostAway
        expr: >-
          max by (namespace, deployment) (max_over_time(drumline_master_hosts_away[1m])) > 0
          and count_over_time((sum by (namespace, deployment) (drumline_master_hosts_away) > 0)[1h:15s]) >= 10 * 4
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} hosts are down, unreachable for their peers, or on a wrong data directory"
          runbook: "RUNBOOK.md#a-host-is-down"
      # The masters have already judged these over time.
      - alert: DrumlineHostFailing
        expr: max by (namespace, deployment) (max_over_time(drumline_master_hosts_failing[5m])) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} hosts keep crashing, freezing or losing their links"
          runbook: "RUNBOOK.md#a-host-keeps-failing"
      - alert: DrumlineCopiesFailing
        expr: max by (namespace, deployment) (max_over_time(drumline_master_hosts_bad_targets[5m])) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} hosts are avoided, because copies to them have failed"
          runbook: "RUNBOOK.md#a-host-keeps-failing"
      - alert: DrumlineHostsFailingAlike
        expr: max by (namespace, deployment) (max_over_time(drumline_master_hosts_failing_alike[5m])) > 0
        labels: { severity: page }
        annotations:
          summary: "{{ $value }} hosts keep failing alike, as after a bad release"
          runbook: "RUNBOOK.md#many-hosts-keep-failing"
      - alert: DrumlineShardCrashesHosts
        expr: max by (namespace, deployment) (max_over_time(drumline_master_shards_crashing_hosts[5m])) > 0
        labels: { severity: page }
        annotations:
          summary: "{{ $value }} shards get no new replica, because they seem to crash their hosts"
          runbook: "RUNBOOK.md#many-hosts-keep-failing"
      - alert: DrumlineMasterWithoutNats
        expr: min_over_time(drumline_master_bus_connected[1m]) == 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Master {{ $labels.instance }} has no connection to NATS, or is denied a subscription"
          runbook: "RUNBOOK.md#nats-is-unreachable"
      - alert: DrumlineHostWithoutNats
        expr: min_over_time(drumline_bus_connected[1m]) == 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Host {{ $labels.instance }} has no connection to NATS, or is denied a subscription"
          runbook: "RUNBOOK.md#nats-is-unreachable"
      - alert: DrumlineClocksStepped
        expr: drumline_master_clock_step_seconds != 0
        labels: { severity: page }
        annotations:
          summary: "The clocks of the hosts stepped by {{ $value }} s, and objects will follow"
          runbook: "RUNBOOK.md#the-clocks-stepped"
      # Every master has the times of backups from shard 0. max_over_time bridges a restart of all masters.
      - alert: DrumlineBackupFailed
        expr: >-
          max by (namespace, deployment) (max_over_time(drumline_master_backup_failed_timestamp_seconds[10m]))
          > max by (namespace, deployment) (max_over_time(drumline_master_backup_complete_timestamp_seconds[10m]))
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "The last backup has failed"
          runbook: "RUNBOOK.md#a-backup-has-failed"
      - alert: DrumlineBackupOverdue
        expr: time() - max by (namespace, deployment) (max_over_time(drumline_master_backup_due_timestamp_seconds[10m]) > 0) > 6 * 3600
        for: 30m
        labels: { severity: ticket }
        annotations:
          summary: "The backup that was due {{ $value | humanizeDuration }} ago has not ended"
          runbook: "RUNBOOK.md#backups-are-not-made"
      - alert: DrumlineNoBackups
        expr: >-
          max by (namespace, deployment) (max_over_time(drumline_master_backup_due_timestamp_seconds[10m])) == 0
          and time() - max by (namespace, deployment) (max_over_time(drumline_master_backup_complete_timestamp_seconds[10m])) > 8 * 86400
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: "No backup is scheduled, and none was made in the last eight days"
          runbook: "RUNBOOK.md#backups-are-not-made"
      # Each process exports its own certificate, so these two need no master.
      - alert: DrumlineCertificateExpiring
        expr: last_over_time(drumline_certificate_expiry_timestamp_seconds{certificate="own"}[10m]) - time() < 21 * 86400
        labels: { severity: ticket }
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          runbook: "RUNBOOK.md#a-certificate-expires"
      - alert: DrumlineCaExpiring
        expr: min by (namespace, deployment) (last_over_time(drumline_certificate_expiry_timestamp_seconds{certificate="ca"}[10m])) - time() < 21 * 86400
        labels: { severity: ticket }
        annotations:
          summary: "The CA expires in {{ $value | humanizeDuration }}"
          runbook: "RUNBOOK.md#a-certificate-expires"
      - alert: DrumlineAccessFilesRefused
        expr: max_over_time(drumline_access_files_refused[1m]) > 0
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} has refused a change of its {{ $labels.files }}, so new ones are not in use"
          runbook: "RUNBOOK.md#a-certificate-or-token-file-is-rejected"
      - alert: DrumlineDamageFound
        expr: max_over_time(drumline_replicas_damaged[1h]) > 0 or increase(drumline_snapshots_damaged_total[1h]) > 0
        labels: { severity: ticket }
        annotations:
          summary: "Data on {{ $labels.instance }} failed its checksum; its disk or memory may be failing"
          runbook: "RUNBOOK.md#data-is-damaged"
      - alert: DrumlineReplicaDamaged
        expr: max_over_time(drumline_replicas_damaged[1m]) > 0
        for: 15m
        labels: { severity: page }
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} have damaged data, and are not replaced yet"
          runbook: "RUNBOOK.md#data-is-damaged"
      - alert: DrumlineDataNotChecked
        expr: >-
          increase(drumline_data_check_failures_total[1h]) >= 3
          or (
            drumline_data_check_interval_seconds > 0 and drumline_data_check_completed_timestamp_seconds > 0
            and time() - drumline_data_check_completed_timestamp_seconds > 2 * drumline_data_check_interval_seconds + 3600
          )
        labels: { severity: ticket }
        annotations:
          summary: "The check of the data on {{ $labels.instance }} does not complete"
          runbook: "RUNBOOK.md#the-data-is-not-checked"
      - alert: DrumlineReplicasFaulty
        expr: max_over_time(drumline_replicas_faulty[5m]) > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} have failed"
          runbook: "RUNBOOK.md#a-replica-is-faulty"
      - alert: DrumlineDirectoryRefused
        expr: drumline_directory_refused > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} runs on an old or copied directory"
          runbook: "RUNBOOK.md#a-directory-is-refused"
      - alert: DrumlineDiskFull
        expr: last_over_time(drumline_disk_full[1m]) > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "The disk of {{ $labels.instance }} is full"
          runbook: "RUNBOOK.md#writes-are-refused"
      - alert: DrumlineHeapNearlyFull
        expr: max_over_time(drumline_heap_live_ratio[5m]) >= 0.7
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the heap of {{ $labels.instance }} is live"
          runbook: "RUNBOOK.md#writes-are-refused"
      - alert: DrumlineHeapFull
        expr: max_over_time(drumline_heap_full[1m]) > 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "The shards in memory of {{ $labels.instance }} refuse writes because its heap is full"
          runbook: "RUNBOOK.md#writes-are-refused"
      - alert: DrumlineSlowDisk
        expr: histogram_quantile(0.99, sum by (namespace, deployment, instance, le) (rate(drumline_wal_write_seconds_bucket[5m]))) > 0.1
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "Durable writes on {{ $labels.instance }} take {{ $value | humanizeDuration }}"
          runbook: "RUNBOOK.md#writes-are-slow"
      - alert: DrumlineHostOverloaded
        expr: >-
          max_over_time(drumline_overloaded[1m]) == 1
          and rate(drumline_overload_rejections_total[2m]) + rate(drumline_overload_client_rejections_total[2m]) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: >-
            {{ $labels.instance }} is overloaded and calls are rejected; hot shards:
            {{- range printf "drumline_overload_hot_shard{namespace=%q,deployment=%q,instance=%q}" $labels.namespace $labels.deployment $labels.instance | query }}
            {{ .Labels.shardid }}{{ end }}
          runbook: "RUNBOOK.md#a-host-is-overloaded"
  # Each host exports the shards that it leads. max_over_time bridges the scrapes that miss a shard while its leader moves.
  - name: drumline-objects
    rules:
      - alert: DrumlineObjectsFailing
        expr: max by (namespace, deployment, keyspace, type, method) (max_over_time(drumline_object_failing[1m])) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Tasks of {{ $labels.type }}.{{ $labels.method }} keep failing in keyspace {{ $labels.keyspace }}"
          runbook: "RUNBOOK.md#objects-fail"
      - alert: DrumlineObjectsStopped
        expr: max by (namespace, deployment, keyspace, type, method) (max_over_time(drumline_object_stopped[1m])) > 0
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.type }}.{{ $labels.method }} has crashed hosts, and is stopped in keyspace {{ $labels.keyspace }}"
          runbook: "RUNBOOK.md#objects-fail"
      - alert: DrumlineObjectRunsFailing
        expr: >-
          sum by (namespace, deployment, keyspace, type, method) (rate(drumline_object_runs_total{outcome="failed"}[5m]))
          / sum by (namespace, deployment, keyspace, type, method) (rate(drumline_object_runs_total[5m])) > 0.05
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the runs of {{ $labels.type }}.{{ $labels.method }} throw in keyspace {{ $labels.keyspace }}"
          runbook: "RUNBOOK.md#objects-fail"
      - alert: DrumlineObjectsWaiting
        expr: max by (namespace, deployment, keyspace) (max_over_time(drumline_object_waiting_seconds[2m])) > 60
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Tasks in keyspace {{ $labels.keyspace }} are overdue by {{ $value | humanizeDuration }}"
          runbook: "RUNBOOK.md#messages-wait"
      - alert: DrumlineObjectShardNearLimit
        expr: max by (namespace, deployment, keyspace, budget) (max_over_time(drumline_object_budget_ratio[1m])) >= 0.8
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "A shard of keyspace {{ $labels.keyspace }} has used {{ $value | humanizePercentage }} of its budget {{ $labels.budget }}"
          runbook: "RUNBOOK.md#a-shard-of-objects-is-near-a-limit"
      - alert: DrumlineImportUnfinished
        expr: max by (namespace, deployment, keyspace) (max_over_time(drumline_objects_held[5m])) > 0
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: "An unfinished import holds back timers, alarms and expiries in keyspace {{ $labels.keyspace }}"
          runbook: "RUNBOOK.md#an-import-has-not-finished"
      # Fires for an archive that was seen in the last week and has no recent mark now, whether its archiver is stuck, keeps
      # restarting or is gone. It ignores `instance`, because a restarted pod has another address.
      - alert: DrumlineArchiveStale
        expr: >-
          count by (namespace, deployment, keyspace, directory) (last_over_time(drumline_archive_mark_age_seconds[7d]))
          unless on (namespace, deployment, keyspace, directory) drumline_archive_mark_age_seconds < 300
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "The archiver of keyspace {{ $labels.keyspace }} has stopped, or writes no marks to {{ $labels.directory }}"
          runbook: "RUNBOOK.md#the-archive-has-no-new-mark"
