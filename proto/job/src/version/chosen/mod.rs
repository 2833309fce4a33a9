//! Chooses a job's manifest version from its features, its agencies' software and the size of their counts.

use crate::operation::Operation;
use crate::plan::{MAX_RECORDS_PER_NODE, Plan};
use crate::spec::{JobSpec, ModelSpec, TextSpec};
use crate::version::{Version, has_parts, has_target, needs};

impl Version {
    /// Returns the version for a job if all agencies run the newest software. Later versions would change nothing for
    /// it.
    #[must_use]
    pub fn newest_for(spec: &JobSpec, declared: &[u64], goes_on: bool) -> Self {
        Self::known_for(spec, declared, goes_on, Self::NEWEST.number())
    }

    /// Returns the version for a job if all agencies support versions up to `known`.
    #[must_use]
    pub fn known_for(spec: &JobSpec, declared: &[u64], goes_on: bool, known: u32) -> Self {
        let is_known = |version: &Self| version.number() <= known;
        let adapts = spec.privacy.mode.is_private() && spec.secure_aggregation.adapts_attempts();
        // From version 13 on, a long answer leaves room for its prompt, and the card names the base.
        let has_prompt = spec.data.text.as_ref().is_some_and(TextSpec::has_answers);
        let tunes = has_prompt || matches!(spec.model, ModelSpec::Pretrained(_));
        if (adapts || tunes) && is_known(&Self::THIRTEEN) {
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
            return Some(Self::WITH_DAYS)
                .filter(is_known)
                .unwrap_or(Self::usual_for(spec, goes_on));
        }
        if is_known(&Self::TWELVE) && has_parts(spec) {
            return Self::TWELVE;
        }
        if is_known(&Self::BY_LOSSES) && has_target(spec) {
            return Self::BY_LOSSES;
        }
        let usual = Self::usual_for(spec, goes_on);
        let needs_room = || lacks_room(spec, declared, usual, goes_on);
        Some(Self::WITH_ROOM).filter(is_known).filter(|_| needs_room()).unwrap_or(usual)
    }

    /// Whether a job must wait until all agencies support [`Self::WITH_ROOM`], because clamped counts would corrupt its
    /// model or fairness verdict. If only reported metrics would be wrong, the job runs with a warning.
    #[must_use]
    pub fn needs_room(spec: &JobSpec, declared: &[u64], goes_on: bool) -> bool {
        misleads(spec, declared, Self::usual_for(spec, goes_on), goes_on)
    }
}

/// Whether a job's counts may be clamped under a version without [`Version::makes_room`].
fn lacks_room(spec: &JobSpec, declared: &[u64], version: Version, goes_on: bool) -> bool {
    !without_room(spec, declared, version, goes_on).is_empty()
}

/// Whether clamping would affect feature standardisation or the fairness verdict.
///
/// A column without missing values has a count equal to the number of records. If that count is clamped and the sum is
/// not, the mean is off by many standard deviations.
fn misleads(spec: &JobSpec, declared: &[u64], version: Version, goes_on: bool) -> bool {
    without_room(spec, declared, version, goes_on).iter().any(|kind| kind.decides())
}

fn without_room(
    spec: &JobSpec,
    declared: &[u64],
    version: Version,
    goes_on: bool,
) -> Vec<Operation> {
    let mut spec = spec.clone();
    // The noise of training makes no difference here, and takes long to solve for.
    spec.privacy.noise_multiplier = Some(0.1);
    let Ok(plan) = Plan::derive(&spec, declared, version, goes_on, [0; 32]) else {
        return Vec::new();
    };
    let lacking = plan.releases().filter(|planned| !planned.has_room());
    lacking.map(|planned| planned.operation).collect()
}

#[cfg(test)]
mod tests;
