//! Evaluation of a custom network without a label: its loss, its metrics, and the loss of constant predictions.
//!
//! The best constant depends on the records, so each record is scored against a few public candidates. A record's vector is
//! `[1, 0, loss]`, followed by its metrics and the candidates' losses. Each value is scaled to `[0, 1]` by its bounds, and
//! those that follow the loss are centred, so that each adds only 1/4 to the squared norm.

use super::counts::Counts;
use super::interval::{Interval, SumProperties};
use super::{LOSS_CAP, TOKENS_LEN};
use crate::family::Graph;
use crate::spec::{FeatureSpec, JobSpec};
use crate::version::Version;

/// Number of equally spaced candidates in the range of the targets.
const GRID_POINTS: usize = 5;

/// Further candidates, for networks that output logits.
const LOGITS: [f64; 3] = [-3.0, -1.5, 3.0];

/// Number of constant predictions: the grid, the logits, and one output of the model itself.
const CANDIDATES: usize = GRID_POINTS + LOGITS.len() + 1;

/// How the records of a job are scored.
#[derive(Debug, Clone)]
pub struct NetworkScoring<'a> {
    spec: &'a JobSpec,
    network: &'a Graph,
    /// The bounds of a record's scores: its loss, its metrics and each candidate's loss.
    bounds: Vec<(f64, f64)>,
    /// The encoded range of the last target.
    target_range: (f64, f64),
    /// Whether the candidates must be log-probabilities. Other constants could reach any loss, however low.
    normalises: bool,
}

/// The results of an evaluation round, other than the model's loss.
#[derive(Debug, Clone, PartialEq)]
pub struct NetworkResults {
    /// The mean of each of the network's own metrics.
    pub metrics: Vec<(String, Interval)>,
    /// The loss of the best constant prediction.
    pub constant: Interval,
    /// The standard deviation of the noise in the difference between that loss and the model's.
    pub noise: f64,
}

impl<'a> NetworkScoring<'a> {
    /// Returns `None` unless the job trains a custom network that has steps and no label.
    #[must_use]
    pub fn new(spec: &'a JobSpec) -> Option<Self> {
        let network = spec.model.family().custom_network().filter(|own| own.python.is_none())?;
        let features = spec.data.features.iter().zip(spec.target_feature_mask());
        let targets: Vec<_> =
            features.filter(|(_, is_target)| *is_target).map(|(f, _)| f).collect();
        let target_range = encoded_range(targets.last()?);
        let max_error = targets.into_iter().map(max_squared_error).fold(0.0, f64::max);
        let mut bounds = network.loss.as_ref().map_or(vec![(0.0, max_error)], |loss| loss.bounds());
        bounds.extend([*bounds.first()?; CANDIDATES]);
        Some(Self {
            spec,
            network,
            bounds,
            target_range,
            normalises: network.predicts_log_probabilities(),
        })
    }

    /// As [`Self::new`], if the job's evaluation rounds use this vector. Before manifest version 15, they sum only the loss,
    /// up to [`LOSS_CAP`].
    #[must_use]
    pub fn for_rounds(spec: &'a JobSpec, version: Version) -> Option<Self> {
        let mut scoring = Self::new(spec).filter(|_| version.compares_networks_with_constants())?;
        scoring.normalises &= version.normalises_constant_predictions();
        Some(scoring)
    }

    /// Returns the number of scores of a record.
    #[must_use]
    pub fn score_count(&self) -> usize {
        self.bounds.len()
    }

    /// Returns the length of a record's vector.
    #[must_use]
    pub fn vector_len(&self) -> usize {
        TOKENS_LEN + self.score_count() - 1
    }

    /// Returns the maximum L2 norm of a record's vector.
    #[must_use]
    pub fn record_norm(&self) -> f64 {
        (2.0 + (self.score_count() - 1) as f64 / 4.0).sqrt()
    }

    /// Returns the bounds of a record's loss.
    #[must_use]
    pub fn loss_bounds(&self) -> (f64, f64) {
        self.bounds[0]
    }

    /// Returns a made-up record, with every value in the middle of its range.
    #[must_use]
    pub fn public_record(&self) -> Vec<f32> {
        let values = self.spec.data.features.iter().flat_map(|feature| {
            let (min, max) = encoded_range(feature);
            std::iter::repeat_n(f64::midpoint(min, max) as f32, feature.width())
        });
        values.collect()
    }

    /// Returns the constant predictions, `[candidates, outputs]`. The last is `output`, a typical output of the model, so
    /// a model that ignores its inputs is never better than all of them.
    #[must_use]
    pub fn candidates(&self, output: &[f32]) -> Vec<f32> {
        let (min, max) = self.target_range;
        let grid =
            (0..GRID_POINTS).map(|i| min + (max - min) * i as f64 / (GRID_POINTS - 1) as f64);
        let fills =
            grid.chain(LOGITS).flat_map(|fill| std::iter::repeat_n(fill as f32, output.len()));
        let mut candidates: Vec<f32> = fills.chain(output.iter().copied()).collect();
        if self.normalises {
            candidates.chunks_mut(output.len().max(1)).for_each(log_softmax);
        }
        candidates
    }

