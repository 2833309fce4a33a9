//! The kinds of attempt (one execution of a secure round), and the plan of each.
//!
//! The aggregator chooses the kind. The kind is part of the attempt's parameter hash, on which every mask key depends,
//! so the masks do not cancel if the aggregator announces different kinds to different nodes. No kind has a higher
//! privacy cost than the plan accounts for.

use serde::{Deserialize, Serialize};
use tributary_dp::Mechanism;
use tributary_secagg::Digest;

use crate::plan::{OperationPlan, Plan, PlanError};
use crate::spec::{JobSpec, SecureAggregationSpec};
use crate::version::Version;

/// Minimum number of training rounds for a job to skip failed rounds instead of reserving budget for spare attempts.
const MIN_ROUNDS: u32 = 4;

/// How an attempt is carried out. Up to manifest version 12, all attempts tolerate dropouts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AttemptKind {
    /// The noise is calibrated for the minimum number of survivors (`u_min`), so agencies may drop out.
    #[default]
    Tolerant,
    /// The noise is calibrated for the whole cohort, and the sum is unmasked only if no agency drops out.
    WholeCohort,
    /// Closes a round whose only charged attempt failed. Nodes send zeros and are not charged, and the model
    /// is unchanged.
    Empty,
}

/// The kind and the survivors of the attempt that produced a round's sum.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Summands {
    /// The kind of the attempt that unmasked the sum.
    pub kind: AttemptKind,
    /// The number of agencies whose vectors are in the sum. In a [`AttemptKind::WholeCohort`] attempt it equals the
    /// size of the cohort.
    pub survivors: usize,
    /// The survivors' share of the weight of all agencies, by which `training.exact_mean` divides.
    pub(crate) weight_share: f64,
}

impl Summands {
    /// Describes a sum whose noise is all that matters, such as that of a query. For a round that changes the model, use
    /// [`Job::summands`](crate::Job::summands).
    #[must_use]
    pub fn new(kind: AttemptKind, survivors: usize) -> Self {
        Self { kind, survivors, weight_share: 1.0 }
    }
}

/// Describes a sum of `survivors` vectors from an attempt without dropouts.
impl From<usize> for Summands {
    fn from(survivors: usize) -> Self {
        Self::new(AttemptKind::WholeCohort, survivors)
    }
}

impl OperationPlan {
    /// The plan of one attempt with a cohort of this size.
    #[must_use]
    pub fn for_attempt(&self, kind: AttemptKind, cohort: usize) -> Self {
        let Some(release) = self.release() else { return self.clone() };
        let survivors = match kind {
            AttemptKind::WholeCohort => u16::try_from(cohort).unwrap_or(u16::MAX),
            AttemptKind::Tolerant | AttemptKind::Empty => {
                release.parameters.lowest_survivor_count()
            }
        };
        Self { mechanism: Mechanism::Private(release.for_survivors(survivors)), ..self.clone() }
    }

    /// Returns the minimum number of vectors whose noise shares add up to the noise that the accountant assumes; 0
    /// without noise.
    #[must_use]
    pub fn min_survivors(&self) -> u16 {
        self.release().map_or(0, |release| release.parameters.min_survivors)
    }
}

/// One attempt as all parties derive it.
#[derive(Debug, Clone, PartialEq)]
pub struct AttemptPlan {
    /// The attempt's kind.
    pub kind: AttemptKind,
    /// The round's plan, with the noise of this attempt.
    pub operation: OperationPlan,
    /// The attempt's parameter hash, on which every mask key depends.
    pub params_hash: Digest,
}

impl Plan {
    /// Whether at most one attempt of this round is charged to the privacy budget. If that attempt fails, the round is
    /// left empty: it neither changes nor measures the model.
    #[must_use]
    pub fn pays_once(&self, operation: &OperationPlan) -> bool {
        (operation.operation.is_training() && self.max_empty_rounds > 0)
            || (operation.operation.is_evaluation() && self.evaluates_once)
    }

    /// Whether all attempts of a round carry the same noisy vectors, so that only the first is charged. This holds for
    /// analyses from manifest version 14 on. Their sums include every agency, so a repeated attempt can unmask only the
    /// sum that the first one would have unmasked.
    #[must_use]
    pub fn resends_vectors(&self) -> bool {
        // Sums of the same vectors over different survivors would reveal a vector with a single share of the noise.
        let needs_all = self.thresholds.u_min == self.thresholds.n;
        let is_noisy_analysis = self.is_analysis && self.privacy.is_some();
        is_noisy_analysis && needs_all && self.main.version.resends_analysis_vectors()
    }

