# What an operator of dulse is told by Prometheus. `page` wakes somebody, `warning` waits for the morning.
# Every master exports what it finds wrong, by code. The leader's word counts: one that is cut off finds more.
groups:
  - name: dulse
    rules:
      - alert: DulseCannotWrite
        # Nobody leads, or no master answers: one that is cut off from the others finds no leader either,
        # so the finding does not tell.
        expr: >-
          absent(dulse_raft_is_leader == 1)
          or max by (code) (dulse_health_findings{code=~"NO_VOLUME_SERVER|FULL|TOO_FEW_SERVERS|VOLUME_CREATION_FAILED"} and on (instance) (dulse_raft_is_leader == 1)) > 0
        for: 1m
        labels:
          severity: page
        annotations:
          summary: The cluster cannot accept writes
          description: >-
            There is no leader, too few volume servers are connected, or too many are full. Run `dulse status` for the cause.
            Start a majority of the masters, start the volume servers, or add one.

      - alert: DulseVolumesUnavailable
        expr: >-
          max by (code) (dulse_health_findings{code=~"VOLUME_UNAVAILABLE|VOLUME_MISSING|VOLUME_OTHER_KIND|VOLUME_SHARDS_LOST"} and on (instance) (dulse_raft_is_leader == 1)) > 0
        for: 1m
        labels:
          severity: page
        annotations:
          summary: Files cannot be read ({{ $labels.code }})
          description: >-
            Some volumes have no reachable replica, or too few shards; `dulse status` lists them. Restart the unreachable volume servers
            with their original disks. Restore permanently lost volumes from a backup with `dulse volume restore`.

      - alert: DulseDataDamaged
        expr: >-
          max by (code) (dulse_health_findings{code=~"VOLUME_(CORRUPT|DAMAGED|DIVERGED|FAILED|NOT_SERVED)|DIRECTORY_FAILED|DISK_STALLED|REPLICA_SET_ASIDE"} and on (instance) (dulse_raft_is_leader == 1)) > 0
        for: 1m
        labels:
          severity: page
        annotations:
          summary: Disk failure or data corruption ({{ $labels.code }})
          description: >-
            `dulse status` shows the volume and server, and whether a disk is busy or has failed. Upload again or
            delete the needles that `dulse volume scrub` lists.
            Compare inconsistent replicas with `dulse volume repair ID`.
            For one that was set aside, the status has the commands.

      - alert: DulseRequestsFail
        # `for` is longer than the window, so that one failure in a quiet night wakes nobody.
        expr: >-
          sum by (listener) (rate({__name__=~"dulse_master_request_seconds_count|dulse_volume_request_seconds_count|dulse_s3_request_seconds_count", code=~"5.."}[5m]))
          / sum by (listener) (rate({__name__=~"dulse_master_request_seconds_count|dulse_volume_request_seconds_count|dulse_s3_request_seconds_count"}[5m]))
          > 0.05
        for: 10m
        labels:
          severity: page
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.listener }} ports fail"
          description: >-
            Run `dulse status`, then check the server logs, which record the cause of each 5xx response.
            Clients should retry after 503 and 507; 500 indicates corrupt data or an internal error.

      - alert: DulseMasterGone
        expr: max by (code) (dulse_health_findings{code=~"MASTER_GONE|MASTER_BEHIND"} and on (instance) (dulse_raft_is_leader == 1)) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A master is unreachable or lagging ({{ $labels.code }})
          description: >-
            Do not stop another master: the cluster may lose quorum. Restart the master that `dulse status` lists,
            or replace it with `dulse cluster masters add` and `dulse cluster masters remove`.

      - alert: DulseVolumeServerGone
        expr: max by (code) (dulse_health_findings{code="SERVER_GONE"} and on (instance) (dulse_raft_is_leader == 1)) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A volume server is unreachable
          description: >-
            Restart the server that `dulse status` lists, or run `dulse cluster forget HOST:PORT` if it is
            permanently lost. Volumes that have another replica are re-replicated automatically.

      - alert: DulseCopiesMissing
        # Copies of a lost server are made by themselves, which takes a while. So are those of a raised
        # replication, for which no copy was lost.
        expr: >-
          max by (code) (dulse_health_findings{code=~"VOLUME_UNDER_REPLICATED|VOLUME_DEGRADED"} and on (instance) (dulse_raft_is_leader == 1)) > 0
          unless on (code) label_replace(
          dulse_health_findings{code="REPLICATION_PENDING"} > 0, "code", "VOLUME_UNDER_REPLICATED", "", "")
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: Volumes still lack replicas or shards ({{ $labels.code }})
          description: >-
            `dulse status` shows the progress of re-replication, and `dulse volume shards` that of rebuilds. If none
            is in progress, no other volume server has capacity: restart the unreachable server, or add one.

      - alert: DulseNeedsOperator
        # Whatever fails `dulse status --check`, also if a rule above has reported it sooner. Drains, moves
        # and starts do not count.
        expr: >-
          max by (code) (dulse_health_needs_operator and on (instance) (dulse_raft_is_leader == 1)) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: The cluster needs an operator ({{ $labels.code }})
          description: >-
            `dulse status --check` prints the cause and the remedy.

      - alert: DulseDiskLow
        # Volumes stop to take files at the mark itself.
        expr: dulse_disk_free_bytes < 2 * dulse_disk_min_free_bytes
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Only {{ $value | humanize1024 }}B free in {{ $labels.dir }} on {{ $labels.instance }}"
          description: >-
            Free space is under twice `--min-free-space`, the level at which new files stop. Add a volume server and run
            `dulse cluster balance`, or delete files and run `dulse volume vacuum`.

      - alert: DulseCertificateExpiring
        expr: min by (server) (dulse_certificate_expiry_timestamp_seconds) - time() < 14 * 86400
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The TLS certificate of {{ $labels.server }} expires in {{ $value | humanizeDuration }}"
          description: >-
            Replace the files of `--tls-cert-file` and `--tls-key-file`, and send the server SIGHUP.

      - alert: DulseReplicationBehind
        expr: >-
          max by (target) (dulse_s3_replication_lag_seconds) >= 900
          or max by (target) (dulse_s3_replication_paused + dulse_s3_replication_drops) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The S3 target {{ $labels.target }} does not get all versions of its bucket
          description: >-
            A version has waited for 15 minutes or cannot be copied, or the target is paused. `dulse s3 target list`
            shows which, and the last error. `dulse s3 target resume` ends a pause, or else resets the drops.
      - alert: DulseMirrorLate
        expr: min by (mirror) (dulse_mirror_age_seconds) > max by (mirror) (dulse_mirror_max_age_seconds)
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The mirror or backup {{ $labels.mirror }} is {{ $value | humanizeDuration }} behind"
          description: >-
            Newer writes would be lost with this site. `dulse status` shows its last error. Remove a retired one
            with `dulse backup retire`.

      - alert: DulseEventsLate
        expr: >-
          max by (target) (dulse_s3_event_lag_seconds) >= 900
          or max by (target) (dulse_s3_event_backlog / dulse_s3_event_max_backlog) >= 0.5
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: S3 events for target {{ $labels.target }} are not delivered in time
          description: >-
            An event has waited for 15 minutes, or the queue is half full. `dulse s3 target list` shows the last error.
            Repair the webhook or the stream, or end a pause with `dulse s3 target resume`.

      - alert: DulseEventsDropped
        expr: max by (target) (dulse_s3_event_drops) > 0
        for: 1m
        labels:
          severity: page
        annotations:
          summary: S3 events for target {{ $labels.target }} were dropped
          description: >-
            Its queue was full. Repair the target, let its consumer list the buckets for what it has missed,
            then reset the count with `dulse s3 target resume`.
