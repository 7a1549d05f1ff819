# Rules for Prometheus (docs/standby/monitor.md). The scrape job must be called `kagami` and set the label `cluster`.
# On Kubernetes, the label `namespace` tells clusters of the same name apart. Elsewhere it may be absent.
# `severity: page` wakes somebody. `severity: ticket` can wait for the morning.
# `kagami runbook NAME` prints the runbook that an alert names.
# Only `kagami backup run` has kagami_backup_interval_seconds. It is no cluster, so it has a group of its own.
groups:
  - name: kagami
    rules:
      # A broker calls its source silent after about 5 s without an answer.
      - alert: KagamiSourceSilent
        expr: >-
          min by (namespace, cluster, mirror)
          (kagami_mirror_source_up unless on (namespace, cluster, instance) kagami_backup_interval_seconds) == 0
        for: 25s
        labels: {severity: page}
        annotations:
          summary: >-
            The source of mirror {{ $labels.mirror }} has been silent for 30 s. What the source took since then is not
            at {{ $labels.cluster }}.
          next: kagami status --cluster {{ $labels.cluster }}
          runbook: source-lost

      # A pause has an alert of its own.
      - alert: KagamiCopyBehind
        expr: >-
          time() - min by (namespace, cluster, mirror) (kagami_mirror_complete_timestamp_seconds
          unless on (namespace, cluster, instance) kagami_backup_interval_seconds) > 60
          unless on (namespace, cluster, mirror)
          (kagami_mirror_paused == 1 and on (namespace, cluster, instance) kagami_quorum_has_leader == 1)
        for: 1m
        labels: {severity: page}
        annotations:
          summary: >-
            Mirror {{ $labels.mirror }} at {{ $labels.cluster }} is more than a minute behind. A failover would lose
            that much.
          next: kagami status --cluster {{ $labels.cluster }}
          runbook: source-lost

      # At the source. A record has already waited for mirror.sync.timeout.ms.
      - alert: KagamiSyncBlocked
        expr: sum by (namespace, cluster, mirror) (kagami_mirror_sync_blocked_partitions) > 0
        for: 15s
        labels: {severity: page}
        annotations:
          summary: >-
            Producers at {{ $labels.cluster }} wait for the synchronous mirror {{ $labels.mirror }},
            which confirms nothing.
          next: kagami status --cluster {{ $labels.cluster }}
          runbook: copy-lost

      # At the source. A copy that returns joins again within seconds.
      - alert: KagamiSyncLifted
        expr: max by (namespace, cluster, mirror) (kagami_mirror_sync_lifted) == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: >-
            {{ $labels.cluster }} no longer waits for mirror {{ $labels.mirror }}.
            A failover can lose acknowledged records.
          next: kagami status --cluster {{ $labels.cluster }}
          runbook: copy-lost

      # At the standby. Only the mirror's coordinator knows, so the alert also fires if no broker does.
      - alert: KagamiNotArmed
        expr: >-
          count by (namespace, cluster, mirror) (kagami_mirror_failover_armed{mode="on"})
          unless on (namespace, cluster, mirror) kagami_mirror_failover_armed == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: >-
            {{ $labels.cluster }} would not take over mirror {{ $labels.mirror }} by itself.
          next: kagami status --cluster {{ $labels.cluster }}
          runbook: witness

      # At both sites.
      - alert: KagamiWitnessUnreachable
        expr: min by (namespace, cluster, mirror) (kagami_mirror_witness_up) == 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: >-
            A broker of {{ $labels.cluster }} cannot use the witness of mirror {{ $labels.mirror }}.
          next: kagami status --cluster {{ $labels.cluster }}
          runbook: witness

      # At both sites. The brokers have already waited 30 s.
      - alert: KagamiSourceWithoutWitness
        expr: max by (namespace, cluster, mirror) (kagami_mirror_source_without_witness) == 1
        labels: {severity: page}
        annotations:
          summary: >-
            The source of mirror {{ $labels.mirror }} cannot use the witness. If it loses its standby too, production
            stops.
          next: kagami status --cluster {{ $labels.cluster }}
          runbook: witness

      # At the source. Once it has heard of a failover, KagamiSuperseded takes over.
      - alert: KagamiStandsBack
        expr: >-
          max by (namespace, cluster, mirror) (kagami_mirror_standing_back) == 1
          unless on (namespace, cluster, mirror) kagami_mirror_role{role="superseded"} == 1
        for: 15s
        labels: {severity: page}
        annotations:
          summary: >-
            {{ $labels.cluster }} sends its clients away, because mirror {{ $labels.mirror }} may have taken over.
          next: kagami status --cluster {{ $labels.cluster }}
          runbook: witness

      # At the new production site, for an hour.
      - alert: KagamiAutomaticFailover
        expr: >-
          time() - max by (namespace, cluster, mirror) (kagami_mirror_last_automatic_failover_timestamp_seconds) < 3600
        labels: {severity: page}
        annotations:
          summary: >-
            {{ $labels.cluster }} has taken over mirror {{ $labels.mirror }} by itself.
          next: kagami status --cluster {{ $labels.cluster }}
          runbook: witness

      - alert: KagamiTwoProductionSites
        expr: max by (namespace, cluster, mirror) (kagami_mirror_role_conflict) == 1
        for: 30s
        labels: {severity: page}
        annotations:
          summary: >-
            {{ $labels.cluster }} knows of two sites that claim production for mirror {{ $labels.mirror }}.
          next: kagami status --cluster {{ $labels.cluster }}
          runbook: failback

      # At the old source, from the failover until its failback.
      - alert: KagamiSuperseded
        expr: max by (namespace, cluster, mirror) (kagami_mirror_role{role="superseded"}) == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: >-
            Another site has taken over mirror {{ $labels.mirror }}, and {{ $labels.cluster }} has not failed back.
          next: kagami status --cluster {{ $labels.cluster }}
          runbook: failback

      # At the copy. Each broker knows only its own part.
      - alert: KagamiNotInSync
        expr: max by (namespace, cluster, mirror) (kagami_mirror_sync_state{state=~"joining|unknown|leaving"}) == 1
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: >-
            The synchronous mirror {{ $labels.mirror }} at {{ $labels.cluster }} is not in sync.
          next: kagami status --cluster {{ $labels.cluster }}
          runbook: not-ready

      # The verdict of `kagami status`. A pause and a drill have alerts of their own. The second condition finds a
      # copy whose sync jobs run at no broker, which no single broker can know.
      - alert: KagamiCopyNotReady
        expr: >-
          (min by (namespace, cluster, mirror)
          (kagami_mirror_ready unless on (namespace, cluster, instance) kagami_backup_interval_seconds) == 0
          or count by (namespace, cluster, mirror) (kagami_readiness_answer{question="failover",answer="yes"}
          unless on (namespace, cluster, instance) kagami_backup_interval_seconds)
          unless on (namespace, cluster, mirror) kagami_readiness_answer{question="coverage",answer!="not_used"})
          unless on (namespace, cluster, mirror)
          ((kagami_mirror_paused == 1 or kagami_mirror_drill_active == 1)
          and on (namespace, cluster, instance) kagami_quorum_has_leader == 1)
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: >-
            Mirror {{ $labels.mirror }} at {{ $labels.cluster }} is not ready to take over.
          next: kagami status --cluster {{ $labels.cluster }}
          runbook: not-ready

      # KagamiCopyNotReady covers only mirrors, and never `backup`. `unknown` counts only once the evidence is overdue,
      # because a first scrub can take hours.
      - alert: KagamiClusterCheckFails
        expr: >-
          max by (namespace, cluster, question)
          ((kagami_readiness_answer{mirror="",answer="no"} or kagami_readiness_evidence_overdue)
          unless on (namespace, cluster, instance) kagami_backup_interval_seconds) == 1
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: The readiness check of {{ $labels.cluster }} fails for {{ $labels.question }}.
          next: kagami status --cluster {{ $labels.cluster }}
          runbook: not-ready

      # A controller that knows no leader may have old metadata.
      - alert: KagamiPartitionWithoutLeader
        expr: >-
          max by (namespace, cluster) (kagami_cluster_partitions_without_leader and kagami_quorum_has_leader == 1) > 0
        for: 15s
        labels: {severity: page}
        annotations:
          summary: >-
            Partitions at {{ $labels.cluster }} have no leader. Clients cannot use these partitions.
          next: kagami status --cluster {{ $labels.cluster }}
          runbook: node-down

      # Also fires if brokers answer and all controllers are down.
      - alert: KagamiQuorumWithoutLeader
        expr: >-
          count by (namespace, cluster)
          (kagami_node_info unless on (namespace, cluster, instance) kagami_backup_interval_seconds)
          unless on (namespace, cluster) kagami_controller_active == 1
        for: 15s
        labels: {severity: page}
        annotations:
          summary: >-
            {{ $labels.cluster }} has no active controller. No leader can change, and no failover is possible.
          next: kagami status --cluster {{ $labels.cluster }}
          runbook: quorum-lost

      - alert: KagamiLogDirectoryOffline
        expr: kagami_log_directory_online == 0
        labels: {severity: page}
        annotations:
          summary: >-
            {{ $labels.instance }} has lost {{ $labels.directory }}, and serves no replica from that directory.
          next: kagami status --cluster {{ $labels.cluster }}
          runbook: disk-full

      # Each controller has the gauge kagami_controller_active, and no broker has it.
      - alert: KagamiControllerDiskFull
        expr: >-
          kagami_log_directory_free_bytes / kagami_log_directory_size_bytes <= 0.02
          and ignoring (directory) kagami_controller_active
        for: 1m
        labels: {severity: page}
        annotations:
          summary: >-
            The disk of the controller {{ $labels.instance }} is full. It exits when its reserve is used up.
          next: kagami status --cluster {{ $labels.cluster }}
          runbook: disk-full

      - alert: KagamiCoordinatorPartitionFailing
        expr: kagami_coordinator_partitions_failing > 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: >-
            {{ $labels.instance }} cannot load partitions of {{ $labels.topic }}, and does not serve them. Its log
            tells why.
          next: kagami runbook disk-full
          runbook: disk-full

      - alert: KagamiNodeDown
        expr: >-
          up{job="kagami"} == 0
          unless on (namespace, cluster, instance) last_over_time(kagami_backup_interval_seconds[1d])
        for: 1m
        labels: {severity: page}
        annotations:
          summary: >-
            {{ $labels.instance }} of {{ $labels.cluster }} has not answered for a minute.
          next: kagami status --cluster {{ $labels.cluster }}
          runbook: node-down

      # Service discovery drops a pod that is pending or deleted, so `up` does not become 0.
      - alert: KagamiNodeMissing
        expr: >-
          max by (namespace, cluster)
          (kagami_quorum_voters + sum without (state) (kagami_cluster_brokers) and kagami_controller_active == 1)
          > count by (namespace, cluster) (up{job="kagami"})
        for: 3m
        labels: {severity: page}
        annotations:
          summary: >-
            {{ $labels.cluster }} has a voter or a broker that Prometheus does not find. Its pod may be pending.
          next: kagami status --cluster {{ $labels.cluster }}
          runbook: node-down

      # The Helm chart records kagami:installed. Any other cluster is forgotten after a day.
      - alert: KagamiClusterGone
        expr: >-
          count by (namespace, cluster) (count_over_time(up{job="kagami"}[1d]) or kagami:installed{scraped="true"})
          unless on (namespace, cluster) up{job="kagami"}
        for: 3m
        labels: {severity: page}
        annotations:
          summary: >-
            Prometheus finds no node of {{ $labels.cluster }}. If that is a standby, no failover is possible.
          next: kagami status --cluster {{ $labels.cluster }}
          runbook: node-down

      # The Helm chart's CronJob, as kube-state-metrics shows it. A Job has 15 minutes.
      - alert: KagamiBackupFailed
        expr: >-
          count by (namespace, cluster) (label_replace(
          (kube_cronjob_status_last_schedule_time{cronjob=~".+-backup"}
          unless kube_cronjob_status_last_successful_time >= kube_cronjob_status_last_schedule_time)
          or kube_cronjob_spec_suspend{cronjob=~".+-backup"} == 1,
          "cluster", "$1", "cronjob", "(.+)-backup"))
          and on (namespace, cluster) up{job="kagami"}
        for: 20m
        labels: {severity: ticket}
        annotations:
          summary: The last backup of the metadata of {{ $labels.cluster }} has failed, or its CronJob is suspended.
          next: kubectl describe cronjob {{ $labels.cluster }}-backup --namespace {{ $labels.namespace }}
          runbook: quorum-lost

      - alert: KagamiBackupUnknown
        expr: >-
          count by (namespace, cluster) (kagami:installed{backup="true"}) unless on (namespace, cluster)
          label_replace(kube_cronjob_spec_suspend{cronjob=~".+-backup"}, "cluster", "$1", "cronjob", "(.+)-backup")
        for: 20m
        labels: {severity: ticket}
        annotations:
          summary: The backup CronJob of {{ $labels.cluster }} is gone, or Prometheus lacks kube-state-metrics.
          next: kubectl describe cronjob {{ $labels.cluster }}-backup --namespace {{ $labels.namespace }}
          runbook: quorum-lost

      - alert: KagamiMirrorPartitionFailed
        expr: >-
          sum by (namespace, cluster, mirror) (kagami_mirror_partitions{state="FAILED"}
          unless on (namespace, cluster, instance) kagami_backup_interval_seconds) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: >-
            Partitions of mirror {{ $labels.mirror }} have been FAILED for 5 minutes, and copy nothing.
          next: kagami status --cluster {{ $labels.cluster }}
          runbook: partition-failed

      - alert: KagamiSmallIsr
        expr: sum by (namespace, cluster) (kagami_broker_under_replicated_partitions) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: >-
            Partitions at {{ $labels.cluster }} have lacked replicas for 10 minutes. The next failure can stop writes.
          next: kagami status --cluster {{ $labels.cluster }}
          runbook: node-down

      # The second condition is for a disk that is full already.
      - alert: KagamiDiskFillsUp
        expr: >-
          (predict_linear(kagami_log_directory_free_bytes[6h], 24 * 3600) < 0
          or kagami_log_directory_free_bytes / kagami_log_directory_size_bytes < 0.02)
          unless on (namespace, cluster, instance) last_over_time(kagami_backup_interval_seconds[6h])
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: >-
            {{ $labels.directory }} of {{ $labels.instance }} will be full within a day. A full disk takes no writes.
          next: kagami status --cluster {{ $labels.cluster }}
          runbook: disk-full

      - alert: KagamiCertificateExpires
        expr: kagami_certificate_expiry_timestamp_seconds - time() < 14 * 24 * 3600
        labels: {severity: ticket}
        annotations:
          summary: >-
            The certificate of {{ $labels.listener }} at {{ $labels.instance }} expires within 14 days.
          next: kagami runbook certificate-expired
          runbook: certificate-expired

      - alert: KagamiLongDrill
        expr: max by (namespace, cluster, mirror) (kagami_mirror_drill_active) == 1
        for: 2h
        labels: {severity: ticket}
        annotations:
          summary: >-
            A drill of mirror {{ $labels.mirror }} has lasted 2 hours. The topics of the drill are not copied.
          next: kagami status --cluster {{ $labels.cluster }}
          runbook: drill

      - alert: KagamiLongPause
        expr: max by (namespace, cluster, mirror) (kagami_mirror_paused) == 1
        for: 2h
        labels: {severity: ticket}
        annotations:
          summary: >-
            Mirror {{ $labels.mirror }} has been paused for 2 hours, and copies nothing.
          next: kagami mirror resume --cluster {{ $labels.cluster }} --mirror {{ $labels.mirror }}
          runbook: drill

      - alert: KagamiMixedVersions
        expr: >-
          count by (namespace, cluster) (count by (namespace, cluster, version)
          (kagami_node_info unless on (namespace, cluster, instance) kagami_backup_interval_seconds)) > 1
        for: 1d
        labels: {severity: ticket}
        annotations:
          summary: >-
            The nodes of {{ $labels.cluster }} have run different versions for a day.
          next: kagami status --cluster {{ $labels.cluster }}
          runbook: upgrade

      # The brokers report the findings of `kagami status`. They have already waited a minute for a store that is down.
      - alert: KagamiRemoteUnreachable
        expr: >-
          max by (namespace, cluster) (kagami_remote_finding{code="remote_unreachable"}
          unless on (namespace, cluster, instance) kagami_backup_interval_seconds) == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: >-
            A broker of {{ $labels.cluster }} cannot use the object store. Older records may be unreadable, and disks
            can fill.
          next: kagami status --cluster {{ $labels.cluster }}
          runbook: not-ready

      - alert: KagamiLeaderCannotSalvage
        expr: max by (namespace, cluster) (kagami_remote_finding{code="leader_impaired"}) == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: A tiered partition of {{ $labels.cluster }} is down until its leader can write a salvage file.
          next: kagami status --cluster {{ $labels.cluster }}
          runbook: not-ready

      - alert: KagamiUploadBehind
        expr: >-
          max by (namespace, cluster) (kagami_remote_finding{code="upload_behind"}
          unless on (namespace, cluster, instance) kagami_backup_interval_seconds) == 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: >-
            Uploads at {{ $labels.cluster }} are behind. The disks fill, and no restore point has the newer records.
          next: kagami status --cluster {{ $labels.cluster }}
          runbook: not-ready

      - alert: KagamiUploadsOff
        expr: >-
          max by (namespace, cluster) (kagami_remote_finding{code="uploads_off"}
          unless on (namespace, cluster, instance) kagami_backup_interval_seconds) == 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: A topic of {{ $labels.cluster }} no longer uploads, so no restore point has its newer records.
          next: kagami status --cluster {{ $labels.cluster }}
          runbook: not-ready

      - alert: KagamiRestorePointOld
        expr: >-
          max by (namespace, cluster) (kagami_remote_finding{code="restore_point_old"}
          unless on (namespace, cluster, instance) kagami_backup_interval_seconds) == 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: >-
            {{ $labels.cluster }} writes no restore points. Newer records cannot be restored after a deletion.
          next: kagami status --cluster {{ $labels.cluster }}
          runbook: not-ready

      - alert: KagamiRecordsForgotten
        expr: >-
          max by (namespace, cluster) (kagami_remote_finding{code=~"records_forgotten|earlier_backup"}
          unless on (namespace, cluster, instance) kagami_backup_interval_seconds) == 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: >-
            {{ $labels.cluster }} went back to an older state, or was set up again. Only its bucket has some records.
          next: kagami status --cluster {{ $labels.cluster }}
          runbook: not-ready

      # The bucket keeps the records only for the restore window, which a weekend can use up.
      - alert: KagamiRecordsWiped
        expr: >-
          max by (namespace, cluster) (kagami_remote_finding{code="records_wiped"}
          unless on (namespace, cluster, instance) kagami_backup_interval_seconds) == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: >-
            A topic of {{ $labels.cluster }} has lost most of its records. Restore them before their point expires.
          next: kagami status --cluster {{ $labels.cluster }}
          runbook: records-deleted

      # After a restore, `kagami remote adopt` is refused for an hour.
      - alert: KagamiSweepStopped
        expr: >-
          max by (namespace, cluster) (kagami_remote_finding{code="sweep_stopped"}
          unless on (namespace, cluster, instance) kagami_backup_interval_seconds) == 1
        for: 2h
        labels: {severity: ticket}
        annotations:
          summary: >-
            {{ $labels.cluster }} has not deleted unused objects for 2 hours, so its bucket grows.
          next: kagami status --cluster {{ $labels.cluster }}
          runbook: not-ready

  - name: kagami-backup
    rules:
      # After a day, KagamiNodeDown takes over.
      - alert: KagamiKafkaBackupDown
        expr: >-
          up{job="kagami"} == 0
          and on (namespace, cluster, instance) last_over_time(kagami_backup_interval_seconds[1d])
        for: 10m
        labels: {severity: page}
        annotations:
          summary: The backup at {{ $labels.instance }} has not answered for 10 minutes.
          next: kagami runbook backup-fails
          runbook: backup-fails

      # The first copy has neither time yet, and may take days.
      - alert: KagamiKafkaBackupOld
        expr: >-
          max by (namespace, cluster, instance)
          (time() - kagami_remote_restore_point_timestamp_seconds > on (namespace, cluster, instance)
          3 * kagami_backup_interval_seconds + 60
          or time() - kagami_mirror_complete_timestamp_seconds > on (namespace, cluster, instance) group_left ()
          3 * kagami_backup_interval_seconds + 60)
        for: 10m
        labels: {severity: page}
        annotations:
          summary: The backup at {{ $labels.instance }} lacks Kafka's newer records.
          next: kagami runbook backup-fails
          runbook: backup-fails

      - alert: KagamiKafkaBackupIncident
        expr: >-
          kagami_backup_incidents > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: The backup at {{ $labels.instance }} holds records that Kafka has lost.
          next: kagami runbook backup-fails
          runbook: backup-fails

      # The backup repairs most of these by itself, and fills a small disk on purpose.
      - alert: KagamiKafkaBackupProblem
        expr: >-
          count by (namespace, cluster, instance)
          (kagami_readiness_answer{answer="no",question!="current"} == 1
          or kagami_remote_finding{code=~"remote_unreachable|restore_point_unreadable|sweep_stopped"} == 1
          or kagami_mirror_partitions{state="FAILED"} > 0
          or kagami_mirror_source_up == 0
          or kagami_log_directory_free_bytes / kagami_log_directory_size_bytes < 0.02)
          and on (namespace, cluster, instance) kagami_backup_interval_seconds
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: The backup at {{ $labels.instance }} has had a problem for 30 minutes.
          next: kagami runbook backup-fails
          runbook: backup-fails

  - name: kagami-readiness
    rules:
      # The worst answer of all brokers. 3 is no, 2 is unknown, 1 is yes, and 0 is not_used.
      - record: kagami:readiness_answer:worst
        expr: >-
          max by (namespace, cluster, mirror, question) (
          3 * kagami_readiness_answer{answer="no"} or 2 * kagami_readiness_answer{answer="unknown"}
          or 1 * kagami_readiness_answer{answer="yes"} or 0 * kagami_readiness_answer{answer="not_used"})

      # To set another target, record kagami:rpo_custom_target:seconds in a rule file of your own.
      - record: kagami:rpo_target:seconds
        expr: min(kagami:rpo_custom_target:seconds) or vector(60)

      # Absent while it is not known. The gauge leaves out partitions that have no leader or are in their first copy,
      # so a small value counts only if the copy is current. Beyond 60 s, no copy is current. Each active broker must
      # have been scraped, and none may report NaN, which differs from itself.
      - record: kagami:rpo:seconds
        expr: >-
          (time() - min by (namespace, cluster, mirror) (kagami_mirror_complete_timestamp_seconds) > 60
          or (time() - min by (namespace, cluster, mirror) (kagami_mirror_complete_timestamp_seconds)
          and on (namespace, cluster, mirror) kagami:readiness_answer:worst{question="current"} == 1))
          and (count by (namespace, cluster, mirror) (kagami_mirror_ready) >= on (namespace, cluster) group_left ()
          max by (namespace, cluster) (kagami_cluster_brokers{state="active"}))
          unless on (namespace, cluster, mirror)
          kagami_mirror_complete_timestamp_seconds != kagami_mirror_complete_timestamp_seconds

      # 1: the target is met. 0: it is missed, or the RPO is not known. 2: the mirror has no copy, as after a failover.
      - record: kagami:rpo:state
        expr: >-
          kagami:rpo:seconds <= bool scalar(kagami:rpo_target:seconds)
          or 2 + (max by (namespace, cluster, mirror)
          (kagami:readiness_answer:worst{mirror!="",question=~"current|failover"}) == 0)
          or 0 * count by (namespace, cluster, mirror) (kagami_mirror_ready)

  # One sample stands for one minute, so keep this interval.
  - name: kagami-quarter
    interval: 1m
    rules:
      - record: kagami:rpo_minute:met
        expr: min_over_time(kagami:rpo:state[1m]) == bool 1
      - record: kagami:rpo_minute:without_copy
        expr: min_over_time(kagami:rpo:state[1m]) == bool 2
      - record: kagami:rpo_minute:timestamp_seconds
        expr: timestamp(kagami:rpo_minute:met)

      # The divisor comes from the clock, so a minute without samples counts as missed.
      - record: kagami:rpo_met:ratio_90d
        expr: >-
          clamp_max(sum_over_time(kagami:rpo_minute:met[90d]) / (
          1 + round((time() - min_over_time(kagami:rpo_minute:timestamp_seconds[90d])) / 60)
          - sum_over_time(kagami:rpo_minute:without_copy[90d]) > 0), 1)
