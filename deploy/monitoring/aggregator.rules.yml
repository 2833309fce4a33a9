# Alerts for the aggregator, scraped as the job `tributary-aggregator`. The guide is docs/central/watch.md.

groups:
  - name: tributary-aggregator
    rules:
      - alert: TributaryAggregatorDown
        expr: up{job="tributary-aggregator"} == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The aggregator does not answer"
          description: >-
            No job goes on and no agency can connect. Run `aggregator status` and `aggregator check-config`, read the
            log, and start the service. Jobs resume by themselves.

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
            Its disk, database or object store takes nothing, and its jobs pause. `aggregator status` says which. Make
            room or repair it: jobs resume by themselves.

      - alert: TributaryAggregatorStuck
        expr: tributary_aggregator_ready == 0 and tributary_aggregator_state_writable == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The aggregator runs and serves no jobs"
          description: >-
            /readyz says why. Keep the log, look at the machine's load and memory, and restart the service: that loses
            the running attempt only.

      - alert: TributaryAggregatorAgencyAway
        expr: tributary_aggregator_agency_connected == 0 and on (job, instance) tributary_aggregator_job_rounds > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.agency }} has been away for an hour while a job runs"
          description: >-
            See by `aggregator job status JOB` whether the job needs it. If so, ask its IT for `agency-node status`. A
            revoked agency counts until the service restarts.

      # Twice the default of `train_seconds` in all: raise it with that. Before its first round a job may wait days for approvals.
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
            `aggregator job status JOB` says whom it waits for, which may be an agency whose policy allows rounds only
            at certain hours.

      - alert: TributaryAggregatorJobNotStarted
        expr: tributary_aggregator_job_certified_rounds == 0
        for: 1d
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.job_id }} was offered a day ago and has had no round"
          description: >-
            `aggregator job status JOB` names the agencies that have yet to approve it, or that are busy with other jobs.

      # A job that is tried again has no sample for a moment.
      - alert: TributaryAggregatorJobNeedsOperator
        expr: max_over_time(tributary_aggregator_job_paused{reason=~"damaged|halted"}[2m]) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job_id }} cannot go on until an operator acts"
          description: >-
            Its stored state is damaged, or older than that of its agencies, which keep their reservations meanwhile.
            `aggregator job status JOB` says what to restore. `aggregator job cancel JOB` frees the agencies.

      - alert: TributaryAggregatorObjectsLost
        expr: tributary_aggregator_lost_objects > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Stored models or sums are missing or changed"
          description: >-
            New backups lack them, so keep the earlier ones. `aggregator store check` names the objects and the repair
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
            Failed attempts use up a job's spare ones and can cost privacy budget. The log names the agencies that drop
            out: ask them for theirs, or raise `train_seconds`.

      - alert: TributaryAggregatorJobStopped
        expr: increase(tributary_aggregator_jobs_ended_total{outcome="stopped"}[1h]) > 0
        labels: {severity: info}
        annotations:
          summary: "A job has ended before its last round"
          description: >-
            Find it by `aggregator job list`, read the reason in `aggregator job status JOB`, and tell whoever submitted
            it.

      # It is renewed with a third of `certificate_lifetime` left, ten days by default: lower this with a shorter one.
      - alert: TributaryAggregatorCertificateEnds
        expr: tributary_aggregator_certificate_not_after_timestamp_seconds{certificate="server"} - time() < 7 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The aggregator's certificate ends within a week"
          description: >-
            It should have renewed it by itself. Read the log, and check the clock and `aggregator ca status`. After the
            end no agency can connect.

      - alert: TributaryAggregatorAuthorityEnds
        expr: >-
          tributary_aggregator_certificate_not_after_timestamp_seconds{certificate="authority"} - time() < 90 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The certificate authority ends within 90 days"
          description: >-
            Run `aggregator ca rotate`, and `aggregator ca retire` once `aggregator ca status` has every agency ready.
            After the end everybody needs a new token.

      - alert: TributaryAggregatorFollowDrops
        expr: increase(tributary_aggregator_follow_dropped_entries_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.target }} has refused entries permanently"
          description: >-
            They are not sent again. The log names the entries or the recipient, and the reason. `aggregator audit export`
            has the whole record.

      - alert: TributaryAggregatorFollowFails
        expr: tributary_aggregator_follow_failing == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.target }} has not taken its notices for a quarter of an hour"
          description: >-
            Nothing is lost: it is tried again. The log says why it fails. `aggregator follow test` tries it now, and
            `aggregator follow list` shows how much is due.
