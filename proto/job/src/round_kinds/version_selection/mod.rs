//! Chooses a job's manifest version from the job's settings, its agencies' software versions and the agencies' declared
//! record counts (`declared`). A round has *headroom* if no count that an agency contributes can be so large that
//! encoding clamps it. `is_continuation` is whether the job starts from an earlier job's model.

use crate::operation::Operation;
use crate::plan::{MAX_RECORDS_PER_NODE, Plan};
use crate::spec::has_target_epsilon;
use crate::spec::version::{has_holdout_split, needs};
use crate::spec::{JobSpec, ModelSpec, TextSpec};
use crate::version::Version;

impl Version {
    /// Returns the version for a job if all agencies run the newest software. The result may be older than the newest
    /// version, if later versions would change nothing for the job.
    #[must_use]
    pub fn newest_for(spec: &JobSpec, declared: &[u64], is_continuation: bool) -> Self {
        Self::known_for(spec, declared, is_continuation, Self::NEWEST.number())
    }

    /// Returns the version for a job if all agencies support versions up to `known`.
    #[must_use]
    pub fn known_for(spec: &JobSpec, declared: &[u64], is_continuation: bool, known: u32) -> Self {
        let minimum = Self::minimum_for(spec);
        if minimum >= Self::FOURTEEN {
            return minimum;
        }
        let is_known = |version: &Self| version.number() <= known;
        // A job that was submitted with an older command-line client has both `reserve_spare_attempts` and
        // `always_allow_dropouts` set, which is how version 12 behaves. Do not give it version 13, which that client
        // cannot read.
        let allows_thirteen =
            spec.secure_aggregation.adapts_attempts() && is_known(&Self::THIRTEEN);
        // From version 13, truncation keeps part of the prompt before a long answer, and the model card names the base
        // model.
        let has_prompt = spec.data.text.as_ref().is_some_and(TextSpec::has_answers);
        let is_fine_tuning = has_prompt || matches!(spec.model, ModelSpec::Pretrained(_));
        if allows_thirteen && (spec.privacy.mode.is_private() || is_fine_tuning) {
            return Self::THIRTEEN;
        }
        if let Some(version) = [Self::THIRTEEN, Self::TWELVE].into_iter().find(|v| needs(spec, *v))
        {
            return version;
        }
        if spec.query.is_some() {
            if is_known(&Self::TWELVE) && declared.iter().any(|rows| *rows > MAX_RECORDS_PER_NODE) {
                return Self::TWELVE;
            }
            return Some(Self::WITH_DATES)
                .filter(is_known)
                .unwrap_or(Self::default_for(spec, is_continuation));
        }
        if is_known(&Self::TWELVE) && has_holdout_split(spec) {
            return Self::TWELVE;
        }
        if is_known(&Self::WITH_LOSS_ACCOUNTANT) && has_target_epsilon(spec) {
            return Self::WITH_LOSS_ACCOUNTANT;
        }
        let default = Self::default_for(spec, is_continuation);
        let needs_headroom = || lacks_headroom(spec, declared, default, is_continuation);
        Some(Self::WITH_HEADROOM).filter(is_known).filter(|_| needs_headroom()).unwrap_or(default)
    }

    /// Whether a job must wait until all agencies support [`Self::WITH_HEADROOM`], because clamped counts would corrupt
    /// its model or fairness verdict. If only reported metrics would be wrong, the job runs with a warning.
    #[must_use]
    pub fn needs_headroom(spec: &JobSpec, declared: &[u64], is_continuation: bool) -> bool {
        clamps_decisive_counts(
            spec,
            declared,
            Self::default_for(spec, is_continuation),
            is_continuation,
        )
    }
}

/// Whether a job's counts may be clamped under a version without [`Version::has_headroom`].
fn lacks_headroom(
    spec: &JobSpec,
    declared: &[u64],
    version: Version,
    is_continuation: bool,
) -> bool {
    !operations_without_headroom(spec, declared, version, is_continuation).is_empty()
}

/// Whether clamping would affect feature standardisation or the fairness verdict.
///
/// Standardisation divides a column's sum by its count of values, which can be as large as the record count. If that
/// count is clamped and the sum is not, the mean is off by many standard deviations.
fn clamps_decisive_counts(
    spec: &JobSpec,
    declared: &[u64],
    version: Version,
    is_continuation: bool,
) -> bool {
    operations_without_headroom(spec, declared, version, is_continuation)
        .iter()
        .any(|kind| kind.has_decisive_counts())
}

fn operations_without_headroom(
    spec: &JobSpec,
    declared: &[u64],
    version: Version,
    is_continuation: bool,
) -> Vec<Operation> {
    let mut spec = spec.clone();
    // Use an arbitrary constant for the training noise, which does not affect headroom and is slow to calibrate.
    spec.privacy.noise_multiplier = Some(0.1);
    let Ok(plan) = Plan::derive(&spec, declared, version, is_continuation, [0; 32]) else {
        return Vec::new();
    };
    let lacking = plan.releases().filter(|planned| !planned.has_headroom());
    lacking.map(|planned| planned.operation).collect()
}

#[cfg(test)]
mod tests;
