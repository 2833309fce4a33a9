//! What is left of a training job that has failed or was cancelled: its last certified model, and the job that would
//! finish it. `tributary-job` derives that job; this module decides which kind it is, and which agencies remain.

use serde::{Deserialize, Serialize};
use tributary_coordinator::Snapshot;
use tributary_job::{Job, JobSpec, StartError};
use tributary_store::{JobState, Store, StoreError};
use tributary_transport::{Member, Role};

use crate::jobs::StoredJob;

/// The work that a failed job's privacy budget has paid for.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Recovery {
    /// The training rounds in the last certified model.
    pub trained_rounds: u32,
    /// The training rounds of the plan.
    pub planned_rounds: u32,
    /// The job that would finish the model, if there is one.
    pub continuation: Option<Remainder>,
    /// Why there is no `continuation`.
    pub obstacle: Option<String>,
}

/// The job that `tributary job continue` submits.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Remainder {
    /// Its training rounds.
    pub rounds: u32,
    /// The epsilon that it adds to the failed job's; absent without differential privacy, and with `plan_epsilon`.
    pub epsilon: Option<f64>,
    /// Present if it completes the failed job's plan: the epsilon of that whole plan.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan_epsilon: Option<f64>,
    /// The failed job's agencies that it omits.
    pub left_out: Vec<String>,
    /// Its job file. Only the failed job's submitter and operators receive it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job_file: Option<String>,
}

impl Recovery {
    /// Returns `None` unless `job` is a failed training job whose certified model is in the store.
    ///
    /// # Errors
    /// From the store.
    pub async fn load(store: &Store, job: &StoredJob) -> Result<Option<Self>, StoreError> {
        if job.state != JobState::Failed || job.archive.is_some() || job.is_known_query() {
            return Ok(None);
        }
        let snapshot = job.snapshot.as_deref().map(serde_json::from_slice::<Snapshot>);
        let Some(Ok(snapshot @ Snapshot { completed: 1.., .. })) = snapshot else {
            return Ok(None);
        };
        let Some(Ok(planned)) = job.manifest.as_deref().map(Job::from_canonical) else {
            return Ok(None);
        };
        if snapshot.completed <= planned.plan().first_round {
            return Ok(None);
        }
        let lost = lost_agencies(store, planned.spec()).await?;
        let derived = tokio::task::spawn_blocking(move || Self::new(&planned, &snapshot, &lost));
        Ok(derived.await.ok())
    }

    fn new(job: &Job, snapshot: &Snapshot, lost: &[String]) -> Self {
        let continuation = choose_continuation(job, snapshot, lost);
        Self {
            trained_rounds: job.plan().schedule.training_rounds_in(snapshot.completed),
            planned_rounds: job.spec().training.rounds,
            obstacle: continuation.as_ref().err().map(|error| error.0.clone()),
            continuation: continuation.ok(),
        }
    }

    /// Removes the job file unless `viewer` submitted `job` or is an operator. `None` is the aggregator's own machine.
    #[must_use]
    pub fn for_viewer(mut self, job: &StoredJob, viewer: Option<&Member>) -> Self {
        let may_continue = viewer.is_none_or(|viewer| {
            matches!(viewer, Member::Person(Role::Operator, _))
                || job.submitter == viewer.to_string()
        });
        if let Some(remainder) = self.continuation.as_mut().filter(|_| !may_continue) {
            remainder.job_file = None;
        }
        self
    }

    /// Offers the model of the job `id`.
    pub fn describe_model(&self, id: &str) -> String {
        format!(
            "`tributary model export {id} --out model.safetensors` exports the model after {} of {} training rounds",
            self.trained_rounds, self.planned_rounds
        )
    }

    /// Offers the command that continues the job `id`, or explains why there is none.
    pub fn describe_remainder(&self, id: &str) -> String {
        match &self.continuation {
            Some(remainder) => {
                format!("`tributary job continue {id}` trains {}", remainder.describe())
            }
            None => format!(
                "the job cannot be continued: {}",
                self.obstacle.as_deref().unwrap_or_default()
            ),
        }
    }

    /// Offers both the model and the remainder.
    pub fn describe(&self, id: &str) -> String {
        format!("{}; {}", self.describe_model(id), self.describe_remainder(id))
    }
}

impl Remainder {
    fn new(failed: &Job, mut spec: JobSpec, left_out: &[String]) -> Result<Self, StartError> {
        tributary_job::continue_without(&mut spec, left_out)?;
        let (epsilon, plan_epsilon) = match spec.continuation {
            Some(_) => (None, failed.plan_epsilon()?),
            None => (spec.privacy.epsilon, None),
        };
        let rounds =
            spec.training.rounds - failed.plan().schedule.training_rounds_in(spec.first_round());
        Ok(Self {
            rounds,
            epsilon,
            plan_epsilon,
            left_out: left_out.to_vec(),
            job_file: spec.to_full_toml().ok(),
        })
    }

