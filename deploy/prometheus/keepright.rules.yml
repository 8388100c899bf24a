# Alerts for keepright ensembles. Prefix each runbook_url with the address of your copy of this
# repository. Each ensemble must be one job whose name starts with keepright. Adjust the thresholds
# if your ensemble is always busy.
groups:
  - name: keepright
    rules:
      - alert: KeeprightNoLeader
        expr: group by (job) (quorum_size) unless on (job) leader_uptime
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no leader, so writes are unavailable"
          runbook_url: docs/src/operators/alerts.md#keeprightnoleader
      - alert: KeeprightDigestDiffers
        expr: alarm{kind="digest_mismatch"} == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has different data than its leader and does not serve clients"
          runbook_url: docs/src/operators/alerts.md#keeprightdigestdiffers
      - alert: KeeprightServerGone
        expr: up{job=~"keepright.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not respond"
          runbook_url: docs/src/operators/alerts.md#keeprightservergone
      - alert: KeeprightServerNotServing
        expr: current_epoch unless on (job, instance) uptime
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is running but does not serve clients"
          runbook_url: docs/src/operators/alerts.md#keeprightservernotserving
      - alert: KeeprightFollowerOut
        expr: quorum_size - 1 - on (job, instance) synced_followers > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} followers of {{ $labels.job }} are disconnected or not synchronized with the leader {{ $labels.instance }}"
          runbook_url: docs/src/operators/alerts.md#keeprightfollowerout
      - alert: KeeprightFollowerLags
        expr: min_over_time(learner_lag[2m]) > 10000
        labels: {severity: warning}
        annotations:
          summary: "a server of {{ $labels.job }} has lagged {{ $value }} transactions behind the leader for two minutes"
          runbook_url: docs/src/operators/alerts.md#keeprightfollowerlags
      - alert: KeeprightSlowDisk
        expr: rate(fsynctime_sum[5m]) / rate(fsynctime_count[5m]) > 100
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the disk of {{ $labels.instance }} takes {{ $value | humanize }} ms for each flush, which delays every write"
          runbook_url: docs/src/operators/alerts.md#keeprightslowdisk
      - alert: KeeprightDataCorrupt
        expr: alarm{kind="corruption"} == 1
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has corrupt data that it cannot repair"
          runbook_url: docs/src/operators/alerts.md#keeprightdatacorrupt
      - alert: KeeprightDataRepaired
        expr: increase(scrub_repair_count[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has repaired a corrupt file"
          runbook_url: docs/src/operators/alerts.md#keeprightdatarepaired
      - alert: KeeprightSnapshotsFail
        expr: alarm{kind="snapshot"} == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has failed to write a snapshot"
          runbook_url: docs/src/operators/alerts.md#keeprightsnapshotsfail
      - alert: KeeprightFilesRunOut
        expr: open_file_descriptor_count / max_file_descriptor_count > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has opened {{ $value | humanizePercentage }} of its file descriptor limit"
          runbook_url: docs/src/operators/alerts.md#keeprightfilesrunout
      - alert: KeeprightCertificateEnds
        expr: alarm{kind="certificate"} == 1
        labels: {severity: warning}
        annotations:
          summary: "a certificate of {{ $labels.instance }} expires soon or has expired"
          runbook_url: docs/src/operators/alerts.md#keeprightcertificateends
      - alert: KeeprightPeersInClear
        expr: peers_in_clear == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "the traffic between {{ $labels.instance }} and its peers is not authenticated"
          runbook_url: docs/src/operators/alerts.md#keeprightpeersinclear
      - alert: KeeprightEpochEnds
        expr: zxid_counter > 0.9 * 2 ^ 32
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }} has numbered {{ $value | humanize }} transactions in this epoch, so a new epoch will start soon"
          runbook_url: docs/src/operators/alerts.md#keeprightepochends
      - alert: KeeprightDiskSpace
        expr: alarm{kind="disk_space"} == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reports a lack of disk space"
          runbook_url: docs/src/operators/alerts.md#keeprightdiskspace
      - alert: KeeprightMemory
        expr: alarm{kind="memory"} == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reports a lack of memory"
          runbook_url: docs/src/operators/alerts.md#keeprightmemory
      - alert: KeeprightDiverged
        expr: alarm{kind="diverged"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has a history that has diverged from that of a peer"
          runbook_url: docs/src/operators/alerts.md#keeprightdiverged
      - alert: KeeprightDiskStalled
        expr: alarm{kind="disk_stalled"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a stalled disk"
          runbook_url: docs/src/operators/alerts.md#keeprightdiskstalled
      - alert: KeeprightDiskEmpty
        expr: alarm{kind="disk_empty"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} started with an empty disk and does not count toward quorums yet"
          runbook_url: docs/src/operators/alerts.md#keeprightdiskempty
      - alert: KeeprightMembersDiffer
        expr: alarm{kind="members"} == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The configuration of {{ $labels.instance }} has wrong members or addresses"
          runbook_url: docs/src/operators/alerts.md#keeprightmembersdiffer
      - alert: KeeprightCounterEnds
        expr: alarm{kind="counter"} == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a counter that is near its end"
          runbook_url: docs/src/operators/alerts.md#keeprightcounterends
      - alert: KeeprightHistoryShort
        expr: alarm{kind="history"} == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} holds less than an hour of changes"
          runbook_url: docs/src/operators/alerts.md#keeprighthistoryshort
