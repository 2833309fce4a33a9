//! A node's metrics in OpenMetrics format, for the agency itself. The listener is local, and is off unless configured.
//!
//! Metrics are counts, times and the public numbers of the budget ledger. None may depend on contributions or the
//! sizes of sampled batches. Only the open problems depend on records, and they have no count of rows and no file name.

use std::collections::{BTreeMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, UNIX_EPOCH};

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Unit;
use tributary_daemon::metrics::jobs::JobGauges;
use tributary_daemon::metrics::{MetricSet, gauge_value};
use tributary_daemon::monitoring::MonitoringSource;
use tributary_daemon::notifications::FollowMetrics;
use tributary_transport::pki::certificate::{leaf_from_pem, validity};
use tributary_wire::session::{FromNode, ToNode};
use tributary_wire::summary::JobProgress;

use crate::engine::{Engine, Output, StateChange};
use crate::monitoring::status_file::StatusFile;
use crate::problems::{Effect, Problem, find_stoppage};
use crate::state::daemon_status::{DaemonStatus, Stoppage};

/// The certificate chain in a node's data directory.
pub(crate) const CHAIN_FILE: &str = "chain.pem";

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Dataset {
    dataset: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct DatasetPeriod {
    dataset: String,
    period: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Job {
    // Prometheus uses the label `job` for the scrape itself, and renames this one to `exported_job`.
    job: String,
    // The same value under a label that Prometheus does not rename.
    job_name: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ProblemEffect {
    effect: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OpenProblem {
    code: String,
    /// Empty for a problem of a model or of the whole node.
    dataset: String,
    effect: &'static str,
}

impl OpenProblem {
    fn new(problem: &Problem) -> Self {
        Self {
            code: problem.code.clone(),
            dataset: problem.dataset.clone().unwrap_or_default(),
            effect: problem.effect.name(),
        }
    }
}

type FloatGauge = Gauge<f64, std::sync::atomic::AtomicU64>;

/// A node's metrics.
#[derive(Debug)]
pub struct Metrics {
    set: MetricSet,
    /// The path of the node's certificate chain.
    chain: PathBuf,
    last_observed: Mutex<LastObserved>,
    /// The file from which CLI commands on this machine read the daemon's status.
    status_file: StatusFile,
    ready: Gauge,
    connected: Gauge,
    sessions: Counter,
    job: Family<Job, Gauge>,
    progress: Family<Job, FloatGauge>,
    round: Gauge,
    rounds: Gauge,
    certified: Counter,
    given_up: Counter,
    charges: Counter,
    conflicts: Counter,
    work_seconds: Histogram,
    received: Counter,
    sent: Counter,
    share_left: Family<Dataset, FloatGauge>,
    period_share_left: Family<DatasetPeriod, FloatGauge>,
    epsilon_left: Family<Dataset, FloatGauge>,
    epsilon_spent: Family<Dataset, FloatGauge>,
    not_after: Gauge,
    skew: Gauge,
    resident: Gauge,
    requests_waiting: Gauge,
    job_status: JobGauges,
    jobs_blocked: Gauge,
    open_problems: Family<ProblemEffect, Gauge>,
    open_problem: Family<OpenProblem, Gauge>,
    /// Metrics of the `[[follow]]` notification targets.
    pub follow: FollowMetrics,
}

/// The most recently observed state of the node, from which changes and readiness are determined.
#[derive(Debug, Default)]
struct LastObserved {
    jobs: Vec<String>,
    problems: HashSet<OpenProblem>,
    /// One more than the budget ledger's length when the budgets were last read; 0 before the first reading.
    entries: u64,
    /// Why there is no session.
    offline: Option<String>,
    /// Why the node has no usable policy.
    no_policy: Option<String>,
}

/// An open session; it is counted as closed when this is dropped.
#[derive(Debug)]
pub struct OpenSession<'a>(&'a Metrics);

impl Drop for OpenSession<'_> {
    fn drop(&mut self) {
        self.0.connected.set(0);
    }
}

impl Metrics {
    /// Creates zeroed metrics for the node of this data directory.
    pub fn new(data_dir: &Path) -> Self {
        let mut set = MetricSet::new("tributary_node");
        Self {
            chain: data_dir.join(CHAIN_FILE),
            last_observed: Mutex::default(),
            status_file: StatusFile::new(data_dir),
            ready: set.register(
                "ready",
                "Whether the node has an aggregator session and a policy, as reported by /readyz",
            ),
            connected: set.register("connected", "Whether the session with the aggregator is open"),
            sessions: set.register("sessions", "Sessions that were opened"),
            job: set.register("job", "A training job in progress; no sample if there is none"),
            progress: set.register(
                "job_progress",
                "Fraction of a training job's rounds that are certified here",
            ),
            round: set.register("job_round", "Certified rounds of the oldest training job here"),
            rounds: set.register("job_rounds", "Total rounds of the oldest training job"),
            certified: set
                .register("rounds_certified", "Rounds whose certified state this node adopted"),
            given_up: set.register("attempts_given_up", "Attempts that this node abandoned"),
            charges: set.register("charges", "Attempts charged to a budget"),
            requests_waiting: set.register(
                "requests_waiting",
                "Jobs and studies that wait for a data steward to decide",
            ),
            conflicts: set.register(
                "record_conflicts",
                "Signed checkpoints of the aggregator's job log that contradict earlier ones",
            ),
            work_seconds: set.register_duration(
                "work_duration",
                "Time to process a frame: training, masking, checking",
            ),
            received: set.register_bytes("received", "Protocol frames and states received"),
            sent: set.register_bytes("sent", "Protocol frames handed to the connection"),
            share_left: set.register(
                "budget_share_left",
                "Share of the budget, or of its most used period, that is neither spent nor reserved",
            ),
            period_share_left: set.register(
                "budget_period_share_left",
                "Share of an open period's budget, or of an undivided one, that is neither spent nor reserved",
            ),
            epsilon_left: set.register(
                "budget_epsilon_left",
                "The limit minus the committed epsilon, which understates what fits",
            ),
            epsilon_spent: set.register("budget_epsilon_spent", "Epsilon that is spent"),
            not_after: set.register_with_unit(
                "certificate_not_after_timestamp",
                Unit::Seconds,
                "Unix time at which the node's certificate expires; 0 if it cannot be read",
                Gauge::default(),
            ),
            skew: set.register_with_unit(
                "clock_skew",
                Unit::Seconds,
                "How far this machine's clock is ahead of the aggregator's",
                Gauge::default(),
            ),
            resident: set.register_bytes("process_resident_memory", "Memory used by this process"),
            job_status: JobGauges::new(&mut set),
            jobs_blocked: set.register(
                "jobs_blocked_here",
                "Training jobs that stand still until this agency's steward or operator acts",
            ),
            open_problems: set.register("open_problems", "Open problems, by their effect on jobs"),
            open_problem: set
                .register("open_problem", "An open problem; no sample if there is none"),
            follow: FollowMetrics::new(&mut set),
            set,
        }
    }

    /// Uses this certificate file, for a node with a certificate from the agency's own certificate authority.
    #[must_use]
    pub fn with_certificate(self, chain: PathBuf) -> Self {
        Self { chain, ..self }
    }

    /// Marks a session as open until the result is dropped.
    pub fn session(&self) -> OpenSession<'_> {
        self.connected.set(1);
        self.sessions.inc();
        self.lock_observed().offline = None;
        self.status_file.connected();
        OpenSession(self)
    }

    /// Records the reason why there is no session.
    pub fn set_offline(&self, reason: &str) {
        self.record_offline(reason, None);
    }

    /// Records that there is no session until the operator acts.
    pub fn set_stopped(&self, stoppage: Stoppage, reason: &str) {
        self.record_offline(reason, Some(stoppage));
        // The watch over the open problems does not run while the node's state is closed.
        let mut labels = self.lock_observed().problems.clone();
        labels.extend(find_stoppage(&self.status()).as_ref().map(OpenProblem::new));
        self.set_problem_labels(labels);
    }

    /// Records that the node's state has been opened again.
    pub fn end_stoppage(&self) {
        self.status_file.end_stoppage();
    }

    /// Returns what the daemon reports about itself.
    pub(crate) fn status(&self) -> DaemonStatus {
        self.status_file.status()
    }

    fn record_offline(&self, reason: &str, stoppage: Option<Stoppage>) {
        self.lock_observed().offline = Some(reason.to_owned());
        self.status_file.offline(reason, stoppage);
        self.set_job_summaries(Vec::new(), "");
    }

    /// Records the aggregator's summaries of the unfinished jobs. `agency` is this node's agency.
    pub fn set_job_summaries(&self, jobs: Vec<JobProgress>, agency: &str) {
        let blocked =
            jobs.iter().filter(|job| job.summary.stands_still && job.summary.needs(agency));
        self.jobs_blocked.set(gauge_value(Some(blocked.count() as u64)));
        self.job_status.set(&jobs);
        self.status_file.jobs(jobs);
    }

    /// Records the open problems.
    pub(crate) fn set_open_problems(&self, problems: &[Problem]) {
        self.set_problem_labels(problems.iter().map(OpenProblem::new).collect());
    }

    fn set_problem_labels(&self, labels: HashSet<OpenProblem>) {
        let mut observed = self.lock_observed();
        for closed in observed.problems.difference(&labels) {
            self.open_problem.remove(closed);
        }
        for open in &labels {
            self.open_problem.get_or_create(open).set(1);
        }
        for effect in Effect::ALL.map(Effect::name) {
            let count = labels.iter().filter(|label| label.effect == effect).count() as u64;
            self.open_problems
                .get_or_create(&ProblemEffect { effect })
                .set(gauge_value(Some(count)));
        }
        observed.problems = labels;
    }

    /// Records the state of the download of a pretrained model, if a job waits for one.
    pub fn set_download(&self, status: Option<String>, failures: BTreeMap<String, String>) {
        self.status_file.download(status, failures);
    }

    /// Records why the node has no usable policy, or `None` if it has one.
    pub fn set_policy_problem(&self, problem: Option<&str>) {
        let mut observed = self.lock_observed();
        if observed.no_policy.as_deref() != problem {
            observed.no_policy = problem.map(str::to_owned);
            self.status_file.policy(problem);
        }
    }

    /// Sets the number of jobs and studies that await a data steward's decision.
    pub fn set_requests_waiting(&self, waiting: u64) {
        self.requests_waiting.set(i64::try_from(waiting).unwrap_or(i64::MAX));
    }

    /// Records the skew between this machine's clock and the aggregator's. `local` and `remote` are their respective
    /// times in Unix seconds.
    pub fn clock_skew(&self, local: u64, remote: u64) {
        let seconds = |time| i64::try_from(time).unwrap_or(i64::MAX);
        self.skew.set(seconds(local).saturating_sub(seconds(remote)));
    }

    /// Updates the status file and the count of received bytes for a frame from the aggregator.
    pub fn received(&self, frame: &ToNode) {
        self.status_file.record_frame(frame);
        let bytes = match frame {
            ToNode::Secagg(secagg) => secagg.frame.len(),
            ToNode::StateChunk(chunk) => chunk.data.len(),
            ToNode::JobOffer(offer) => offer.manifest.len(),
            _ => 0,
        };
        self.received.inc_by(bytes as u64);
    }

    /// Passes the engine's outputs to the status file.
    pub fn record_outputs(&self, outputs: &[Output]) {
        self.status_file.record_outputs(outputs);
    }

    /// Records the duration and outputs of handling a frame.
    pub fn record_frame(&self, duration: Duration, outputs: &[Output]) {
        self.record_outputs(outputs);
        self.work_seconds.observe(duration.as_secs_f64());
        for output in outputs {
            match output {
                Output::Send(FromNode::Report(_)) => drop(self.given_up.inc()),
                Output::Upload { upload, .. } => {
                    // A clone shares the frames' memory.
                    let frames = upload.clone().into_frames();
                    self.sent.inc_by(frames.map(|frame| frame.len() as u64).sum());
                }
                Output::Send(FromNode::Secagg(frame)) => {
                    self.sent.inc_by(frame.frame.len() as u64);
                }
                Output::Persist(StateChange::State { .. }) => drop(self.certified.inc()),
                Output::Persist(StateChange::Checkpoint { conflict: Some(_), .. }) => {
                    self.conflicts.inc();
                }
                Output::Persist(StateChange::Ledger(entry))
                    if entry.kind == crate::budget_ledger::entry::CHARGED =>
                {
                    self.charges.inc();
                }
                _ => {}
            }
        }
    }

    /// Updates the job and budget metrics from the engine.
    pub fn observe_engine(&self, engine: &Engine) {
        self.status_file.observe_engine(engine);
        let mut observed = self.lock_observed();
        let jobs = engine.training_jobs();
        let names: Vec<_> = jobs.iter().map(|job| job.manifest().spec.name.clone()).collect();
        if names != observed.jobs {
            self.job.clear();
            self.progress.clear();
        }
        for (job, name) in jobs.iter().zip(&names) {
            let label = Job { job: name.clone(), job_name: name.clone() };
            self.job.get_or_create(&label).set(1);
            let share = f64::from(job.state().completed) / f64::from(job.plan().rounds.max(1));
            self.progress.get_or_create(&label).set(share);
        }
        observed.jobs = names;
        let (round, rounds) =
            engine.job().map_or((0, 0), |job| (job.state().completed, job.plan().rounds));
        self.round.set(round.into());
        self.rounds.set(rounds.into());
        // Converting to epsilon is slow, so do it only when the ledger has grown.
        // Add one, so that even an empty ledger differs from the initial value 0.
        let entries = engine.ledger().head().length + 1;
        if entries == observed.entries {
            return;
        }
        observed.entries = entries;
        let statuses: BTreeMap<&str, _> = engine
            .datasets()
            .filter_map(|name| Some((name, engine.ledger().status(name)?)))
            .collect();
        for (name, status) in statuses {
            let dataset = Dataset { dataset: name.to_owned() };
            self.share_left.get_or_create(&dataset).set(status.share_left);
            self.epsilon_left.get_or_create(&dataset).set(status.left);
            self.epsilon_spent.get_or_create(&dataset).set(status.spent);
            let periods = engine.ledger().period_budgets(name);
            let whole = DatasetPeriod { dataset: name.to_owned(), period: String::new() };
            if periods.is_empty() {
                self.period_share_left.get_or_create(&whole).set(status.share_left);
            } else {
                self.period_share_left.remove(&whole);
            }
            for (period, status) in periods {
                let labels = DatasetPeriod { dataset: name.to_owned(), period: period.to_string() };
                self.period_share_left.get_or_create(&labels).set(status.share_left);
            }
        }
    }

    fn lock_observed(&self) -> std::sync::MutexGuard<'_, LastObserved> {
        self.last_observed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the expiry time of the certificate on disk, in Unix seconds. The file is read on every call, because the
    /// certificate may have been renewed.
    fn certificate_expiry(&self) -> Option<i64> {
        let pem = std::fs::read_to_string(&self.chain).ok()?;
        let end = validity(&leaf_from_pem(&pem).ok()?).ok()?.not_after;
        i64::try_from(end.duration_since(UNIX_EPOCH).ok()?.as_secs()).ok()
    }
}

impl MonitoringSource for Metrics {
    fn metrics(&self) -> String {
        self.ready.set(MonitoringSource::ready(self).is_ok().into());
        self.not_after.set(self.certificate_expiry().unwrap_or(0));
        self.resident.set(gauge_value(tributary_process::resident_bytes()));
        self.set.encode_text()
    }

    fn ready(&self) -> Result<(), String> {
        let observed = self.lock_observed();
        match (self.connected.get() == 1, &observed.offline, &observed.no_policy) {
            (true, _, None) => Ok(()),
            (true, _, Some(problem)) => Err(problem.clone()),
            (false, Some(reason), _) => Err(format!("no session with the aggregator: {reason}")),
            (false, None, _) => Err("no session with the aggregator yet".into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{Federation, JOB};

    #[test]
    fn every_job_in_progress_is_shown_until_it_is_over() {
        let dir = tempfile::tempdir().unwrap();
        let metrics = Metrics::new(dir.path());
        let mut federation = Federation::new(JOB).with_two_training_slots().accepted();
        federation.change(|manifest| manifest.spec.name = "other".into());
        metrics.observe_engine(&federation.accepted().engines[0]);
        let text = metrics.metrics();
        for name in ["toy", "other"] {
            let labels = format!("{{job=\"{name}\",job_name=\"{name}\"}}");
            assert!(text.contains(&format!("tributary_node_job{labels} 1\n")), "{text}");
            assert!(text.contains(&format!("tributary_node_job_progress{labels} 0")), "{text}");
        }
        metrics.observe_engine(&Federation::new(JOB).engines[0]);
        assert!(!metrics.metrics().contains("job_name="));
    }

    #[test]
    fn metrics_and_readiness_follow_session_policy_and_frames() {
        let dir = tempfile::tempdir().unwrap();
        let metrics = Metrics::new(dir.path());
        assert!(metrics.ready().unwrap_err().contains("yet"));
        metrics.set_offline("connection refused");
        assert!(metrics.ready().unwrap_err().contains("connection refused"));
        let session = metrics.session();
        metrics.ready().unwrap();
        metrics.set_policy_problem(Some("no policy at x"));
        assert_eq!(metrics.ready().unwrap_err(), "no policy at x");
        assert!(metrics.metrics().contains("tributary_node_ready 0\n"));
        metrics.set_policy_problem(None);
        metrics.ready().unwrap();
        let federation = Federation::new(JOB);
        metrics.observe_engine(&federation.engines[0]);
        metrics.set_requests_waiting(2);
        metrics.record_frame(Duration::from_millis(30), &[Output::Send(FromNode::Heartbeat)]);
        let text = metrics.metrics();
        for line in [
            "tributary_node_ready 1",
            "tributary_node_connected 1",
            "tributary_node_sessions_total 1",
            "tributary_node_work_duration_seconds_count 1",
            "tributary_node_record_conflicts_total 0",
            "tributary_node_requests_waiting 2",
            "# EOF",
        ] {
            assert!(text.lines().any(|l| l == line), "{line} is not in:\n{text}");
        }
        let epsilon_left_prefix = "tributary_node_budget_epsilon_left{dataset=\"d\"} ";
        assert!(text.lines().any(|l| l.starts_with(epsilon_left_prefix)), "{text}");
        drop(session);
        assert!(metrics.ready().is_err());
    }
}