    /// Describes the rounds, the epsilon and the omitted agencies.
    pub fn describe(&self) -> String {
        let mut text = format!("the remaining {} rounds", self.rounds);
        text.extend(
            self.epsilon.map(|epsilon| format!(" with the remaining epsilon of {epsilon}")),
        );
        text.extend(self.plan_epsilon.map(|epsilon| {
            format!(" and completes the plan, whose total epsilon is {epsilon:.3}")
        }));
        if !self.left_out.is_empty() {
            text += &format!(", without {}", self.left_out.join(", "));
        }
        text
    }
}

/// Returns the job that finishes a model with the least noise within the planned epsilon. If records may have changed sides,
/// completing the plan exceeds that epsilon, and is the last resort.
fn choose_continuation(
    job: &Job,
    snapshot: &Snapshot,
    lost: &[String],
) -> Result<Remainder, StartError> {
    let may_change_sides = job.spec().needs_unchanged_tables(job.version());
    let rest_of_plan = || {
        let failed_attempts = snapshot.spent.saturating_sub(snapshot.completed);
        let has_releases =
            job.plan().max_empty_rounds > 0 || failed_attempts <= job.spare_attempts();
        Remainder::new(
            job,
            job.continuation(snapshot.completed).ok().filter(|_| has_releases)?,
            lost,
        )
        .ok()
    };
    let rest_of_epsilon = || {
        let mut spec = job.remainder(snapshot.completed)?;
        if may_change_sides {
            spec.allow_changing_tables();
        }
        Remainder::new(job, spec, lost)
    };
    if may_change_sides {
        rest_of_epsilon().or_else(|error| rest_of_plan().ok_or(error))
    } else {
        rest_of_plan().map_or_else(rest_of_epsilon, Ok)
    }
}

/// Returns the job's agencies that have been revoked, or have withdrawn its dataset.
async fn lost_agencies(store: &Store, spec: &JobSpec) -> Result<Vec<String>, StoreError> {
    let (enrolled, withdrawals) = (store.agencies().await?, store.withdrawals().await?);
    let is_lost = |name: &&String| {
        enrolled.iter().any(|agency| agency.name == **name && agency.revoked_at.is_some())
            || withdrawals.iter().any(|one| one.agency == **name && one.dataset == spec.dataset)
    };
    Ok(spec.agencies.iter().filter(is_lost).cloned().collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tributary_job::Manifest;
    use tributary_job::WrittenJob;

    use super::*;
    use crate::fixtures::jobs::manifest;

    /// Returns the recovery of a job of 40 training rounds and an evaluation, which its first agency has left.
    fn recovery(version: u32, completed: u32) -> Recovery {
        let text = include_str!("../../../../simulations/scenarios/toy-job.toml");
        let plain = Manifest::from_canonical(&manifest(JobSpec::from_toml(text).unwrap())).unwrap();
        let mut spec = WrittenJob::from_toml(&format!("{text}\n[evaluation]\n")).unwrap();
        spec.choose_rounds(40);
        // Up to version 15, a job without a key divided its budget as one with a key does.
        spec.data.key_column = (version <= 15).then(|| "id".to_owned());
        let mut spec = spec.resolve(&[1000; 5]);
        (spec.data.key_column, spec.data.canonical_split) = (None, None);
        let job = Job::new(Manifest { version, spec, ..plain }).unwrap();
        let snapshot = json!({
            "epoch": 1, "epoch_members": [], "completed": completed, "next_attempt": 0, "spent": completed,
            "head": tributary_ledger::Head::default(), "excluded": { "0": "its study has expired" },
        });
        Recovery::new(&job, &serde_json::from_value(snapshot).unwrap(), &[])
    }

    fn next_job(recovery: &Recovery) -> (Remainder, JobSpec) {
        let next = recovery.continuation.as_ref().unwrap();
        (next.clone(), JobSpec::from_toml(next.job_file.as_ref().unwrap()).unwrap())
    }

    #[test]
    fn the_plan_is_completed_at_every_agency() {
        let (next, spec) = next_job(&recovery(16, 21));
        assert_eq!((next.rounds, spec.first_round(), spec.agencies.len()), (20, 21, 5));
        assert!((1.9..=2.0).contains(&next.plan_epsilon.unwrap()));
    }

    #[test]
    fn records_that_may_have_changed_sides_count_for_both_parts() {
        let (next, spec) = next_job(&recovery(15, 21));
        assert!(next.epsilon.unwrap() < 1.0 && spec.continuation.is_none());
        // Only the evaluation is left.
        let (next, _) = next_job(&recovery(15, 41));
        assert!(next.rounds == 0 && next.plan_epsilon.unwrap() > 2.2, "{next:?}");
    }
}
