# Prometheus' alert rules for zkpy's servers. They expect the label job="zkpy", with one ensemble in
# that job. docs/guides/operations/monitoring.md says what to do about each alert.
groups:
  - name: zkpy
    rules:
      - alert: ZkpyServerDown
        expr: up{job="zkpy"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer."

      - alert: ZkpyNoLeader
        expr: sum by (job) (up{job="zkpy"}) >= 0 unless on (job) zkpy_is_leader == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: The ensemble has no leader, so clients cannot write.

      - alert: ZkpyNotServing
        expr: zkpy_serving == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} runs, but is not part of a quorum."

      - alert: ZkpyFrequentElections
        expr: max by (job) (increase(leader_changes_count[15m])) > 3
        labels: {severity: warning}
        annotations:
          summary: The leader has changed more than three times in 15 minutes.

      - alert: ZkpyDataNearItsBound
        expr: stored_bytes / (stored_bytes_max > 0) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The data on {{ $labels.instance }} have reached {{ $value | humanizePercentage }} of maxDataBytes."

      - alert: ZkpyDataAtItsBound
        expr: stored_bytes / (stored_bytes_max > 0) > 0.98
        labels: {severity: critical}
        annotations:
          summary: "The data on {{ $labels.instance }} are at maxDataBytes, where writes that add data are refused."

      - alert: ZkpyDiskNearlyFull
        expr: disk_low == 1
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full."

      - alert: ZkpySlowDisk
        expr: histogram_quantile(0.99, rate(zkpy_sync_duration_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One sync in a hundred takes over {{ $value | humanizeDuration }} on {{ $labels.instance }}."

      - alert: ZkpyManyErrors
        expr: |
          sum by (job, instance, protocol) (rate(zkpy_request_errors_total[5m]))
            / sum by (job, instance, protocol) (rate(zkpy_requests_total[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the {{ $labels.protocol }} requests to {{ $labels.instance }} fail."

      - alert: ZkpySlowRequests
        expr: rate(zkpy_request_duration_seconds_sum[5m]) / rate(zkpy_request_duration_seconds_count[5m]) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.protocol }} requests to {{ $labels.instance }} take {{ $value | humanizeDuration }} on average."

      - alert: ZkpyDataDiffered
        expr: digest_mismatches_count > 0
        labels: {severity: critical}
        annotations:
          summary: "The data on {{ $labels.instance }} differed from the leader's."

      - alert: ZkpyFewFileDescriptors
        expr: process_open_fds{job="zkpy"} / process_max_fds > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors."

      - alert: ZkpyCertificateExpires
        expr: zkpy_certificate_expiry_seconds - time() < 14 * 24 * 3600
        labels: {severity: warning}
        annotations:
          summary: "The certificate in {{ $labels.file }} on {{ $labels.instance }} expires within 14 days."

      - alert: ZkpyCriticalChecks
        expr: max by (job) (zkpy_health_checks{status="critical"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Critical health checks in the catalog: {{ $value }}."
