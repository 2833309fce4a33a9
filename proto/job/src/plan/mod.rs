//! The plan: the thresholds, mechanism, noise and privacy cost of every round, derived from a job's public parameters.
//!
//! Node, aggregator, simulator and auditor each derive it from the manifest; it is never transmitted. The hash of a
//! round's protocol and privacy parameters is part of the context that keys the masks, so parties with different plans
//! cannot produce a sum.

pub(crate) mod attempt;
mod compared;
mod disk;
mod footprint;
mod learning;
mod measurement;
pub mod memory;
mod needs;
mod operation;
pub mod recount;
pub mod row_counts;
mod sample_bound;
mod split;
mod time;
pub mod traffic;
mod workload;

use serde_json::json;
use tributary_dp::{DpError, Epsilon, JobPrivacy};
use tributary_ledger::canonical_json;
use tributary_secagg::{Digest, ParameterError, Thresholds};

pub(crate) use compared::ComparedShape;
pub use compared::ExpectedMargins;
pub use disk::{Placement, frozen_feature_bytes};
pub use footprint::Footprint;
pub use measurement::Measurement;
pub use needs::{Needs, describe_mib, describe_seconds};
pub use operation::OperationPlan;
pub use time::{JobTime, SHORT_TEXT_TOKENS};
pub use workload::TableSize;

pub use crate::data::MAX_DOCUMENTS_PER_NODE;
pub use crate::family::layout::MAX_PARAMETERS;
pub use crate::operation::Operation;

use crate::calibration::{Calibration, MeanCheck, TailRounds};
use crate::evaluation::SelectionRules;
use crate::fairness::Gate;
use crate::family::layout::ParameterLayout;
use crate::family::layout::personal::Personal;
use crate::manifest::ManifestError;
use crate::model::history::Evaluations;
use crate::model::state::ModelState;
use crate::spec::schedule::Schedule;
use crate::spec::{DataSpec, JobSpec, TrainingSpec};
use crate::trees::ForestGrower;

/// Maximum records per node and job: the limit up to which [`FLOAT_ERROR`] holds for grouped summation.
pub const MAX_RECORDS_PER_NODE: u64 = 50 << 20;

/// Maximum text windows per node and job: the limit up to which [`FLOAT_ERROR`] holds for any number of privacy units.
pub const MAX_WINDOWS_PER_NODE: u64 = 1 << 24;

/// The largest `data.max_windows_per_text` with which a node may hold [`MAX_WINDOWS_PER_NODE`] documents.
pub const FEW_WINDOWS_PER_TEXT: u32 = 8;

/// Returns the maximum documents, or persons with documents, that a node reads in full although they exceed
/// [`MAX_WINDOWS_PER_NODE`], if the job sets `data.row_account`. The researcher chooses the size of a window, so the number
/// of windows must not decide whether one text displaces another. [`FLOAT_ERROR`] holds for this many units with the windows
/// that a round uses of each (`document_float_error` in `training/src/numerics/float_error.rs`).
#[must_use]
pub fn max_documents_per_node(data: &DataSpec) -> u64 {
    if data.windows_per_text() <= FEW_WINDOWS_PER_TEXT {
        MAX_WINDOWS_PER_NODE
    } else {
        MAX_DOCUMENTS_PER_NODE
    }
}

/// Bound eta on how much floating-point error in a node's sum can increase the sensitivity, relative to the clip norm
/// C. The bound takes the computed per-record gradients as given and ignores their own rounding errors; their weighted
/// sum of at most m = 2^20 terms is taken in f64, whose error is at most gamma_m * sum |x_i| <= gamma_m * m * C on
/// either of two neighbouring inputs (Higham, Accuracy and Stability, section 4.2), so eta = 2 m gamma_m with gamma_m =
/// m u / (1 - m u) and u = 2^-53: 2.44e-4, rounded up. A node first sums groups of records and then adds the groups'
/// sums, which keeps the error within the same bound up to [`MAX_RECORDS_PER_NODE`]
/// (`training/src/numerics/float_error.rs`).
pub const FLOAT_ERROR: f64 = 2.5e-4;