    /// Returns a record's vector, which is zero unless its loss is finite. An undefined metric counts as its lower bound,
    /// and an undefined loss of a candidate as its upper bound.
    #[must_use]
    pub fn contribution(&self, scores: &[f32]) -> Vec<f64> {
        if !scores.first().is_some_and(|loss| loss.is_finite()) {
            return vec![0.0; self.vector_len()];
        }
        let first_candidate = self.score_count() - CANDIDATES;
        let value = |(at, (score, (min, max))): (usize, (&f32, &(f64, f64)))| {
            let share = ((f64::from(*score) - min) / (max - min)).clamp(0.0, 1.0);
            let share = if share.is_nan() { f64::from(at >= first_candidate) } else { share };
            if at == 0 { share } else { share - 0.5 }
        };
        [1.0, 0.0]
            .into_iter()
            .chain(scores.iter().zip(&self.bounds).enumerate().map(value))
            .collect()
    }

    /// Returns the loss in a record's vector, as a fraction of its range; `None` unless it is finite.
    #[must_use]
    pub fn loss_fraction(&self, scores: &[f32]) -> Option<f64> {
        let vector = self.contribution(scores);
        vector.get(TOKENS_LEN - 1).copied().filter(|_| vector.first() == Some(&1.0))
    }

    /// Converts a loss between 0 and [`LOSS_CAP`], which the first three values of a sum give, to the loss's own unit.
    #[must_use]
    pub fn in_loss_unit(&self, loss: f64) -> f64 {
        let (min, max) = self.loss_bounds();
        min + (max - min) * loss / LOSS_CAP
    }

    /// Pairs the names of the network's metrics with their entries among a record's scores, or the means of those.
    pub fn metrics<T: Copy>(&self, scores: &[T]) -> Vec<(String, T)> {
        let names = self.network.loss.iter().flat_map(|loss| &loss.metrics);
        names.map(|metric| metric.name.clone()).zip(scores.iter().skip(1).copied()).collect()
    }

    /// Returns the loss of the best constant prediction from the mean scores.
    #[must_use]
    pub fn constant_loss(&self, means: &[f64]) -> f64 {
        let losses = &means[self.score_count() - CANDIDATES..];
        let between = losses.first_chunk().and_then(parabola_minimum);
        losses.iter().copied().chain(between).fold(f64::INFINITY, f64::min)
    }

    /// Reads a sum in units of records; `None` if noise dominates it. `deviations` is the intervals' z-score.
    #[must_use]
    pub fn read(
        &self,
        sum: &[f64],
        source: &SumProperties,
        deviations: f64,
    ) -> Option<NetworkResults> {
        let (first, centred) = sum.split_at_checked(TOKENS_LEN)?;
        let counts =
            Counts::from_sum(first, source.bins).filter(|c| c.exceeds_noise(source.sigma))?;
        let records = counts.records;
        // The record count is the sum of two noisy values.
        let noise =
            |share: f64| source.sigma * (1.0 + 2.0 * (share - 0.5).powi(2)).sqrt() / records;
        let interval = |value: f64, (min, max): (f64, f64)| {
            let share = ((value - min) / (max - min)).clamp(0.0, 1.0);
            let variance = source.weight * share * (1.0 - share) / records + noise(share).powi(2);
            Interval::around(share, deviations * variance.sqrt(), 1.0)
                .map(|v| min + (max - min) * v)
        };
        let shares = centred.iter().map(|sum| 0.5 + sum / records);
        let shares = [counts.log_loss() / LOSS_CAP].into_iter().chain(shares).zip(&self.bounds);
        let means: Vec<f64> = shares.map(|(share, (min, max))| min + (max - min) * share).collect();
        let intervals: Vec<_> =
            means.iter().zip(&self.bounds).map(|(m, b)| interval(*m, *b)).collect();
        let (min, max) = self.loss_bounds();
        let loss_noise = counts.log_loss_noise(source.sigma) / LOSS_CAP;
        Some(NetworkResults {
            metrics: self.metrics(&intervals),
            constant: interval(self.constant_loss(&means), (min, max)),
            noise: (max - min) * (loss_noise.powi(2) + noise(0.0).powi(2)).sqrt(),
        })
    }
}

/// Shifts scores so that their exponentials add up to 1.
fn log_softmax(scores: &mut [f32]) {
    let largest = scores.iter().copied().fold(f32::NEG_INFINITY, f32::max);
    let total: f32 = scores.iter().map(|score| (score - largest).exp()).sum();
    scores.iter_mut().for_each(|score| *score = (*score - largest) - total.ln());
}