    /// Whether `max_attempts` limits only the attempts that cost privacy budget, so that a round may have extra attempts
    /// to replace the others. Up to manifest version 12, a job log cannot state that an attempt was not charged.
    #[must_use]
    pub fn allows_extra_attempts(&self, spec: &JobSpec) -> bool {
        !spec.is_query() && (self.privacy.is_none() || self.main.version.adapts_attempts())
    }

    /// Whether a round may have an attempt of this kind with a cohort of this size.
    #[must_use]
    pub fn allows(&self, operation: &OperationPlan, kind: AttemptKind, cohort: usize) -> bool {
        let fallback = operation.release().and_then(|r| r.parameters.fallback_survivors);
        match kind {
            AttemptKind::Tolerant => true,
            AttemptKind::WholeCohort => fallback.is_some_and(|u_min| cohort > usize::from(u_min)),
            AttemptKind::Empty => self.pays_once(operation),
        }
    }

    /// Derives an attempt of a round.
    ///
    /// # Errors
    /// If the plan does not [allow](Self::allows) it, or cannot be written as JSON.
    pub fn attempt(
        &self,
        operation: &OperationPlan,
        kind: AttemptKind,
        cohort: usize,
    ) -> Result<AttemptPlan, PlanError> {
        if !self.allows(operation, kind, cohort) {
            let name = operation.operation.name();
            let text = format!("the job allows no {kind:?} attempt of a {name} round");
            return Err(PlanError::Size(text));
        }
        let operation = operation.for_attempt(kind, cohort);
        let hash = self.params_hash(&operation)?;
        let params_hash = match kind {
            AttemptKind::Empty => tributary_secagg::hash("tributary/empty-attempt/v1", &[&hash.0]),
            AttemptKind::Tolerant | AttemptKind::WholeCohort => hash,
        };
        Ok(AttemptPlan { kind, operation, params_hash })
    }

    /// Returns the allowed attempt whose parameter hash the aggregator announced. If none matches, returns the tolerant
    /// attempt, and the secure aggregation protocol then detects that its parameter hash differs from the announced
    /// one.
    ///
    /// # Errors
    /// If the plan cannot be written as JSON.
    pub fn announced_attempt(
        &self,
        operation: &OperationPlan,
        params_hash: Digest,
        cohort: usize,
    ) -> Result<AttemptPlan, PlanError> {
        let others = [AttemptKind::WholeCohort, AttemptKind::Empty].into_iter();
        let mut others = others.filter_map(|kind| self.attempt(operation, kind, cohort).ok());
        match others.find(|attempt| attempt.params_hash == params_hash) {
            Some(attempt) => Ok(attempt),
            None => self.attempt(operation, AttemptKind::Tolerant, cohort),
        }
    }

    /// Returns the most training rounds that may stay empty in the whole job. If the manifest version allows it, a user may
    /// resume the job after every `max_empty_rounds` of them, which costs no privacy budget.
    #[must_use]
    pub fn max_total_empty_rounds(&self) -> u32 {
        if self.max_empty_rounds > 0 && self.main().version.resumes_after_empty_rounds() {
            self.schedule.training.saturating_sub(1)
        } else {
            self.max_empty_rounds
        }
    }
}

/// Returns how many training rounds may be left empty after a failed attempt; 0 if the job instead reserves budget for
/// spare attempts.
///
/// A job with very few rounds cannot afford to lose one. A job whose `spare_attempts` exceeds both the default and half
/// of its rounds could lose most of its training if that many rounds were left empty. Both kinds of job therefore
/// reserve budget.
pub(crate) fn max_empty_rounds(spec: &JobSpec, version: Version) -> u32 {
    let (settings, rounds) = (&spec.secure_aggregation, spec.training.rounds);
    let default = SecureAggregationSpec::default().spare_attempts;
    let reserves_spare_attempts = !version.adapts_attempts()
        || !spec.privacy.mode.is_private()
        || settings.reserve_spare_attempts
        || rounds < MIN_ROUNDS
        || settings.spare_attempts > default.max(rounds / 2);
    if reserves_spare_attempts { 0 } else { settings.spare_attempts.min(rounds - 1) }
}

#[cfg(test)]
mod tests;