/// The plan of a job.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The number of agencies and the secure aggregation thresholds.
    pub thresholds: Thresholds,
    /// The layout of the shared parameters, without personalised tensors.
    pub layout: ParameterLayout,
    /// The split into shared and personalised tensors; absent if all are shared.
    pub personal: Option<Personal>,
    /// Number of standardised features, including `word_buckets`.
    pub numeric_features: usize,
    /// Number of buckets of hashed words, whose totals the statistics round sums.
    pub word_buckets: usize,
    /// The forest's update rule, if the model consists of trees.
    pub(crate) forest_grower: Option<ForestGrower>,
    /// The calibration rounds at the end of training, if the job recalibrates the model.
    pub(crate) calibration: Option<Calibration>,
    /// The training rounds that measure what clipping removes from the label, if the job has any.
    pub(crate) tail_rounds: Option<TailRounds>,
    /// The sizes of the second model that evaluations score, which are 0 without one.
    pub(crate) compared: ComparedShape,
    /// Whether at most one attempt of the job's evaluation is charged.
    pub(crate) evaluates_once: bool,
    /// The operations other than the main one, in the order of [`Operation::ALL`].
    pub(crate) others: Vec<OperationPlan>,
    /// The plan of the main operation: training or the query.
    pub(crate) main: OperationPlan,
    /// The operation of each round, if the job runs to its end.
    pub schedule: Schedule,
    /// Early stopping and model selection rules; absent without periodic evaluations.
    pub rules: Option<SelectionRules>,
    /// The fairness gate, if the job has one.
    pub gate: Option<Gate>,
    /// Whether the job is a statistical analysis, whose state keeps the sum of every round.
    pub is_analysis: bool,
    /// The first round that this job runs. Earlier rounds belong to the jobs whose plan it completes.
    pub first_round: u32,
    /// Total number of planned rounds. Fewer run if the job stops early.
    pub rounds: u32,
    /// Maximum number of attempts per round.
    pub max_attempts: u16,
    /// Maximum number of training rounds that may be [empty](crate::AttemptKind::Empty) (skipped after a failed
    /// attempt) before the job fails; 0 if budget is reserved for spare attempts instead.
    pub max_empty_rounds: u32,
    /// The public divisor of a training sum: the expected batch size over all agencies for gradients, or the agencies'
    /// total [weight](TrainingSpec::update_weight) for model updates from local training.
    pub batch: f64,
    /// Accounting of all rounds from `first_round` on; absent in mode `none`.
    pub privacy: Option<JobPrivacy>,
}

