# Unit tests of the alerts: promtool test rules keepright.tests.yml.
# tests/system/deploy/test_monitoring.py also tests them with a real ensemble.
rule_files: [keepright.rules.yml]
evaluation_interval: 15s
tests:
  - name: an ensemble that is well, beside another job with the same metrics of ZooKeeper, raises nothing
    interval: 15s
    input_series:
      - {series: 'up{job="keepright", instance="a"}', values: 1x40}
      - {series: 'quorum_size{job="keepright", instance="a"}', values: 3x40}
      - {series: 'quorum_size{job="keepright", instance="b"}', values: 3x40}
      - {series: 'leader_uptime{job="keepright", instance="a"}', values: 0+15000x40}
      - {series: 'uptime{job="keepright", instance="a"}', values: 0+15000x40}
      - {series: 'uptime{job="keepright", instance="b"}', values: 0+15000x40}
      - {series: 'current_epoch{job="keepright", instance="a"}', values: 4x40}
      - {series: 'current_epoch{job="keepright", instance="b"}', values: 4x40}
      - {series: 'synced_followers{job="keepright", instance="a"}', values: 2x40}
      # A short burst of load must not trigger an alert.
      - {series: 'learner_lag{job="keepright", instance="a"}', values: 0x10 50000x3 0x27}
      - {series: 'fsynctime_sum{job="keepright", instance="a"}', values: 0+90x40}
      - {series: 'fsynctime_count{job="keepright", instance="a"}', values: 0+30x40}
      - {series: 'open_file_descriptor_count{job="keepright", instance="a"}', values: 50x40}
      - {series: 'max_file_descriptor_count{job="keepright", instance="a"}', values: 1024x40}
      - {series: 'peers_in_clear{job="keepright", instance="a"}', values: 0x40}
      - {series: 'zxid_counter{job="keepright", instance="a"}', values: 0+50000x40}
      - {series: 'alarm{job="keepright", instance="a", kind="corruption"}', values: 0x40}
      - {series: 'up{job="other", instance="c"}', values: 0x40}
    promql_expr_test:
      - {expr: 'ALERTS', eval_time: 10m, exp_samples: []}
      - {expr: 'ALERTS', eval_time: 3m30s, exp_samples: []}

  - name: two servers cannot elect a leader, and the third does not respond
    interval: 15s
    input_series:
      - {series: 'up{job="keepright-x", instance="c"}', values: 1x3 0x20}
      - {series: 'quorum_size{job="keepright-x", instance="a"}', values: 3x20}
      - {series: 'quorum_size{job="keepright-x", instance="b"}', values: 3x20}
      - {series: 'leader_uptime{job="keepright-x", instance="a"}', values: 0 15000 stale}
      - {series: 'leader_uptime{job="keepright-y", instance="z"}', values: 0+15000x20}
      - {series: 'current_epoch{job="keepright-x", instance="a"}', values: 4x20}
      - {series: 'uptime{job="keepright-x", instance="a"}', values: 0 15000 stale}
    alert_rule_test:
      - alertname: KeeprightNoLeader
        eval_time: 45s
        exp_alerts: []
      - alertname: KeeprightNoLeader
        eval_time: 1m
        exp_alerts:
          - exp_labels: {job: keepright-x, severity: critical}
            exp_annotations:
              summary: "keepright-x has no leader, so writes are unavailable"
              runbook_url: docs/src/operators/alerts.md#keeprightnoleader
      - alertname: KeeprightServerGone
        eval_time: 3m
        exp_alerts:
          - exp_labels: {job: keepright-x, instance: c, severity: warning}
            exp_annotations:
              summary: c does not respond
              runbook_url: docs/src/operators/alerts.md#keeprightservergone
      - alertname: KeeprightServerNotServing
        eval_time: 2m45s
        exp_alerts:
          - exp_labels: {job: keepright-x, instance: a, severity: warning}
            exp_annotations:
              summary: a is running but does not serve clients
              runbook_url: docs/src/operators/alerts.md#keeprightservernotserving

  - name: a leader has lost a follower, and another one lags
    interval: 15s
    input_series:
      - {series: 'quorum_size{job="keepright", instance="a"}', values: 5x40}
      - {series: 'synced_followers{job="keepright", instance="a"}', values: 4x3 3x37}
      - {series: 'learner_lag{job="keepright", instance="a"}', values: 0x4 20000+1000x36}
    alert_rule_test:
      - alertname: KeeprightFollowerOut
        eval_time: 3m15s
        exp_alerts:
          - exp_labels: {job: keepright, instance: a, severity: warning}
            exp_annotations:
              summary: 1 followers of keepright are disconnected or not synchronized with the leader a
              runbook_url: docs/src/operators/alerts.md#keeprightfollowerout
      - alertname: KeeprightFollowerLags
        eval_time: 2m
        exp_alerts: []
      - alertname: KeeprightFollowerLags
        eval_time: 3m30s
        exp_alerts:
          - exp_labels: {job: keepright, instance: a, severity: warning}
            exp_annotations:
              summary: a server of keepright has lagged 21000 transactions behind the leader for two minutes
              runbook_url: docs/src/operators/alerts.md#keeprightfollowerlags

  - name: a server with other data, a slow disk, many files, no key, and an epoch that is almost over
    interval: 15s
    input_series:
      - {series: 'fsynctime_sum{job="keepright", instance="a"}', values: 0+3000x400}
      - {series: 'fsynctime_count{job="keepright", instance="a"}', values: 0+20x400}
      - {series: 'open_file_descriptor_count{job="keepright", instance="a"}', values: 900x400}
      - {series: 'max_file_descriptor_count{job="keepright", instance="a"}', values: 1000x400}
      - {series: 'peers_in_clear{job="keepright", instance="a"}', values: 1x400}
      - {series: 'zxid_counter{job="keepright", instance="a"}', values: 3900000000x400}
      - {series: 'alarm{job="keepright", instance="a", kind="digest_mismatch"}', values: 1x400}
      - {series: 'alarm{job="keepright", instance="a", kind="corruption"}', values: 1x400}
      - {series: 'alarm{job="keepright", instance="a", kind="snapshot"}', values: 1x400}
      - {series: 'alarm{job="keepright", instance="a", kind="certificate"}', values: 1x400}
      - {series: 'alarm{job="keepright", instance="a", kind="disk_space"}', values: 1x400}
      - {series: 'alarm{job="keepright", instance="a", kind="memory"}', values: 1x400}
      - {series: 'alarm{job="keepright", instance="a", kind="diverged"}', values: 1x400}
      - {series: 'alarm{job="keepright", instance="a", kind="disk_stalled"}', values: 1x400}
      - {series: 'alarm{job="keepright", instance="a", kind="disk_empty"}', values: 1x400}
      - {series: 'alarm{job="keepright", instance="a", kind="members"}', values: 1x400}
      - {series: 'alarm{job="keepright", instance="a", kind="counter"}', values: 1x400}
      - {series: 'alarm{job="keepright", instance="a", kind="history"}', values: 1x400}
      - {series: 'scrub_repair_count{job="keepright", instance="a"}', values: 0 1x400}
    alert_rule_test:
      - alertname: KeeprightDigestDiffers
        eval_time: 45s
        exp_alerts:
          - exp_labels: {job: keepright, instance: a, kind: digest_mismatch, severity: critical}
            exp_annotations:
              summary: a has different data than its leader and does not serve clients
              runbook_url: docs/src/operators/alerts.md#keeprightdigestdiffers
      - alertname: KeeprightSlowDisk
        eval_time: 11m
        exp_alerts:
          - exp_labels: {job: keepright, instance: a, severity: warning}
            exp_annotations:
              summary: "the disk of a takes 150 ms for each flush, which delays every write"
              runbook_url: docs/src/operators/alerts.md#keeprightslowdisk
      - alertname: KeeprightFilesRunOut
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: keepright, instance: a, severity: warning}
            exp_annotations:
              summary: a has opened 90% of its file descriptor limit
              runbook_url: docs/src/operators/alerts.md#keeprightfilesrunout
      - alertname: KeeprightCertificateEnds
        eval_time: 1m
        exp_alerts:
          - exp_labels: {job: keepright, instance: a, kind: certificate, severity: warning}
            exp_annotations:
              summary: a certificate of a expires soon or has expired
              runbook_url: docs/src/operators/alerts.md#keeprightcertificateends
      - alertname: KeeprightPeersInClear
        eval_time: 61m
        exp_alerts:
          - exp_labels: {job: keepright, instance: a, severity: warning}
            exp_annotations:
              summary: the traffic between a and its peers is not authenticated
              runbook_url: docs/src/operators/alerts.md#keeprightpeersinclear
      - alertname: KeeprightEpochEnds
        eval_time: 1m
        exp_alerts:
          - exp_labels: {job: keepright, instance: a, severity: info}
            exp_annotations:
              summary: "a has numbered 3.9G transactions in this epoch, so a new epoch will start soon"
              runbook_url: docs/src/operators/alerts.md#keeprightepochends
      - alertname: KeeprightDataCorrupt
        eval_time: 11m
        exp_alerts:
          - exp_labels: {job: keepright, instance: a, kind: corruption, severity: critical}
            exp_annotations:
              summary: a has corrupt data that it cannot repair
              runbook_url: docs/src/operators/alerts.md#keeprightdatacorrupt
      - alertname: KeeprightDataRepaired
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: keepright, instance: a, severity: warning}
            exp_annotations:
              summary: a has repaired a corrupt file
              runbook_url: docs/src/operators/alerts.md#keeprightdatarepaired
      - alertname: KeeprightSnapshotsFail
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: keepright, instance: a, kind: snapshot, severity: warning}
            exp_annotations:
              summary: a has failed to write a snapshot
              runbook_url: docs/src/operators/alerts.md#keeprightsnapshotsfail
      - alertname: KeeprightDiskSpace
        eval_time: 11m
        exp_alerts:
          - exp_labels: {job: keepright, instance: a, kind: disk_space, severity: critical}
            exp_annotations:
              summary: a reports a lack of disk space
              runbook_url: docs/src/operators/alerts.md#keeprightdiskspace
      - alertname: KeeprightMemory
        eval_time: 11m
        exp_alerts:
          - exp_labels: {job: keepright, instance: a, kind: memory, severity: critical}
            exp_annotations:
              summary: a reports a lack of memory
              runbook_url: docs/src/operators/alerts.md#keeprightmemory
      - alertname: KeeprightDiverged
        eval_time: 11m
        exp_alerts:
          - exp_labels: {job: keepright, instance: a, kind: diverged, severity: critical}
            exp_annotations:
              summary: a has a history that has diverged from that of a peer
              runbook_url: docs/src/operators/alerts.md#keeprightdiverged
      - alertname: KeeprightDiskStalled
        eval_time: 11m
        exp_alerts:
          - exp_labels: {job: keepright, instance: a, kind: disk_stalled, severity: warning}
            exp_annotations:
              summary: a has a stalled disk
              runbook_url: docs/src/operators/alerts.md#keeprightdiskstalled
      - alertname: KeeprightDiskEmpty
        eval_time: 11m
        exp_alerts:
          - exp_labels: {job: keepright, instance: a, kind: disk_empty, severity: warning}
            exp_annotations:
              summary: a started with an empty disk and does not count toward quorums yet
              runbook_url: docs/src/operators/alerts.md#keeprightdiskempty
      - alertname: KeeprightMembersDiffer
        eval_time: 61m
        exp_alerts:
          - exp_labels: {job: keepright, instance: a, kind: members, severity: warning}
            exp_annotations:
              summary: The configuration of a has wrong members or addresses
              runbook_url: docs/src/operators/alerts.md#keeprightmembersdiffer
      - alertname: KeeprightCounterEnds
        eval_time: 11m
        exp_alerts:
          - exp_labels: {job: keepright, instance: a, kind: counter, severity: warning}
            exp_annotations:
              summary: a has a counter that is near its end
              runbook_url: docs/src/operators/alerts.md#keeprightcounterends
      - alertname: KeeprightHistoryShort
        eval_time: 11m
        exp_alerts:
          - exp_labels: {job: keepright, instance: a, kind: history, severity: warning}
            exp_annotations:
              summary: a holds less than an hour of changes
              runbook_url: docs/src/operators/alerts.md#keeprighthistoryshort
