# `promtool test rules node.yml`. Each input series has one sample per minute, starting at time 0.

rule_files: [../node.rules.yml]

tests:
  - name: "TributaryNodeDown fires: away"
    interval: 1m
    input_series:
      - series: up{job="tributary-node",instance="a"}
        values: "1 0x15"
    promql_expr_test:
      - expr: count by (job, instance, severity) (ALERTS{alertname="TributaryNodeDown",alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - {labels: '{job="tributary-node",instance="a",severity="warning"}', value: 1}

  - name: "TributaryNodeDown is silent: a restart"
    interval: 1m
    input_series:
      - series: up{job="tributary-node",instance="a"}
        values: "1 0 0 1x15"
    alert_rule_test:
      - {eval_time: 2m, alertname: TributaryNodeDown, exp_alerts: []}
      - {eval_time: 12m, alertname: TributaryNodeDown, exp_alerts: []}

  - name: "TributaryNodeNotScraped fires: no target"
    interval: 1m
    promql_expr_test:
      - expr: count by (job, severity) (ALERTS{alertname="TributaryNodeNotScraped",alertstate="firing"})
        eval_time: 16m
        exp_samples:
          - {labels: '{job="tributary-node",severity="warning"}', value: 1}

  - name: "TributaryNodeNotScraped is silent: a target"
    interval: 1m
    input_series:
      - series: up{job="tributary-node",instance="a"}
        values: "1x20"
    alert_rule_test:
      - {eval_time: 16m, alertname: TributaryNodeNotScraped, exp_alerts: []}

  - name: "TributaryNodeRecordConflict fires: one"
    interval: 1m
    input_series:
      - series: tributary_node_record_conflicts_total{job="tributary-node",instance="a"}
        values: "0 1x5"
    promql_expr_test:
      - expr: count by (job, instance, severity) (ALERTS{alertname="TributaryNodeRecordConflict",alertstate="firing"})
        eval_time: 1m
        exp_samples:
          - {labels: '{job="tributary-node",instance="a",severity="critical"}', value: 1}

  - name: "TributaryNodeRecordConflict is silent: none"
    interval: 1m
    input_series:
      - series: tributary_node_record_conflicts_total{job="tributary-node",instance="a"}
        values: "0x5"
    alert_rule_test:
      - {eval_time: 5m, alertname: TributaryNodeRecordConflict, exp_alerts: []}

  - name: "TributaryNodeDisconnected fires: an hour"
    interval: 1m
    input_series:
      - series: tributary_node_connected{job="tributary-node",instance="a"}
        values: "1 0x70"
    promql_expr_test:
      - expr: count by (job, instance, severity) (ALERTS{alertname="TributaryNodeDisconnected",alertstate="firing"})
        eval_time: 62m
        exp_samples:
          - {labels: '{job="tributary-node",instance="a",severity="warning"}', value: 1}

  - name: "TributaryNodeDisconnected is silent: back in time"
    interval: 1m
    input_series:
      - series: tributary_node_connected{job="tributary-node",instance="a"}
        values: "0x50 1x20"
    alert_rule_test:
      - {eval_time: 50m, alertname: TributaryNodeDisconnected, exp_alerts: []}
      - {eval_time: 62m, alertname: TributaryNodeDisconnected, exp_alerts: []}

  - name: "TributaryNodeNoPolicy fires: a broken file"
    interval: 1m
    input_series:
      - series: tributary_node_ready{job="tributary-node",instance="a"}
        values: "1 0x10"
      - series: tributary_node_connected{job="tributary-node",instance="a"}
        values: "1x11"
    promql_expr_test:
      - expr: count by (job, instance, severity) (ALERTS{alertname="TributaryNodeNoPolicy",alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{job="tributary-node",instance="a",severity="warning"}', value: 1}

  - name: "TributaryNodeNoPolicy is silent: no session has its own alert"
    interval: 1m
    input_series:
      - series: tributary_node_ready{job="tributary-node",instance="a"}
        values: "1 0x10"
      - series: tributary_node_connected{job="tributary-node",instance="a"}
        values: "1 0x10"
    alert_rule_test:
      - {eval_time: 7m, alertname: TributaryNodeNoPolicy, exp_alerts: []}

  - name: "TributaryNodeNoPolicy is silent: mended at once"
    interval: 1m
    input_series:
      - series: tributary_node_ready{job="tributary-node",instance="a"}
        values: "1 0 1x10"
      - series: tributary_node_connected{job="tributary-node",instance="a"}
        values: "1x12"
    alert_rule_test:
      - {eval_time: 1m, alertname: TributaryNodeNoPolicy, exp_alerts: []}
      - {eval_time: 7m, alertname: TributaryNodeNoPolicy, exp_alerts: []}

  - name: "TributaryNodeReconnects fires: every minute"
    interval: 1m
    input_series:
      - series: tributary_node_sessions_total{job="tributary-node",instance="a"}
        values: "1+1x60"
    promql_expr_test:
      - expr: count by (job, instance, severity) (ALERTS{alertname="TributaryNodeReconnects",alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{job="tributary-node",instance="a",severity="warning"}', value: 1}

  - name: "TributaryNodeReconnects is silent: a few times"
    interval: 1m
    input_series:
      - series: tributary_node_sessions_total{job="tributary-node",instance="a"}
        values: "1x19 2x19 3x20"
    alert_rule_test:
      - {eval_time: 60m, alertname: TributaryNodeReconnects, exp_alerts: []}

  - name: "TributaryNodeRequestWaits fires: a day"
    interval: 1m
    input_series:
      - series: tributary_node_requests_waiting{job="tributary-node",instance="a"}
        values: "1x1450"
    promql_expr_test:
      - expr: count by (job, instance, severity) (ALERTS{alertname="TributaryNodeRequestWaits",alertstate="firing"})
        eval_time: 1445m
        exp_samples:
          - {labels: '{job="tributary-node",instance="a",severity="info"}', value: 1}

  - name: "TributaryNodeRequestWaits is silent: decided in time"
    interval: 1m
    input_series:
      - series: tributary_node_requests_waiting{job="tributary-node",instance="a"}
        values: "1x1400 0x50"
    alert_rule_test:
      - {eval_time: 1400m, alertname: TributaryNodeRequestWaits, exp_alerts: []}
      - {eval_time: 1445m, alertname: TributaryNodeRequestWaits, exp_alerts: []}

  - name: "TributaryNodeJobBlocked fires: half an hour"
    interval: 1m
    input_series:
      - series: tributary_node_jobs_blocked_here{job="tributary-node",instance="a"}
        values: "1x10 0 1x20"
    promql_expr_test:
      - expr: count by (job, instance, severity) (ALERTS{alertname="TributaryNodeJobBlocked",alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{job="tributary-node",instance="a",severity="warning"}', value: 1}

  - name: "TributaryNodeJobBlocked is silent: ten minutes"
    interval: 1m
    input_series:
      - series: tributary_node_jobs_blocked_here{job="tributary-node",instance="a"}
        values: "1x10 0x20"
    alert_rule_test:
      - {eval_time: 22m, alertname: TributaryNodeJobBlocked, exp_alerts: []}

  - name: "TributaryNodeOpenProblem fires: twenty minutes"
    interval: 1m
    input_series:
      - series: tributary_node_open_problems{job="tributary-node",instance="a",effect="false_epsilon"}
        values: "1x20"
    promql_expr_test:
      - expr: count by (job, instance, severity) (ALERTS{alertname="TributaryNodeOpenProblem",alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{job="tributary-node",instance="a",severity="warning"}', value: 1}

  - name: "TributaryNodeOpenProblem is silent: remedied after ten minutes"
    interval: 1m
    input_series:
      - series: tributary_node_open_problems{job="tributary-node",instance="a",effect="lost_rows"}
        values: "1x10 0x20"
    alert_rule_test:
      - {eval_time: 20m, alertname: TributaryNodeOpenProblem, exp_alerts: []}

  - name: "TributaryNodeCertificateEnds fires: six days"
    interval: 1m
    input_series:
      - series: tributary_node_certificate_not_after_timestamp_seconds{job="tributary-node",instance="a"}
        values: "518400x20"
    promql_expr_test:
      - expr: count by (job, instance, severity) (ALERTS{alertname="TributaryNodeCertificateEnds",alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{job="tributary-node",instance="a",severity="warning"}', value: 1}

  - name: "TributaryNodeCertificateEnds fires: unreadable"
    interval: 1m
    input_series:
      - series: tributary_node_certificate_not_after_timestamp_seconds{job="tributary-node",instance="a"}
        values: "0x20"
    promql_expr_test:
      - expr: count by (job, instance, severity) (ALERTS{alertname="TributaryNodeCertificateEnds",alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{job="tributary-node",instance="a",severity="warning"}', value: 1}

  - name: "TributaryNodeCertificateEnds is silent: just before a renewal"
    interval: 1m
    input_series:
      - series: tributary_node_certificate_not_after_timestamp_seconds{job="tributary-node",instance="a"}
        values: "864000x20"
    alert_rule_test:
      - {eval_time: 20m, alertname: TributaryNodeCertificateEnds, exp_alerts: []}

  - name: "TributaryNodeClockOff fires: ahead"
    interval: 1m
    input_series:
      - series: tributary_node_clock_skew_seconds{job="tributary-node",instance="a"}
        values: "61x20"
    promql_expr_test:
      - expr: count by (job, instance, severity) (ALERTS{alertname="TributaryNodeClockOff",alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{job="tributary-node",instance="a",severity="warning"}', value: 1}

  - name: "TributaryNodeClockOff fires: behind"
    interval: 1m
    input_series:
      - series: tributary_node_clock_skew_seconds{job="tributary-node",instance="a"}
        values: "-61x20"
    promql_expr_test:
      - expr: count by (job, instance, severity) (ALERTS{alertname="TributaryNodeClockOff",alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{job="tributary-node",instance="a",severity="warning"}', value: 1}

  - name: "TributaryNodeClockOff is silent: near enough"
    interval: 1m
    input_series:
      - series: tributary_node_clock_skew_seconds{job="tributary-node",instance="a"}
        values: "-60x20"
    alert_rule_test:
      - {eval_time: 20m, alertname: TributaryNodeClockOff, exp_alerts: []}

  - name: "TributaryNodeBudgetLow fires: one of two"
    interval: 1m
    input_series:
      - series: tributary_node_budget_share_left{dataset="stays",job="tributary-node",instance="a"}
        values: "0.08x70"
      - series: tributary_node_budget_share_left{dataset="visits",job="tributary-node",instance="a"}
        values: "1x70"
    alert_rule_test:
      - eval_time: 65m
        alertname: TributaryNodeBudgetLow
        exp_alerts:
          - exp_labels: {job: tributary-node, instance: a, dataset: stays, severity: info}
            exp_annotations:
              summary: "Less than a tenth of the privacy budget of stays is left"
              description: >-
                Jobs that exceed the remaining budget are refused, and the limit cannot be raised. Send the output of
                `tributary node budget show` to the data stewards. The remaining budget excludes reservations of running
                jobs.

  - name: "TributaryNodeBudgetLow is silent: an eighth, or a new period"
    interval: 1m
    input_series:
      - series: tributary_node_budget_share_left{dataset="stays",job="tributary-node",instance="a"}
        values: "0.125x70"
      - series: tributary_node_budget_share_left{dataset="visits",job="tributary-node",instance="a"}
        values: "0x70"
      - series: tributary_node_budget_period_share_left{dataset="visits",period="2027",job="tributary-node",instance="a"}
        values: "1x70"
    alert_rule_test:
      - {eval_time: 65m, alertname: TributaryNodeBudgetLow, exp_alerts: []}

  - name: "TributaryNodeFollowDrops fires for an hour after a refusal"
    interval: 1m
    input_series:
      - series: tributary_node_follow_dropped_entries_total{target="chat",job="tributary-node",instance="a"}
        values: "0x10 3x90"
    promql_expr_test:
      - expr: count by (target) (ALERTS{alertname="TributaryNodeFollowDrops",alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{target="chat"}', value: 1}
    alert_rule_test:
      - {eval_time: 5m, alertname: TributaryNodeFollowDrops, exp_alerts: []}
      - {eval_time: 90m, alertname: TributaryNodeFollowDrops, exp_alerts: []}

  - name: "TributaryNodeFollowFails fires"
    interval: 1m
    input_series:
      - series: tributary_node_follow_failing{target="chat",job="tributary-node",instance="a"}
        values: "1x20"
    alert_rule_test:
      - eval_time: 20m
        alertname: TributaryNodeFollowFails
        exp_alerts:
          - exp_labels: {job: tributary-node, instance: a, target: chat, severity: warning}
            exp_annotations:
              summary: "Delivery to chat has failed for 15 minutes"
              description: >-
                No events are lost, because delivery is retried. The service log gives the cause.
                `tributary node follow test` tests the target, and `tributary node follow list` shows the backlog.

  - name: "TributaryNodeFollowFails is silent: it fails now and then"
    interval: 1m
    input_series:
      - series: tributary_node_follow_failing{target="chat",job="tributary-node",instance="a"}
        values: "1x9 0 1x10"
    alert_rule_test:
      - {eval_time: 20m, alertname: TributaryNodeFollowFails, exp_alerts: []}
