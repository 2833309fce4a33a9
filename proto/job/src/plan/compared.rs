//! The second model that a job's evaluations score, as the job's state holds it, and the margins to expect of the comparison.
//!
//! The quorum signs the state, so all agencies score the same two models, also after a restart or a long absence. This module
//! does not access records.

use std::borrow::Cow;

use super::Plan;
use super::attempt::AttemptKind;
use crate::arithmetic::hypotenuse;
use crate::evaluation::{
    Bins, DIFFERENCE_LEN, LOSS_CAP, PER_RECORD_LEN, RowScore, ScoreSums, ScoredRow, SumProperties,
    difference_vector, mean_difference, smoothed_auc, unit_vector, z_score,
};
use crate::family::layout::ParameterLayout;
use crate::model::state::{ModelState, Normalisation};
use crate::spec::JobSpec;

/// The loss of a typical model, and the typical size of a unit's difference between two similar models.
const TYPICAL_LOSS: f64 = 0.5;
const TYPICAL_DIFFERENCE: f64 = 0.2;

/// The sizes of [`ModelState::compared`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ComparedShape {
    parameters: usize,
    /// The number of standardised features, if the model has a normalisation of its own.
    features: Option<usize>,
}

/// The margins of 95 % intervals that a difference between two models is expected to have.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct ExpectedMargins {
    /// That of the loss in nats, or in a numeric label's unit of twice its variance, for models that are similar.
    pub loss: f64,
    /// That of a paired difference in loss, if a tenth of the units have a large one. Absent if that changes little.
    pub loss_if_dissimilar: Option<f64>,
    /// That of a binary model's AUC, if a tenth of the records are positive. It is at most 1.
    pub auc: Option<f64>,
}

impl ComparedShape {
    /// `parameters` is the number of the job's own.
    pub(crate) fn new(spec: &JobSpec, parameters: usize) -> Self {
        let Some(compared) = &spec.compared_with else {
            return Self {
                parameters: if spec.scores_start() { parameters } else { 0 },
                features: None,
            };
        };
        let model = compared.model.as_ref().unwrap_or(&spec.model);
        Self {
            parameters: ParameterLayout::for_data(model, &spec.data).total(),
            features: Some(model.standardised_count(&spec.data)),
        }
    }

    /// Returns the number of values.
    pub(crate) fn size(self) -> usize {
        self.parameters + 2 * self.features.unwrap_or(0)
    }
}

impl Plan {
    /// Whether the job's states hold a second model for its evaluations.
    #[must_use]
    pub fn holds_compared_model(&self) -> bool {
        self.compared.parameters > 0
    }

    /// Returns the parameters and the normalisation of the second model that evaluations score, if the state holds one.
    #[must_use]
    pub fn compared_model<'a>(
        &self,
        state: &'a ModelState,
    ) -> Option<(&'a [f32], Cow<'a, Normalisation>)> {
        let ComparedShape { parameters, features } = self.compared;
        let (parameters, rest) =
            state.compared.split_at_checked(parameters).filter(|_| self.holds_compared_model())?;
        let Some(features) = features else {
            return Some((parameters, Cow::Borrowed(&state.normalisation)));
        };
        let (mean, inverse_sd) = rest.split_at_checked(features)?;
        let own = Normalisation { mean: mean.to_vec(), inverse_sd: inverse_sd.to_vec() };
        Some((parameters, Cow::Owned(own)))
    }

    /// Returns the margins to expect if the job's evaluation scores this many privacy units. Unless both models are
    /// `paired` in this job, the other is assumed to have a job like it. Returns `None` if the job has no evaluation, or noise would dominate it.
    #[must_use]
    pub fn expected_margins(
        &self,
        spec: &JobSpec,
        units: f64,
        paired: bool,
    ) -> Option<ExpectedMargins> {
        let (operation, n) = (self.evaluation()?, usize::from(self.thresholds.n));
        let sigma = operation.for_attempt(AttemptKind::Tolerant, n).noise_in_units(n);
        let (z, of_two) = (z_score(1), std::f64::consts::SQRT_2);
        let (loss, loss_if_dissimilar) = if let Some(pairing) = operation.pairing {
            let margin = |far_share: f64| {
                let parts = [(TYPICAL_DIFFERENCE, 1.0 - far_share), (LOSS_CAP / 2.0, far_share)];
                let mut sum = [0.0; DIFFERENCE_LEN];
                for (size, share) in parts {
                    for vector in [size, -size].map(difference_vector) {
                        add(&mut sum, vector, units * share / 2.0);
                    }
                }
                Some(mean_difference(&sum, sigma / pairing.weight, 1.0, z)?.margin())
            };
            (margin(0.0)?, margin(0.1))
        } else if operation.per_record.is_some() {
            let score = |nats| RowScore { nats, correct: 0 };
            let (model, base) = (score(2.0), score(2.0 + TYPICAL_DIFFERENCE));
            let mut sum = [0.0; PER_RECORD_LEN];
            add(
                &mut sum,
                unit_vector(&[ScoredRow { tokens: 1, is_cut: false, model, base }]),
                units,
            );
            let loss = ScoreSums::from_sum(&sum, sigma)?.loss(z);
            (if paired { loss.difference.margin() } else { of_two * loss.model.margin() }, None)
        } else {
            let counts = (operation.metrics_len() - 1) as f64;
            (units >= 3.0 * sigma * counts.sqrt()).then_some(())?;
            let noise = sigma * hypotenuse(LOSS_CAP, TYPICAL_LOSS * counts.sqrt()) / units;
            let sampling = TYPICAL_LOSS * (LOSS_CAP - TYPICAL_LOSS) / units;
            (of_two * z * (sampling + noise * noise).sqrt(), None)
        };
        let source = SumProperties { bins: operation.bins(spec), sigma, weight: 1.0 };
        let auc = (source.bins == Bins::LogOdds && sigma > 0.0).then(|| {
            let auc = smoothed_auc(&typical_counts(operation.metrics_len(), units), &source, z);
            auc.map_or(1.0, |auc| (of_two * auc.margin()).min(1.0))
        });
        Some(ExpectedMargins { loss, loss_if_dissimilar, auc })
    }
}

fn add<const LEN: usize>(sum: &mut [f64; LEN], vector: [f64; LEN], times: f64) {
    sum.iter_mut().zip(vector).for_each(|(total, value)| *total += times * value);
}

/// Returns the evaluation sum of a binary model whose records fill a quarter of the bins, the positive ones more often at
/// the upper end.
fn typical_counts(length: usize, records: f64) -> Vec<f64> {
    let (mut sum, bins) = (vec![0.0; length], length / 2);
    let used = (bins / 4).max(1);
    for step in 0..used {
        let (bin, place) = (bins / 4 + step, (step as f64 + 0.5) / used as f64);
        sum[bin] = 0.9 * records / used as f64;
        sum[bins + bin] = 0.1 * records * 2.0 * place / used as f64;
    }
    sum
}
