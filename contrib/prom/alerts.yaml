# Alerting rules for Prometheus, with the metrics of package prom. A job is a cluster. The severity page
# is for problems that harm callers now, and ticket for those that can wait for working hours.
groups:
  - name: shoal
    rules:
      - alert: ShoalDegraded
        expr: >
          sum by (job) (rate(shoal_decisions_total{path=~"standby|policy"}[5m]))
          / sum by (job) (rate(shoal_decisions_total[5m])) > 0.01
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the decisions of {{ $labels.job }} are made without the owners of the keys"
          description: Replicas don't reach each other in time. Look at shoal_peer_silent and shoal_peer_connected, and at the CPU of the replicas.
      - alert: ShoalMemberUnreachable
        expr: sum by (job, instance, replica) (shoal_members_unreachable) > 0
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.replica }} doesn't reach {{ $value }} members"
          description: Gossip reaches these members. So a firewall blocks the port for requests, or a single link is cut.
      - alert: ShoalViewsDiffer
        expr: count by (job) (count by (job, hash) (count_values by (job) ("hash", shoal_table_hash))) > 1
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "The replicas of {{ $labels.job }} have {{ $value }} different views"
          description: The network is split, or the job has replicas with another secret or another Cluster. Each part admits up to the whole limit.
      - alert: ShoalCountsAlone
        expr: shoal_members == 1 and on (job) count by (job) (shoal_members) > 1
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.replica }} sees none of the other replicas of {{ $labels.job }}"
          description: It admits up to the whole limit by itself. Its log says whether the seeds, the firewall, the Secret or the Cluster is wrong.
      - alert: ShoalBelowMinimum
        expr: shoal_members_insufficient == 1
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.replica }} reaches fewer replicas than MinReplicas"
          description: The failure policies decide for keys that it doesn't know. It is cut off, has a wrong seed or secret, or too few replicas run.
      - alert: ShoalNotReady
        expr: shoal_ready == 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.replica }} is not ready"
          description: The replica can't join the cluster, or partitions that are assigned to the replica don't arrive. Look at its log.
      - alert: ShoalPartitionsStuck
        expr: sum by (job, instance, replica) (shoal_partitions{state=~"sending|uncertain"}) > 0
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.replica }} have been moving for a minute"
          description: A transfer usually takes milliseconds. The next owner doesn't answer, or the views differ.
      - alert: ShoalPartitionsLost
        expr: increase(shoal_partitions_lost_total[10m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value | humanize }} partitions of {{ $labels.replica }} have lost counts"
          description: Their keys have full buckets again. Owner and standby failed together, or no replica had room; the log says which. Set Zone or Snapshots, or raise MaxMemory.
      - alert: ShoalForcedTakeOver
        expr: increase(shoal_partitions_forced_total[10m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.replica }} took over {{ $value | humanize }} partitions without the consent of a silent member"
          description: If the silent member still runs, both replicas have decided for these partitions.
      - alert: ShoalPartitionsMerged
        expr: increase(shoal_partitions_merged_total[10m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value | humanize }} partitions of {{ $labels.replica }} had two owners"
          description: The network was split, or partitions of a silent member were taken over. Meanwhile each owner admitted up to the whole limit.
      - alert: ShoalTokensForgiven
        expr: increase(shoal_tokens_forgiven_total[10m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.replica }} has not charged {{ $value | humanize }} tokens that were admitted without the owner"
          description: A key consumed several bursts while its owner was not reachable. Look at ShoalDegraded for the cause.
      - alert: ShoalMemoryFull
        expr: sum by (job, instance, replica) (rate(shoal_buckets_shared_decisions_total[5m])) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value | humanize }} decisions per second of {{ $labels.replica }} are made by shared buckets"
          description: The memory of the buckets is full, so new keys share buckets and may be denied early. A client sends very many keys, or MaxMemory is too small.
      - alert: ShoalPanics
        expr: increase(shoal_panics_total[10m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.replica }} had {{ $value | humanize }} panics in the limiter"
          description: This is a bug. The log has the stack; please report it.
      - alert: ShoalCertificateExpires
        expr: (shoal_certificate_expiry_seconds > 0) - time() < 7 * 86400
        labels: {severity: ticket}
        annotations:
          summary: "The certificate of {{ $labels.replica }} expires in {{ $value | humanizeDuration }}"
          description: Then the other replicas reject the replica, and it counts alone.
      - alert: ShoalSnapshotsUnsaved
        expr: shoal_snapshots_unsaved_seconds > 60
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.replica }} hasn't saved its changes for {{ $value | humanizeDuration }}"
          description: A restart of all replicas would forget the charges of this time. The log has the error.
      - alert: ShoalSnapshotErrors
        expr: increase(shoal_snapshots_errors_total[5m]) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.replica }} keeps getting errors from the storage of its snapshots"
          description: Some snapshots can't be loaded, saved or deleted. The log has the error.
      - alert: ShoalCopyLag
        expr: shoal_copy_lag_seconds > 2
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "The standbys of {{ $labels.replica }} are {{ $value | humanizeDuration }} behind"
          description: A crash of the replica would lose the changes of this time. 0.1 s is normal.
      - alert: ShoalSlowForwarding
        expr: histogram_quantile(0.99, sum by (job, le) (rate(shoal_forwarding_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "1 % of the callers of {{ $labels.job }} who wait for another replica wait longer than {{ $value | humanizeDuration }}"
          description: After half of RequestTimeout (250 ms by default) the decision is made without the owner.
      - alert: ShoalQueueFull
        expr: rate(shoal_queue_full_total[5m]) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $value | humanize }} requests per second of {{ $labels.replica }} find the queue to a peer full"
          description: The peer is slower than the requests arrive. The failure policies of the rules decide.
      - alert: ShoalGossipUnhealthy
        expr: shoal_gossip_health > 2
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.replica }} answers gossip too late"
          description: The replica lacks CPU, or the network loses UDP packets.
