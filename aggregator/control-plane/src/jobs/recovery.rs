//! What is left of a training job that has failed or was cancelled: its last certified model, and the job that would
//! finish it. `tributary-job` derives that job; this module decides which agencies remain.

use serde::{Deserialize, Serialize};
use tributary_coordinator::Snapshot;
use tributary_job::{Job, JobSpec};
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
    pub remainder: Option<Remainder>,
    /// Why there is no such job.
    pub obstacle: Option<String>,
}

/// The job that `tributary job continue` submits.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Remainder {
    /// Its training rounds.
    pub rounds: u32,
    /// Its epsilon; absent without differential privacy.
    pub epsilon: Option<f64>,
    /// The failed job's agencies that it omits, because they left that job, were revoked or withdrew the dataset.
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
        let left_out = lost_agencies(store, planned.spec(), &snapshot).await?;
        let derived =
            tokio::task::spawn_blocking(move || Self::new(&planned, snapshot.completed, left_out));
        Ok(derived.await.ok())
    }

    fn new(job: &Job, completed: u32, left_out: Vec<String>) -> Self {
        let remainder = job.remainder(completed).and_then(|mut spec| {
            spec.continue_without(&left_out)?;
            let (rounds, epsilon) = (spec.training.rounds, spec.privacy.epsilon);
            Ok(Remainder { rounds, epsilon, left_out, job_file: spec.to_full_toml().ok() })
        });
        Self {
            trained_rounds: job.plan().schedule.training_rounds_in(completed),
            planned_rounds: job.spec().training.rounds,
            obstacle: remainder.as_ref().err().map(|error| error.0.clone()),
            remainder: remainder.ok(),
        }
    }

    /// Removes the job file unless `viewer` submitted `job` or is an operator. `None` is the aggregator's own machine.
    #[must_use]
    pub fn for_viewer(mut self, job: &StoredJob, viewer: Option<&Member>) -> Self {
        let may_continue = viewer.is_none_or(|viewer| {
            matches!(viewer, Member::Person(Role::Operator, _))
                || job.submitter == viewer.to_string()
        });
        if let Some(remainder) = self.remainder.as_mut().filter(|_| !may_continue) {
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
        match &self.remainder {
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
    /// Describes the rounds, the epsilon and the omitted agencies.
    pub fn describe(&self) -> String {
        let mut text = format!("the remaining {} rounds", self.rounds);
        text.extend(
            self.epsilon.map(|epsilon| format!(" with the remaining epsilon of {epsilon}")),
        );
        if !self.left_out.is_empty() {
            text += &format!(", without {}", self.left_out.join(", "));
        }
        text
    }
}

/// Returns the job's agencies that were excluded from it, have been revoked, or have withdrawn its dataset.
async fn lost_agencies(
    store: &Store,
    spec: &JobSpec,
    snapshot: &Snapshot,
) -> Result<Vec<String>, StoreError> {
    let (enrolled, withdrawals) = (store.agencies().await?, store.withdrawals().await?);
    let is_lost = |(index, name): &(u16, &String)| {
        snapshot.excluded.contains_key(index)
            || enrolled.iter().any(|agency| agency.name == **name && agency.revoked_at.is_some())
            || withdrawals.iter().any(|one| one.agency == **name && one.dataset == spec.dataset)
    };
    Ok((0..).zip(&spec.agencies).filter(is_lost).map(|(_, name)| name.clone()).collect())
}