/// A plan cannot be derived from a manifest.
#[derive(Debug, thiserror::Error)]
pub enum PlanError {
    /// The manifest is invalid.
    #[error(transparent)]
    Manifest(#[from] ManifestError),
    /// The secure aggregation thresholds are infeasible.
    #[error("secure_aggregation: {0}")]
    Thresholds(#[from] ParameterError),
    /// The privacy parameters are invalid.
    #[error("privacy: {0}")]
    Privacy(#[from] DpError),
    /// A signing key is not 32 bytes of hex.
    #[error("manifest: signing key of {0} is not 64 hex digits")]
    Key(String),
    /// The job exceeds a size limit.
    #[error("{0}")]
    Size(String),
}

impl Plan {
    /// The calibration rounds at the end of training, if the job has any.
    #[must_use]
    pub fn calibration(&self) -> Option<&Calibration> {
        self.calibration.as_ref()
    }

    /// Returns whether the model in this state predicts means; `None` before its tail rounds, or if the question does not
    /// arise. Jobs before manifest version 14 keep the results that they have stored.
    #[must_use]
    pub fn mean_check(&self, spec: &JobSpec, state: Option<&ModelState>) -> Option<MeanCheck> {
        let clips = spec.privacy.mode.is_private() && spec.data.label.is_number();
        if !clips || !self.main.version.checks_means() {
            return None;
        }
        if spec.data.label.exposure.is_some() && !spec.data.balances_exposures() {
            return Some(MeanCheck::Unweighted);
        }
        let Some(tail_rounds) = &self.tail_rounds else { return Some(MeanCheck::Unchecked) };
        let state = state?;
        tail_rounds.check(self.schedule.training_rounds_in(state.completed), state)
    }

    /// Returns the layout of the whole model, as a trainer uses it.
    pub fn full_layout(&self) -> &ParameterLayout {
        self.personal.as_ref().map_or(&self.layout, Personal::full)
    }

    /// Whether the model consists of trees. The statistics round then computes histograms of the features.
    #[must_use]
    pub fn grows_trees(&self) -> bool {
        self.forest_grower.is_some()
    }

    /// Whether training rounds sum the gradient histograms of greedy trees.
    #[must_use]
    pub fn sums_histograms(&self) -> bool {
        self.forest_grower.as_ref().is_some_and(ForestGrower::is_greedy)
    }

    /// Returns the names of the personalised tensors.
    pub fn personal_names(&self) -> Vec<String> {
        self.personal.as_ref().map_or_else(Vec::new, Personal::names)
    }

    /// Returns the plan of the main operation (training, a query, or the evaluation of a job that only evaluates).
    /// Settings that all operations share, such as the
    /// manifest version, can be read from it too.
    #[must_use]
    pub fn main(&self) -> &OperationPlan {
        &self.main
    }

    /// Returns the plan of an operation, if the job has it.
    #[must_use]
    pub fn for_operation(&self, kind: Operation) -> Option<&OperationPlan> {
        self.others.iter().chain([&self.main]).find(|planned| planned.operation == kind)
    }

    /// Returns the plan of each of the job's operations, in the order of [`Operation::ALL`].
    pub fn releases(&self) -> impl Iterator<Item = &OperationPlan> {
        Operation::ALL.into_iter().filter_map(move |kind| self.for_operation(kind))
    }

    /// Returns the job's operations, in the order of [`Operation::ALL`].
    #[must_use]
    pub fn kinds(&self) -> Vec<Operation> {
        self.releases().map(|planned| planned.operation).collect()
    }

    /// Returns the plan of a round (counted from 0); `None` past the last. Early stopping depends on the state; see
    /// [`Plan::next`].
    pub fn operation(&self, round: u32) -> Option<&OperationPlan> {
        self.for_operation(self.schedule.operation(round)?)
    }

    /// Returns the number of spare training attempts (retries) for which privacy budget is reserved in advance.
    #[must_use]
    pub fn reserved_spare_attempts(&self) -> u32 {
        if self.main.operation.is_training() {
            self.main.attempts - self.schedule.training
        } else {
            0
        }
    }

    /// Returns the state initialised from the training seed, for a job that does not continue another job's model. See
    /// [`Job::first_state`](crate::Job::first_state).
    pub fn initial_state(&self, training: &TrainingSpec) -> ModelState {
        let mut state = ModelState::initial(&self.layout, self.numeric_features, training.seed)
            .with_control(training);
        if let Some(grower) = &self.forest_grower {
            grower.initialise(&mut state.parameters);
        }
        state.evaluations = self.rules.map(|_| Evaluations::default());
        state.centring_sums = self.centring_len().map(|length| vec![0; length]);
        state.kept_sums = (self.gate.is_some() || self.is_analysis).then(Vec::new);
        if self.tail_rounds.is_some() {
            state.kept_sums = Some(TailRounds::STORED_LENGTHS.map(|len| vec![0; len]).to_vec());
        }
        match &training.server {
            Some(rule) => {
                ModelState { second_moment: Some(rule.initial(self.layout.total())), ..state }
            }
            None if training.has_third_vector() && !training.has_second_moment() => {
                ModelState { second_moment: Some(vec![0.0; self.layout.total()]), ..state }
            }
            None => state.with_optimiser(training.optimiser),
        }
    }

    /// Epsilon of the whole job if every attempt for which budget is reserved is charged; `None` without noise.
    ///
    /// # Errors
    /// If the privacy accountant fails.
    pub fn epsilon(&self) -> Result<Option<Epsilon>, PlanError> {
        Ok(self.privacy.as_ref().map(JobPrivacy::epsilon).transpose()?)
    }

    /// Returns a warning if the job's target epsilon is above the largest for which a guarantee can be stated.
    #[must_use]
    pub fn epsilon_warning(&self, spec: &JobSpec) -> Option<String> {
        let (privacy, target) = self.privacy.as_ref().zip(spec.privacy.epsilon)?;
        if !JobPrivacy::is_large_target(target, privacy.delta) {
            return None;
        }
        let most = privacy.max_epsilon().ok().filter(|most| *most < target)?;
        Some(format!(
            "the job uses epsilon {:.1} instead of {target}. At delta {:e}, no guarantee above epsilon {most:.1} can be stated, \
             because the allowance for imperfect cryptography and noise sampling would use up delta. Lower epsilon, or train \
             without noise",
            privacy.epsilon().ok()?.epsilon,
            privacy.delta
        ))
    }

    /// Returns the hash of a round's public protocol and privacy parameters. The secure aggregation masks depend on it,
    /// as well as on the model and cohort.
    ///
    /// # Errors
    /// If the plan cannot be written as JSON.
    pub fn params_hash(&self, operation: &OperationPlan) -> Result<Digest, PlanError> {
        let t = self.thresholds;
        let mut parameters = json!({
            "operation": operation,
            "thresholds": [t.n, t.corrupt, t.quorum, t.shamir_t, t.u_min, t.degree],
            "batch": self.batch,
        });
        if let Some(rules) = &self.rules {
            parameters["evaluations"] = json!({ "schedule": self.schedule, "rules": rules });
        }
        if let Some(gate) = &self.gate {
            parameters["fairness"] = json!({ "schedule": self.schedule, "gate": gate });
        }
        let text = canonical_json(&parameters).map_err(ManifestError::from)?;
        Ok(tributary_secagg::hash("tributary/params/v1", &[text.as_bytes()]))
    }
}

#[cfg(test)]
pub(crate) mod tests;
