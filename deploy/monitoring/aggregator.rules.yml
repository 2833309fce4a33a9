# Alerts for the aggregator, scraped as the job `tributary-aggregator`. The guide is docs/operations/monitor.md.

groups:
  - name: tributary-aggregator
    rules:
      - alert: TributaryAggregatorDown
        expr: up{job="tributary-aggregator"} == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The aggregator is not responding"
          description: >-
            Jobs are paused and nodes cannot connect. Run `tributary aggregator status` and `tributary aggregator check-config`, read the
            service log, and start the service. Jobs resume automatically.

      - alert: TributaryAggregatorNotScraped
        expr: absent(up{job="tributary-aggregator"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus has no target for the aggregator"
          description: >-
            No other alert can fire. Set `metrics` in aggregator.toml, and scrape it as the job tributary-aggregator.

      - alert: TributaryAggregatorCannotWrite
        expr: tributary_aggregator_state_writable == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The aggregator cannot write its state"
          description: >-
            Writes to the disk, database or object store fail, so jobs are paused. `tributary aggregator status` shows which one
            is affected. Free space or repair it, and jobs resume automatically.

      - alert: TributaryAggregatorStuck
        expr: tributary_aggregator_ready == 0 and tributary_aggregator_state_writable == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The aggregator is running but not ready"
          description: >-
            /readyz gives the reason. Save the service log, check the machine's load and memory, and restart the
            service. Only the current attempt is lost.

      - alert: TributaryAggregatorAgencyAway
        expr: tributary_aggregator_agency_connected == 0 and on (job, instance) tributary_aggregator_job_rounds > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.agency }} has been disconnected for an hour while a job is running"
          description: >-
            Check with `tributary job status JOB` whether the job needs this agency. If so, ask its IT team to run
            `tributary node status`. A revoked agency triggers this alert until the service restarts.

      # The offset and `for` add up to twice the default `train_seconds`; raise them with that setting. Jobs that await
      # approval before their first round are excluded, because approval can take days.
      - alert: TributaryAggregatorJobStalled
        expr: >-
          tributary_aggregator_job_certified_rounds == tributary_aggregator_job_certified_rounds offset 15m
          unless on (job, instance, job_id) (
          tributary_aggregator_job_certified_rounds == 0 and on (job, instance, job_id)
          tributary_aggregator_job_paused{reason=~"not-accepted|agencies-busy"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job_id }} has had no round for half an hour"
          description: >-
            `tributary job status JOB` shows which agencies the job is waiting for. An agency's policy may allow rounds
            only at certain hours.

      - alert: TributaryAggregatorJobNotStarted
        expr: tributary_aggregator_job_certified_rounds == 0
        for: 1d
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.job_id }} was offered a day ago and has had no round"
          description: >-
            `tributary job status JOB` names the agencies that have yet to approve it, or that are busy with other jobs.

      # The metric is briefly absent while a job is retried.
      - alert: TributaryAggregatorJobNeedsOperator
        expr: max_over_time(tributary_aggregator_job_paused{reason=~"damaged|halted"}[2m]) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job_id }} cannot continue until an operator acts"
          description: >-
            The job's stored state is damaged, or older than the state at its agencies, whose budget stays reserved.
            `tributary job status JOB` says what to restore. `tributary job cancel JOB` frees the agencies.

      - alert: TributaryAggregatorObjectsLost
        expr: tributary_aggregator_lost_objects > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Stored models or sums are missing or changed"
          description: >-
            New backups lack them, so keep the earlier ones. `tributary aggregator store check` names the objects and the repair
            for each job.

      - alert: TributaryAggregatorAttemptsFail
        expr: >-
          increase(tributary_aggregator_attempts_failed_total[1h]) > 3 and
          increase(tributary_aggregator_attempts_failed_total[1h]) >
          increase(tributary_aggregator_rounds_certified_total[1h])
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "More attempts fail than rounds are certified"
          description: >-
            Failed attempts use up a job's spare attempts and can cost privacy budget. The service log names the
            agencies that drop out. Ask them for their logs, or raise `train_seconds`.

      - alert: TributaryAggregatorJobStopped
        expr: increase(tributary_aggregator_jobs_ended_total{outcome="stopped"}[1h]) > 0
        labels: {severity: info}
        annotations:
          summary: "A job has ended before its last round"
          description: >-
            Find the job with `tributary job list`, read the reason in `tributary job status JOB`, and notify its
            submitter.

      # Renewal is due when a third of `certificate_lifetime` remains (ten days by default). Lower this threshold for a
      # shorter lifetime.
      - alert: TributaryAggregatorCertificateEnds
        expr: tributary_aggregator_certificate_not_after_timestamp_seconds{certificate="server"} - time() < 7 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The aggregator's certificate expires within a week"
          description: >-
            Automatic renewal is overdue. Check the service log, the system clock and `tributary aggregator ca status`. After
            expiry, no node can connect.

      - alert: TributaryAggregatorAuthorityEnds
        expr: >-
          tributary_aggregator_certificate_not_after_timestamp_seconds{certificate="authority"} - time() < 90 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The certificate authority expires within 90 days"
          description: >-
            Run `tributary aggregator ca rotate`, and then `tributary aggregator ca retire` once `tributary aggregator ca status` shows that every
            agency is ready. After expiry, every member needs a new token.

      - alert: TributaryAggregatorFollowDrops
        expr: increase(tributary_aggregator_follow_dropped_entries_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.target }} has permanently rejected events"
          description: >-
            The events are not resent. The service log names the events or the recipient, and the reason.
            `tributary aggregator audit export` prints the complete audit log.

      - alert: TributaryAggregatorFollowFails
        expr: tributary_aggregator_follow_failing == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Delivery to {{ $labels.target }} has failed for 15 minutes"
          description: >-
            No events are lost, because delivery is retried. The service log gives the cause. `tributary aggregator follow test`
            tests the target, and `tributary aggregator follow list` shows the backlog.
