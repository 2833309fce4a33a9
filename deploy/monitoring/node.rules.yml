# Alerts for an agency node, scraped as the job `tributary-node`. The guide is docs/agency/watch.md.

groups:
  - name: tributary-node
    rules:
      - alert: TributaryNodeDown
        expr: up{job="tributary-node"} == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The node does not answer"
          description: >-
            This agency takes part in nothing. Run `agency-node check-config`, read the log, and start the service.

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
          summary: "The aggregator has signed records that contradict each other"
          description: >-
            It has restored a backup or rewritten a job's record. Keep the log and the output of `agency-node job
            checkpoints`, tell your security officer, and ask the central team by telephone. The count starts at 0 when
            the node restarts.

      - alert: TributaryNodeDisconnected
        expr: tributary_node_connected == 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The node has had no session for an hour"
          description: >-
            `agency-node status` says why: the network, a full disk, a refused certificate, or a budget book that is not
            the newest.

      - alert: TributaryNodeNoPolicy
        expr: tributary_node_ready == 0 and tributary_node_connected == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The node cannot use its policy"
          description: >-
            No job runs here. `agency-node check-config` says what is wrong with the file. It counts as soon as it is
            saved again.

      - alert: TributaryNodeReconnects
        expr: increase(tributary_node_sessions_total[1h]) > 20
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The node's session breaks again and again"
          description: >-
            The log has the reason for each. Look for a firewall or proxy that cuts idle connections, and set
            `heartbeat_seconds` below its limit.

      - alert: TributaryNodeRequestWaits
        expr: tributary_node_requests_waiting > 0
        for: 1d
        labels: {severity: info}
        annotations:
          summary: "Jobs or studies have been waiting for a data steward for a day"
          description: >-
            Tell a data steward: `agency-node study list` shows them, and `agency-node desk` opens the pages to
            decide.

      # It is renewed with a third of its lifetime left, ten days by default: lower this with a shorter one.
      - alert: TributaryNodeCertificateEnds
        expr: tributary_node_certificate_not_after_timestamp_seconds - time() < 7 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The node's certificate ends within a week, or cannot be read"
          description: >-
            The log says why it was not renewed. Get a session back, or renew a certificate of your own authority. After
            the end it takes a new token and `agency-node renew`.

      - alert: TributaryNodeClockOff
        expr: abs(tributary_node_clock_skew_seconds) > 60
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The clocks of node and aggregator differ by more than a minute"
          description: >-
            Approvals and certificates go by the clock. Check this machine's time service, and tell the central team if
            it is right. The difference is measured when a session begins.

      - alert: TributaryNodeBudgetLow
        expr: >-
          tributary_node_budget_epsilon_left < 0.1 * (tributary_node_budget_epsilon_left +
          tributary_node_budget_epsilon_spent)
        for: 1h
        labels: {severity: info}
        annotations:
          summary: "Less than a tenth of the privacy budget of {{ $labels.dataset }} is left"
          description: >-
            Jobs that do not fit will be refused, and the limit cannot be raised. Show the data stewards `agency-node
            budget show`. What a running job has reserved does not count as left.

      - alert: TributaryNodeFollowDrops
        expr: increase(tributary_node_follow_dropped_entries_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.target }} has refused entries permanently"
          description: >-
            They are not sent again. The log names the entries or the recipient, and the reason. `agency-node audit export`
            has the whole record.

      - alert: TributaryNodeFollowFails
        expr: tributary_node_follow_failing == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.target }} has not taken its notices for a quarter of an hour"
          description: >-
            Nothing is lost: it is tried again. The log says why it fails. `agency-node follow test` tries it now, and
            `agency-node follow list` shows how much is due.
