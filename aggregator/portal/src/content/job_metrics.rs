//! A job's privacy cost and model quality so far, from its plan, log and published sums.

use std::collections::{BTreeMap, BTreeSet};

use tributary_control_plane::jobs::StoredJob;
use tributary_control_plane::models::lineage::sources;
use tributary_control_plane::models::published_sums;
use tributary_control_plane::submission;
use tributary_dp::Epsilon;
use tributary_job::EvaluationPoint;
use tributary_job::source::Withheld;
use tributary_job::{Operation, Plan};
use tributary_store::Store;

use super::job_log_cache::{JobLogCache, VerifiedLog};

/// The metrics on a job's page.
#[derive(Debug, Default)]
pub struct JobMetrics {
    /// The maximum epsilon that this job can spend, including all spare attempts (the retries that the plan allows).
    /// `None` for a job without noise.
    pub reserved: Option<Epsilon>,
    /// The guarantee of all stages of the job's model, if it has several.
    pub model_total: Option<String>,
    /// This job's cumulative epsilon after each logged round.
    pub spent: Vec<f64>,
    /// The evaluation results.
    pub evaluations: Vec<EvaluationPoint>,
    /// Warnings about rows that were left out or changed, columns without a measurable variance, counts that may have
    /// been clamped to the maximum that one agency can contribute, and rounds that left the model unchanged.
    pub remarks: BTreeSet<String>,
    /// The account of the agencies' rows, as one line.
    pub rows: Option<String>,
    /// The number of sums to which each agency has contributed.
    pub rounds_by_agency: BTreeMap<String, u32>,
}

impl JobMetrics {
    /// Keeps only what describes the job's progress and cost, and nothing that was computed from records.
    pub fn without_results(self) -> Self {
        let Self { reserved, model_total, spent, rounds_by_agency, .. } = self;
        Self { reserved, model_total, spent, rounds_by_agency, ..Self::default() }
    }

    /// Loads a job's current metrics. Before the job has a manifest, only the planned cost is available.
    ///
    /// # Errors
    /// Fails if the job's stored data cannot be read or parsed.
    pub async fn load(
        store: &Store,
        job_logs: &JobLogCache,
        job: &StoredJob,
    ) -> anyhow::Result<Self> {
        tributary_control_plane::jobs::archived::check_not_archived(job)?;
        let Some(manifest) = &job.manifest else {
            return Self::planned(&submission::provisional_plan(
                job.spec()?,
                job.from_job.is_some(),
            )?);
        };
        let planned = tributary_job::Job::from_canonical(manifest)?;
        let plan = planned.plan();
        // Skip training sums, which are as large as the model and yield no remarks, and fairness sums, which not every
        // viewer of the job may see.
        let is_selected = |kind: Operation| !kind.is_training() && !kind.compares_groups();
        let sums = published_sums::load_sums(store, &job.id, plan, is_selected).await?;
        let metrics = |VerifiedLog { reader, spent, .. }: &VerifiedLog| {
            let rounds = reader.log().rounds.iter().map(|one| &one.entry);
            let summands: BTreeMap<u32, _> =
                rounds.map(|entry| (entry.round, entry.summands())).collect();
            let remarks = |(round, sum): &(u32, Vec<u8>)| {
                let operation = plan.operation(*round)?;
                Some(operation.remarks(
                    planned.spec(),
                    &operation.unpack(sum)?,
                    *summands.get(round)?,
                ))
            };
            let rounds = &reader.log().rounds;
            let mut rounds_by_agency: BTreeMap<&str, u32> = BTreeMap::new();
            for agency in rounds.iter().flat_map(|one| &one.entry.survivors) {
                *rounds_by_agency.entry(agency).or_default() += 1;
            }
            let empty_rounds = reader.log().remark_on_empty_rounds(plan);
            let unusual_rounds =
                empty_rounds.into_iter().chain(reader.log().remark_on_lost_rounds());
            Self {
                spent: spent.clone(),
                remarks: sums.iter().filter_map(remarks).flatten().chain(unusual_rounds).collect(),
                rounds_by_agency: rounds_by_agency
                    .into_iter()
                    .map(|(name, n)| (name.to_owned(), n))
                    .collect(),
                ..Self::default()
            }
        };
        let mut from_job_log = job_logs.with_log(store, (&job.id, &planned), metrics).await?;
        let rows = published_sums::counted_rows(store, &job.id, &planned).await?;
        from_job_log.remarks.extend(rows.warnings);
        from_job_log.remarks.extend(planned.spec().first_rows_warning());
        let note = planned.spec().uncounted_rows_note().map(str::to_owned);
        let when = planned.row_account_note().map(|note| format!(" {note}")).unwrap_or_default();
        from_job_log.rows = rows.account.map(|account| account.summary() + &when).or(note);
        if job.state == tributary_store::JobState::Done {
            from_job_log
                .remarks
                .extend(published_sums::mean_warning(store, &job.id, &planned).await?);
        }
        from_job_log.remarks.extend(sources::withheld_warnings(store, job).await?);
        let changes = sources::load_changes(store, &job.id).await?;
        let sums = sums.iter().map(|(round, sum)| (*round, &sum[..]));
        let sums = Withheld::reportable_sums(&planned, &changes, sums);
        let reserved = plan.epsilon()?;
        let model_total = planned.model_total()?.map(|total| total.to_string());
        Ok(Self {
            reserved,
            model_total,
            evaluations: planned.evaluation_points(sums),
            ..from_job_log
        })
    }

