//! Derives the plans of a job's operations. Each operation supplies its vector length, sensitivity and noise
//! multiplier, which determine the mechanism.

use tributary_dp::{
    Encoding, JobPrivacy, Mechanism, Part, Release, ReleaseParameters, ReleaseSeries, Unit,
};
use tributary_secagg::Thresholds;

use super::evaluation::counts_once;
use crate::family::layout::personal::Personal;
use crate::operation::Operation;
use crate::plan::{FLOAT_ERROR, OperationPlan, PlanError};
use crate::spec::JobSpec;
use crate::spec::schedule::Schedule;
use crate::trees::ForestGrower;
use crate::version::Version;

/// Maximum records for which the rounding error of a single running floating-point sum stays within [`FLOAT_ERROR`]. On
/// larger tables, statistics and evaluations sample about this many, which suffices for means and rates and costs less
/// privacy.
const MAX_MEASURED_RECORDS: u64 = 1 << 20;

/// Without noise, a network's clip norm above this is meant to clip nothing. The usual scale would round its gradients away.
const MAX_USUAL_CLIP_NORM: f64 = 10.0;

/// The inputs from which a job's operations are planned.
#[derive(Clone, Copy)]
pub(crate) struct PlanInputs<'a> {
    pub(crate) spec: &'a JobSpec,
    pub(crate) version: Version,
    /// The version under which the statistics round is planned.
    pub(crate) statistics_version: Version,
    pub(crate) thresholds: Thresholds,
    pub(crate) schedule: Schedule,
    /// Maximum number of attempts per round.
    pub(crate) max_attempts: u16,
    /// Whether training's privacy cost covers `secure_aggregation.spare_attempts` in addition to `training.rounds`.
    pub(crate) reserves_spare_attempts: bool,
    /// The largest record count that any one of the job's agencies declares.
    pub(crate) max_records: u64,
    /// Whether the job continues another job's model.
    pub(crate) is_continuation: bool,
    /// Each agency's declared records.
    pub(crate) declared: &'a [u64],
    /// Total declared records.
    pub(crate) records: u64,
    /// Number of model parameters, excluding personalised ones.
    pub(crate) parameters: usize,
    /// The forest's update rule, if the model consists of trees.
    pub(crate) forest_grower: Option<&'a ForestGrower>,
    /// The split into shared and personalised tensors; absent if all are shared.
    pub(crate) personal: Option<&'a Personal>,
    /// The constant by which the aggregated sum of each training round is divided.
    pub(crate) batch: f64,
    /// Mean number of records that an agency samples in a training round.
    pub(crate) sampled_records: f64,
    /// The seed of the rotations in compact encoding.
    pub(crate) rotation_key: [u8; 32],
}

/// The plan of one kind of round, or why there is none.
pub(super) type PlanResult = Result<OperationPlan, PlanError>;

/// The plans of all of a job's operations, with their combined privacy cost.
pub(crate) struct Releases {
    /// The measurements (all operations except training and queries), in the order of [`Operation::ALL`].
    pub(crate) others: Vec<OperationPlan>,
    pub(crate) main: OperationPlan,
    /// The combined privacy cost; absent in mode `none`.
    pub(crate) privacy: Option<JobPrivacy>,
}

