//! The aggregator's metrics, in OpenMetrics text format.
//!
//! Metrics contain only counts, durations, agency names and job identifiers. This module must not access frames, sums
//! or models, so that no metric depends on an agency's data.

use std::collections::HashMap;
use std::sync::Mutex;
use std::sync::PoisonError;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Unit;
use tributary_daemon::metrics::jobs::JobGauges;
use tributary_daemon::metrics::{MetricSet, duration_histogram, gauge_value};
use tributary_daemon::monitoring::MonitoringSource;
use tributary_daemon::notifications::FollowMetrics;
use tributary_wire::reasons::PauseReason;

/// Time without a heartbeat after which the hub (the task that owns all sessions) counts as stuck. The hub normally
/// records several heartbeats a second.
const MAX_HUB_SILENCE: Duration = Duration::from_secs(120);

/// The one label of a sample: its name and value.
type Label<T = &'static str> = [(&'static str, T); 1];

fn outcome(complete: bool) -> Label {
    [("outcome", if complete { "completed" } else { "stopped" })]
}

/// The aggregator's metrics.
#[derive(Debug)]
pub struct Metrics {
    set: MetricSet,
    started: Instant,
    /// The time of the hub's last heartbeat in milliseconds after `started`, plus one, so that 0 means no heartbeat
    /// yet.
    last_heartbeat: AtomicU64,
    /// The error that currently prevents writing to the aggregator's disk or database, if any.
    disk_problem: Mutex<Option<String>>,
    /// The error that currently prevents writing to the object store, if any.
    object_store_problem: Mutex<Option<String>>,
    // The help text in `Metrics::new` describes each of the following metrics.
    ready: Gauge,
    writable: Gauge,
    lost_objects: Gauge,
    sessions: Gauge,
    connected: Family<Label<String>, Gauge>,
    job: Family<Label<String>, Gauge>,
    /// Identifier, certified rounds and total rounds of each training job, in start order.
    training: Mutex<Vec<(String, u32, u32)>>,
    certified_by_job: Family<Label<String>, Gauge>,
    paused: Family<[(&'static str, String); 2], Gauge>,
    /// Each job's current `reason` label in `paused`.
    pauses: Mutex<HashMap<String, &'static str>>,
    round: Gauge,
    rounds: Gauge,
    certified: Counter,
    failed: Counter,
    jobs: Family<Label, Counter>,
    // Queries are measured separately: their identifiers, used as labels, would create an unbounded number of time
    // series, and a query takes seconds, whereas training takes hours.
    queries_ended: Family<Label, Counter>,
    query_seconds: Histogram,
    round_seconds: Histogram,
    phase_seconds: Family<Label, Histogram, fn() -> Histogram>,
    received: Counter,
    sent: Counter,
    not_after: Family<Label, Gauge>,
    resident: Gauge,
    peak_resident: Gauge,
    /// Metrics of the `[[follow]]` notification targets.
    pub follow: FollowMetrics,
    /// The summaries of the started training jobs.
    pub status: JobGauges,
}

impl Default for Metrics {
    fn default() -> Self {
        Self::new()
    }
}

impl Metrics {
    /// Creates the metrics with all values at zero.
    pub fn new() -> Self {
        let mut set = MetricSet::new("tributary_aggregator");
        let new = Self {
            started: Instant::now(),
            last_heartbeat: AtomicU64::new(0),
            disk_problem: Mutex::default(),
            object_store_problem: Mutex::default(),
            training: Mutex::default(),
            pauses: Mutex::default(),
            ready: set.register("ready", "Whether jobs and sessions are served, as /readyz reports"),
            writable: set.register(
                "state_writable",
                "Whether the aggregator can write its state: 0 while its disk, database or object store rejects writes",
            ),
            lost_objects: set.register("lost_objects", "Objects known to be missing or altered in the object store"),
            sessions: set.register("sessions", "Agencies with an open session"),
            connected: set.register(
                "agency_connected",
                "Whether an agency has an open session now; lists the agencies seen since this process started",
            ),
            job: set.register("job", "Running training jobs, one sample each"),
            certified_by_job: set.register("job_certified_rounds", "Certified rounds of each running training job"),
            paused: set.register("job_paused", "Started jobs that are not running a round, with the reason"),
            round: set.register("job_round", "Certified rounds of the oldest running training job"),
            rounds: set.register("job_rounds", "Total rounds of the oldest running training job"),
            certified: set.register("rounds_certified", "Rounds certified by a quorum"),
            failed: set.register("attempts_failed", "Failed round attempts"),
            jobs: set.register("jobs_ended", "Jobs that have ended, excluding queries"),
            queries_ended: set.register("questions_ended", "Queries that have ended"),
            query_seconds: set.register_duration("question_duration", "Time from a query's offer to its end"),
            round_seconds: set.register_duration(
                "round_duration",
                "Time to certify a round, since the previous certificate or the job's start in this process",
            ),
            phase_seconds: set.register_with_unit(
                "phase_duration",
                Unit::Seconds,
                "Time in each phase of an attempt, and between attempts",
                Family::new_with_constructor(duration_histogram as fn() -> Histogram),
            ),
            received: set.register_bytes("received", "Protocol frames received from agencies"),
            sent: set.register_bytes("sent", "Protocol frames and model states sent to agencies"),
            not_after: set.register_with_unit(
                "certificate_not_after_timestamp",
                Unit::Seconds,
                "Unix time at which a certificate expires",
                Family::default(),
            ),
            resident: set.register_bytes("process_resident_memory", "Resident memory of this process"),
            peak_resident: set.register_bytes(
                "process_resident_memory_peak",
                "Peak resident memory of this process",
            ),
            follow: FollowMetrics::new(&mut set),
            status: JobGauges::new(&mut set),
            set,
        };
        // Export the counters at 0, because Prometheus sees no increase in a series that first appears with the
        // value 1.
        for outcome in [true, false].map(outcome) {
            new.jobs.get_or_create(&outcome).inc_by(0);
            new.queries_ended.get_or_create(&outcome).inc_by(0);
        }
        new
    }

    /// Records a heartbeat of the hub.
    pub fn record_heartbeat(&self) {
        let millis = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.last_heartbeat.store(millis.saturating_add(1), Ordering::Relaxed);
    }

    /// Sets or clears the error that prevents writing to the aggregator's disk or database. Returns whether an outage
    /// began or ended.
    pub fn set_disk_problem(&self, problem: Option<&str>) -> bool {
        replace_problem(&self.disk_problem, problem)
    }

    /// Sets or clears the object store's error. Returns whether an outage began or ended.
    pub fn set_object_store_problem(&self, problem: Option<&str>) -> bool {
        replace_problem(&self.object_store_problem, problem)
    }

    /// Returns the error that currently prevents writes, if any.
    fn write_problem(&self) -> Option<String> {
        let problems = [&self.disk_problem, &self.object_store_problem].into_iter();
        problems
            .filter_map(|problem| problem.lock().unwrap_or_else(PoisonError::into_inner).clone())
            .next()
    }

    /// Sets the number of objects that the database marks as lost: missing from the object store or changed in it.
    pub fn lost_objects(&self, count: usize) {
        self.lost_objects.set(i64::try_from(count).unwrap_or(i64::MAX));
    }

    /// Records that an agency's session opened.
    pub fn session_opened(&self, agency: &str) {
        self.sessions.inc();
        self.connected.get_or_create(&[("agency", agency.to_owned())]).set(1);
    }

    /// Records that an agency's session closed.
    pub fn session_closed(&self, agency: &str) {
        self.sessions.dec();
        self.connected.get_or_create(&[("agency", agency.to_owned())]).set(0);
    }

    /// Records that a training job has `round` certified rounds, out of `rounds` in total.
    pub fn job(&self, id: &str, round: u32, rounds: u32) {
        let mut training = self.training.lock().unwrap_or_else(PoisonError::into_inner);
        match training.iter_mut().find(|(job_id, ..)| job_id == id) {
            Some((_, certified, _)) if *certified == round => return,
            Some((_, certified, _)) => *certified = round,
            None => training.push((id.to_owned(), round, rounds)),
        }
        let job = [("job_id", id.to_owned())];
        self.job.get_or_create(&job).set(1);
        self.certified_by_job.get_or_create(&job).set(round.into());
        self.update_oldest_job_gauges(&training);
    }

    /// Records why a job is paused, or `None` while it runs a round.
    pub fn job_paused(&self, id: &str, pause: Option<&PauseReason>) {
        let mut pauses = self.pauses.lock().unwrap_or_else(PoisonError::into_inner);
        let reason = pause.map(PauseReason::code);
        if pauses.get(id).copied() == reason {
            return;
        }
        let labels = |reason: &str| [("job_id", id.to_owned()), ("reason", reason.to_owned())];
        if let Some(before) = pauses.remove(id) {
            self.paused.remove(&labels(before));
        }
        if let Some(reason) = reason {
            self.paused.get_or_create(&labels(reason)).set(1);
            pauses.insert(id.to_owned(), reason);
        }
    }

    /// Whether any job trains in this process.
    pub fn has_training_jobs(&self) -> bool {
        !self.training.lock().unwrap_or_else(PoisonError::into_inner).is_empty()
    }

    /// Removes the series of a job that no longer runs in this process.
    pub fn remove_job(&self, id: &str) {
        self.job_paused(id, None);
        let mut training = self.training.lock().unwrap_or_else(PoisonError::into_inner);
        training.retain(|(job_id, ..)| job_id != id);
        let job = [("job_id", id.to_owned())];
        self.job.remove(&job);
        self.certified_by_job.remove(&job);
        self.update_oldest_job_gauges(&training);
    }

    fn update_oldest_job_gauges(&self, training: &[(String, u32, u32)]) {
        let (round, rounds) = training.first().map_or((0, 0), |first| (first.1, first.2));
        self.round.set(round.into());
        self.rounds.set(rounds.into());
    }

    /// Records a certified round and the time since the previous one.
    pub fn round_certified(&self, duration: Duration) {
        self.certified.inc();
        self.round_seconds.observe(duration.as_secs_f64());
    }

    /// Counts a failed attempt.
    pub fn attempt_failed(&self) {
        self.failed.inc();
    }

    /// Counts a job that has ended.
    pub fn job_ended(&self, complete: bool) {
        self.jobs.get_or_create(&outcome(complete)).inc();
    }

    /// Records the end of a query and the time since the aggregator offered it to the agencies.
    pub fn query_ended(&self, complete: bool, duration: Duration) {
        self.queries_ended.get_or_create(&outcome(complete)).inc();
        self.query_seconds.observe(duration.as_secs_f64());
    }

    /// Records the duration of one of the coordinator's phases.
    pub fn phase_ended(&self, phase: &'static str, duration: Duration) {
        self.phase_seconds.get_or_create(&[("phase", phase)]).observe(duration.as_secs_f64());
    }

    /// Counts bytes of frames received from agencies.
    pub fn received(&self, bytes: usize) {
        self.received.inc_by(bytes as u64);
    }

    /// Counts bytes of frames sent to agencies.
    pub fn sent(&self, bytes: usize) {
        self.sent.inc_by(bytes as u64);
    }

    /// Records the expiry time of the `server` or `authority` certificate.
    pub fn set_certificate_expiry(&self, certificate: &'static str, not_after: SystemTime) {
        let unix = not_after.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let unix = i64::try_from(unix).unwrap_or(i64::MAX);
        self.not_after.get_or_create(&[("certificate", certificate)]).set(unix);
    }
}

/// Replaces the stored error, and returns whether an outage began or ended.
fn replace_problem(stored: &Mutex<Option<String>>, problem: Option<&str>) -> bool {
    let mut stored = stored.lock().unwrap_or_else(PoisonError::into_inner);
    std::mem::replace(&mut *stored, problem.map(str::to_owned)).is_some() != problem.is_some()
}

impl MonitoringSource for Metrics {
    fn metrics(&self) -> String {
        self.writable.set(self.write_problem().is_none().into());
        self.ready.set(MonitoringSource::ready(self).is_ok().into());
        self.resident.set(gauge_value(tributary_process::resident_bytes()));
        self.peak_resident.set(gauge_value(tributary_process::peak_resident_bytes()));
        self.set.encode_text()
    }

    fn ready(&self) -> Result<(), String> {
        if let Some(problem) = self.write_problem() {
            return Err(problem);
        }
        let Some(heartbeat_millis) = self.last_heartbeat.load(Ordering::Relaxed).checked_sub(1)
        else {
            return Err("the service is starting".into());
        };
        let since_heartbeat =
            self.started.elapsed().saturating_sub(Duration::from_millis(heartbeat_millis));
        if since_heartbeat > MAX_HUB_SILENCE {
            return Err(format!(
                "the scheduler has not responded for {} s",
                since_heartbeat.as_secs()
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_update_metrics_and_readiness() {
        let metrics = Metrics::new();
        assert!(metrics.ready().unwrap_err().contains("starting"));
        metrics.record_heartbeat();
        metrics.ready().unwrap();
        assert!(
            metrics.set_disk_problem(Some("no room"))
                && !metrics.set_disk_problem(Some("no room at all"))
        );
        assert_eq!(metrics.ready().unwrap_err(), "no room at all");
        assert!(metrics.metrics().contains("tributary_aggregator_state_writable 0\n"));
        assert!(metrics.metrics().contains("tributary_aggregator_ready 0\n"));
        assert!(
            metrics.set_object_store_problem(Some("no answer")) && metrics.set_disk_problem(None)
        );
        assert_eq!(metrics.ready().unwrap_err(), "no answer");
        assert!(metrics.set_object_store_problem(None));
        metrics.ready().unwrap();
        metrics.session_opened("nih");
        metrics.session_opened("nasa");
        metrics.session_closed("nasa");
        metrics.job("a-1", 3, 11);
        metrics.job("b-2", 4, 11);
        metrics.job("c-3", 7, 9);
        assert!(metrics.metrics().contains("tributary_aggregator_job_round 3\n"));
        metrics.job_paused("a-1", Some(&PauseReason::Turn));
        metrics.job_paused("c-3", Some(&PauseReason::Turn));
        metrics.job_paused("c-3", Some(&PauseReason::Damaged));
        metrics.remove_job("a-1");
        metrics.round_certified(Duration::from_millis(250));
        metrics.phase_ended("uploading", Duration::from_millis(40));
        metrics.received(1000);
        metrics.lost_objects(2);
        metrics.job_ended(true);
        metrics.query_ended(false, Duration::from_millis(1300));
        metrics.set_certificate_expiry("server", UNIX_EPOCH + Duration::from_secs(1_900_000_000));
        let text = metrics.metrics();
        for line in [
            "tributary_aggregator_ready 1",
            "tributary_aggregator_jobs_ended_total{outcome=\"stopped\"} 0",
            "tributary_aggregator_state_writable 1",
            "tributary_aggregator_lost_objects 2",
            "tributary_aggregator_sessions 1",
            "tributary_aggregator_agency_connected{agency=\"nasa\"} 0",
            "tributary_aggregator_job{job_id=\"b-2\"} 1",
            "tributary_aggregator_job_round 4",
            "tributary_aggregator_job_paused{job_id=\"c-3\",reason=\"damaged\"} 1",
            "tributary_aggregator_job_certified_rounds{job_id=\"c-3\"} 7",
            "tributary_aggregator_rounds_certified_total 1",
            "tributary_aggregator_received_bytes_total 1000",
            "tributary_aggregator_phase_duration_seconds_count{phase=\"uploading\"} 1",
            "tributary_aggregator_jobs_ended_total{outcome=\"completed\"} 1",
            "tributary_aggregator_questions_ended_total{outcome=\"stopped\"} 1",
            "tributary_aggregator_question_duration_seconds_count 1",
            "tributary_aggregator_certificate_not_after_timestamp_seconds{certificate=\"server\"} 1900000000",
            "# EOF",
        ] {
            assert!(text.lines().any(|l| l == line), "{line} is not in:\n{text}");
        }
        assert!(!text.contains("\"turn\""), "only a job's latest pause reason is exported");
        assert!(!text.contains("a-1"), "a removed job must have no series");
        metrics.remove_job("b-2");
        assert!(!metrics.metrics().contains("b-2"));
    }
}
