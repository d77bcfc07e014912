# Prometheus' alert rules for zkpy's servers. They expect the label job="zkpy", with one ensemble in
# that job. docs/guides/operations/monitoring.md shows how to install them.
groups:
  - name: zkpy
    rules:
      - alert: ZkpyServerDown
        expr: up{job="zkpy"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer."
          description: Start the server before a second one fails.

      - alert: ZkpyNoLeader
        expr: sum by (job) (up{job="zkpy"}) >= 0 unless on (job) zkpy_is_leader == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: The ensemble has no leader, so clients cannot write.
          description: Run `zkpy status`, and see docs/guides/operations/no-leader.md.

      - alert: ZkpyNotServing
        expr: zkpy_serving == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} runs, but is not part of a quorum."
          description: Its log says which members it does not reach.

      - alert: ZkpyFrequentElections
        expr: max by (job) (increase(leader_changes_count[15m])) > 3
        labels: {severity: warning}
        annotations:
          summary: The leader has changed more than three times in 15 minutes.
          description: Look for a slow disk, a starved processor or lost packets.

      - alert: ZkpyDataNearItsBound
        expr: stored_bytes / (stored_bytes_max > 0) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The data on {{ $labels.instance }} have reached {{ $value | humanizePercentage }} of maxDataBytes."
          description: Delete data, or raise the bound and the memory.

      - alert: ZkpyDataAtItsBound
        expr: stored_bytes / (stored_bytes_max > 0) > 0.98
        labels: {severity: critical}
        annotations:
          summary: "The data on {{ $labels.instance }} are at maxDataBytes, where writes that add data are refused."
          description: Delete data at once, or raise the bound and the memory.

      - alert: ZkpyDiskNearlyFull
        expr: disk_low == 1
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full."
          description: Free some space, and do not restart the server. See docs/guides/operations/disks.md.

      - alert: ZkpySlowDisk
        expr: histogram_quantile(0.99, rate(zkpy_sync_duration_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One sync in a hundred takes over {{ $value | humanizeDuration }} on {{ $labels.instance }}."
          description: Give `dataLogDir` a disk of its own.

      - alert: ZkpyManyErrors
        expr: |
          sum by (job, instance, protocol) (rate(zkpy_request_errors_total[5m]))
            / sum by (job, instance, protocol) (rate(zkpy_requests_total[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the {{ $labels.protocol }} requests to {{ $labels.instance }} fail."
          description: The label `code` of `zkpy_request_errors_total` names the error.

      - alert: ZkpySlowRequests
        expr: rate(zkpy_request_duration_seconds_sum[5m]) / rate(zkpy_request_duration_seconds_count[5m]) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.protocol }} requests to {{ $labels.instance }} take {{ $value | humanizeDuration }} on average."
          description: Check how long the disk's syncs take, and how busy the processor is.

      - alert: ZkpyDataDiffered
        expr: digest_mismatches_count > 0
        labels: {severity: critical}
        annotations:
          summary: "The data on {{ $labels.instance }} differed from the leader's."
          description: Check its memory and disk, and keep its log.

      - alert: ZkpyFewFileDescriptors
        expr: process_open_fds{job="zkpy"} / process_max_fds > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors."
          description: Raise `LimitNOFILE=` of the service.

      - alert: ZkpyCertificateExpires
        expr: zkpy_certificate_expiry_seconds - time() < 14 * 24 * 3600
        labels: {severity: warning}
        annotations:
          summary: "The certificate in {{ $labels.file }} on {{ $labels.instance }} expires within 14 days."
          description: Replace the certificate. See docs/guides/operations/tls.md.

      - alert: ZkpyCriticalChecks
        expr: max by (job) (zkpy_health_checks{status="critical"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Critical health checks in the catalog: {{ $value }}."
          description: The console's page of services has the output of each check.