impl PlanInputs<'_> {
    /// Returns release parameters with wide (non-compact) encoding and no sampling.
    pub(super) fn wide_parameters(
        &self,
        dimension: usize,
        clip_norm: f64,
        noise_multiplier: f64,
    ) -> ReleaseParameters {
        // Both the per-coordinate clamp and the integer width are sized for `units` privacy units per node. This
        // suffices for larger tables too: measurements sample only about that many units, and in training the units'
        // gradients rarely all point along one coordinate.
        let units = if self.is_large() { MAX_MEASURED_RECORDS } else { self.max_records };
        ReleaseParameters {
            clip_norm,
            dimension,
            noise_multiplier,
            sampling_rate: 1.0,
            cohort: self.thresholds.n,
            min_survivors: self.thresholds.u_min,
            colluders: self.thresholds.corrupt.max(1),
            float_error: FLOAT_ERROR,
            max_units_per_node: if self.spec.unit() == Unit::Silo { 1 } else { units },
            noise: self.spec.privacy.mode.noise(),
            count_noise: None,
            compact: None,
            rounding: None,
            exact: false,
            apart: false,
            fallback_survivors: None,
            room: None,
        }
    }

    /// Calibrates a release's noise for a cohort without dropouts, if the manifest version supports this and
    /// `always_allow_dropouts` is off. Periodic evaluations and fairness rounds do not use this: their stopping rules and
    /// verdicts assume one noise level, which is fixed before the first round.
    pub(super) fn adapt_to_cohort(&self, parameters: ReleaseParameters) -> ReleaseParameters {
        let adapts =
            self.version.adapts_attempts() && !self.spec.secure_aggregation.always_allow_dropouts;
        if adapts { parameters.for_whole_cohort() } else { parameters }
    }

    /// Plans a measurement operation, sampling large tables. `share` bounds a coordinate's expected total as a fraction
    /// of the record count. For example, `share` is the holdout fraction if only held-out records contribute, or a
    /// record's weight if that is below 1. A `room` in `base_parameters` is a further bound on a total, before sampling.
    pub(super) fn plan_measurement(
        &self,
        kind: Operation,
        base_parameters: ReleaseParameters,
        attempts: u32,
        share: f64,
    ) -> PlanResult {
        // Records cannot be sampled if the privacy unit is the whole agency.
        let rate = match self.spec.unit() {
            Unit::Record | Unit::Person if self.is_large() => {
                MAX_MEASURED_RECORDS as f64 / self.max_records as f64
            }
            _ => 1.0,
        };
        let room = self.max_coordinate_total(base_parameters.clip_norm, rate * share);
        let sampled = |total: f64| if rate < 1.0 { 1.1 * rate * total } else { total };
        let room = Some(base_parameters.room.map_or(room, |total| room.max(sampled(total))));
        let parameters = ReleaseParameters {
            // Without noise there is no privacy cost for sampling to reduce, so use all records.
            sampling_rate: if self.spec.privacy.mode.is_private() { rate } else { 1.0 },
            room: room.filter(|_| self.version.has_headroom()),
            ..base_parameters
        };
        Ok(OperationPlan { room, ..self.plan(kind, &parameters, attempts)? })
    }

    /// Whether any agency declares so many records that measurement operations use only a sample of them. Text datasets
    /// are never treated as large.
    fn is_large(&self) -> bool {
        self.spec.data.text.is_none() && self.max_records > MAX_MEASURED_RECORDS
    }

    /// Derives the plans of all of the job's operations.
    pub(crate) fn releases(&self) -> Result<Releases, PlanError> {
        let others = self.plans(false)?;
        let Ok([main]) = <[OperationPlan; 1]>::try_from(self.plans(true)?) else {
            return Err(PlanError::Size(
                "a job must have exactly one main operation: training or a query".into(),
            ));
        };
        let privacy = self.release_series(&main).map(|main| JobPrivacy {
            others: others.iter().filter_map(|other| self.release_series(other)).collect(),
            main,
            delta: self.spec.privacy.delta,
            accountant: self.version.accountant(),
        });
        Ok(Releases { others, main, privacy })
    }

    /// Returns the smallest noise multiplier with which `attempts` releases meet the job's target epsilon, counting all
    /// attempts of the other operations too.
    pub(super) fn calibrate_noise(
        &self,
        kind: Operation,
        parameters: &ReleaseParameters,
        attempts: u32,
    ) -> Result<f64, PlanError> {
        let (privacy, accountant) = (&self.spec.privacy, self.version.accountant());
        let missing = || PlanError::Size("privacy: epsilon or noise_multiplier is missing".into());
        let target = privacy.epsilon.ok_or_else(missing)?;
        let others =
            self.plans(false)?.iter().filter_map(|other| self.release_series(other)).collect();
        let main = (kind.name(), parameters, attempts, self.part(kind));
        let calibrate = if privacy.least_noise {
            JobPrivacy::calibrate_with_least_noise
        } else {
            JobPrivacy::calibrate
        };
        let job = calibrate(accountant, target, privacy.delta, others, main)?;
        Ok(job.main.release.parameters.noise_multiplier)
    }

    /// Plans either the main operation or the other operations.
    fn plans(&self, main: bool) -> Result<Vec<OperationPlan>, PlanError> {
        let kinds = Operation::ALL.into_iter().filter(|kind| self.is_main(*kind) == main);
        kinds.filter_map(|kind| super::rules_of(kind).plan(self)).collect()
    }

    /// Whether `kind` is the main operation if the job has it.
    fn is_main(&self, kind: Operation) -> bool {
        !is_measurement(kind) || (kind.is_evaluation() && self.spec.only_evaluates())
    }

    /// Returns an operation's input to the accountant; `None` without noise.
    fn release_series(&self, plan: &OperationPlan) -> Option<ReleaseSeries> {
        let (kind, part) = (plan.operation.name().to_owned(), self.part(plan.operation));
        Some(ReleaseSeries { kind, release: plan.release()?.clone(), count: plan.attempts, part })
    }

    /// Returns the part of the data (training, held-out or all) whose privacy budget an operation uses: see
    /// [`JobSpec::charges_parts_separately`].
    fn part(&self, kind: Operation) -> Part {
        if self.spec.charges_parts_separately(self.version) { kind.part() } else { Part::All }
    }

    /// Plans an operation with up to `attempts` charged attempts. Without noise, only length, clip norm and sampling
    /// rate matter.
    pub(super) fn plan(
        &self,
        operation: Operation,
        parameters: &ReleaseParameters,
        attempts: u32,
    ) -> PlanResult {
        let mut low_bits = None;
        let (mechanism, unit) = if self.spec.privacy.mode.is_private() {
            (Mechanism::Private(Release::derive(parameters)?), self.spec.unit())
        } else {
            // With local training, the agency's whole update is clipped as one unit.
            let is_local_training = operation.is_training() && self.spec.training.local.is_some();
            let (unit, units) = if is_local_training {
                (Unit::Silo, 1)
            } else {
                (self.spec.unit(), self.max_records)
            };
            // Measurements use the finest fixed-point scale at which nothing is clamped: a variance is a small
            // difference of large sums, and counts must be complete. The same holds for the histograms of greedy trees,
            // where all records may fall into one bucket.
            let sums_histograms = self.forest_grower.is_some_and(ForestGrower::is_greedy);
            // A growing clip norm may be far above most gradients. Its count is a sum of halves, which the scale 2 keeps exact.
            let count_scale = parameters.count_noise.map(|_| 2.0);
            let uses_finest_scale =
                (sums_histograms || count_scale.is_some() || is_measurement(operation))
                    && self.version.scales_by_noise();
            let (rate_and_clip_norm, shape) = (
                (parameters.sampling_rate, parameters.clip_norm),
                (parameters.dimension, parameters.cohort),
            );
            let mut encoding =
                Encoding::plain(rate_and_clip_norm, shape, units, uses_finest_scale)?;
            if parameters.clip_norm > MAX_USUAL_CLIP_NORM
                && self.spec.model.family().custom_network().is_some()
                && self.version.refines_unclipped_gradients()
            {
                let finest = Encoding::plain(rate_and_clip_norm, shape, units, true)?;
                if finest.scale > encoding.scale {
                    encoding = finest;
                }
            }
            let is_exact_update = is_local_training && self.version.encodes_updates_exactly();
            if is_exact_update || (operation.is_training() && self.spec.training.exact_mean) {
                let finest = Encoding::plain(rate_and_clip_norm, shape, units, true)?;
                let (refined, bits) = finest.in_two_lanes(parameters.cohort);
                (encoding, low_bits) = (refined, Some(bits));
            }
            (Mechanism::Plain(Encoding { count_scale, ..encoding }), unit)
        };
        let lanes = parameters.dimension.saturating_mul(1 + usize::from(low_bits.is_some()));
        Ok(OperationPlan {
            operation,
            low_bits,
            vector_len: u32::try_from(lanes).map_err(|_| {
                let d = parameters.dimension;
                PlanError::Size(format!("a vector of {d} coordinates is too long"))
            })?,
            mechanism,
            max_records: self.max_records,
            unit,
            holdout: 0.0,
            counts_once: operation.is_evaluation() && counts_once(self),
            per_record: None,
            pairing: None,
            local: None,
            local_steps: None,
            personal: None,
            room: None,
            row_counts: None,
            centring: None,
            recount: None,
            ignores_zero_gradients: false,
            counts_only_clipped: false,
            rotation_key: None,
            version: self.version,
            attempts,
        })
    }
}

/// Whether `kind` is a measurement: any operation other than training and queries.
fn is_measurement(kind: Operation) -> bool {
    !kind.is_training() && !kind.is_query()
}
