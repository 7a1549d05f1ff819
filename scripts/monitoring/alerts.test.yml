# promtool test rules alerts.test.yml
# Each alert has a case that fires, and a case that stays quiet.
rule_files: [alerts.yml]
evaluation_interval: 1m
group_eval_order: [kagami, kagami-backup, kagami-readiness, kagami-quarter]
tests:
  - name: KagamiSourceSilent fires
    interval: 5s
    input_series:
      - series: kagami_mirror_source_up{cluster="berlin",mirror="dr",instance="a"}
        values: 1 0x30
      - series: kagami_mirror_source_up{cluster="berlin",mirror="dr",instance="b"}
        values: 1x20
    alert_rule_test:
      - eval_time: 2m
        alertname: KagamiSourceSilent
        exp_alerts:
          - exp_labels: {severity: page, cluster: berlin, mirror: dr}
            exp_annotations:
              summary: >-
                The source of mirror dr has been silent for 30 s. What the source took since then is not at berlin.
              next: kagami status --cluster berlin
              runbook: source-lost
  - name: KagamiSourceSilent is quiet if the source stands still for a moment
    interval: 5s
    input_series:
      - series: kagami_mirror_source_up{cluster="berlin",mirror="dr",instance="a"}
        values: 1x22 0 0 1x9
    alert_rule_test:
      - eval_time: 2m
        alertname: KagamiSourceSilent
        exp_alerts: []

  - name: KagamiSyncBlocked fires if one broker has a blocked partition
    interval: 1m
    input_series:
      - series: kagami_mirror_sync_blocked_partitions{cluster="paris",mirror="dr",instance="a"}
        values: 0 1x5
      - series: kagami_mirror_sync_blocked_partitions{cluster="paris",mirror="dr",instance="b"}
        values: 0x6
    alert_rule_test:
      - eval_time: 4m
        alertname: KagamiSyncBlocked
        exp_alerts:
          - exp_labels: {severity: page, cluster: paris, mirror: dr}
            exp_annotations:
              summary: Producers at paris wait for the synchronous mirror dr, which confirms nothing.
              next: kagami status --cluster paris
              runbook: copy-lost
  - name: KagamiSyncBlocked is quiet when the copy has returned
    interval: 1m
    input_series:
      - series: kagami_mirror_sync_blocked_partitions{cluster="paris",mirror="dr",instance="a"}
        values: 0 1 1 0x3
    alert_rule_test:
      - eval_time: 4m
        alertname: KagamiSyncBlocked
        exp_alerts: []

  - name: KagamiSyncLifted fires
    interval: 1m
    input_series:
      - series: kagami_mirror_sync_lifted{cluster="paris",mirror="dr",instance="a"}
        values: 0 1x5
    alert_rule_test:
      - eval_time: 4m
        alertname: KagamiSyncLifted
        exp_alerts:
          - exp_labels: {severity: page, cluster: paris, mirror: dr}
            exp_annotations:
              summary: paris no longer waits for mirror dr. A failover can lose acknowledged records.
              next: kagami status --cluster paris
              runbook: copy-lost
  - name: KagamiSyncLifted is quiet in the first minute
    interval: 1m
    input_series:
      - series: kagami_mirror_sync_lifted{cluster="paris",mirror="dr",instance="a"}
        values: 0 0 0 0 1 0
    alert_rule_test:
      - eval_time: 4m
        alertname: KagamiSyncLifted
        exp_alerts: []

  - name: KagamiNotArmed fires
    interval: 1m
    input_series:
      - series: kagami_mirror_failover_armed{cluster="berlin",mirror="dr",mode="on",instance="a"}
        values: 1 0x9
      - series: kagami_mirror_failover_armed{cluster="berlin",mirror="dr",mode="on",instance="b"}
        values: NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN
    alert_rule_test:
      - eval_time: 8m
        alertname: KagamiNotArmed
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: berlin, mirror: dr}
            exp_annotations:
              summary: berlin would not take over mirror dr by itself.
              next: kagami status --cluster berlin
              runbook: witness
  - name: KagamiNotArmed fires if no broker knows
    interval: 1m
    input_series:
      - series: kagami_mirror_failover_armed{cluster="berlin",mirror="dr",mode="on",instance="a"}
        values: NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN
    alert_rule_test:
      - eval_time: 8m
        alertname: KagamiNotArmed
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: berlin, mirror: dr}
            exp_annotations:
              summary: berlin would not take over mirror dr by itself.
              next: kagami status --cluster berlin
              runbook: witness
  - name: KagamiNotArmed is quiet while the coordinator is armed
    interval: 1m
    input_series:
      - series: kagami_mirror_failover_armed{cluster="berlin",mirror="dr",mode="on",instance="a"}
        values: 1x9
      - series: kagami_mirror_failover_armed{cluster="berlin",mirror="dr",mode="on",instance="b"}
        values: NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN
    alert_rule_test:
      - eval_time: 8m
        alertname: KagamiNotArmed
        exp_alerts: []

  - name: KagamiWitnessUnreachable fires for one broker
    interval: 1m
    input_series:
      - series: kagami_mirror_witness_up{cluster="paris",mirror="dr",instance="a"}
        values: 1 0x9
      - series: kagami_mirror_witness_up{cluster="paris",mirror="dr",instance="b"}
        values: 1x9
    alert_rule_test:
      - eval_time: 8m
        alertname: KagamiWitnessUnreachable
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: paris, mirror: dr}
            exp_annotations:
              summary: A broker of paris cannot use the witness of mirror dr.
              next: kagami status --cluster paris
              runbook: witness
  - name: KagamiWitnessUnreachable is quiet in a short outage
    interval: 1m
    input_series:
      - series: kagami_mirror_witness_up{cluster="paris",mirror="dr",instance="a"}
        values: 1x5 0x3
    alert_rule_test:
      - eval_time: 8m
        alertname: KagamiWitnessUnreachable
        exp_alerts: []

  - name: KagamiSourceWithoutWitness fires at once for one broker, and ends with the repair
    interval: 1m
    input_series:
      - series: kagami_mirror_source_without_witness{cluster="paris",mirror="dr",instance="a"}
        values: 0 1 0 0
      - series: kagami_mirror_source_without_witness{cluster="paris",mirror="dr",instance="b"}
        values: 0x3
    alert_rule_test:
      - eval_time: 1m
        alertname: KagamiSourceWithoutWitness
        exp_alerts:
          - exp_labels: {severity: page, cluster: paris, mirror: dr}
            exp_annotations:
              summary: The source of mirror dr cannot use the witness. If it loses its standby too, production stops.
              next: kagami status --cluster paris
              runbook: witness
      - eval_time: 3m
        alertname: KagamiSourceWithoutWitness
        exp_alerts: []

  - name: KagamiStandsBack fires
    interval: 1m
    input_series:
      - series: kagami_mirror_standing_back{cluster="paris",mirror="dr",instance="a"}
        values: 0 1x9
    alert_rule_test:
      - eval_time: 8m
        alertname: KagamiStandsBack
        exp_alerts:
          - exp_labels: {severity: page, cluster: paris, mirror: dr}
            exp_annotations:
              summary: paris sends its clients away, because mirror dr may have taken over.
              next: kagami status --cluster paris
              runbook: witness
  - name: KagamiStandsBack is quiet if it passes at once
    interval: 1m
    input_series:
      - series: kagami_mirror_standing_back{cluster="paris",mirror="dr",instance="a"}
        values: 0x7 1 0
    alert_rule_test:
      - eval_time: 8m
        alertname: KagamiStandsBack
        exp_alerts: []

  - name: KagamiAutomaticFailover fires
    interval: 1m
    input_series:
      - series: kagami_mirror_last_automatic_failover_timestamp_seconds{cluster="berlin",mirror="dr",instance="a"}
        values: _ 60x9
    alert_rule_test:
      - eval_time: 8m
        alertname: KagamiAutomaticFailover
        exp_alerts:
          - exp_labels: {severity: page, cluster: berlin, mirror: dr}
            exp_annotations:
              summary: berlin has taken over mirror dr by itself.
              next: kagami status --cluster berlin
              runbook: witness
  - name: KagamiAutomaticFailover is quiet after an hour
    interval: 1m
    input_series:
      - series: kagami_mirror_last_automatic_failover_timestamp_seconds{cluster="berlin",mirror="dr",instance="a"}
        values: -3600x9
    alert_rule_test:
      - eval_time: 8m
        alertname: KagamiAutomaticFailover
        exp_alerts: []

  - name: KagamiTwoProductionSites fires
    interval: 1m
    input_series:
      - series: kagami_mirror_role_conflict{cluster="paris",mirror="dr",instance="a"}
        values: 0 1x9
    alert_rule_test:
      - eval_time: 8m
        alertname: KagamiTwoProductionSites
        exp_alerts:
          - exp_labels: {severity: page, cluster: paris, mirror: dr}
            exp_annotations:
              summary: paris knows of two sites that claim production for mirror dr.
              next: kagami status --cluster paris
              runbook: failback
  - name: KagamiTwoProductionSites is quiet if it passes at once
    interval: 1m
    input_series:
      - series: kagami_mirror_role_conflict{cluster="paris",mirror="dr",instance="a"}
        values: 0 0 0 0 1 0
    alert_rule_test:
      - eval_time: 4m
        alertname: KagamiTwoProductionSites
        exp_alerts: []

  - name: KagamiSuperseded fires
    interval: 1m
    input_series:
      - series: kagami_mirror_role{cluster="paris",mirror="dr",role="superseded",instance="a"}
        values: 0 1x9
    alert_rule_test:
      - eval_time: 8m
        alertname: KagamiSuperseded
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: paris, mirror: dr}
            exp_annotations:
              summary: Another site has taken over mirror dr, and paris has not failed back.
              next: kagami status --cluster paris
              runbook: failback
  - name: KagamiSuperseded is quiet if it passes at once
    interval: 1m
    input_series:
      - series: kagami_mirror_role{cluster="paris",mirror="dr",role="superseded",instance="a"}
        values: 0 0 0 0 1 0
    alert_rule_test:
      - eval_time: 4m
        alertname: KagamiSuperseded
        exp_alerts: []

  - name: KagamiNotInSync fires if one broker goes from state to state
    interval: 1m
    input_series:
      - series: kagami_mirror_sync_state{cluster="berlin",mirror="dr",state="in_sync",instance="a"}
        values: 1x6
      - series: kagami_mirror_sync_state{cluster="berlin",mirror="dr",state="unknown",instance="b"}
        values: 1 1 1 0x3
      - series: kagami_mirror_sync_state{cluster="berlin",mirror="dr",state="joining",instance="b"}
        values: 0 0 0 1x3
    alert_rule_test:
      - eval_time: 4m
        alertname: KagamiNotInSync
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: berlin, mirror: dr}
            exp_annotations:
              summary: The synchronous mirror dr at berlin is not in sync.
              next: kagami status --cluster berlin
              runbook: not-ready
  - name: KagamiNotInSync is quiet without the mode
    interval: 1m
    input_series:
      - series: kagami_mirror_sync_state{cluster="berlin",mirror="dr",state="off",instance="a"}
        values: 1x6
      - series: kagami_mirror_sync_state{cluster="berlin",mirror="dr",state="joining",instance="a"}
        values: 0x6
    alert_rule_test:
      - eval_time: 4m
        alertname: KagamiNotInSync
        exp_alerts: []

  - name: KagamiCopyNotReady fires if one broker has a reason
    interval: 1m
    input_series:
      - series: kagami_mirror_ready{cluster="berlin",mirror="dr",instance="a"}
        values: 0x10
      - series: kagami_mirror_ready{cluster="berlin",mirror="dr",instance="b"}
        values: 1x10
    alert_rule_test:
      - eval_time: 6m
        alertname: KagamiCopyNotReady
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: berlin, mirror: dr}
            exp_annotations:
              summary: Mirror dr at berlin is not ready to take over.
              next: kagami status --cluster berlin
              runbook: not-ready
  - name: KagamiCopyNotReady fires until some broker runs the sync jobs of a copy
    interval: 1m
    input_series:
      - series: kagami_readiness_answer{cluster="berlin",mirror="dr",instance="a",question="failover",answer="yes"}
        values: 1x10
      - series: kagami_readiness_answer{cluster="berlin",mirror="dr",instance="a",question="coverage",answer="not_used"}
        values: 1x10
      - series: kagami_readiness_answer{cluster="berlin",mirror="dr",instance="b",question="coverage",answer="yes"}
        values: _x7 1x3
    alert_rule_test:
      - eval_time: 6m
        alertname: KagamiCopyNotReady
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: berlin, mirror: dr}
            exp_annotations:
              summary: Mirror dr at berlin is not ready to take over.
              next: kagami status --cluster berlin
              runbook: not-ready
      - eval_time: 8m
        alertname: KagamiCopyNotReady
        exp_alerts: []
  - name: KagamiCopyNotReady is quiet in a pause
    interval: 1m
    input_series:
      - series: kagami_mirror_ready{cluster="berlin",mirror="dr",instance="a"}
        values: 0x10
      - series: kagami_mirror_paused{cluster="berlin",mirror="dr",instance="c"}
        values: 1x10
      - series: kagami_quorum_has_leader{cluster="berlin",instance="c"}
        values: 1x10
    alert_rule_test:
      - eval_time: 6m
        alertname: KagamiCopyNotReady
        exp_alerts: []

  - name: KagamiCopyBehind fires
    interval: 10s
    input_series:
      - series: kagami_mirror_complete_timestamp_seconds{cluster="berlin",mirror="dr",instance="a"}
        values: 0x20
      - series: kagami_mirror_complete_timestamp_seconds{cluster="berlin",mirror="dr",instance="b"}
        values: NaN NaN NaN NaN NaN NaN
    alert_rule_test:
      - eval_time: 3m
        alertname: KagamiCopyBehind
        exp_alerts:
          - exp_labels: {severity: page, cluster: berlin, mirror: dr}
            exp_annotations:
              summary: Mirror dr at berlin is more than a minute behind. A failover would lose that much.
              next: kagami status --cluster berlin
              runbook: source-lost
  - name: KagamiCopyBehind is quiet if the copy keeps up, or the mirror is paused
    interval: 10s
    input_series:
      - series: kagami_mirror_complete_timestamp_seconds{cluster="berlin",mirror="dr",instance="a"}
        values: 0+10x20
      - series: kagami_mirror_complete_timestamp_seconds{cluster="berlin",mirror="p",instance="a"}
        values: 0x20
      - series: kagami_mirror_paused{cluster="berlin",mirror="p",instance="b"}
        values: 1x20
      - series: kagami_quorum_has_leader{cluster="berlin",instance="b"}
        values: 1x20
    alert_rule_test:
      - eval_time: 3m
        alertname: KagamiCopyBehind
        exp_alerts: []

  - name: KagamiPartitionWithoutLeader fires
    interval: 10s
    input_series:
      - series: kagami_cluster_partitions_without_leader{cluster="berlin",instance="a"}
        values: 2x9
      - series: kagami_quorum_has_leader{cluster="berlin",instance="a"}
        values: 1x9
    alert_rule_test:
      - eval_time: 1m
        alertname: KagamiPartitionWithoutLeader
        exp_alerts:
          - exp_labels: {severity: page, cluster: berlin}
            exp_annotations:
              summary: Partitions at berlin have no leader. Clients cannot use these partitions.
              next: kagami status --cluster berlin
              runbook: node-down
  - name: KagamiPartitionWithoutLeader is quiet if only a controller that is cut off says so
    interval: 10s
    input_series:
      - series: kagami_cluster_partitions_without_leader{cluster="berlin",instance="a"}
        values: 2x9
      - series: kagami_quorum_has_leader{cluster="berlin",instance="a"}
        values: 0x9
      - series: kagami_cluster_partitions_without_leader{cluster="berlin",instance="b"}
        values: 0x9
      - series: kagami_quorum_has_leader{cluster="berlin",instance="b"}
        values: 1x9
    alert_rule_test:
      - eval_time: 1m
        alertname: KagamiPartitionWithoutLeader
        exp_alerts: []

  - name: KagamiQuorumWithoutLeader fires
    interval: 10s
    input_series:
      - series: kagami_node_info{cluster="berlin",instance="a"}
        values: 1x9
    alert_rule_test:
      - eval_time: 1m
        alertname: KagamiQuorumWithoutLeader
        exp_alerts:
          - exp_labels: {severity: page, cluster: berlin}
            exp_annotations:
              summary: berlin has no active controller. No leader can change, and no failover is possible.
              next: kagami status --cluster berlin
              runbook: quorum-lost
  - name: KagamiQuorumWithoutLeader is quiet if one controller is active
    interval: 10s
    input_series:
      - series: kagami_node_info{cluster="berlin",instance="a"}
        values: 1x9
      - series: kagami_controller_active{cluster="berlin",instance="a"}
        values: 0x9
      - series: kagami_controller_active{cluster="berlin",instance="b"}
        values: 1x9
    alert_rule_test:
      - eval_time: 1m
        alertname: KagamiQuorumWithoutLeader
        exp_alerts: []

  - name: KagamiLogDirectoryOffline fires
    interval: 10s
    input_series:
      - series: kagami_log_directory_online{cluster="berlin",instance="a",directory="/d"}
        values: 1 0x9
    alert_rule_test:
      - eval_time: 1m
        alertname: KagamiLogDirectoryOffline
        exp_alerts:
          - exp_labels: {severity: page, cluster: berlin, instance: a, directory: /d}
            exp_annotations:
              summary: a has lost /d, and serves no replica from that directory.
              next: kagami status --cluster berlin
              runbook: disk-full
  - name: KagamiLogDirectoryOffline is quiet if the directory is online
    interval: 10s
    input_series:
      - series: kagami_log_directory_online{cluster="berlin",instance="a",directory="/d"}
        values: 1x9
    alert_rule_test:
      - eval_time: 1m
        alertname: KagamiLogDirectoryOffline
        exp_alerts: []

  - name: KagamiCoordinatorPartitionFailing fires
    interval: 10s
    input_series:
      - series: kagami_coordinator_partitions_failing{cluster="berlin",instance="a",topic="__consumer_offsets"}
        values: 0 1x20
    alert_rule_test:
      - eval_time: 3m
        alertname: KagamiCoordinatorPartitionFailing
        exp_alerts:
          - exp_labels: {severity: page, cluster: berlin, instance: a, topic: __consumer_offsets}
            exp_annotations:
              summary: a cannot load partitions of __consumer_offsets, and does not serve them. Its log tells why.
              next: kagami runbook disk-full
              runbook: disk-full
  - name: KagamiCoordinatorPartitionFailing is quiet if loads have failed for only a minute
    interval: 10s
    input_series:
      - series: kagami_coordinator_partitions_failing{cluster="berlin",instance="a",topic="__consumer_offsets"}
        values: 0x11 1x9
    alert_rule_test:
      - eval_time: 3m
        alertname: KagamiCoordinatorPartitionFailing
        exp_alerts: []

  - name: KagamiNodeDown fires
    interval: 10s
    input_series:
      - series: up{cluster="berlin",instance="a",job="kagami"}
        values: 0x20
    alert_rule_test:
      - eval_time: 2m
        alertname: KagamiNodeDown
        exp_alerts:
          - exp_labels: {severity: page, cluster: berlin, instance: a, job: kagami}
            exp_annotations:
              summary: a of berlin has not answered for a minute.
              next: kagami status --cluster berlin
              runbook: node-down
  - name: KagamiNodeDown is quiet if the node restarts
    interval: 10s
    input_series:
      - series: up{cluster="berlin",instance="a",job="kagami"}
        values: 1x9 0x3 1x9
    alert_rule_test:
      - eval_time: 2m
        alertname: KagamiNodeDown
        exp_alerts: []

  - name: KagamiMirrorPartitionFailed fires
    interval: 1m
    input_series:
      - series: kagami_mirror_partitions{cluster="berlin",mirror="dr",state="FAILED"}
        values: 1x9
    alert_rule_test:
      - eval_time: 6m
        alertname: KagamiMirrorPartitionFailed
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: berlin, mirror: dr}
            exp_annotations:
              summary: Partitions of mirror dr have been FAILED for 5 minutes, and copy nothing.
              next: kagami status --cluster berlin
              runbook: partition-failed
  - name: KagamiMirrorPartitionFailed is quiet if a retry succeeds
    interval: 1m
    input_series:
      - series: kagami_mirror_partitions{cluster="berlin",mirror="dr",state="FAILED"}
        values: 1x3 stale
      - series: kagami_mirror_partitions{cluster="berlin",mirror="dr",state="MIRRORING"}
        values: 7x9
    alert_rule_test:
      - eval_time: 6m
        alertname: KagamiMirrorPartitionFailed
        exp_alerts: []

  - name: KagamiSmallIsr fires
    interval: 1m
    input_series:
      - series: kagami_broker_under_replicated_partitions{cluster="berlin",instance="a"}
        values: 3x20
    alert_rule_test:
      - eval_time: 11m
        alertname: KagamiSmallIsr
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: berlin}
            exp_annotations:
              summary: Partitions at berlin have lacked replicas for 10 minutes. The next failure can stop writes.
              next: kagami status --cluster berlin
              runbook: node-down
  - name: KagamiSmallIsr is quiet if the follower catches up
    interval: 1m
    input_series:
      - series: kagami_broker_under_replicated_partitions{cluster="berlin",instance="a"}
        values: 3x8 0x9
    alert_rule_test:
      - eval_time: 11m
        alertname: KagamiSmallIsr
        exp_alerts: []

  - name: KagamiControllerDiskFull fires
    interval: 1m
    input_series:
      - series: kagami_log_directory_free_bytes{cluster="berlin",instance="c",directory="/d"}
        values: 0x3
      - series: kagami_log_directory_size_bytes{cluster="berlin",instance="c",directory="/d"}
        values: 1000x3
      - series: kagami_controller_active{cluster="berlin",instance="c"}
        values: 0x3
    alert_rule_test:
      - eval_time: 2m
        alertname: KagamiControllerDiskFull
        exp_alerts:
          - exp_labels: {severity: page, cluster: berlin, instance: c, directory: /d}
            exp_annotations:
              summary: The disk of the controller c is full. It exits when its reserve is used up.
              next: kagami status --cluster berlin
              runbook: disk-full
  - name: KagamiControllerDiskFull is quiet for a controller with room, and for a broker
    interval: 1m
    input_series:
      - series: kagami_log_directory_free_bytes{cluster="berlin",instance="c",directory="/d"}
        values: 30x3
      - series: kagami_log_directory_size_bytes{cluster="berlin",instance="c",directory="/d"}
        values: 1000x3
      - series: kagami_controller_active{cluster="berlin",instance="c"}
        values: 0x3
      - series: kagami_log_directory_free_bytes{cluster="berlin",instance="b",directory="/d"}
        values: 0x3
      - series: kagami_log_directory_size_bytes{cluster="berlin",instance="b",directory="/d"}
        values: 1000x3
    alert_rule_test:
      - eval_time: 2m
        alertname: KagamiControllerDiskFull
        exp_alerts: []

  - name: KagamiDiskFillsUp fires
    interval: 5m
    input_series:
      - series: kagami_log_directory_free_bytes{cluster="berlin",instance="a",directory="/d"}
        values: 1000-5x20
    alert_rule_test:
      - eval_time: 1h
        alertname: KagamiDiskFillsUp
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: berlin, instance: a, directory: /d}
            exp_annotations:
              summary: /d of a will be full within a day. A full disk takes no writes.
              next: kagami status --cluster berlin
              runbook: disk-full
  - name: KagamiDiskFillsUp is quiet if the space lasts for days
    interval: 5m
    input_series:
      - series: kagami_log_directory_free_bytes{cluster="berlin",instance="a",directory="/d"}
        values: 1000-1x20
      - series: kagami_log_directory_size_bytes{cluster="berlin",instance="a",directory="/d"}
        values: 2000x20
    alert_rule_test:
      - eval_time: 1h
        alertname: KagamiDiskFillsUp
        exp_alerts: []

  - name: KagamiCertificateExpires fires
    interval: 1m
    input_series:
      - series: kagami_certificate_expiry_timestamp_seconds{cluster="berlin",instance="a",listener="SSL"}
        values: 1123200x2
    alert_rule_test:
      - eval_time: 1m
        alertname: KagamiCertificateExpires
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: berlin, instance: a, listener: SSL}
            exp_annotations:
              summary: The certificate of SSL at a expires within 14 days.
              next: kagami runbook certificate-expired
              runbook: certificate-expired
  - name: KagamiCertificateExpires is quiet if 15 days are left
    interval: 1m
    input_series:
      - series: kagami_certificate_expiry_timestamp_seconds{cluster="berlin",instance="a",listener="SSL"}
        values: 1296000x2
    alert_rule_test:
      - eval_time: 1m
        alertname: KagamiCertificateExpires
        exp_alerts: []

  - name: KagamiLongDrill fires
    interval: 5m
    input_series:
      - series: kagami_mirror_drill_active{cluster="berlin",mirror="dr"}
        values: 1x30
    alert_rule_test:
      - eval_time: 125m
        alertname: KagamiLongDrill
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: berlin, mirror: dr}
            exp_annotations:
              summary: A drill of mirror dr has lasted 2 hours. The topics of the drill are not copied.
              next: kagami status --cluster berlin
              runbook: drill
  - name: KagamiLongDrill is quiet if the drill has lasted one hour
    interval: 5m
    input_series:
      - series: kagami_mirror_drill_active{cluster="berlin",mirror="dr"}
        values: 0x12 1x20
    alert_rule_test:
      - eval_time: 125m
        alertname: KagamiLongDrill
        exp_alerts: []

  - name: KagamiLongPause fires
    interval: 5m
    input_series:
      - series: kagami_mirror_paused{cluster="berlin",mirror="dr"}
        values: 1x30
    alert_rule_test:
      - eval_time: 125m
        alertname: KagamiLongPause
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: berlin, mirror: dr}
            exp_annotations:
              summary: Mirror dr has been paused for 2 hours, and copies nothing.
              next: kagami mirror resume --cluster berlin --mirror dr
              runbook: drill
  - name: KagamiLongPause is quiet if the pause has lasted one hour
    interval: 5m
    input_series:
      - series: kagami_mirror_paused{cluster="berlin",mirror="dr"}
        values: 0x12 1x20
    alert_rule_test:
      - eval_time: 125m
        alertname: KagamiLongPause
        exp_alerts: []

  - name: KagamiMixedVersions fires
    interval: 5m
    input_series:
      - series: kagami_node_info{cluster="berlin",instance="a",version="1"}
        values: 1x310
      - series: kagami_node_info{cluster="berlin",instance="b",version="2"}
        values: 1x310
    alert_rule_test:
      - eval_time: 25h
        alertname: KagamiMixedVersions
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: berlin}
            exp_annotations:
              summary: The nodes of berlin have run different versions for a day.
              next: kagami status --cluster berlin
              runbook: upgrade
  - name: KagamiMixedVersions is quiet if all nodes run one version
    interval: 5m
    input_series:
      - series: kagami_node_info{cluster="berlin",instance="a",version="2"}
        values: 1x310
      - series: kagami_node_info{cluster="berlin",instance="b",version="2"}
        values: 1x310
    alert_rule_test:
      - eval_time: 25h
        alertname: KagamiMixedVersions
        exp_alerts: []

  - name: KagamiRemoteUnreachable fires if one broker reports it
    interval: 1m
    input_series:
      - series: kagami_remote_finding{cluster="berlin",code="remote_unreachable",instance="a"}
        values: 0 1x4
      - series: kagami_remote_finding{cluster="berlin",code="remote_unreachable",instance="b"}
        values: 0x5
    alert_rule_test:
      - eval_time: 3m
        alertname: KagamiRemoteUnreachable
        exp_alerts:
          - exp_labels: {severity: page, cluster: berlin}
            exp_annotations:
              summary: >-
                A broker of berlin cannot use the object store. Older records may be unreadable, and disks can fill.
              next: kagami status --cluster berlin
              runbook: not-ready
  - name: KagamiRemoteUnreachable is quiet while the finding is new, and for other findings
    interval: 1m
    input_series:
      - series: kagami_remote_finding{cluster="berlin",code="remote_unreachable",instance="a"}
        values: 0x2 1
      - series: kagami_remote_finding{cluster="berlin",code="upload_behind",instance="a"}
        values: 1x5
    alert_rule_test:
      - eval_time: 3m
        alertname: KagamiRemoteUnreachable
        exp_alerts: []

  - name: KagamiLeaderCannotSalvage fires if one broker reports it
    interval: 1m
    input_series:
      - series: kagami_remote_finding{cluster="berlin",code="leader_impaired",instance="a"}
        values: 0 1x4
    alert_rule_test:
      - eval_time: 3m
        alertname: KagamiLeaderCannotSalvage
        exp_alerts:
          - exp_labels: {severity: page, cluster: berlin}
            exp_annotations:
              summary: A tiered partition of berlin is down until its leader can write a salvage file.
              next: kagami status --cluster berlin
              runbook: not-ready
  - name: KagamiLeaderCannotSalvage is quiet while the finding is new
    interval: 1m
    input_series:
      - series: kagami_remote_finding{cluster="berlin",code="leader_impaired",instance="a"}
        values: 0x2 1
    alert_rule_test:
      - eval_time: 3m
        alertname: KagamiLeaderCannotSalvage
        exp_alerts: []

  - name: KagamiUploadBehind fires if one broker reports it
    interval: 1m
    input_series:
      - series: kagami_remote_finding{cluster="berlin",code="upload_behind",instance="a"}
        values: 0 1x13
      - series: kagami_remote_finding{cluster="berlin",code="upload_behind",instance="b"}
        values: 0x14
    alert_rule_test:
      - eval_time: 12m
        alertname: KagamiUploadBehind
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: berlin}
            exp_annotations:
              summary: >-
                Uploads at berlin are behind. The disks fill, and no restore point has the newer records.
              next: kagami status --cluster berlin
              runbook: not-ready
  - name: KagamiUploadBehind is quiet while the finding is new, and for other findings
    interval: 1m
    input_series:
      - series: kagami_remote_finding{cluster="berlin",code="upload_behind",instance="a"}
        values: 0x11 1
      - series: kagami_remote_finding{cluster="berlin",code="sweep_stopped",instance="a"}
        values: 1x14
    alert_rule_test:
      - eval_time: 12m
        alertname: KagamiUploadBehind
        exp_alerts: []

  - name: KagamiUploadsOff fires if one broker reports it
    interval: 1m
    input_series:
      - series: kagami_remote_finding{cluster="berlin",code="uploads_off",instance="a"}
        values: 0 1x13
      - series: kagami_remote_finding{cluster="berlin",code="uploads_off",instance="b"}
        values: 0x14
    alert_rule_test:
      - eval_time: 12m
        alertname: KagamiUploadsOff
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: berlin}
            exp_annotations:
              summary: A topic of berlin no longer uploads, so no restore point has its newer records.
              next: kagami status --cluster berlin
              runbook: not-ready
  - name: KagamiUploadsOff is quiet while the finding is new, and for other findings
    interval: 1m
    input_series:
      - series: kagami_remote_finding{cluster="berlin",code="uploads_off",instance="a"}
        values: 0x11 1
      - series: kagami_remote_finding{cluster="berlin",code="upload_behind",instance="a"}
        values: 1x14
    alert_rule_test:
      - eval_time: 12m
        alertname: KagamiUploadsOff
        exp_alerts: []

  - name: KagamiRestorePointOld fires if one broker reports it
    interval: 1m
    input_series:
      - series: kagami_remote_finding{cluster="berlin",code="restore_point_old",instance="a"}
        values: 0 1x13
      - series: kagami_remote_finding{cluster="berlin",code="restore_point_old",instance="b"}
        values: 0x14
    alert_rule_test:
      - eval_time: 12m
        alertname: KagamiRestorePointOld
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: berlin}
            exp_annotations:
              summary: >-
                berlin writes no restore points. Newer records cannot be restored after a deletion.
              next: kagami status --cluster berlin
              runbook: not-ready
  - name: KagamiRestorePointOld is quiet while the finding is new, and for other findings
    interval: 1m
    input_series:
      - series: kagami_remote_finding{cluster="berlin",code="restore_point_old",instance="a"}
        values: 0x11 1
      - series: kagami_remote_finding{cluster="berlin",code="upload_behind",instance="a"}
        values: 1x14
    alert_rule_test:
      - eval_time: 12m
        alertname: KagamiRestorePointOld
        exp_alerts: []

  - name: KagamiRecordsForgotten fires if one broker reports it
    interval: 1m
    input_series:
      - series: kagami_remote_finding{cluster="berlin",code="records_forgotten",instance="a"}
        values: 0 1x13
      - series: kagami_remote_finding{cluster="berlin",code="records_forgotten",instance="b"}
        values: 0x14
    alert_rule_test:
      - eval_time: 12m
        alertname: KagamiRecordsForgotten
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: berlin}
            exp_annotations:
              summary: >-
                berlin went back to an older state, or was set up again. Only its bucket has some records.
              next: kagami status --cluster berlin
              runbook: not-ready
  - name: KagamiRecordsForgotten is quiet while the finding is new, and for other findings
    interval: 1m
    input_series:
      - series: kagami_remote_finding{cluster="berlin",code="records_forgotten",instance="a"}
        values: 0x11 1
      - series: kagami_remote_finding{cluster="berlin",code="sweep_stopped",instance="a"}
        values: 1x14
    alert_rule_test:
      - eval_time: 12m
        alertname: KagamiRecordsForgotten
        exp_alerts: []

  - name: KagamiRecordsWiped fires if one broker reports it
    interval: 1m
    input_series:
      - series: kagami_remote_finding{cluster="berlin",code="records_wiped",instance="a"}
        values: 0 1x4
      - series: kagami_remote_finding{cluster="berlin",code="records_wiped",instance="b"}
        values: 0x5
    alert_rule_test:
      - eval_time: 3m
        alertname: KagamiRecordsWiped
        exp_alerts:
          - exp_labels: {severity: page, cluster: berlin}
            exp_annotations:
              summary: >-
                A topic of berlin has lost most of its records. Restore them before their point expires.
              next: kagami status --cluster berlin
              runbook: records-deleted
  - name: KagamiRecordsWiped is quiet when the point has expired, and for other findings
    interval: 1m
    input_series:
      - series: kagami_remote_finding{cluster="berlin",code="records_wiped",instance="a"}
        values: 1 1 0x3
      - series: kagami_remote_finding{cluster="berlin",code="sweep_stopped",instance="a"}
        values: 1x5
    alert_rule_test:
      - eval_time: 3m
        alertname: KagamiRecordsWiped
        exp_alerts: []

  - name: KagamiSweepStopped fires if one broker reports it
    interval: 1m
    input_series:
      - series: kagami_remote_finding{cluster="berlin",code="sweep_stopped",instance="a"}
        values: 0 1x123
      - series: kagami_remote_finding{cluster="berlin",code="sweep_stopped",instance="b"}
        values: 0x124
    alert_rule_test:
      - eval_time: 122m
        alertname: KagamiSweepStopped
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: berlin}
            exp_annotations:
              summary: >-
                berlin has not deleted unused objects for 2 hours, so its bucket grows.
              next: kagami status --cluster berlin
              runbook: not-ready
  - name: KagamiSweepStopped is quiet while the finding is new, and for other findings
    interval: 1m
    input_series:
      - series: kagami_remote_finding{cluster="berlin",code="sweep_stopped",instance="a"}
        values: 0x121 1
      - series: kagami_remote_finding{cluster="berlin",code="upload_behind",instance="a"}
        values: 1x124
    alert_rule_test:
      - eval_time: 122m
        alertname: KagamiSweepStopped
        exp_alerts: []

  - name: KagamiQuorumWithoutLeader fires beside a healthy cluster of the same name
    interval: 1m
    input_series:
      - series: kagami_node_info{job="kagami",namespace="kafka",cluster="berlin",instance="a"}
        values: 1x5
      - series: kagami_node_info{job="kagami",namespace="test",cluster="berlin",instance="a"}
        values: 1x5
      - series: kagami_controller_active{job="kagami",namespace="test",cluster="berlin",instance="a"}
        values: 1x5
    alert_rule_test:
      - eval_time: 3m
        alertname: KagamiQuorumWithoutLeader
        exp_alerts:
          - exp_labels: {severity: page, namespace: kafka, cluster: berlin}
            exp_annotations:
              summary: berlin has no active controller. No leader can change, and no failover is possible.
              next: kagami status --cluster berlin
              runbook: quorum-lost

  - name: KagamiNodeMissing fires for a pod that stays pending, and not for a restart
    interval: 1m
    input_series:
      - series: kagami_controller_active{job="kagami",namespace="kafka",cluster="berlin",instance="c1"}
        values: 1x20
      - series: kagami_quorum_voters{job="kagami",namespace="kafka",cluster="berlin",instance="c1"}
        values: 3x20
      - series: kagami_cluster_brokers{job="kagami",namespace="kafka",cluster="berlin",instance="c1",state="active"}
        values: 1x20
      - series: kagami_cluster_brokers{job="kagami",namespace="kafka",cluster="berlin",instance="c1",state="fenced"}
        values: 0x20
      - series: up{job="kagami",namespace="kafka",cluster="berlin",instance="b1"}
        values: 1x20
      - series: up{job="kagami",namespace="kafka",cluster="berlin",instance="c1"}
        values: 1x20
      - series: up{job="kagami",namespace="kafka",cluster="berlin",instance="c2"}
        values: 1x20
      - series: up{job="kagami",namespace="kafka",cluster="berlin",instance="c3"}
        values: 1x4 stale _ 1x4 stale
      - series: up{job="kagami",namespace="test",cluster="berlin",instance="c3"}
        values: 1x20
    alert_rule_test:
      - eval_time: 6m
        alertname: KagamiNodeMissing
        exp_alerts: []
      - eval_time: 16m
        alertname: KagamiNodeMissing
        exp_alerts:
          - exp_labels: {severity: page, namespace: kafka, cluster: berlin}
            exp_annotations:
              summary: berlin has a voter or a broker that Prometheus does not find. Its pod may be pending.
              next: kagami status --cluster berlin
              runbook: node-down

  - name: KagamiClusterGone fires once the last target is gone
    interval: 1m
    input_series:
      - series: up{job="kagami",namespace="kafka",cluster="berlin",instance="a"}
        values: 1 stale
      - series: up{job="kagami",namespace="kafka",cluster="berlin",instance="b"}
        values: 1x9 stale
      - series: up{job="kagami",namespace="test",cluster="berlin",instance="a"}
        values: 1x60
    alert_rule_test:
      - eval_time: 9m
        alertname: KagamiClusterGone
        exp_alerts: []
      - eval_time: 60m
        alertname: KagamiClusterGone
        exp_alerts:
          - exp_labels: {severity: page, namespace: kafka, cluster: berlin}
            exp_annotations:
              summary: Prometheus finds no node of berlin. If that is a standby, no failover is possible.
              next: kagami status --cluster berlin
              runbook: node-down

  - name: KagamiClusterGone fires for a release that has never run
    interval: 1m
    input_series:
      - series: kagami:installed{namespace="kafka",cluster="berlin",scraped="true",backup="true"}
        values: 1x5
    alert_rule_test:
      - eval_time: 5m
        alertname: KagamiClusterGone
        exp_alerts:
          - exp_labels: {severity: page, namespace: kafka, cluster: berlin}
            exp_annotations:
              summary: Prometheus finds no node of berlin. If that is a standby, no failover is possible.
              next: kagami status --cluster berlin
              runbook: node-down

  - name: KagamiBackupFailed fires after a failed Job, and not for another application's
    interval: 1m
    input_series:
      - series: up{job="kagami",namespace="kafka",cluster="berlin",instance="a"}
        values: 1x90
      - series: kube_cronjob_status_last_schedule_time{namespace="kafka",cronjob="berlin-backup"}
        values: 0x59 3600x30
      - series: kube_cronjob_status_last_successful_time{namespace="kafka",cronjob="berlin-backup"}
        values: 5x90
      - series: kube_cronjob_status_last_schedule_time{namespace="kafka",cronjob="database-backup"}
        values: 0x90
    alert_rule_test:
      - eval_time: 59m
        alertname: KagamiBackupFailed
        exp_alerts: []
      - eval_time: 85m
        alertname: KagamiBackupFailed
        exp_alerts:
          - exp_labels: {severity: ticket, namespace: kafka, cluster: berlin}
            exp_annotations:
              summary: The last backup of the metadata of berlin has failed, or its CronJob is suspended.
              next: kubectl describe cronjob berlin-backup --namespace kafka
              runbook: quorum-lost

  - name: KagamiBackupFailed fires if no Job has ever succeeded
    interval: 1m
    input_series:
      - series: up{job="kagami",namespace="kafka",cluster="berlin",instance="a"}
        values: 1x30
      - series: kube_cronjob_status_last_schedule_time{namespace="kafka",cronjob="berlin-backup"}
        values: 0x30
    alert_rule_test:
      - eval_time: 25m
        alertname: KagamiBackupFailed
        exp_alerts:
          - exp_labels: {severity: ticket, namespace: kafka, cluster: berlin}
            exp_annotations:
              summary: The last backup of the metadata of berlin has failed, or its CronJob is suspended.
              next: kubectl describe cronjob berlin-backup --namespace kafka
              runbook: quorum-lost

  - name: KagamiBackupFailed fires for a suspended CronJob
    interval: 1m
    input_series:
      - series: up{job="kagami",namespace="kafka",cluster="berlin",instance="a"}
        values: 1x60
      - series: kube_cronjob_spec_suspend{namespace="kafka",cronjob="berlin-backup"}
        values: 0x29 1x30
    alert_rule_test:
      - eval_time: 29m
        alertname: KagamiBackupFailed
        exp_alerts: []
      - eval_time: 55m
        alertname: KagamiBackupFailed
        exp_alerts:
          - exp_labels: {severity: ticket, namespace: kafka, cluster: berlin}
            exp_annotations:
              summary: The last backup of the metadata of berlin has failed, or its CronJob is suspended.
              next: kubectl describe cronjob berlin-backup --namespace kafka
              runbook: quorum-lost

  - name: KagamiBackupUnknown fires once nothing reports the CronJob
    interval: 1m
    input_series:
      - series: kagami:installed{namespace="kafka",cluster="berlin",scraped="true",backup="true"}
        values: 1x60
      - series: kube_cronjob_spec_suspend{namespace="kafka",cronjob="berlin-backup"}
        values: 0x29 stale
    alert_rule_test:
      - eval_time: 29m
        alertname: KagamiBackupUnknown
        exp_alerts: []
      - eval_time: 55m
        alertname: KagamiBackupUnknown
        exp_alerts:
          - exp_labels: {severity: ticket, namespace: kafka, cluster: berlin}
            exp_annotations:
              summary: The backup CronJob of berlin is gone, or Prometheus lacks kube-state-metrics.
              next: kubectl describe cronjob berlin-backup --namespace kafka
              runbook: quorum-lost

  - name: KagamiClusterCheckFails fires if one broker answers no
    interval: 1m
    input_series:
      - series: kagami_readiness_answer{cluster="berlin",instance="a",question="clients",answer="no"}
        values: 1x20
      - series: kagami_readiness_answer{cluster="berlin",instance="b",question="clients",answer="yes"}
        values: 1x20
    alert_rule_test:
      - eval_time: 16m
        alertname: KagamiClusterCheckFails
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: berlin, question: clients}
            exp_annotations:
              summary: The readiness check of berlin fails for clients.
              next: kagami status --cluster berlin
              runbook: not-ready
  - name: KagamiClusterCheckFails fires if the backup is overdue at one broker
    interval: 1m
    input_series:
      - series: kagami_readiness_evidence_overdue{cluster="berlin",instance="a",question="backup"}
        values: 1x20
      - series: kagami_readiness_evidence_overdue{cluster="berlin",instance="b",question="backup"}
        values: 0x20
    alert_rule_test:
      - eval_time: 16m
        alertname: KagamiClusterCheckFails
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: berlin, question: backup}
            exp_annotations:
              summary: The readiness check of berlin fails for backup.
              next: kagami status --cluster berlin
              runbook: not-ready
  - name: KagamiClusterCheckFails is quiet before the first scrub, and for a mirror
    interval: 1m
    input_series:
      - series: kagami_readiness_evidence_overdue{cluster="berlin",instance="a",question="records"}
        values: 0x20
      - series: kagami_readiness_answer{cluster="berlin",instance="a",question="records",answer="unknown"}
        values: 1x20
      - series: kagami_readiness_answer{cluster="berlin",mirror="dr",instance="a",question="current",answer="no"}
        values: 1x20
    alert_rule_test:
      - eval_time: 16m
        alertname: KagamiClusterCheckFails
        exp_alerts: []

  - name: The worst answer of all brokers counts
    interval: 1m
    input_series:
      - series: kagami_readiness_answer{cluster="berlin",mirror="dr",instance="a",question="records",answer="no"}
        values: 1 stale
      - series: kagami_readiness_answer{cluster="berlin",mirror="dr",instance="b",question="records",answer="unknown"}
        values: 1 1 stale
      - series: kagami_readiness_answer{cluster="berlin",mirror="dr",instance="c",question="records",answer="yes"}
        values: 1 1 1 stale
      - series: kagami_readiness_answer{cluster="berlin",mirror="dr",instance="d",question="records",answer="not_used"}
        values: 1x3
    promql_expr_test:
      - expr: kagami:readiness_answer:worst
        eval_time: 0m
        exp_samples:
          - {labels: 'kagami:readiness_answer:worst{cluster="berlin",mirror="dr",question="records"}', value: 3}
      - expr: kagami:readiness_answer:worst
        eval_time: 1m
        exp_samples:
          - {labels: 'kagami:readiness_answer:worst{cluster="berlin",mirror="dr",question="records"}', value: 2}
      - expr: kagami:readiness_answer:worst
        eval_time: 2m
        exp_samples:
          - {labels: 'kagami:readiness_answer:worst{cluster="berlin",mirror="dr",question="records"}', value: 1}
      - expr: kagami:readiness_answer:worst
        eval_time: 3m
        exp_samples:
          - {labels: 'kagami:readiness_answer:worst{cluster="berlin",mirror="dr",question="records"}', value: 0}
  - name: The RPO is that of the slowest broker, and is not known with NaN, a copy that is not current, or a lost scrape
    interval: 1m
    input_series:
      - series: kagami_cluster_brokers{cluster="berlin",state="active"}
        values: 2x9
      - series: kagami_mirror_complete_timestamp_seconds{cluster="berlin",mirror="dr",instance="a"}
        values: -1+60x9
      - series: kagami_mirror_ready{cluster="berlin",mirror="dr",instance="a"}
        values: 1x20
      - series: kagami_mirror_complete_timestamp_seconds{cluster="berlin",mirror="dr",instance="b"}
        values: -5 NaN 115 stale
      - series: kagami_mirror_ready{cluster="berlin",mirror="dr",instance="b"}
        values: 1 1 1 stale
      - series: kagami_readiness_answer{cluster="berlin",mirror="dr",instance="a",question="current",answer="yes"}
        values: 1x9
      - series: kagami_readiness_answer{cluster="berlin",mirror="dr",instance="b",question="current",answer="no"}
        values: _ _ 1 stale
    promql_expr_test:
      - expr: kagami:rpo:seconds
        eval_time: 0m
        exp_samples:
          - {labels: 'kagami:rpo:seconds{cluster="berlin",mirror="dr"}', value: 5}
      - expr: kagami:rpo:seconds
        eval_time: 1m
        exp_samples: []
      - expr: kagami:rpo:seconds
        eval_time: 2m
        exp_samples: []
      - expr: kagami:rpo:seconds
        eval_time: 3m
        exp_samples: []
      - expr: kagami:rpo:state
        eval_time: 3m
        exp_samples:
          - {labels: 'kagami:rpo:state{cluster="berlin",mirror="dr"}', value: 0}
  - name: A target of your own replaces the default
    interval: 1m
    input_series:
      - series: kagami_cluster_brokers{cluster="berlin",state="active"}
        values: 1x9
      - series: kagami_mirror_complete_timestamp_seconds{cluster="berlin",mirror="dr",instance="a"}
        values: -90+60x9
      - series: kagami_mirror_ready{cluster="berlin",mirror="dr",instance="a"}
        values: 1x20
      - series: kagami_readiness_answer{cluster="berlin",mirror="dr",instance="a",question="current",answer="no"}
        values: 1x9
      - series: kagami:rpo_custom_target:seconds
        values: _ 120
    promql_expr_test:
      - expr: kagami:rpo:state
        eval_time: 0m
        exp_samples:
          - {labels: 'kagami:rpo:state{cluster="berlin",mirror="dr"}', value: 0}
      - expr: kagami:rpo:state
        eval_time: 1m
        exp_samples:
          - {labels: 'kagami:rpo:state{cluster="berlin",mirror="dr"}', value: 1}
  # Ten good minutes, then five bad ones.
  - name: Minutes with an unknown RPO count as missed
    interval: 1m
    input_series:
      - series: kagami_cluster_brokers{cluster="berlin",state="active"}
        values: 1x20
      - series: kagami_mirror_complete_timestamp_seconds{cluster="berlin",mirror="dr",instance="a"}
        values: -1+60x9 NaN NaN NaN NaN NaN
      - series: kagami_mirror_ready{cluster="berlin",mirror="dr",instance="a"}
        values: 1x20
      - series: kagami_readiness_answer{cluster="berlin",mirror="dr",instance="a",question="current",answer="yes"}
        values: 1x20
    promql_expr_test:
      - expr: kagami:rpo_met:ratio_90d
        eval_time: 8m
        exp_samples:
          - {labels: 'kagami:rpo_met:ratio_90d{cluster="berlin",mirror="dr"}', value: 1}
      - expr: kagami:rpo_met:ratio_90d
        eval_time: 14m
        exp_samples:
          - {labels: 'kagami:rpo_met:ratio_90d{cluster="berlin",mirror="dr"}', value: 0.6666666666666666}
  - name: Minutes without any sample count as missed
    interval: 1m
    input_series:
      - series: kagami_cluster_brokers{cluster="berlin",state="active"}
        values: 1x20
      - series: kagami_mirror_complete_timestamp_seconds{cluster="berlin",mirror="dr",instance="a"}
        values: -1+60x9 NaN stale
      - series: kagami_mirror_ready{cluster="berlin",mirror="dr",instance="a"}
        values: 1x10 stale
      - series: kagami_readiness_answer{cluster="berlin",mirror="dr",instance="a",question="current",answer="yes"}
        values: 1x10 stale
    promql_expr_test:
      - expr: kagami:rpo_met:ratio_90d
        eval_time: 24m
        exp_samples:
          - {labels: 'kagami:rpo_met:ratio_90d{cluster="berlin",mirror="dr"}', value: 0.4}
  - name: Minutes after a failover do not count
    interval: 1m
    input_series:
      - series: kagami_cluster_brokers{cluster="berlin",state="active"}
        values: 1x20
      - series: kagami_mirror_complete_timestamp_seconds{cluster="berlin",mirror="dr",instance="a"}
        values: -1+60x9 stale
      - series: kagami_mirror_ready{cluster="berlin",mirror="dr",instance="a"}
        values: 1x20
      - series: kagami_readiness_answer{cluster="berlin",mirror="dr",instance="a",question="current",answer="yes"}
        values: 1x9 stale
      - series: kagami_readiness_answer{cluster="berlin",mirror="dr",instance="a",question="current",answer="not_used"}
        values: _x10 1x10
    promql_expr_test:
      - expr: kagami:rpo:state
        eval_time: 20m
        exp_samples:
          - {labels: 'kagami:rpo:state{cluster="berlin",mirror="dr"}', value: 2}
      - expr: kagami:rpo_met:ratio_90d
        eval_time: 20m
        exp_samples:
          - {labels: 'kagami:rpo_met:ratio_90d{cluster="berlin",mirror="dr"}', value: 1}

  - name: KagamiKafkaBackupDown fires in place of KagamiNodeDown
    interval: 1m
    input_series:
      - series: up{cluster="paris-backup",instance="a",job="kagami"}
        values: 1x2 0x20
      - series: kagami_backup_interval_seconds{cluster="paris-backup",instance="a"}
        values: 300x2 stale
    alert_rule_test:
      - eval_time: 20m
        alertname: KagamiKafkaBackupDown
        exp_alerts:
          - exp_labels: {severity: page, cluster: paris-backup, instance: a, job: kagami}
            exp_annotations:
              summary: The backup at a has not answered for 10 minutes.
              next: kagami runbook backup-fails
              runbook: backup-fails
      - eval_time: 20m
        alertname: KagamiNodeDown
        exp_alerts: []
  - name: KagamiKafkaBackupDown is quiet during a restart
    interval: 1m
    input_series:
      - series: up{cluster="paris-backup",instance="a",job="kagami"}
        values: 1x17 0x3
      - series: kagami_backup_interval_seconds{cluster="paris-backup",instance="a"}
        values: 300x17 stale
    alert_rule_test:
      - eval_time: 20m
        alertname: KagamiKafkaBackupDown
        exp_alerts: []
  - name: KagamiKafkaBackupOld fires without new points
    interval: 1m
    input_series:
      - series: kagami_backup_interval_seconds{cluster="paris-backup",instance="a"}
        values: 300x60
      - series: kagami_remote_restore_point_timestamp_seconds{cluster="paris-backup",instance="a"}
        values: 0x60
      - series: kagami_mirror_complete_timestamp_seconds{cluster="paris-backup",instance="a",mirror="backup-run"}
        values: 0+60x60
    alert_rule_test:
      - eval_time: 30m
        alertname: KagamiKafkaBackupOld
        exp_alerts:
          - exp_labels: {severity: page, cluster: paris-backup, instance: a}
            exp_annotations:
              summary: The backup at a lacks Kafka's newer records.
              next: kagami runbook backup-fails
              runbook: backup-fails
  - name: KagamiKafkaBackupOld fires if the copy stands still
    interval: 1m
    input_series:
      - series: kagami_backup_interval_seconds{cluster="paris-backup",instance="a"}
        values: 300x60
      - series: kagami_remote_restore_point_timestamp_seconds{cluster="paris-backup",instance="a"}
        values: 0+60x60
      - series: kagami_mirror_complete_timestamp_seconds{cluster="paris-backup",instance="a",mirror="backup-run"}
        values: 0x60
    alert_rule_test:
      - eval_time: 30m
        alertname: KagamiKafkaBackupOld
        exp_alerts:
          - exp_labels: {severity: page, cluster: paris-backup, instance: a}
            exp_annotations:
              summary: The backup at a lacks Kafka's newer records.
              next: kagami runbook backup-fails
              runbook: backup-fails
  - name: KagamiKafkaBackupOld is quiet during the first copy
    interval: 1m
    input_series:
      - series: kagami_backup_interval_seconds{cluster="paris-backup",instance="a"}
        values: 300x60
      - series: kagami_remote_restore_point_timestamp_seconds{cluster="paris-backup",instance="a"}
        values: 0+60x60
      - series: kagami_mirror_complete_timestamp_seconds{cluster="paris-backup",instance="a",mirror="backup-run"}
        values: NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN
    alert_rule_test:
      - eval_time: 20m
        alertname: KagamiKafkaBackupOld
        exp_alerts: []
  - name: KagamiKafkaBackupIncident fires
    interval: 1m
    input_series:
      - series: kagami_backup_incidents{cluster="paris-backup",instance="a"}
        values: 0 1x5
    alert_rule_test:
      - eval_time: 5m
        alertname: KagamiKafkaBackupIncident
        exp_alerts:
          - exp_labels: {severity: page, cluster: paris-backup, instance: a}
            exp_annotations:
              summary: The backup at a holds records that Kafka has lost.
              next: kagami runbook backup-fails
              runbook: backup-fails
  - name: KagamiKafkaBackupIncident ends with the acceptance
    interval: 1m
    input_series:
      - series: kagami_backup_incidents{cluster="paris-backup",instance="a"}
        values: 1x3 0x2
    alert_rule_test:
      - eval_time: 5m
        alertname: KagamiKafkaBackupIncident
        exp_alerts: []
  - name: KagamiKafkaBackupProblem fires
    interval: 1m
    input_series:
      - series: kagami_backup_interval_seconds{cluster="paris-backup",instance="a"}
        values: 300x60
      - series: kagami_remote_finding{cluster="paris-backup",instance="a",code="sweep_stopped"}
        values: 1x60
    alert_rule_test:
      - eval_time: 40m
        alertname: KagamiKafkaBackupProblem
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: paris-backup, instance: a}
            exp_annotations:
              summary: The backup at a has had a problem for 30 minutes.
              next: kagami runbook backup-fails
              runbook: backup-fails
  - name: KagamiKafkaBackupProblem is quiet for a cluster
    interval: 1m
    input_series:
      - series: kagami_remote_finding{cluster="paris-backup",instance="a",code="sweep_stopped"}
        values: 1x60
    alert_rule_test:
      - eval_time: 40m
        alertname: KagamiKafkaBackupProblem
        exp_alerts: []
