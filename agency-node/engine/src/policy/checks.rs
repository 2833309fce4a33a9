//! The policy's checks of a job, by subject. The node refuses a job for the first check that fails, and a data steward
//! sees the outcome of each.

use tributary_dp::Unit;
use tributary_job::{Job, Operation};
use tributary_wire::session::{RefusalCode, RefusalDetail};

use super::{Policy, Refusal};

/// From this value on, a policy's `min_manifest_version` requires `data.secret_split`.
const FIRST_VERSION_WITH_SECRET_SPLIT: u32 = 15;

/// A group of the policy's rules.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PolicyCheck {
    /// The dataset is open to jobs, and the job has a project if the policy requires one.
    Dataset,
    /// The privacy mode and the secrecy of the split.
    Mode,
    /// The model family and the kinds of release.
    Computation,
    /// The limits on parameters, rounds, sums, memory and disk.
    Size,
    /// Analyses that need explicit permission, and the column that identifies a person.
    Disclosure,
    /// The agencies in a sum and the tolerated colluders.
    Agencies,
    /// Epsilon and delta.
    Cost,
}

impl PolicyCheck {
    /// All checks, in the order in which the node applies them.
    pub const ALL: [Self; 7] = [
        Self::Dataset,
        Self::Mode,
        Self::Computation,
        Self::Size,
        Self::Disclosure,
        Self::Agencies,
        Self::Cost,
    ];
}

impl Policy {
    /// Checks a job against the policy of `agency`.
    ///
    /// # Errors
    /// Returns a refusal for the first rule that the job violates.
    pub fn check(&self, job: &Job, agency: &str) -> Result<(), Refusal> {
        PolicyCheck::ALL.into_iter().try_for_each(|check| self.apply(check, job, agency))
    }

    /// Applies one check to a job at `agency`.
    ///
    /// # Errors
    /// Returns a refusal for the first rule of that check that the job violates.
    pub fn apply(&self, check: PolicyCheck, job: &Job, agency: &str) -> Result<(), Refusal> {
        match check {
            PolicyCheck::Dataset => self.check_dataset(job),
            PolicyCheck::Mode => self.check_mode(job),
            PolicyCheck::Computation => self.check_computation(job),
            PolicyCheck::Size => self.check_size(job, job.declared_by(agency)),
            PolicyCheck::Disclosure => self.check_disclosure(job),
            PolicyCheck::Agencies => self.check_agencies(job),
            PolicyCheck::Cost => self.check_cost(job),
        }
    }

    fn check_dataset(&self, job: &Job) -> Result<(), Refusal> {
        let spec = job.spec();
        if !self.datasets.contains(&spec.dataset) {
            return refuse(RefusalCode::UnknownDataset, format!("dataset {}", spec.dataset));
        }
        if self.approval.project_required && spec.project.is_none() {
            return Err(Refusal::with_detail(
                RefusalCode::PolicyOperation,
                RefusalDetail::ProjectRequired,
            ));
        }
        Ok(())
    }

    fn check_mode(&self, job: &Job) -> Result<(), Refusal> {
        let spec = job.spec();
        if !self.modes.contains(&spec.privacy.mode) {
            return refuse(RefusalCode::PolicyMode, format!("mode {}", spec.privacy.mode.name()));
        }
        if self.min_manifest_version >= Some(FIRST_VERSION_WITH_SECRET_SPLIT)
            && spec.splits_records()
            && !spec.data.secret_split
        {
            let text = "the policy's min_manifest_version requires data.secret_split = true";
            return refuse(RefusalCode::PolicyMode, text.into());
        }
        Ok(())
    }

    fn check_computation(&self, job: &Job) -> Result<(), Refusal> {
        let plan = job.plan();
        self.check_model(job)?;
        let is_denied = |kind: &Operation| !self.operations.contains(kind);
        if let Some(kind) = plan.kinds_to_permit().into_iter().find(is_denied) {
            return refuse(RefusalCode::PolicyOperation, format!("operation {}", kind.name()));
        }
        Ok(())
    }

    fn check_disclosure(&self, job: &Job) -> Result<(), Refusal> {
        let spec = job.spec();
        self.check_analysis(job)?;
        // Even an analysis without noise groups records by its person column. That column may be hidden on the dataset
        // card, so the job's person column must be the one that `person_columns` names.
        let groups_by_person = spec.analysis().is_some() && spec.person_column().is_some();
        if groups_by_person || (spec.privacy.mode.is_private() && spec.unit() == Unit::Person) {
            let column = spec.person_column();
            if column != self.person_columns.get(&spec.dataset) || column.is_none() {
                let text = "the job's person column differs from the one in this agency's policy";
                return refuse(RefusalCode::PolicyMode, text.into());
            }
        }
        Ok(())
    }

    fn check_agencies(&self, job: &Job) -> Result<(), Refusal> {
        let thresholds = job.plan().thresholds;
        if thresholds.u_min < self.min_survivors {
            let text = format!(
                "the job unmasks sums of {} agencies; the policy requires at least {}",
                thresholds.u_min, self.min_survivors
            );
            return refuse(RefusalCode::PolicySurvivors, text);
        }
        if thresholds.corrupt < self.min_colluders {
            let text = format!(
                "the job tolerates {} colluders; the policy requires at least {}",
                thresholds.corrupt, self.min_colluders
            );
            return refuse(RefusalCode::PolicyCollusion, text);
        }
        // The tolerance of 1e-9 keeps a rounding error from refusing a job that meets the fraction exactly.
        if f64::from(thresholds.corrupt)
            < self.min_corrupt_fraction * f64::from(thresholds.n) - 1e-9
        {
            let minimum = self.min_corrupt_fraction;
            let text = format!(
                "the job tolerates {} colluders among {} agencies; the policy requires a fraction of at least {minimum}",
                thresholds.corrupt, thresholds.n
            );
            return refuse(RefusalCode::PolicyCollusion, text);
        }
        Ok(())
    }

    fn check_cost(&self, job: &Job) -> Result<(), Refusal> {
        let (spec, plan) = (job.spec(), job.plan());
        if spec.privacy.mode.is_private() && spec.privacy.delta > self.max_delta {
            let text = format!(
                "the job has delta {:e}; the policy allows at most {:e}",
                spec.privacy.delta, self.max_delta
            );
            return refuse(RefusalCode::PolicyDelta, text);
        }
        let epsilon =
            plan.epsilon().map_err(|e| Refusal::new(RefusalCode::BadManifest, e.to_string()))?;
        match epsilon {
            Some(e) if e.epsilon > self.max_epsilon_per_job => {
                let text = format!(
                    "the job costs epsilon {:.3}; the policy allows at most {}",
                    e.epsilon, self.max_epsilon_per_job
                );
                refuse(RefusalCode::PolicyEpsilon, text)
            }
            _ => Ok(()),
        }
    }
}

fn refuse(code: RefusalCode, text: String) -> Result<(), Refusal> {
    Err(Refusal::new(code, text))
}
