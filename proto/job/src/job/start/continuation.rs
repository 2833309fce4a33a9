//! Continuations: jobs that complete the plan of an interrupted job.
//!
//! A continuation has that job's settings, schedule and round numbers, and starts from its whole certified state. Each node's
//! budget ledger limits all jobs of a plan to the releases of the first. If none of the later releases reveals more than the
//! one that it replaces, the jobs together are one run of that plan and have its epsilon, wherever it was interrupted.
//! Otherwise their epsilons add up like those of any stages. This module does no I/O.

use tributary_dp::{JobPrivacy, Part, ReleaseSeries};

use super::StartError;
use crate::job::Job;
use crate::manifest::Manifest;
use crate::model::recounts::Recounts;
use crate::model::state::ModelState;
use crate::plan::{OperationPlan, Plan, PlanError};
use crate::round_kinds::{Versions, stored_sums};
use crate::spec::stage::Continuation;
use crate::spec::{JobSpec, SecureAggregationSpec};
use crate::version::Version;

/// The rounding error of dividing the same noise among another number of agencies. The accountant rounds the noise down by
/// more than this.
const NOISE_ROUNDING: f64 = 12.0 * f64::EPSILON;

impl Job {
    /// Returns the job that runs this job's rounds from `completed` on, at the same agencies.
    ///
    /// # Errors
    /// If no other job can run those rounds as they were planned.
    pub fn continuation(&self, completed: u32) -> Result<JobSpec, StartError> {
        self.continuation_under(Version::NEWEST, completed)
    }

    fn continuation_under(&self, version: Version, completed: u32) -> Result<JobSpec, StartError> {
        let (old, plan) = (self.spec(), self.plan());
        let refuse = |problem: &str| Err(StartError(problem.to_owned()));
        let Some(release) = plan.main().release().filter(|_| plan.main().operation.is_training())
        else {
            return refuse("it has no plan of differentially private training");
        };
        if plan.personal.is_some() || old.training.local.is_some_and(|local| local.scaffold) {
            return refuse("a part of its state was kept only at the agencies");
        }
        if completed <= plan.first_round || completed >= plan.rounds {
            return refuse("it has run none or all of its rounds");
        }
        let kept = old.continuation.unwrap_or(Continuation {
            had_start: self.manifest().start.is_some(),
            agencies: old.agencies.len(),
            declared_records: self.declared_records(),
            noise_multiplier: release.parameters.noise_multiplier,
            count_noise: release.parameters.count_noise,
            selection_noise: plan.rules.map(|rules| rules.sigma),
        });
        let mut spec = JobSpec {
            continuation: Some(kept),
            from_round: Some(completed),
            from_job: old.from_job.as_ref().map(|_| self.hash().to_string()),
            ..old.clone()
        };
        spec.keep_attempts_of(self.version());
        let new = self.plan_continuation(&spec, &declared(self.manifest()), version)?;
        let shape = |planned: &OperationPlan| {
            (planned.operation, planned.vector_len, planned.attempts, planned.groups_texts(old))
        };
        if !new.releases().map(shape).eq(plan.releases().map(shape)) {
            return refuse("its manifest version plans other rounds than the current one");
        }
        Ok(spec)
    }

    /// Returns the version under which a continuation of the version `later` reads this job's statistics, if that is another.
    pub(super) fn statistics_version_for(&self, later: Version) -> Option<Version> {
        let statistics = self.plan().statistics()?;
        Some(statistics.version).filter(|own| *own != later && later.keeps_statistics_version())
    }

    fn plan_continuation(
        &self,
        spec: &JobSpec,
        declared: &[u64],
        version: Version,
    ) -> Result<Plan, PlanError> {
        let statistics = self.statistics_version_for(version).unwrap_or(version);
        Plan::under(Versions { job: version, statistics }, spec, declared, true)
    }

    /// Returns the plan of the continuation `new`, whose `start` need not be set yet.
    fn plan_of(&self, new: &Manifest) -> Result<Plan, PlanError> {
        self.plan_continuation(&new.spec, &declared(new), new.version()?)
    }