/// Returns the range of a feature's encoded values; for a standardised one, the range of most of them.
fn encoded_range(feature: &FeatureSpec) -> (f64, f64) {
    match feature {
        FeatureSpec::Array { min, max, .. } => (*min, *max),
        FeatureSpec::Numeric { .. } | FeatureSpec::Vector { .. } => (-1.0, 1.0),
        FeatureSpec::Block { .. } | FeatureSpec::Category { .. } => (0.0, 1.0),
        FeatureSpec::Words { norm, .. } => (0.0, *norm),
    }
}

/// Returns the largest squared error of a prediction within a target's range.
fn max_squared_error(target: &FeatureSpec) -> f64 {
    let (min, max) = encoded_range(target);
    if target.is_standardised() { LOSS_CAP } else { (max - min) * (max - min) }
}

/// Returns the minimum of the least-squares parabola through the grid's losses, if they follow one, as squared errors do.
fn parabola_minimum(&[a, b, c, d, e]: &[f64; GRID_POINTS]) -> Option<f64> {
    let (slope, curvature) = ((2.0 * (e - a) + d - b) / 10.0, (2.0 * (a - c + e) - b - d) / 7.0);
    let bends = [a - 2.0 * b + c, b - 2.0 * c + d, c - 2.0 * d + e];
    let fits = bends.iter().all(|bend| (bend - curvature).abs() < 0.2 * curvature);
    let at = (-slope / curvature).clamp(-2.0, 2.0);
    let middle = (a + b + c + d + e) / 5.0 - curvature;
    fits.then_some(middle + slope * at + curvature * at * at / 2.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::evaluation::Bins;
    use crate::family::ModelSpec;

    fn forecast() -> (JobSpec, Graph) {
        let job = JobSpec::from_toml(include_str!(
            "../../../job-spec/src/family/graph/samples/forecast.toml"
        ))
        .unwrap();
        let network = job.model.family().custom_network().unwrap().clone();
        (job, network)
    }
    use crate::family::graph::{Softmax, Step};

    #[test]
    fn best_constant_of_a_squared_error_is_the_variance() {
        let (job, _) = forecast();
        let scoring = NetworkScoring::new(&job).unwrap();
        assert!(NetworkScoring::for_rounds(&job, Version::new(14).unwrap()).is_none());
        let mut sum = vec![0.0; scoring.vector_len()];
        for target in [0.25_f32, 0.45].repeat(50) {
            let losses = scoring.candidates(&[0.9]).into_iter().map(|c| (c - target).powi(2));
            let scores: Vec<f32> = [0.002].into_iter().chain(losses).collect();
            sum.iter_mut().zip(scoring.contribution(&scores)).for_each(|(sum, v)| *sum += v);
        }
        let source = SumProperties { bins: Bins::Numbers, sigma: 0.0, weight: 1.0 };
        let found = scoring.read(&sum, &source, 1.96).unwrap();
        assert!((found.constant.value - 0.01).abs() < 1e-5, "{found:?}");
        assert!((scoring.in_loss_unit(sum[2] / 100.0 * LOSS_CAP) - 0.002).abs() < 1e-6);
        assert_eq!(scoring.read(&sum, &SumProperties { sigma: 50.0, ..source }, 1.96), None);
        assert_eq!(parabola_minimum(&[1.0, 0.5, 2.0, 20.0, 400.0]), None);
    }

    #[test]
    fn constants_are_log_probabilities_for_a_log_softmax_from_version_18() {
        let (mut job, mut network) = forecast();
        network.steps.push(Step::Softmax(Softmax { x: 1, dim: 1, log: true }));
        job.model = ModelSpec::Graph(network);
        let are_normalised = |version| {
            let candidates =
                NetworkScoring::for_rounds(&job, version).unwrap().candidates(&[1e30, 1e30, -2.0]);
            let total = |scores: &[f32]| scores.iter().map(|score| score.exp()).sum::<f32>();
            candidates.chunks(3).all(|scores| (total(scores) - 1.0).abs() < 1e-6)
        };
        assert!(
            are_normalised(Version::new(18).unwrap()) && !are_normalised(Version::new(17).unwrap())
        );
    }

    #[test]
    fn any_scores_stay_within_the_record_norm() {
        let (job, _) = forecast();
        let scoring = NetworkScoring::new(&job).unwrap();
        let norm = |loss: f32, other: f32| {
            let scores = [vec![loss], vec![other; CANDIDATES]].concat();
            scoring.contribution(&scores).iter().map(|v| v * v).sum::<f64>().sqrt()
        };
        for other in [f32::NAN, f32::INFINITY, -1e30, 1e30] {
            assert!((norm(1e30, other) - scoring.record_norm()).abs() < 1e-12);
        }
        assert_eq!(norm(f32::NAN, 0.5), 0.0);
    }
}
