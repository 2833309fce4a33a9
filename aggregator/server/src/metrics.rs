//! What can be measured of the aggregator, in OpenMetrics text.
//!
//! Counts, times and names that the roster holds anyway: agencies, and the job's identifier. It must
//! not know frames, sums or models: no number in here depends on a record.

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
use tributary_daemon::follow::FollowMetrics;
use tributary_daemon::metrics::{MetricSet, gauge, seconds};
use tributary_daemon::observe::Observed;
use tributary_wire::reasons::PauseReason;

/// The hub looks at its work several times a second; silent for this long, it is stuck.
const SILENT: Duration = Duration::from_secs(120);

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
    /// Milliseconds after `started` at which the hub was last seen working, plus one.
    seen: AtomicU64,
    /// Why nothing can be written, if that is so.
    disk: Mutex<Option<String>>,
    /// Why the object store accepts nothing, if that is so.
    object_store: Mutex<Option<String>>,
    ready: Gauge,
    writable: Gauge,
    lost_objects: Gauge,
    sessions: Gauge,
    connected: Family<Label<String>, Gauge>,
    job: Family<Label<String>, Gauge>,
    /// The jobs that train, in the order in which they came.
    training: Mutex<Vec<(String, u32, u32)>>,
    certified_of: Family<Label<String>, Gauge>,
    paused: Family<[(&'static str, String); 2], Gauge>,
    /// The reason that `paused` has of each job.
    pauses: Mutex<HashMap<String, &'static str>>,
    round: Gauge,
    rounds: Gauge,
    certified: Counter,
    failed: Counter,
    jobs: Family<Label, Counter>,
    // Apart from those that train: their names would be ever new samples, and their seconds hide hours.
    questions: Family<Label, Counter>,
    question_seconds: Histogram,
    round_seconds: Histogram,
    phase_seconds: Family<Label, Histogram, fn() -> Histogram>,
    received: Counter,
    sent: Counter,
    not_after: Family<Label, Gauge>,
    resident: Gauge,
    peak: Gauge,
    /// Of the targets of `[[follow]]`.
    pub follow: FollowMetrics,
}

impl Default for Metrics {
    fn default() -> Self {
        Self::new()
    }
}

impl Metrics {
    /// All at zero.
    pub fn new() -> Self {
        let mut set = MetricSet::new("tributary_aggregator");
        let new = Self {
            started: Instant::now(),
            seen: AtomicU64::new(0),
            disk: Mutex::default(),
            object_store: Mutex::default(),
            training: Mutex::default(),
            pauses: Mutex::default(),
            ready: set.made("ready", "Whether jobs and sessions are served, as /readyz says"),
            writable: set.made(
                "state_writable",
                "Whether the aggregator can write its state: 0 while its disk, database or object store takes nothing",
            ),
            lost_objects: set.made("lost_objects", "Objects known to be missing or changed"),
            sessions: set.made("sessions", "Agencies with an open session"),
            connected: set.made(
                "agency_connected",
                "Whether an agency has an open session, since this process started",
            ),
            job: set.made("job", "The jobs that train; none if there is no sample"),
            certified_of: set.made("job_certified_rounds", "Certified rounds of each of them"),
            paused: set.made("job_paused", "Jobs that have begun and run no round, with the reason"),
            round: set.made("job_round", "Certified rounds of the one that began first"),
            rounds: set.made("job_rounds", "Rounds of that job in all"),
            certified: set.made("rounds_certified", "Rounds certified by a quorum"),
            failed: set.made("attempts_failed", "Attempts of rounds that failed"),
            jobs: set.made("jobs_ended", "Jobs that have ended, without questions"),
            questions: set.made("questions_ended", "Questions that have ended"),
            question_seconds: set.timed("question_duration", "From a question's offer to its end"),
            round_seconds: set.timed(
                "round_duration",
                "From a round's beginning, or the last one's end, to its certificate",
            ),
            phase_seconds: set.with(
                "phase_duration",
                Unit::Seconds,
                "Time in each phase of an attempt, and between attempts",
                Family::new_with_constructor(seconds as fn() -> Histogram),
            ),
            received: set.bytes("received", "Protocol frames received from agencies"),
            sent: set.bytes("sent", "Protocol frames and states handed to sessions"),
            not_after: set.with(
                "certificate_not_after_timestamp",
                Unit::Seconds,
                "Unix time at which a certificate ends",
                Family::default(),
            ),
            resident: set.bytes("process_resident_memory", "Memory of this process in use"),
            peak: set.bytes(
                "process_resident_memory_peak",
                "The most memory of this process ever in use",
            ),
            follow: FollowMetrics::new(&mut set),
            set,
        };
        // A counter that first appears with 1 has not increased, as Prometheus sees it.
        for outcome in [true, false].map(outcome) {
            new.jobs.get_or_create(&outcome).inc_by(0);
            new.questions.get_or_create(&outcome).inc_by(0);
        }
        new
    }

    /// The hub works.
    pub fn alive(&self) {
        let millis = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.seen.store(millis.saturating_add(1), Ordering::Relaxed);
    }

    /// Whether the state can be written, and why not. Says whether that is news.
    pub fn disk(&self, problem: Option<&str>) -> bool {
        replace_problem(&self.disk, problem)
    }

    /// The same for the object store.
    pub fn object_store(&self, problem: Option<&str>) -> bool {
        replace_problem(&self.object_store, problem)
    }

    /// Why nothing can be written, if that is so.
    fn write_problem(&self) -> Option<String> {
        let known = [&self.disk, &self.object_store].into_iter();
        known
            .filter_map(|known| known.lock().unwrap_or_else(PoisonError::into_inner).clone())
            .next()
    }

    /// Sets the number of objects that the state records as lost.
    pub fn lost_objects(&self, count: usize) {
        self.lost_objects.set(i64::try_from(count).unwrap_or(i64::MAX));
    }

    /// A session is open.
    pub fn session_opened(&self, agency: &str) {
        self.sessions.inc();
        self.connected.get_or_create(&[("agency", agency.to_owned())]).set(1);
    }

    /// A session is gone.
    pub fn session_closed(&self, agency: &str) {
        self.sessions.dec();
        self.connected.get_or_create(&[("agency", agency.to_owned())]).set(0);
    }

    /// A job trains, and is so far.
    pub fn job(&self, id: &str, round: u32, rounds: u32) {
        let mut training = self.training.lock().unwrap_or_else(PoisonError::into_inner);
        match training.iter_mut().find(|(known, ..)| known == id) {
            Some((_, known, _)) if *known == round => return,
            Some((_, known, _)) => *known = round,
            None => training.push((id.to_owned(), round, rounds)),
        }
        let job = [("job_id", id.to_owned())];
        self.job.get_or_create(&job).set(1);
        self.certified_of.get_or_create(&job).set(round.into());
        self.show_first(&training);
    }

    /// Why a job runs no round; `None` while it runs one.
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

    /// A job trains here no longer.
    pub fn job_gone(&self, id: &str) {
        self.job_paused(id, None);
        let mut training = self.training.lock().unwrap_or_else(PoisonError::into_inner);
        training.retain(|(known, ..)| known != id);
        let job = [("job_id", id.to_owned())];
        self.job.remove(&job);
        self.certified_of.remove(&job);
        self.show_first(&training);
    }

    fn show_first(&self, training: &[(String, u32, u32)]) {
        let (round, rounds) = training.first().map_or((0, 0), |first| (first.1, first.2));
        self.round.set(round.into());
        self.rounds.set(rounds.into());
    }

    /// A round was certified, this long after the one before.
    pub fn round_certified(&self, took: Duration) {
        self.certified.inc();
        self.round_seconds.observe(took.as_secs_f64());
    }

    /// An attempt failed.
    pub fn attempt_failed(&self) {
        self.failed.inc();
    }

    /// A job is over.
    pub fn job_over(&self, complete: bool) {
        self.jobs.get_or_create(&outcome(complete)).inc();
    }

    /// A question is over, this long after it was offered.
    pub fn question_over(&self, complete: bool, took: Duration) {
        self.questions.get_or_create(&outcome(complete)).inc();
        self.question_seconds.observe(took.as_secs_f64());
    }

    /// A phase (one of the coordinator's names) is over.
    pub fn phase_over(&self, phase: &'static str, took: Duration) {
        self.phase_seconds.get_or_create(&[("phase", phase)]).observe(took.as_secs_f64());
    }

    /// Bytes of frames from agencies.
    pub fn received(&self, bytes: usize) {
        self.received.inc_by(bytes as u64);
    }

    /// Bytes of frames to agencies.
    pub fn sent(&self, bytes: usize) {
        self.sent.inc_by(bytes as u64);
    }

    /// When a certificate (`server` or `authority`) ends.
    pub fn certificate(&self, certificate: &'static str, not_after: SystemTime) {
        let unix = not_after.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let unix = i64::try_from(unix).unwrap_or(i64::MAX);
        self.not_after.get_or_create(&[("certificate", certificate)]).set(unix);
    }
}

/// Returns whether a problem has begun or ended.
fn replace_problem(known: &Mutex<Option<String>>, problem: Option<&str>) -> bool {
    let mut known = known.lock().unwrap_or_else(PoisonError::into_inner);
    std::mem::replace(&mut *known, problem.map(str::to_owned)).is_some() != problem.is_some()
}

impl Observed for Metrics {
    fn metrics(&self) -> String {
        self.writable.set(self.write_problem().is_none().into());
        self.ready.set(Observed::ready(self).is_ok().into());
        self.resident.set(gauge(tributary_process::resident_bytes()));
        self.peak.set(gauge(tributary_process::peak_resident_bytes()));
        self.set.text()
    }

    fn ready(&self) -> Result<(), String> {
        if let Some(problem) = self.write_problem() {
            return Err(problem);
        }
        let Some(seen) = self.seen.load(Ordering::Relaxed).checked_sub(1) else {
            return Err("the service is starting".into());
        };
        let silent = self.started.elapsed().saturating_sub(Duration::from_millis(seen));
        if silent > SILENT {
            return Err(format!("the hub has been silent for {} s", silent.as_secs()));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_happens_is_counted() {
        let metrics = Metrics::new();
        assert!(metrics.ready().unwrap_err().contains("starting"));
        metrics.alive();
        metrics.ready().unwrap();
        assert!(metrics.disk(Some("no room")) && !metrics.disk(Some("no room at all")));
        assert_eq!(metrics.ready().unwrap_err(), "no room at all");
        assert!(metrics.metrics().contains("tributary_aggregator_state_writable 0\n"));
        assert!(metrics.metrics().contains("tributary_aggregator_ready 0\n"));
        assert!(metrics.object_store(Some("no answer")) && metrics.disk(None));
        assert_eq!(metrics.ready().unwrap_err(), "no answer");
        assert!(metrics.object_store(None));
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
        metrics.job_gone("a-1");
        metrics.round_certified(Duration::from_millis(250));
        metrics.phase_over("uploading", Duration::from_millis(40));
        metrics.received(1000);
        metrics.lost_objects(2);
        metrics.job_over(true);
        metrics.question_over(false, Duration::from_millis(1300));
        metrics.certificate("server", UNIX_EPOCH + Duration::from_secs(1_900_000_000));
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
        assert!(!text.contains("\"turn\""), "a job has one reason");
        assert!(!text.contains("a-1"), "a job that is over is gone");
        metrics.job_gone("b-2");
        assert!(!metrics.metrics().contains("b-2"));
    }
}