    /// Checks that `new`, a job of this `version`, completes this job's plan, if it claims to. It may have another study, fewer
    /// agencies and other thresholds.
    ///
    /// # Errors
    /// If any other setting differs.
    pub fn check_completed_by(&self, new: &JobSpec, version: Version) -> Result<(), StartError> {
        if new.continuation.is_none() {
            return Ok(());
        }
        let mut expected = self.continuation_under(version, new.first_round())?;
        expected.agencies.retain(|agency| new.agencies.contains(agency));
        expected.study.clone_from(&new.study);
        expected.base_stages.clone_from(&new.base_stages);
        let SecureAggregationSpec { corrupt_fraction, dropout_fraction, min_survivors, .. } =
            new.secure_aggregation;
        expected.secure_aggregation = SecureAggregationSpec {
            corrupt_fraction,
            dropout_fraction,
            min_survivors,
            ..expected.secure_aggregation
        };
        if expected == *new {
            return Ok(());
        }
        Err(StartError(
            "a job that completes its plan must have its settings: use `tributary job continue`"
                .to_owned(),
        ))
    }

    /// Returns the epsilon of this job, of those whose plan it shares and of any continuation that reveals no more than
    /// planned; `None` without noise.
    ///
    /// # Errors
    /// If the privacy accountant fails.
    pub fn plan_epsilon(&self) -> Result<Option<f64>, PlanError> {
        let earlier =
            self.manifest().start.as_ref().and_then(|start| start.stages.last()?.plan_epsilon);
        let (None, Some(mut privacy)) = (earlier, self.plan().privacy.clone()) else {
            return Ok(earlier);
        };
        // A continuation may read a changed table, in which a record without a key has changed sides.
        if self.spec().needs_unchanged_tables(self.version()) {
            privacy
                .others
                .iter_mut()
                .chain([&mut privacy.main])
                .for_each(|series| series.part = Part::All);
        }
        Ok(Some(privacy.epsilon()?.epsilon))
    }

    /// Returns [`Self::plan_epsilon`] if it covers the job `new`.
    pub(super) fn epsilon_shared_with(&self, new: &Manifest) -> Result<Option<f64>, StartError> {
        if new.spec.continuation.is_none() {
            return Ok(None);
        }
        let later = self.plan_of(new)?.privacy;
        let is_covered = self.plan().privacy.as_ref().zip(later).is_some_and(|(planned, later)| {
            later.releases().all(|series| is_covered_by(series, planned))
        });
        Ok(self.plan_epsilon()?.filter(|_| is_covered))
    }

    /// Converts this job's certified state into the first state of its continuation `new`.
    pub(super) fn hand_over(
        &self,
        mut state: ModelState,
        new: &Manifest,
    ) -> Result<ModelState, StartError> {
        let plan = self.plan_of(new)?;
        // The scale of a stored sum depends on the roster if a table is very large.
        for (kind, sum) in stored_sums(&plan, &mut state) {
            let Some((before, after)) =
                self.plan().for_operation(kind).zip(plan.for_operation(kind))
            else {
                continue;
            };
            let factor =
                (after.scale() * after.sampling_rate()) / (before.scale() * before.sampling_rate());
            sum.iter_mut().for_each(|value| *value = (*value as f64 * factor).round() as i64);
            if (kind.is_evaluation() || kind.compares_groups())
                && after.from_lanes(&after.to_lanes(sum)) != *sum
            {
                return Err(unusable_state(
                    "the remaining agencies have too few of the evaluated records",
                ));
            }
        }
        if new.roster.len() != self.manifest().roster.len() {
            let counts = state.recounts.as_deref().and_then(Recounts::decode);
            state.recounts = counts.map(|counts| counts.without_counts().encode());
        }
        plan.check_evaluations(&state)
            .and_then(|()| plan.check_fairness(&state))
            .map_err(unusable_state)?;
        Ok(state)
    }
}

impl From<PlanError> for StartError {
    fn from(error: PlanError) -> Self {
        Self(error.to_string())
    }
}

