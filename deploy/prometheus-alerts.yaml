# npm run monitoring makes this file from docs/reference/metrics.md.
groups:
  - name: scalebus
    rules:
      - alert: ScalebusHealthCheckFails
        expr: scalebus_health == 2
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: A health check fails. See scalebus status for the cause and the remedy.
      - alert: ScalebusHealthNotice
        expr: scalebus_health == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Something will fail unless you act, such as a certificate or a disk. See scalebus status.
      - alert: ScalebusSeriesLeftOut
        expr: scalebus_metrics_left_out > 0 or scalebus_bridge_ready{overflow!=""} > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The node has more series than fit on its page, so other alerts may miss a fault. Spread rules and bridges over more machines.
      - alert: ScalebusNodeBusy
        expr: rate(scalebus_process_busy_ms_total[5m]) > 850
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: A node has almost no idle time. Add a process or a node.
      - alert: ScalebusHeapNearlyFull
        expr: scalebus_process_heap_bytes / scalebus_process_heap_limit_bytes > 0.85
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: A node will soon run out of memory. Add a node, or raise --max-old-space-size.
      - alert: ScalebusClockWrong
        expr: abs(scalebus_clock_error_seconds) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The node considers its system clock wrong. Check the time and NTP.
      - alert: ScalebusNodeDown
        expr: up{job=~".*scalebus.*"} == 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: Prometheus cannot read the metrics of the node. Check that it runs, and the login.
      - alert: ScalebusNodeMissing
        expr: max by (job) (scalebus_members) < max by (job) (max_over_time(scalebus_members[6h]))
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The cluster has fewer nodes than before. See scalebus members.
      - alert: ScalebusNodesDisagree
        expr: min by (job) (scalebus_members) < max by (job) (scalebus_members)
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: The nodes see different members. Check the network with scalebus doctor.
      - alert: ScalebusNodeSlow
        expr: scalebus_swim_health > 2
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The node responds slowly. Check its CPU load.
      - alert: ScalebusEventsLost
        expr: increase(scalebus_bus_gaps_total[5m]) > 0 or increase(scalebus_bus_events_refused_total[5m]) > 0 or increase(scalebus_bus_events_dropped_total[5m]) > 0
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: Events were lost. Find the slow subscriber or link with scalebus top.
      - alert: ScalebusCallsFail
        expr: rate(scalebus_rpc_calls_failed_total[5m]) > 0.05 * rate(scalebus_rpc_calls_total[5m])
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: More than 5 % of the calls fail. See the log of the node.
      - alert: ScalebusCopyMissing
        expr: scalebus_placement_incomplete > 0 or scalebus_stream_incomplete > 0
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: Some data lacks a replica. Restart no other node, and bring back the one that is missing or degraded.
      - alert: ScalebusDiskFills
        expr: predict_linear(scalebus_disk_free_bytes[1h], 6 * 3600) < 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: The disk will be full within six hours. Lower the retention of streams.
      - alert: ScalebusDiskFails
        expr: increase(scalebus_log_disk_faults_total[5m]) > 0 or increase(scalebus_log_lost_records_total[5m]) > 0
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: The disk has lost data or failed a write. Drain the node and replace the disk.
      - alert: ScalebusDiskSlow
        expr: histogram_quantile(0.99, rate(scalebus_log_sync_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: More than 1 % of the syncs take over half a second, and writes wait for them. Give the data directory a faster disk.
      - alert: ScalebusAcknowledgementsSlow
        expr: histogram_quantile(0.99, rate(scalebus_mqtt_acknowledgement_duration_seconds_bucket[5m])) > 2.5 or histogram_quantile(0.99, rate(scalebus_gateway_acknowledgement_duration_seconds_bucket[5m])) > 2.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: More than 1 % of the messages wait over 2.5 s for their acknowledgement. Check the disks, and see scalebus status.
      - alert: ScalebusConsumerBehind
        expr: scalebus_consumer_oldest_ms > 600000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A consumer is more than ten minutes behind. See scalebus consumer ls.
      - alert: ScalebusRegistryLost
        expr: scalebus_registry_state{state="lost"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Locks, jobs and changes wait. See scalebus registry voters status.
      - alert: ScalebusResourceFailed
        expr: scalebus_resources{state="failed"} > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A resource does not start. See scalebus status.
      - alert: ScalebusHubAway
        expr: scalebus_edge_hub_away_ms > 900000
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: The edge cannot reach its hub, and fills its disk.
      - alert: ScalebusEdgeLost
        expr: max by (edge) (scalebus_edge_missing) == 1
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: An edge has been away for longer than its awayMax. Check the site and its line, and see scalebus edge ls.
      - alert: ScalebusMqttLoginsWait
        expr: scalebus_mqtt_login_wait_seconds > 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Clients log in faster than the cluster admits them. Check the CPU load and any authentication server, or add nodes.
      - alert: ScalebusMqttDrops
        expr: increase(scalebus_mqtt_events_total{event="droppedFull"}[5m]) > 0
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: The queue of an MQTT client is full. See scalebus client ls.
      - alert: ScalebusBridgeServerFailed
        expr: max_over_time(scalebus_bridge_server{state="failed"}[2m]) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: A bridge cannot use one of its servers. See scalebus bridge info.
      - alert: ScalebusBridgeNotReady
        expr: scalebus_bridge_ready == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: A bridge cannot write or is paused, and its queue fills. See scalebus bridge info.
      - alert: ScalebusBridgeDrops
        expr: delta(scalebus_bridge_dropped[5m]) > 0
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: A bridge has dropped messages. See scalebus bridge info.
      - alert: ScalebusRuleFails
        expr: increase(scalebus_rule_events_total{event=~"failed|actionsFailed|retried"}[5m]) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: A rule keeps failing. See scalebus rule info.
      - alert: ScalebusReceiverFails
        expr: scalebus_receiver_failures{receiver!~"tenant--.*",overflow!="true"} > 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: Alarms do not reach the people of a receiver. See scalebus receiver ls.
