# Alerts for an agency node, scraped as the job `tributary-node`. The guide is docs/operations/monitor.md.

groups:
  - name: tributary-node
    rules:
      - alert: TributaryNodeDown
        expr: up{job="tributary-node"} == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The node is not responding"
          description: >-
            This agency cannot participate in jobs. Run `tributary node check-config`, read the service log, and start the
            service.

      - alert: TributaryNodeNotScraped
        expr: absent(up{job="tributary-node"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus has no target for the node"
          description: >-
            No other alert can fire. Set `metrics` in node.toml, and scrape it as the job tributary-node.

      - alert: TributaryNodeRecordConflict
        expr: tributary_node_record_conflicts_total > 0
        labels: {severity: critical}
        annotations:
          summary: "The aggregator has signed conflicting job logs"
          description: >-
            The aggregator was restored from a backup or has rewritten a job log. Save the service log and the output of
            `tributary node job checkpoints`, notify your security officer, and telephone the central team. The counter
            resets when the node restarts.

      - alert: TributaryNodeDisconnected
        expr: tributary_node_connected == 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The node has been disconnected for an hour"
          description: >-
            `tributary node status` shows the cause: a network failure, a full disk, a rejected certificate or an outdated
            budget ledger.

      - alert: TributaryNodeNoPolicy
        expr: tributary_node_ready == 0 and tributary_node_connected == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The node cannot use its policy"
          description: >-
            No job can run. `tributary node check-config` shows the error in the policy file. The node reloads the file as
            soon as you save it.

      - alert: TributaryNodeReconnects
        expr: increase(tributary_node_sessions_total[1h]) > 20
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The node repeatedly loses its connection"
          description: >-
            The service log gives the reason for each disconnection. If a firewall or proxy closes idle connections, set
            `heartbeat_seconds` below its timeout.

      - alert: TributaryNodeRequestWaits
        expr: tributary_node_requests_waiting > 0
        for: 1d
        labels: {severity: info}
        annotations:
          summary: "Jobs or studies have been waiting for a data steward for a day"
          description: >-
            Notify a data steward. `tributary node study list` shows the requests, and `tributary node desk` opens the web
            interface for approving them.

      # The metric is briefly 0 while a failing round is tried again.
      - alert: TributaryNodeJobBlocked
        expr: max_over_time(tributary_node_jobs_blocked_here[5m]) > 0
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: "A job stands still for all its agencies until this agency's steward or operator acts"
          description: >-
            `tributary node status` says what the job waits for and who must act. The job then continues by itself.

      - alert: TributaryNodeOpenProblem
        expr: tributary_node_open_problems > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The node has an open problem with the effect {{ $labels.effect }}"
          description: >-
            `tributary node status` shows each problem with its remedy. The node does not stop jobs because of it, so act
            at once on the effect false_epsilon.

      # Renewal is due when a third of the lifetime remains (ten days by default). Lower this threshold for a shorter
      # lifetime.
      - alert: TributaryNodeCertificateEnds
        expr: tributary_node_certificate_not_after_timestamp_seconds - time() < 7 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The node's certificate expires within a week, or cannot be read"
          description: >-
            The service log shows why renewal failed. Restore the connection to the aggregator, or renew the certificate
            with your own CA if you use one. After expiry, you need a new token and `tributary node renew`.

      - alert: TributaryNodeClockOff
        expr: abs(tributary_node_clock_skew_seconds) > 60
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The clocks of node and aggregator differ by more than a minute"
          description: >-
            The validity of approvals and certificates depends on the clock. Check this machine's time service, and
            notify the central team if the local time is correct. The skew is measured when the node connects.

      - alert: TributaryNodeBudgetLow
        expr: tributary_node_budget_share_left < 0.1 unless ignoring (period) tributary_node_budget_period_share_left >= 0.1
        for: 1h
        labels: {severity: info}
        annotations:
          summary: "Less than a tenth of the privacy budget of {{ $labels.dataset }} is left"
          description: >-
            Jobs that exceed the remaining budget are refused, and the limit cannot be raised. Send the output of
            `tributary node budget show` to the data stewards. The remaining budget excludes reservations of running jobs.

      - alert: TributaryNodeFollowDrops
        expr: increase(tributary_node_follow_dropped_entries_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.target }} has permanently rejected events"
          description: >-
            The events are not resent. The service log names the events or the recipient, and the reason.
            `tributary node audit export` prints the complete audit log.

      - alert: TributaryNodeFollowFails
        expr: tributary_node_follow_failing == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Delivery to {{ $labels.target }} has failed for 15 minutes"
          description: >-
            No events are lost, because delivery is retried. The service log gives the cause. `tributary node follow test`
            tests the target, and `tributary node follow list` shows the backlog.
