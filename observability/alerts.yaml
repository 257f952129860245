# Prometheus alerting rules for Holdfast. Every alert has a runbook in docs/runbooks.md.
# Each expression keeps `namespace` and `job`, so that one cluster cannot hide the alerts of another.
# HoldfastCriticalProblem and HoldfastProblem select the kinds of problem that raise no other alert of their severity.
groups:
  - name: holdfast
    rules:
      - alert: HoldfastSilent
        expr: absent(holdfast_cluster_health) or max by (namespace, job) (last_over_time(holdfast_build_info[1d])) unless max by (namespace, job) (holdfast_cluster_health)
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: 'No process of a Holdfast cluster is reporting its health.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastsilent
      - alert: HoldfastNoGateway
        expr: absent(holdfast_gateway_connections) or max by (namespace, job) (last_over_time(holdfast_gateway_connections[1d])) unless max by (namespace, job) (holdfast_gateway_connections and on (namespace, job, instance) holdfast_cluster_health)
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: 'No gateway of a Holdfast cluster reports that it has reached the cluster, so S3 may be unavailable.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastnogateway
      - alert: HoldfastProcessDown
        expr: up == 0 and on (namespace, job, instance) last_over_time(holdfast_build_info[1d])
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Holdfast process {{ $labels.instance }} has not reported metrics for 5 minutes.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastprocessdown
      - alert: HoldfastUnavailable
        expr: max by (namespace, job) (holdfast_cluster_health) >= 2
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: A process of the Holdfast cluster reports that some keys or buckets cannot be written.
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastunavailable
      - alert: HoldfastDegraded
        expr: max by (namespace, job) (holdfast_cluster_health) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The Holdfast cluster has been reported as degraded for 15 minutes.
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastdegraded
      - alert: HoldfastCriticalProblem
        expr: max by (namespace, job, kind) (holdfast_cluster_problem{kind=~"buckets_held|diverged|log_or_index_damaged|log_or_index_vanished|two_primary_sites|undecryptable"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'The Holdfast cluster has a critical problem ({{ $labels.kind }}). Run `holdfast cluster status`, and do not wipe any disk.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastcriticalproblem
      - alert: HoldfastProblem
        expr: max by (namespace, job, kind) (holdfast_cluster_problem{kind=~"deletes_dropped|keys_skipped|objects_skipped|standby_fenced"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: 'The Holdfast cluster has had a problem ({{ $labels.kind }}) for 15 minutes. Run `holdfast cluster status`.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastproblem
      - alert: HoldfastObjectsLost
        expr: max by (namespace, job, group) (holdfast_group_lost_blobs) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'Objects of shard {{ $labels.group }} are lost, because no node can supply or rebuild their data.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastobjectslost
      - alert: HoldfastObjectsUnreadable
        expr: max by (namespace, job, group) (holdfast_group_unreachable_blobs) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: 'Objects of shard {{ $labels.group }} cannot be read. A node that does not respond may have their data, so do not wipe any disk.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastobjectsunreadable
      - alert: HoldfastFewCopies
        expr: min by (namespace, job, group) (holdfast_group_copies) < on (namespace, job, group) max by (namespace, job, group) (holdfast_group_copies_wanted)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'Group {{ $labels.group }} has been under-replicated for 10 minutes, with {{ $value }} copies.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastfewcopies
      - alert: HoldfastNoSpareFragment
        expr: min by (namespace, job, group) (holdfast_group_spare_fragments) < 1
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: 'Shard {{ $labels.group }} has had no confirmed spare fragment for 10 minutes. One more lost disk may lose objects.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastnosparefragment
      - alert: HoldfastNodeDown
        expr: min by (namespace, job, node) (holdfast_node_alive) == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Node {{ $labels.node }} has been down, or cut off from another process, for 5 minutes.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastnodedown
      - alert: HoldfastDiskFailed
        expr: max by (namespace, job, machine, path, node) (holdfast_disk_failed) == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'Disk {{ $labels.path }} of machine {{ $labels.machine }} has failed.'
          description: >-
            {{ $node := printf "namespace=%q,job=%q,node=%q" $labels.namespace $labels.job $labels.node -}}
            {{ with printf "holdfast_disk_failure_info{%s}" $node | query }}Cause: {{ first . | label "cause" }}.{{ end }}
            {{- with printf "min(100 * (1 - holdfast_rebuild_remaining_bytes{%s} / (holdfast_rebuild_bytes > 0)))" $node | query }}
            Its data is {{ first . | value | printf "%.0f" }}% rebuilt.{{ end }}
            {{- with printf "max(holdfast_rebuild_expected_end_timestamp_seconds{%s})" $node | query }}
            The rebuild is expected to end at {{ first . | value | humanizeTimestamp }}.{{ end }}
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastdiskfailed
      - alert: HoldfastNoLeader
        expr: max by (namespace, job, group) (holdfast_group_has_leader) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: 'No process that reports metrics sees a Raft leader of group {{ $labels.group }}, which needs one for writes.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastnoleader
      - alert: HoldfastTimeInDoubt
        expr: max by (namespace, job) (holdfast_cluster_time_doubt) == 2
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'The clocks of the machines disagree without a majority, so writes are refused.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfasttimeindoubt
      - alert: HoldfastClockSkew
        expr: min by (namespace, job, node) (holdfast_node_clock_skew_seconds) > 5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'The clock of node {{ $labels.node }} differs from that of most machines.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastclockskew
      - alert: HoldfastLeaderUnsteady
        expr: max by (namespace, job, group) (increase(holdfast_group_term[15m])) > 5
        labels: { severity: warning }
        annotations:
          summary: 'Group {{ $labels.group }} has had more than five leader elections in 15 minutes.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastleaderunsteady
      - alert: HoldfastReplicaBehind
        expr: max by (namespace, job, group, node) (holdfast_group_lag_entries) > 10000
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'Node {{ $labels.node }} is lagging by more than 10,000 entries in group {{ $labels.group }}.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastreplicabehind
      - alert: HoldfastCopiesMissing
        expr: max by (namespace, job, node) (holdfast_blob_missing) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: 'Node {{ $labels.node }} has been missing copies of objects for 30 minutes.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastcopiesmissing
      - alert: HoldfastCorruption
        expr: increase(holdfast_blob_corrupt_blocks_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: 'Node {{ $labels.node }} read corrupt data from its disk.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastcorruption
      - alert: HoldfastDamaged
        expr: max by (namespace, job, node) (holdfast_scrub_last_damaged) > 0
        labels: { severity: critical }
        annotations:
          summary: 'The last scrub of node {{ $labels.node }} found damaged log or index files.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastdamaged
      - alert: HoldfastScrubSlow
        expr: max by (namespace, job) (holdfast_cluster_problem{kind=~"scrub_slow"}) == 1
        for: 1h
        labels: { severity: info }
        annotations:
          summary: A Holdfast scrub takes longer than its interval.
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastscrubslow
      - alert: HoldfastDiskFilling
        expr: min by (namespace, job, node) (holdfast_node_disk_free_bytes / holdfast_node_disk_size_bytes) < 0.15 or min by (namespace, job, node) (holdfast_node_index_disk_free_bytes / holdfast_node_index_disk_size_bytes) < 0.15
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'A disk of node {{ $labels.node }} has less than 15% free space.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastdiskfilling
      - alert: HoldfastDiskFull
        expr: max by (namespace, job, node) (holdfast_node_full) == 1 or min by (namespace, job, node) (holdfast_node_disk_free_bytes / holdfast_node_disk_size_bytes) < 0.05 or min by (namespace, job, node) (holdfast_node_index_disk_free_bytes / holdfast_node_index_disk_size_bytes) < 0.05
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'A disk of node {{ $labels.node }} is full or nearly full, so writes may be rejected with 503.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastdiskfull
      - alert: HoldfastHistoryFilling
        expr: sum by (namespace, job, bucket) (holdfast_bucket_history_bytes{bucket!=""}) > on (namespace, job) group_left () 0.02 * sum by (namespace, job) (max by (namespace, job, node) (holdfast_node_disk_size_bytes)) and on (namespace, job) min by (namespace, job) (predict_linear(holdfast_node_disk_free_bytes[6h], 86400) / holdfast_node_disk_size_bytes) < 0.2
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: 'The history of bucket {{ $labels.bucket }} holds {{ $value | humanize1024 }}B, and a disk is heading for 80% full within a day.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfasthistoryfilling
      - alert: HoldfastNodeSlow
        expr: max by (namespace, job, node, resource) (avg_over_time(holdfast_node_slow[5m])) > 0.5
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: 'Node {{ $labels.node }} is much slower than its peers ({{ $labels.resource }}). Check it for faults, limits and other workloads.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastnodeslow
      - alert: HoldfastOverloaded
        expr: max by (namespace, job, resource) (avg_over_time(holdfast_cluster_overloaded[5m])) > 0.5
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: 'The Holdfast cluster is overloaded ({{ $labels.resource }}). Add capacity or reduce the load.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastoverloaded
      - alert: HoldfastSlowDisk
        expr: histogram_quantile(0.99, sum by (namespace, job, le, node) (rate(holdfast_log_sync_duration_seconds_bucket[5m]))) > 0.1 or histogram_quantile(0.5, sum by (namespace, job, le, node) (rate(holdfast_blob_sync_duration_seconds_bucket[5m]))) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'The p99 log sync latency of node {{ $labels.node }} is above 100 ms, or its median blob sync above 1 s.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastslowdisk
      - alert: HoldfastDiskHung
        expr: max by (namespace, job, node) (holdfast_node_disk_hung) == 1
        labels: { severity: warning }
        annotations:
          summary: 'A disk of node {{ $labels.node }} is hung.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastdiskhung
      - alert: HoldfastDiskStalls
        expr: sum by (namespace, job, node) (increase(holdfast_disk_slow_handovers_total[1h])) > 0 or max by (namespace, job, node) (min_over_time(holdfast_disk_slow_microseconds[5m])) > 0
        labels: { severity: warning }
        annotations:
          summary: 'The disk of node {{ $labels.node }} has stalled within the last hour, which moves leaders away or delays requests.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastdiskstalls
      - alert: HoldfastCertificateExpiring
        expr: min by (namespace, job, instance, purpose) (holdfast_certificate_expiry_timestamp_seconds) - time() < 14 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: 'A certificate of {{ $labels.instance }} ({{ $labels.purpose }}) expires in less than 14 days.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastcertificateexpiring
      - alert: HoldfastCertificateExpired
        expr: min by (namespace, job, instance, purpose) (holdfast_certificate_expiry_timestamp_seconds) - time() < 86400
        labels: { severity: critical }
        annotations:
          summary: 'A certificate of {{ $labels.instance }} ({{ $labels.purpose }}) has expired, or will within a day.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastcertificateexpired
      - alert: HoldfastErrors
        expr: sum by (namespace, job) (rate(holdfast_s3_requests_total{code=~"5.."}[5m])) / sum by (namespace, job) (rate(holdfast_s3_requests_total[5m])) > 0.01
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: More than 1% of S3 requests are failing with a 5xx status.
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfasterrors
      - alert: HoldfastMostRequestsFail
        expr: sum by (namespace, job) (rate(holdfast_s3_requests_total{code=~"5.."}[5m])) / sum by (namespace, job) (rate(holdfast_s3_requests_total[5m])) > 0.5
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: More than half of the S3 requests are failing with a 5xx status.
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastmostrequestsfail
      - alert: HoldfastDescriptors
        expr: process_open_fds / process_max_fds > 0.8 and on (namespace, job, instance) holdfast_build_info
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'The process {{ $labels.instance }} is running out of file descriptors.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastdescriptors
      - alert: HoldfastResourceExhausted
        expr: increase(holdfast_resource_exhausted_total[5m]) > 0
        labels: { severity: warning }
        annotations:
          summary: 'The process {{ $labels.instance }} has run out of {{ $labels.resource }}.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastresourceexhausted
      - alert: HoldfastRemoteFailing
        expr: min by (namespace, job, remote) (holdfast_remote_up) == 0 and sum by (namespace, job, remote) (rate(holdfast_remote_requests_total{result="failed"}[5m])) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Requests to the remote {{ $labels.remote }} are failing.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastremotefailing
      - alert: HoldfastKmsUnavailable
        expr: holdfast_kms_up == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: 'The gateway {{ $labels.instance }} cannot use the KMS, so requests that need its keys may fail.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastkmsunavailable
      - alert: HoldfastLdapSyncFailing
        expr: max without (instance, pod) (holdfast_ldap_sync_up) == 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: 'LDAP synchronization is failing, so people who have left may keep their access, and others may lose it.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastldapsyncfailing
      - alert: HoldfastLdapUsersRefused
        expr: max by (namespace, job) (holdfast_ldap_valid_until_timestamp_seconds) <= time()
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'No LDAP synchronization has succeeded in time, so directory users are refused unless they sign in again.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastldapusersrefused
      - alert: HoldfastExpiryPaused
        expr: max by (namespace, job) (holdfast_expiry_paused) == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: 'Expiry and history trimming are paused, so deletes may free no space.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastexpirypaused
      - alert: HoldfastMigrationStalled
        expr: max by (namespace, job, bucket) (holdfast_migration_waiting) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: 'The migration of {{ $labels.bucket }} is not making progress.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastmigrationstalled
      - alert: HoldfastSplitStalled
        expr: (holdfast_split_running == 1 and changes(holdfast_split_rows[5m]) == 0) or increase(holdfast_split_cancelled_total[30m]) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: 'A shard split is not making progress, or was cancelled.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastsplitstalled
      - alert: HoldfastEventsLagging
        expr: max by (namespace, job, bucket, reader) (holdfast_feed_lag_seconds{reader!="@replication"}) > 15 * 60
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'The target {{ $labels.reader }} of bucket {{ $labels.bucket }} is more than 15 minutes behind.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfasteventslagging
      - alert: HoldfastEventsParked
        expr: max by (namespace, job, bucket, reader) (holdfast_feed_parked_seconds{reader!="@replication"}) >= 3600
        labels: { severity: warning }
        annotations:
          summary: 'The target {{ $labels.reader }} of bucket {{ $labels.bucket }} has had parked events for an hour.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfasteventsparked
      - alert: HoldfastEventBacklogFilling
        expr: max by (namespace, job, group) (holdfast_feed_backlog_bytes / holdfast_feed_limit_bytes) >= 0.5
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'Undelivered changes take half of the space that shard {{ $labels.group }} has for them.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfasteventbacklogfilling
      - alert: HoldfastEventsLost
        expr: time() - max by (namespace, job, bucket, reader) (holdfast_feed_gap_timestamp_seconds{reader!="@replication"}) < 3600
        labels: { severity: critical }
        annotations:
          summary: 'The target {{ $labels.reader }} of bucket {{ $labels.bucket }} has lost events.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfasteventslost
      - alert: HoldfastEventsBlockWrites
        expr: max by (namespace, job, bucket) (holdfast_feed_refusing) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'Bucket {{ $labels.bucket }} refuses writes because a strict target or destination is too far behind.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfasteventsblockwrites
      - alert: HoldfastReplicationLagging
        expr: min by (namespace, job, bucket) (holdfast_replication_lag_seconds) > 15 * 60
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'The replication of bucket {{ $labels.bucket }} is more than 15 minutes behind.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastreplicationlagging
      - alert: HoldfastReplicationParked
        expr: max by (namespace, job, bucket) (holdfast_feed_parked_seconds{reader="@replication"}) >= 3600
        labels: { severity: warning }
        annotations:
          summary: 'The replication of bucket {{ $labels.bucket }} has had parked changes for an hour.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastreplicationparked
      - alert: HoldfastReplicationGap
        expr: time() - max by (namespace, job, bucket) (holdfast_feed_gap_timestamp_seconds{reader="@replication"}) < 3600
        labels: { severity: warning }
        annotations:
          summary: 'The replication of bucket {{ $labels.bucket }} has dropped changes within the last hour. Its destination is incomplete until a pass has ended.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastreplicationgap
      - alert: HoldfastReplicationDiffers
        expr: max by (namespace, job, bucket) (holdfast_replication_differences) > 0
        labels: { severity: warning }
        annotations:
          summary: 'A pass has found differences between bucket {{ $labels.bucket }} and its destination.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastreplicationdiffers
      - alert: HoldfastTwoPrimaries
        expr: max by (namespace, job, bucket) (holdfast_replication_partner_role{role=~"primary|demoting"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'Bucket {{ $labels.bucket }} and its partner both report that they are the primary.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfasttwoprimaries
      - alert: HoldfastStandbySilent
        expr: min by (namespace, job, bucket) (holdfast_replication_contact_age_seconds) > 60 and on (namespace, job, bucket) holdfast_replication_role{role=~"standby|primary"} unless on (namespace, job) min by (namespace, job) (holdfast_site_contact_age_seconds) > 60
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'The paired bucket {{ $labels.bucket }} has no contact with its partner.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfaststandbysilent
      - alert: HoldfastBucketFenced
        expr: max by (namespace, job, bucket) (holdfast_replication_role{role="fenced"}) == 1 unless on (namespace, job) holdfast_site_role{role="fenced"}
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'Bucket {{ $labels.bucket }} takes no writes until it is promoted or demoted.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastbucketfenced
      - alert: HoldfastReplicationSuspended
        expr: max by (namespace, job, bucket) (holdfast_replication_role{role="suspended"}) == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'The replication of bucket {{ $labels.bucket }} is suspended after a restore or salvage.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastreplicationsuspended
      - alert: HoldfastSiteSilent
        expr: min by (namespace, job, partner) (holdfast_site_contact_age_seconds) > 60 unless on (namespace, job, partner) holdfast_site_role{role="fenced"}
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'This site has no contact with site {{ $labels.partner }}.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastsitesilent
      - alert: HoldfastSiteSettingsLagging
        expr: min by (namespace, job, partner) (holdfast_site_settings_lag_seconds) > 60 and on (namespace, job, partner) holdfast_site_role{role="primary"}
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'Changes of users, keys or settings have not reached site {{ $labels.partner }}, where revoked keys may still work.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastsitesettingslagging
      - alert: HoldfastSiteBucketsUnpaired
        expr: max by (namespace, job, partner) (holdfast_site_unpaired_buckets) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: 'Some buckets are neither paired with site {{ $labels.partner }} nor excluded.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastsitebucketsunpaired
      - alert: HoldfastSiteFailoverNotReady
        expr: max by (namespace, job, partner) (holdfast_site_failover_ready) == 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: 'A failover to site {{ $labels.partner }} would not work, or has not been checked recently.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastsitefailovernotready
      - alert: HoldfastSiteFenced
        expr: max by (namespace, job, partner) (holdfast_site_role{role="fenced"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'This site refuses its users until it is demoted or promoted.'
          runbook_url: https://github.com/holdfast-s3/holdfast/blob/main/docs/runbooks.md#holdfastsitefenced
