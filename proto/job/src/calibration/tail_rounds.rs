//! Tail rounds: training rounds that measure the residuals of a numeric or count label instead of changing the model.
//!
//! Private training clips residuals, which biases the predictions of a skewed label, and recalibration repairs only
//! their overall mean. Centred trees therefore measure the tails late in training, and widen their clip as far as the
//! signal allows. Every family measures them again before recalibration, which gives the [`MeanCheck`]. Like a
//! calibration round, a tail round has the noise and the privacy cost of any training round. The model state keeps both
//! histograms.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::Response;
use super::tails::{STORED_LEN, Tails};
use crate::family::trees::Method;
use crate::model::state::ModelState;
use crate::spec::JobSpec;
use crate::trees::ForestGrower;

/// The tenths of the tree rounds that precede the first measurement. A narrow clip learns fine structure fastest, and the
/// remaining rounds suffice to move the main effects from medians to means.
const NARROW_TENTHS: u32 = 7;

/// The clip may be one standard deviation for each this much of the job's signal-to-noise ratio. With a wider clip the
/// remaining rounds would add more noise than they remove bias.
const SIGNAL_PER_DEVIATION: f64 = 300.0;

/// What a clip of up to this many standard deviations removes from both sides is no sign of bias, because normal
/// residuals reach that far.
const NORMAL_REACH: f64 = 2.0;

/// The bias, as a share of the label's typical size, from which a result warns.
const MATERIAL_BIAS: f64 = 0.05;

/// A check is inconclusive if noise could hide a bias of this share of the label's typical size.
const MAX_RESOLUTION: f64 = 0.1;

/// The indices of the two histograms among the state's kept sums.
const DURING: usize = 0;
const AFTER: usize = 1;

/// The tail rounds of a job.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct TailRounds {
    pub(super) response: Response,
    /// The training rounds that choose the clip of centred trees; empty for other models.
    during: Range<u32>,
    /// The training rounds that measure the trained model.
    after: Range<u32>,
    /// The number of standard deviations in one unit of the training targets.
    pub(super) deviations_per_unit: f64,
    /// The approximate residual, in standard deviations, at which a gradient is clipped unless trees widen their clip.
    initial_clip: f64,
    /// Whether the label is a count with an exposure.
    has_exposure: bool,
}

/// Whether a model's predictions are means of its label, as its tail rounds measured it.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(tag = "verdict", rename_all = "snake_case", deny_unknown_fields)]
pub enum MeanCheck {
    /// No material bias from clipping was found.
    Passed,
    /// None was found, but the records were weighted by their exposures, which assumes counts proportional to them.
    Proportional,
    /// The job clips residuals, but has no tail rounds.
    Unchecked,
    /// The job clips the residuals of all exposures alike, which the tail rounds cannot judge.
    Unweighted,
    /// The tail rounds were lost, or their noise could hide a material bias.
    Inconclusive,
    /// Clipping removed a long tail.
    Biased {
        /// The estimated amount that it removed per record, in standard deviations of the label.
        removed: f64,
    },
}

impl TailRounds {
    /// The lengths of the sums that the state keeps.
    pub(crate) const STORED_LENGTHS: [usize; 2] = [STORED_LEN; 2];

    /// The tail rounds of a valid job; `None` if it has none.
    pub(crate) fn from_job(spec: &JobSpec) -> Option<Self> {
        let (rounds, end) = (spec.training.tail_round_count(), spec.training.fitting_rounds());
        let response = Response::from_job(spec).filter(|_| rounds > 0)?;
        let is_centred = spec.model.family().forest().is_some_and(|t| t.method == Method::Centred);
        let start = end.saturating_sub(rounds) * NARROW_TENTHS / 10;
        let deviations_per_unit = match response {
            Response::Number => 1.0,
            _ if spec.data.balances_exposures() => 2.0,
            _ => 4.0,
        };
        let initial_clip = match ForestGrower::for_job(spec) {
            Some(grower) => grower.initial_clip() * deviations_per_unit,
            // A residual of four standard deviations gives an output a gradient of 1, which each input multiplies.
            None => 4.0 * spec.privacy.clip_norm / ((1 + spec.data.features.len()) as f64).sqrt(),
        };
        Some(Self {
            response,
            during: start..if is_centred { start + rounds } else { start },
            after: end..end + rounds,
            deviations_per_unit,
            initial_clip,
            has_exposure: spec.data.label.exposure.is_some(),
        })
    }

    /// Whether a training round, counted from 0, is a tail round.
    pub(crate) fn contains(&self, training_round: u32) -> bool {
        self.during.contains(&training_round) || self.after.contains(&training_round)
    }

    /// Applies a tail round's histogram, whose counts have the standard deviation `noise`.
    pub(crate) fn apply(
        &self,
        training_round: u32,
        histogram: &[f64],
        noise: f64,
        grower: Option<&ForestGrower>,
        state: &mut ModelState,
    ) {
        let index = if self.during.contains(&training_round) { DURING } else { AFTER };
        let Some(stored) = state.kept_sums.as_mut().and_then(|sums| sums.get_mut(index)) else {
            return;
        };
        Tails::accumulate(stored, histogram, noise);
        if let Some(grower) = grower.filter(|_| index == DURING) {
            let clip = self.training_clip(state);
            grower.widen_clip(&mut state.parameters, clip / self.deviations_per_unit);
        }
    }