/// Whether a release has at least the noise, and at most the sampling rate, of the planned one of its kind.
fn is_covered_by(series: &ReleaseSeries, planned: &JobPrivacy) -> bool {
    let planned =
        planned.release(&series.kind).and_then(|planned| planned.release.continuous().ok());
    planned.zip(series.release.continuous().ok()).is_some_and(|(planned, own)| {
        own.sampling_rate <= planned.sampling_rate
            && own.noise_multiplier >= planned.noise_multiplier * (1.0 - NOISE_ROUNDING)
    })
}

fn declared(manifest: &Manifest) -> Vec<u64> {
    manifest.roster.iter().map(|entry| entry.declared_records).collect()
}

fn unusable_state(problem: impl std::fmt::Display) -> StartError {
    StartError(format!(
        "its plan cannot be completed ({problem}): use `tributary job submit --from-job`"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::WrittenJob;
    use crate::manifest::{MANIFEST_VERSION, Start};
    use crate::plan::tests::{JOB, charged, manifest};
    use crate::spec::stage::totals_by_dataset;

    fn job(text: &str, records: [u64; 5]) -> Job {
        let mut manifest = manifest(text);
        manifest
            .roster
            .iter_mut()
            .zip(records)
            .for_each(|(entry, count)| entry.declared_records = count);
        manifest.spec = WrittenJob::from_toml(text).unwrap().resolve(&records);
        Job::new(manifest).unwrap()
    }

    /// Returns the continuation at the first `agencies` agencies. Its settings pass through a job file.
    fn continued(old: &Job, completed: u32, agencies: usize) -> Job {
        let file = old.continuation(completed).unwrap().to_full_toml().unwrap();
        let spec = JobSpec::from_toml(&file).unwrap();
        let mut new = Manifest { version: MANIFEST_VERSION, spec, ..old.manifest().clone() };
        crate::continue_without(&mut new.spec, &old.spec().agencies[agencies..]).unwrap();
        new.roster.truncate(agencies);
        new.spec = WrittenJob::from(new.spec.clone()).resolve(&declared(&new));
        crate::check_continuation(old.manifest(), &new.spec).unwrap();
        old.check_completed_by(&new.spec, Version::NEWEST).unwrap();
        let start = Start::new(old.hash().to_string(), "ab".repeat(32));
        new.start = Some(super::super::stages::with_stages_of(start, old, &new).unwrap());
        Job::new(new).unwrap()
    }

    /// Applies arbitrary sums up to the round `end`.
    fn run(job: &Job, mut state: ModelState, end: u32) -> ModelState {
        while let Some(next) = job.plan().next(&state).filter(|_| state.completed < end) {
            let sum: Vec<i64> = (0..next.vector_len)
                .map(|i| i64::from((i + state.completed) * 7919 % 5000))
                .collect();
            state = job.apply(&state, &sum, job.spec().agencies.len()).unwrap();
        }
        state
    }

    fn total(job: &Job) -> (f64, f64) {
        job.model_total()
            .unwrap()
            .unwrap()
            .guarantee()
            .map(|total| (total.epsilon, total.delta))
            .unwrap()
    }

    #[test]
    fn a_continued_plan_keeps_its_model_noise_and_epsilon() {
        let network = JOB.replace("rounds = 10", "rounds = 40").replace("clip_norm = 1.0\n", "")
            + "\n[evaluation]\n";
        let number = network.replace("positive = \"1\", negative = \"0\"", "min = 0.0, max = 9.0");
        let trees = network.replace("family = \"mlp\"\nhidden = [4]", "family = \"trees\"");
        let curve = format!("{network}every = 8\nkeep = \"best\"\n");
        for text in [&network, &number, &trees, &curve] {
            let first = job(text, [1000; 5]);
            let (planned, last) =
                (first.plan().epsilon().unwrap().unwrap(), first.plan().rounds - 1);
            let (second, state) =
                (continued(&first, 12, 5), run(&first, first.initial_state(), 12));
            assert_eq!(second.plan().main(), first.plan().main());
            let trained = first.plan().schedule.training_rounds_in(12);
            assert_eq!(
                ["statistics", "training"].map(|kind| charged(second.plan(), kind)),
                [0, 40 - trained]
            );
            let later =
                run(&second, first.hand_over(state.clone(), second.manifest()).unwrap(), last);
            assert_eq!(later, run(&first, state, last), "{text}");
            let third = continued(&second, last, 3);
            second.hand_over(later, third.manifest()).unwrap();
            assert_eq!(
                [total(&second), total(&third)],
                [(planned.epsilon, planned.delta); 2],
                "{text}"
            );
            for group in totals_by_dataset(&third.stages().unwrap()) {
                assert_eq!(group.composed.guarantee().unwrap().epsilon, planned.epsilon);
            }
        }
    }

    #[test]
    fn a_job_of_an_earlier_version_is_completed_with_its_rounds_noise_and_row_account() {
        let targets = "label = { targets = [{ column = \"y\", positive = \"1\" }, { column = \"z\", positive = \"1\" }] }";
        let text =
            JOB.replace("label = { column = \"y\", positive = \"1\", negative = \"0\" }", targets);
        let current = job(&format!("{text}\n[evaluation]\n"), [1000; 5]);
        let statistics_len = |job: &Job| job.plan().operation(0).unwrap().vector_len;
        for version in 16..MANIFEST_VERSION {
            let first = Job::new(Manifest { version, ..current.manifest().clone() }).unwrap();
            assert_eq!(statistics_len(&first) == statistics_len(&current), version >= 18);
            let second = continued(&first, 4, 5);
            let third = continued(&second, 7, 5);
            let (planned, rounds) = (first.plan().epsilon().unwrap().unwrap(), first.plan().rounds);
            let state = run(&first, first.initial_state(), 4);
            let whole = run(&first, state.clone(), rounds);
            let state = run(&second, first.hand_over(state, second.manifest()).unwrap(), 7);
            let state = run(&third, second.hand_over(state, third.manifest()).unwrap(), rounds);
            assert_eq!(state, whole);
            assert_eq!(third.plan().main().release(), first.plan().main().release());
            assert_eq!(total(&third), (planned.epsilon, planned.delta));
            let account = |job: &Job| job.plan().row_account(job.spec(), &state).unwrap();
            assert_eq!(account(&third), account(&first));

            let mut forged = second.manifest().clone();
            forged.start.as_mut().unwrap().statistics_version = None;
            assert!(
                super::super::stages::check_stages(forged.start.as_ref().unwrap(), &first, &forged)
                    .is_err()
            );
        }
    }

    #[test]
    fn epsilons_add_up_if_a_later_release_reveals_more_than_planned() {
        // Without the largest table, the evaluation no longer samples.
        let text = format!("{JOB}\n[evaluation]\nnoise_multiplier = 8.0\n");
        let second = continued(&job(&text, [1000, 1000, 1000, 1000, 4 << 20]), 5, 4);
        let sum = second
            .stages()
            .unwrap()
            .iter()
            .map(|stage| stage.guarantee.as_ref().unwrap().epsilon)
            .sum();
        assert_eq!(total(&second), (sum, 2e-6));
    }

    #[test]
    fn a_continuation_cannot_change_the_plan() {
        let first = job(JOB, [1000; 5]);
        let changes: [fn(&mut JobSpec); 5] = [
            |spec| spec.continuation.as_mut().unwrap().noise_multiplier *= 0.9,
            |spec| spec.training.rounds += 1,
            |spec| spec.data.key_column = Some("id".into()),
            |spec| spec.agencies.push("f".into()),
            |spec| spec.secure_aggregation.reserve_spare_attempts = true,
        ];
        for change in changes {
            let mut spec =
                JobSpec { study: Some("ab".repeat(32)), ..first.continuation(5).unwrap() };
            first.check_completed_by(&spec, Version::NEWEST).unwrap();
            change(&mut spec);
            assert!(first.check_completed_by(&spec, Version::NEWEST).is_err(), "{spec:?}");
        }
    }
}