    fn planned(plan: &Plan) -> anyhow::Result<Self> {
        Ok(Self { reserved: plan.epsilon()?, ..Self::default() })
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use tributary_job::JobSpec;

    use super::*;
    use crate::fixtures::jobs::manifest;
    use serde_json::{Value, json};
    use tributary_coordinator::record::{KIND_EPOCH, KIND_MANIFEST, KIND_ROUND};
    use tributary_ledger::Chain;
    use tributary_secagg::Identity;
    use tributary_store::{CertifiedState, Commit, JobState, Store};

    const JOB: &str = include_str!("../../../../simulations/scenarios/toy-job.toml");

    /// Adds a queued job.
    pub(crate) async fn add_queued_job(store: &Store, id: &str) {
        store.submit(id, "toy", JOB, "researcher/ada", 1, None).await.unwrap();
    }

    /// Adds a job with two certified rounds.
    pub(crate) async fn add_started_job(store: &Store, id: &str, state: JobState) {
        add_job(store, id, state, JobSpec::from_toml(JOB).unwrap()).await;
    }

    /// Adds a finished job on the weights of an equal job, and returns the epsilon of either.
    pub(crate) async fn add_second_stage(store: &Store, id: &str) -> f64 {
        let mut spec = JobSpec::from_toml(JOB).unwrap();
        let first = tributary_job::Job::from_canonical(&manifest(spec.clone())).unwrap();
        spec.base_stages = first.stages().unwrap();
        add_job(store, id, JobState::Done, spec).await;
        first.plan().epsilon().unwrap().unwrap().epsilon
    }

    async fn add_job(store: &Store, id: &str, state: JobState, spec: JobSpec) {
        add_queued_job(store, id).await;
        let key = Identity::generate().unwrap();
        let manifest = manifest(spec);
        // Replace the fixture's placeholder aggregator key with the key that signs the job log.
        let manifest = manifest.replace(&"63".repeat(32), &key.verifying_key().to_string());
        let bytes = tributary_job::Job::from_canonical(&manifest).unwrap().initial_state().encode();
        let round = |round: u32| {
            json!({"round": round, "attempt": 0, "operation": "", "cohort": [], "survivors": [],
                "dropped": [], "ctx": "", "sum_root": "", "state_hash": "", "certificate": "",
                "bytes_up": 0, "millis": 0})
        };
        let manifest_json: Value = serde_json::from_str(&manifest).unwrap();
        let epoch = json!({"epoch": 1, "transcript": "00", "coin": "00"});
        let entries = [
            (KIND_MANIFEST, manifest_json),
            (KIND_EPOCH, epoch),
            (KIND_ROUND, round(0)),
            (KIND_ROUND, round(1)),
        ];
        let mut chain = Chain::new();
        let lines = entries.into_iter().map(|(kind, body)| {
            let entry = chain.append("2026-01-01T00:00:00Z", kind, body, |bytes| key.sign(bytes));
            let entry = entry.unwrap();
            (entry.sequence, entry.to_line().unwrap())
        });
        let commit = Commit {
            state: Some((state, String::new())),
            manifest: Some(manifest),
            log_entries: lines.collect(),
            certified: Some(CertifiedState { round: 1, bytes, certificate: vec![3] }),
            ..Commit::default()
        };
        store.commit(id, &commit).await.unwrap();
    }

    /// Publishes a statistics sum in which every column has zero variance, for a job from `add_started_job`.
    pub(crate) async fn publish_zero_variance_sum(store: &Store, id: &str) {
        let manifest = store.job(id).await.unwrap().unwrap().manifest.unwrap();
        let planned = tributary_job::Job::from_canonical(&manifest).unwrap();
        let operation = planned.plan().operation(0).unwrap();
        let sum = operation.pack(&operation.to_lanes(&vec![0; operation.vector_len as usize]));
        store.commit(id, &Commit { sum: Some((0, sum)), ..Commit::default() }).await.unwrap();
    }

    #[tokio::test]
    async fn metrics_show_reserved_and_spent_epsilon() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir.path().join("a.db")).await.unwrap();
        add_queued_job(&store, "waits").await;
        add_started_job(&store, "runs", JobState::Training).await;
        let metrics = async |id: &str| {
            let job = store.job(id).await.unwrap().unwrap();
            JobMetrics::load(&store, &JobLogCache::default(), &StoredJob::new(job)).await.unwrap()
        };
        let (queued, started) = (metrics("waits").await, metrics("runs").await);
        assert!(queued.spent.is_empty() && queued.reserved.unwrap().epsilon <= 2.0);
        let (spent, reserved) = (&started.spent, started.reserved.unwrap().epsilon);
        assert_eq!(spent.len(), 2);
        assert!(0.0 < spent[0] && spent[0] < spent[1] && spent[1] < reserved, "{spent:?}");
    }
}