    /// Returns the residual, in standard deviations, up to which recalibration should not clip. It fits only two
    /// coefficients, so it tolerates a wider clip than training. However, a round measures the mean residual with noise
    /// of about `clip / signal_to_noise`, which must stay below a material bias.
    pub(super) fn calibration_clip(&self, state: &ModelState) -> f64 {
        self.kept_tails(state, AFTER).map_or(0.0, |tails| {
            let precise = MATERIAL_BIAS * tails.typical_size() * tails.signal_to_noise();
            tails.sufficient_clip(precise.min(2.0 * self.max_clip(&tails)))
        })
    }

    /// Judges the trained model; `None` until the rounds that measure it are over.
    pub(crate) fn check(&self, trained_rounds: u32, state: &ModelState) -> Option<MeanCheck> {
        if trained_rounds < self.after.end {
            return None;
        }
        let Some(tails) = self.kept_tails(state, AFTER) else {
            return Some(MeanCheck::Inconclusive);
        };
        let clip = self.training_clip(state);
        // The mean residual shows a bias that training has not removed, whatever the clip. The tails beyond the clip
        // also show biases of opposite signs in different groups.
        let removed = tails.evident_mean().max(tails.removed_by(clip.max(NORMAL_REACH)));
        let size = tails.typical_size();
        Some(if tails.is_heavy() && removed > MATERIAL_BIAS * size {
            MeanCheck::Biased { removed: (removed * 1000.0).round() / 1000.0 }
        } else if tails.resolution() > MAX_RESOLUTION * size {
            MeanCheck::Inconclusive
        } else if self.has_exposure {
            MeanCheck::Proportional
        } else {
            MeanCheck::Passed
        })
    }

    fn kept_tails(&self, state: &ModelState, index: usize) -> Option<Tails> {
        // The label's statistics come last. A number is scaled to [-1, 1], and a count to [0, 1].
        let norm = &state.normalisation;
        let level = match norm.mean.last().zip(norm.inverse_sd.last()) {
            Some((mean, inverse_sd)) if !self.has_exposure => {
                let is_number = self.response == Response::Number;
                let distance = if is_number { 1.0 - mean.abs() } else { *mean };
                f64::from(distance) * f64::from(*inverse_sd)
            }
            _ => 1.0,
        };
        Tails::stored(state.kept_sums.as_ref()?.get(index)?, level)
    }

    /// Returns the clip of the last training rounds, in standard deviations.
    fn training_clip(&self, state: &ModelState) -> f64 {
        let widened = self.kept_tails(state, DURING).map(|t| t.sufficient_clip(self.max_clip(&t)));
        widened.unwrap_or(0.0).max(self.initial_clip)
    }

    /// Returns the widest clip that the job's signal allows, in standard deviations.
    fn max_clip(&self, tails: &Tails) -> f64 {
        let rounds_per_measurement = f64::from(self.after.start) / self.after.len().max(1) as f64;
        tails.signal_to_noise() * rounds_per_measurement.sqrt() / SIGNAL_PER_DEVIATION
    }
}

impl MeanCheck {
    /// Returns the finding as a sentence without initial capital or full stop.
    #[must_use]
    pub fn describe(self, spec: &JobSpec) -> String {
        let label = &spec.data.label.column;
        let remedy = if spec.model.family().forest().is_some() {
            "Trees clip less with more records or a larger epsilon"
        } else {
            "The family \"trees\" adapts its clip to the tail"
        };
        match self {
            Self::Passed => {
                format!(
                    "a noisy measurement found no bias from clipping the residuals of {label:?}"
                )
            }
            Self::Proportional => format!(
                "the predictions are means if {label:?} is proportional to its exposure. Otherwise the totals of groups \
                 can be wrong, because training limits the weight of large exposures: add a copy of that column as a feature"
            ),
            Self::Unchecked => format!(
                "the job did not check whether clipping biases its predictions: if {label:?} has a long tail, they lie \
                 between its medians and its means. The setting training.tail_rounds adds the check"
            ),
            Self::Unweighted => format!(
                "the predictions may not be means of {label:?}: training did not weight the records by their exposure. \
                 If the exposures differ widely, the rates of small and large ones can be wrong severalfold. The family \
                 \"trees\" weights them by default"
            ),
            Self::Inconclusive => format!(
                "the job could not measure whether clipping biases its predictions: if {label:?} has a long tail, they \
                 lie between its medians and its means. More records or a larger epsilon allow the measurement"
            ),
            Self::Biased { removed } => format!(
                "the predictions are not means of {label:?}: training clipped its long tail, by about {removed:.3} \
                 standard deviations per record. Groups with rare extreme values can be ranked wrongly, even if the \
                 overall mean is right. {remedy}"
            ),
        }
    }

    /// Whether the finding is a warning.
    #[must_use]
    pub fn is_warning(self) -> bool {
        matches!(self, Self::Biased { .. } | Self::Unweighted)
    }
}
